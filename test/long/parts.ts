/** The parts of `npm run test:long`. `CONTRIBUTING.md` says which change needs which. */
import { globSync, readFileSync } from "node:fs"
import { join } from "node:path"
import { named } from "../model/bounds.ts"
import * as Tools from "../tools/Tools.ts"

export interface Part {
  readonly name: string
  readonly about: string
  /** Without these tools, the tests of the part would not be declared, and it would pass. */
  readonly needs?: ReadonlyArray<Tools.Name>
  /** The arguments of `node` for each command. Vitest runs alone, and others two at a time. */
  readonly commands: ReadonlyArray<ReadonlyArray<string>>
}

export const vitest = "node_modules/vitest/vitest.mjs"

const tests = globSync("test/**/*.test.ts", { cwd: Tools.root })
  .map((file) => ({ file, text: readFileSync(join(Tools.root, file), "utf8") }))

/** Loading all files would take minutes. */
const filesWith = (tag: string): ReadonlyArray<string> =>
  tests.filter(({ text }) => text.includes(tag)).map(({ file }) => file)

const tagged = (tag: string) => [[vitest, "run", "--tags-filter", tag, ...filesWith(tag)]]

const simulate = (...flags: ReadonlyArray<string>) => ["test/simulation/main.ts", ...flags]

export const parts: ReadonlyArray<Part> = [
  {
    name: "model",
    about: "the bounds of the model that test:all leaves out",
    commands: [
      ...tagged("long/model"),
      ...named.filter(({ inTests }) => !inTests).map(({ name }) => ["test/model/main.ts", "--bound", name])
    ]
  },
  {
    name: "seeds",
    about: "many seeds of each simulation",
    needs: ["the git history"],
    commands: [
      ...tagged("long/seeds"),
      simulate("--first", "51", "--seeds", "450"),
      simulate("--programs", "--seeds", "300"),
      simulate("--queues", "--seeds", "300"),
      ["test/workflows/main.ts", "--entry", "work", "--singles", "16"],
      ["test/workflows/main.ts", "--entry", "workflow", "--singles", "3"],
      simulate("--databases", "--seeds", "20")
    ]
  },
  { name: "canaries", about: "all canaries", commands: [["test/canaries/main.ts"]] },
  {
    name: "etcd",
    about: "etcd's own tests, its clients for Node and Python, and more comparisons with etcd",
    needs: ["etcd", "etcdctl", "Python with etcd3", "Go", "etcd's sources"],
    commands: tagged("long/etcd")
  },
  {
    name: "libsql",
    about: "libSQL's client and the libraries that use it, and a comparison with a local file",
    needs: [
      "@libsql/client",
      "drizzle-orm",
      "drizzle-kit",
      "prisma",
      "@prisma/client",
      "@prisma/adapter-libsql",
      "knex",
      "@libsql/sqlite3",
      "@mikro-orm/libsql",
      "@mikro-orm/migrations"
    ],
    commands: tagged("long/libsql")
  },
  {
    name: "upgrades",
    about: "upgrades from the releases, and their clients beside this version",
    needs: ["the git history"],
    commands: tagged("long/upgrades")
  },
  {
    name: "faults",
    about: "chaos, and other runs of real servers with faults and load",
    needs: ["SeaweedFS", "HAProxy"],
    commands: tagged("long/faults")
  },
  { name: "limits", about: "tests that reach the largest sizes and counts", commands: tagged("long/limits") },
  { name: "memory", about: "real servers whose small heap is filled in every way", commands: tagged("long/memory") },
  { name: "cli", about: "more cases of the command line, with real processes", commands: tagged("long/cli") },
  {
    name: "growth",
    about: "all features at a low rate, while heap, buffers, handles and disk must not grow",
    commands: [["test/growth/main.ts"]]
  },
  {
    name: "package",
    about: "the types of the package and of the releases, its build, and the oldest Effect",
    commands: tagged("long/package")
  },
  { name: "tutorials", about: "the commands of the longest pages of the docs", commands: tagged("long/tutorials") },
  {
    name: "tools",
    about:
      "Deno, Bun, Prometheus, PostgreSQL, S3, most pages of the dashboard in a browser, and the tools of the tests",
    needs: ["Deno", "Bun", "promtool", "Chromium", "SeaweedFS"],
    commands: tagged("long/tools")
  }
]
