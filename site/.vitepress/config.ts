/**
 * The documentation site: every page of `docs/`, and the pages that they link to. `npm run docs`
 * builds it into `site/dist/`, and fails if a link is broken. Readers load nothing from other
 * servers.
 */
import { cpSync, readFileSync, rmSync } from "node:fs"
import { type DefaultTheme, defineConfig } from "vitepress"

type Entry = readonly [text: string, link: string]

const group = (text: string, entries: ReadonlyArray<Entry>): DefaultTheme.SidebarItem => ({
  text,
  collapsed: false,
  items: entries.map(([title, link]) => ({ text: title, link }))
})

const at = (path: string): URL => new URL(path, import.meta.url)

// Copies the pages, because pages outside of this package would not find Vue.
rmSync(at("../pages"), { recursive: true, force: true })
for (const path of ["docs", "bench/README.md", "CHANGELOG.md", "SECURITY.md"]) {
  cpSync(at(`../../${path}`), at(`../pages/${path}`), { recursive: true })
}

/** The pages that `npm run docs:api` has written, in the groups of their index. */
const apiGroups = readFileSync(at("../../docs/api/index.md"), "utf8").split("\n## ").slice(1).map((section) => {
  const links = [...section.matchAll(/^\| \[(\w+)\]\(([\w/]+)\.md\)/gm)]
  return group(section.slice(0, section.indexOf("\n")), links.map(([, name = "", path]) => [name, `/api/${path}`]))
})

/** Creates the same anchors as GitHub, so that links to headings work in both places. */
const slugify = (title: string): string => title.toLowerCase().replaceAll(/[^\p{L}\p{N} _-]/gu, "").replaceAll(" ", "-")

