/** The parts of `npm run verify`, which `docs/contributing/checks.md` lists. */
import { canaries, type Canary } from "../canaries/canaries.ts"
import { named } from "../model/bounds.ts"
import * as Tools from "../tools/Tools.ts"

export interface Part {
  readonly name: string
  readonly about: string
  /** Without these tools, the tests of the part would not be declared, and it would pass. */
  readonly needs?: ReadonlyArray<Tools.Name>
  /** A script that runs alone, before all checks. */
  readonly setup?: string
  /** The tag of the part's tests. */
  readonly tag?: string
  /** Returns the arguments of `node` for each script. Searches begin at `firstSeed`. */
  readonly scripts?: (firstSeed: number) => ReadonlyArray<ReadonlyArray<string>>
  /** True if the scripts run real servers, which must not wait for the processor. */
  readonly hasServers?: true
  readonly canaries?: ReadonlyArray<Canary>
}

/** The parts that `.ci/run` runs. */
export const ofCi: ReadonlyArray<Part> = [
  {
    name: "check",
    about: "types, lint and format; the rules of test/tidy are in rest",
    scripts: () => ["types", "lint", "format:check"].map((name) => ["--run", name])
  },
  { name: "quick", about: "the tests of npm test" },
  {
    name: "rest",
    about: "the other tests of npm run test:all",
    needs: Tools.ofCi
  }
]

/** This bound has half of all states, so it must start before the other bounds. */
const largest = "windows-disks"

export const long: ReadonlyArray<Part> = [
  // New seeds can fail on a commit that has broken nothing, so their searches start first.
  {
    name: "seeds",
    about: "many seeds of each simulation, with new ones for each commit",
    needs: ["the git history"],
    tag: "long/seeds",
    scripts: (firstSeed) =>
      [
        ["test/simulation/main.ts", "--seeds", "200"],
        ["test/simulation/main.ts", "--programs", "--seeds", "100"],
        ["test/simulation/main.ts", "--queues", "--seeds", "100"],
        ["test/simulation/main.ts", "--databases", "--seeds", "10"],
        ["test/workflows/main.ts", "--entry", "work", "--singles", "16", "--seeds", "8"],
        ["test/workflows/main.ts", "--entry", "workflow", "--singles", "3", "--seeds", "8"]
      ].map((args) => args.concat("--first", String(firstSeed)))
  },
  {
    name: "model",
    about: "the bounds of the model that test:all leaves out",
    tag: "long/model",
    scripts: () =>
      [...new Set([largest, ...named.filter(({ inTests }) => !inTests).map(({ name }) => name)])]
        .map((name) => ["test/model/main.ts", "--bound", name])
  },
  { name: "canaries", about: "all canaries", canaries },
  {
    name: "features",
    about: "the slowest test files of SQL, queues, workflows, cron, titan lock, and etcd's and libSQL's APIs",
    tag: "long/features"
  },
  {
    name: "etcd",
    about: "etcd's own tests, its clients for Node and Python, and more comparisons with etcd",
    needs: ["etcd", "etcdctl", "Python with etcd3", "Go", "etcd's sources"],
    setup: "test/etcd/go/compile.ts",
    tag: "long/etcd"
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
    tag: "long/libsql"
  },
  {
    name: "upgrades",
    about: "the data of all releases, and rolling upgrades from the latest",
    needs: ["the git history"],
    tag: "long/upgrades"
  },
  {
    name: "chaos",
    about: "ten minutes of kills, partitions and disk faults on real servers",
    // The machine's timing makes each run different, so one seed is enough.
    scripts: () => [
      ["test/chaos/main.ts", "--minutes", "10", "--seed", "177200"],
      ["test/chaos/main.ts", "--minutes", "3", "--seed", "177201", "--machine"]
    ],
    hasServers: true
  },
  {
    name: "faults",
    about: "other runs of real servers with faults and load",
    needs: ["SeaweedFS", "HAProxy"],
    tag: "long/faults"
  },
  { name: "limits", about: "tests that reach the largest sizes and counts", tag: "long/limits" },
  { name: "memory", about: "real servers whose small heap is filled in every way", tag: "long/memory" },
  { name: "cli", about: "more cases of the command line, with real processes", tag: "long/cli" },
  {
    name: "growth",
    about: "all features at a low rate, while heap, buffers, handles and disk must not grow",
    scripts: () => [["test/growth/main.ts"]],
    hasServers: true
  },
  {
    name: "package",
    about: "the types of the package and of the releases, and its build",
    tag: "long/package"
  },
  { name: "tutorials", about: "the commands of the longest pages of the docs", tag: "long/tutorials" },
  {
    name: "tools",
    about:
      "Deno, Bun, Prometheus, PostgreSQL, S3, most pages of the dashboard in a browser, and the tools of the tests",
    needs: ["Deno", "Bun", "promtool", "Chromium", "SeaweedFS"],
    tag: "long/tools"
  }
]

export const all: ReadonlyArray<Part> = [...ofCi, ...long]
