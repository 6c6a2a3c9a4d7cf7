/**
 * The documentation site: every page of `docs/`, and the pages that they link to. `npm run docs`
 * builds it into `site/dist/`, and fails if a link is broken. Readers load nothing from other
 * servers.
 */
import { cpSync, readFileSync, rmSync } from "node:fs"
import { fileURLToPath } from "node:url"
import { type DefaultTheme, defineConfig } from "vitepress"
import { linkSources } from "./sources.ts"

type Entry = readonly [text: string, link: string]

const group = (text: string, entries: ReadonlyArray<Entry>): DefaultTheme.SidebarItem => ({
  text,
  collapsed: false,
  items: entries.map(([title, link]) => ({ text: title, link }))
})

const at = (path: string): URL => new URL(path, import.meta.url)

// Copies the pages, because pages outside of this package would not find Vue.
rmSync(at("../pages"), { recursive: true, force: true })
for (
  const path of ["docs", "decisions", "bench/README.md", "AGENTS.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md"]
) {
  cpSync(at(`../../${path}`), at(`../pages/${path}`), { recursive: true })
}
linkSources(fileURLToPath(at("../..")), fileURLToPath(at("../pages")))

/** The pages that `npm run docs:api` has written, in the groups of their index. */
const apiGroups = readFileSync(at("../../docs/api/index.md"), "utf8").split("\n## ").slice(1).map((section) => {
  const links = [...section.matchAll(/^\| \[(\w+)\]\(([\w/]+)\.md\)/gm)]
  return group(section.slice(0, section.indexOf("\n")), links.map(([, name = "", path]) => [name, `/api/${path}`]))
})

/** Creates the same anchors as GitHub, so that links to headings work in both places. */
const slugify = (title: string): string => title.toLowerCase().replaceAll(/[^\p{L}\p{N} _-]/gu, "").replaceAll(" ", "-")

/** Translates links between `docs/` and files beside it to their places on the site. */
const onSite = (href: string): string =>
  href
    .replace(/^(?:\.\.\/)*docs\//, "/")
    .replace(/^(?:\.\.\/)+((?:AGENTS|CHANGELOG|CONTRIBUTING|SECURITY)\.md|decisions\/)/, "/$1")
    .replace(/^(?:\.\.\/)*bench\/README\.md/, "/bench.md")
    .replace("README.md", "index.md")

export default defineConfig({
  title: "Titan",
  description: "A Raft engine for Effect",
  srcDir: "pages",
  outDir: "dist",
  cleanUrls: false,
  rewrites: {
    "docs/README.md": "index.md",
    "decisions/README.md": "decisions/index.md",
    "docs/:page(.*)": ":page",
    "bench/README.md": "bench.md"
  },
  markdown: {
    anchor: { slugify },
    config: (md) => {
      md.core.ruler.push("places", ({ tokens }) => {
        for (const token of tokens.flatMap(({ children }) => children ?? [])) {
          if (token.type === "link_open") token.attrSet("href", onSite(token.attrGet("href") ?? ""))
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
      { text: "Start", link: "/quickstart" },
      { text: "Operating", link: "/operations/deploy" },
      { text: "HTTP", link: "/reference/http" }
    ],
    sidebar: [
      group("The first hour", [
        ["Start", "/quickstart"],
        ["Your machine", "/machine"],
        ["In an Effect app", "/app"],
        ["Tests", "/testing"],
        ["In production", "/production"]
      ]),
      group("Build an app", [
        ["Model your data", "/modelling"],
        ["Events and consumers", "/events"],
        ["A growing history", "/history"],
        ["Clients", "/clients"],
        ["Test under faults", "/simulation"],
        ["Guarantees", "/guarantees"],
        ["How it works", "/ARCHITECTURE"],
        ["Live queries", "/live"],
        ["Change a machine", "/change-machines"],
        ["Replay the history", "/replay"],
        ["Personal data", "/personal-data"]
      ]),
      group("Built on it", [
        ["Store and locks", "/features/store"],
        ["Queues", "/features/queues"],
        ["Workflows", "/features/workflows"],
        ["SQL", "/features/sql"],
        ["Effect's services", "/features/effect-services"],
        ["Without Effect", "/features/promises"],
        ["Other clients", "/features/other-clients"],
        ["Your own Layers", "/features/own-layers"]
      ]),
      group("Operate a cluster", [
        ["Deploy", "/operations/deploy"],
        ["Change", "/operations/change"],
        ["Watch", "/operations/watch"],
        ["Recover", "/operations/recover"]
      ]),
      group("Reference", [
        ["State machines", "/reference/state-machines"],
        ["Changes of machines", "/reference/machine-changes"],
        ["A server in your program", "/reference/programs"],
        ["Tables", "/reference/table"],
        ["Sorted maps", "/reference/sorted-map"],
        ["Test clusters", "/reference/test-clusters"],
        ["Further calls", "/reference/modules"],
        ["Settings", "/reference/settings"],
        ["Rules of commands", "/reference/cli"],
        ["All commands", "/api/commands"],
        ["HTTP API", "/reference/http"],
        ["Errors", "/reference/errors"],
        ["Metrics", "/reference/metrics"],
        ["Files", "/reference/files"],
        ["Limits and sizing", "/reference/limits"]
      ]),
      { text: "TypeScript API", link: "/api/", items: apiGroups, collapsed: true },
      group("Contribute", [
        ["Contributing", "/CONTRIBUTING"],
        ["Map of the code", "/contributing/map"],
        ["Inside a server", "/contributing/internals"],
        ["All checks", "/contributing/checks"],
        ["The package", "/contributing/package"]
      ]),
      group("More", [
        ["Questions and answers", "/faq"],
        ["How Titan is tested", "/PROOF"],
        ["Decisions", "/decisions/"],
        ["Glossary", "/GLOSSARY"],
        ["Benchmarks", "/bench"],
        ["Security", "/SECURITY"],
        ["Changelog", "/CHANGELOG"]
      ])
    ]
  }
})