/** Returns whether a link leads to a page of the site, and not to a file of the project. */
const isPage = (href: string): boolean => /^(?:\w+:|#)/.test(href) || /\.(?:md|html)(?:#|$)/.test(href)

/** Translates links between `docs/` and files beside it to their places on the site. */
const onSite = (href: string): string =>
  href
    .replace(/^(?:\.\.\/)*docs\//, "/")
    .replace(/^(?:\.\.?\/)*decisions\/README\.md/, "/decisions/index.md")
    .replace(/^(?:\.\.\/)+((?:SECURITY|CHANGELOG)\.md)/, "/$1")
    .replace(/^(?:\.\.\/)+bench\/README\.md/, "/bench.md")

export default defineConfig({
  title: "Titan",
  description: "Raft consensus for TypeScript, and a linearizable key-value store",
  srcDir: "pages",
  outDir: "dist",
  cleanUrls: false,
  rewrites: {
    "docs/README.md": "index.md",
    "docs/decisions/README.md": "decisions/index.md",
    "docs/:page(.*)": ":page",
    "bench/README.md": "bench.md"
  },
  markdown: {
    anchor: { slugify },
    config: (md) => {
      // Files of the project are not on the site, so links to them become plain text.
      md.core.ruler.push("source-files", ({ tokens }) => {
        for (const { children } of tokens) {
          let isHidden = false
          for (const token of children ?? []) {
            if (token.type === "link_open") {
              const href = token.attrGet("href") ?? ""
              isHidden = !isPage(href)
              token.attrSet("href", onSite(href))
            }
            if (isHidden && /^link_/.test(token.type)) token.hidden = true
            if (token.type === "link_close") isHidden = false
          }
        }
      })
      const fence = md.renderer.rules.fence
      md.renderer.rules.fence = (tokens, i, ...rest) => {
        const token = tokens[i]
        if (token?.info.trim() === "mermaid") return `<Diagram text="${encodeURIComponent(token.content)}" />`
        const file = /\bfile=(\S+)/.exec(token?.info ?? "")?.[1]
        const code = fence?.(tokens, i, ...rest) ?? ""
        return file === undefined ? code : `<p class="file-name">${md.utils.escapeHtml(file)}</p>${code}`
      }
    }
  },
  themeConfig: {
    search: { provider: "local" },
    outline: [2, 3],
    nav: [
      { text: "Quickstart", link: "/quickstart" },
      { text: "Operating", link: "/OPERATING" },
      { text: "HTTP", link: "/reference/http" }
    ],
    sidebar: [
      group("Begin", [["Quickstart", "/quickstart"], ["Questions and answers", "/faq"], [
        "Titan and others",
        "/comparison"
      ]]),
      group("Tutorials", [
        ["Titan in any Node program", "/tutorials/node"],
        ["An order and its email", "/tutorials/order-and-email"],
        ["A workflow", "/tutorials/steps"],
        ["Your own state machine", "/tutorials/state-machine"],
        ["Reservations that expire", "/tutorials/reservations"],
        ["A service on three servers", "/tutorials/service"],
        ["Test it in simulated time", "/tutorials/testing"],
        ["Find the bugs that crashes cause", "/tutorials/testing-faults"],
        ["A job that runs once", "/tutorials/run-once"],
        ["Live feature flags", "/tutorials/feature-flags"],
        ["Effect Cluster without a database", "/tutorials/effect-cluster"],
        ["A three-node deployment", "/tutorials/three-nodes"],
        ["HTTP from any language", "/tutorials/http"]
      ]),
      group("How to", [
        ["Run a job queue", "/how-to/job-queue"],
        ["Move from BullMQ", "/how-to/from-bullmq"],
        ["Use a SQL database", "/how-to/sql"],
        ["Prisma, Drizzle and other libraries", "/how-to/sql-libraries"],
        ["Caches, limits and queues of Effect", "/how-to/effect-services"],
        ["Write with a fencing token", "/how-to/fencing"],
        ["Use clients of etcd", "/how-to/etcd"],
        ["Test without Effect", "/how-to/test-in-memory"],
        ["Add or change a state machine", "/how-to/change-machines"],
        ["Test a deployment", "/how-to/test-deployments"],
        ["Your own Storage or Transport", "/how-to/own-layers"],
        ["Operate a cluster", "/OPERATING"],
        ["One address", "/how-to/one-address"],
        ["TLS and tokens", "/how-to/tls"],
        ["Share a cluster between teams", "/how-to/teams"],
        ["Add, replace, remove servers", "/how-to/members"],
        ["Upgrade", "/how-to/upgrade"],
        ["Back up and restore", "/how-to/backup"],
        ["Recover from a lost quorum", "/how-to/lost-quorum"],
        ["Repair a diverged server", "/how-to/diverged"],
        ["Monitor", "/how-to/monitor"],
        ["Use the dashboard", "/how-to/dashboard"],
        ["Troubleshoot", "/how-to/troubleshoot"],
        ["Tune timeouts", "/how-to/timeouts"],
        ["Deploy with systemd", "/how-to/deploy-systemd"],
        ["Deploy with Docker", "/how-to/deploy-docker"],
        ["Deploy on Kubernetes", "/how-to/deploy-kubernetes"]
      ]),
      group("Reference", [
        ["Settings", "/reference/settings"],
        ["Commands", "/reference/cli"],
        ["HTTP API", "/reference/http"],
        ["titan-raft/promise", "/reference/promise"],
        ["Job queues", "/reference/job-queue"],
        ["Workflows", "/reference/steps"],
        ["State machines", "/reference/state-machines"],
        ["Changes within a version", "/reference/schema-changes"],
        ["Clients of state machines", "/reference/machine-clients"],
        ["Test clusters", "/reference/test-clusters"],
        ["Simulated time", "/reference/simulated-time"],
        ["Errors", "/reference/errors"],
        ["Metrics", "/reference/metrics"],
        ["Files", "/reference/files"],
        ["Changelog", "/CHANGELOG"]
      ]),
      { text: "TypeScript API", link: "/api/", items: apiGroups, collapsed: true },
      group("How it works", [
        ["Architecture", "/ARCHITECTURE"],
        ["The store", "/explanation/store"],
        ["Databases", "/explanation/sql"],
        ["How workflows run", "/explanation/workflows"],
        ["Locks and elections", "/explanation/locks"],
        ["Consistency", "/explanation/consistency"],
        ["Durability", "/explanation/durability"],
        ["Snapshots", "/explanation/snapshots"],
        ["Membership", "/explanation/membership"],
        ["Sessions", "/explanation/sessions"],
        ["Clocks and leases", "/explanation/leases"],
        ["Limits and sizing", "/explanation/limits"],
        ["How Titan is tested", "/PROOF"],
        ["Log pointers", "/LOG_POINTERS"],
        ["Glossary", "/GLOSSARY"],
        ["Benchmarks", "/bench"],
        ["Security", "/SECURITY"]
      ])
    ]
  }
})
