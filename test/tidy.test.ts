/**
 * Rules of the design that a program can check. Those about single subjects are in `tidy/`.
 */
import { assert, describe, it } from "@effect/vitest"
import { basename, dirname } from "node:path"
import {
  assertNone,
  code,
  files,
  importsOf,
  importsWithin,
  linesWhere,
  read,
  sources,
  targetOf,
  withoutDocstrings
} from "./tidy/tree.ts"

const floors = [
  "support",
  "domain",
  "services",
  "layers",
  "features",
  "server",
  "promise",
  "testing",
  "cli",
  "ui"
] as const

const floorOf = (file: string): number => {
  const folder = file.split("/")[1] ?? ""
  return file === "src/main.ts"
    ? floors.length
    : file === "src/engine.ts"
    ? floors.indexOf("layers")
    : ["src/index.ts", "src/testing.ts", "src/promise.ts", "src/promiseServers.ts"].includes(file)
    ? floors.indexOf("testing")
    : floors.findIndex((floor) => floor === folder)
}

/** Returns the layer of a file: `src/server/api/KeyValueHttp.ts` belongs to the layer `api`. */
const layerOf = (file: string): string | undefined =>
  /^src\/(?:layers|features)\/([^/]+)/.exec(file)?.[1] ??
    /^src\/server\/(api|etcd|health|http2|libsql|metrics|ui)\//.exec(file)?.[1] ??
    (file.startsWith("src/server/") ? "server" : undefined)

/** The encodings, teams and the HTTP server, which all other layers may import. */
const foundations = new Set(["wire", "teams", "http"])

/** The layers that are built on others, and which ones they may import. */
const builtOn: Readonly<Record<string, ReadonlyArray<string>>> = {
  coordination: ["kv"],
  cron: ["coordination", "kv"],
  queue: ["coordination", "cron", "expiring-state", "kv"],
  "expiring-state": ["kv"],
  cache: ["coordination", "expiring-state", "kv"],
  "circuit-breaker": ["coordination", "expiring-state", "kv"],
  "rate-limit": ["coordination", "expiring-state", "kv"],
  persistence: ["cache", "circuit-breaker", "expiring-state", "kv", "queue", "rate-limit"],
  "effect-cluster": ["coordination", "kv"],
  "KeyValueProtocol.ts": ["kv", "queue"],
  "KeyValueStore.ts": ["KeyValueProtocol.ts", "kv", "queue"],
  sql: ["KeyValueStore.ts", "kv"],
  api: ["health", "kv", "sql"],
  archive: ["storage"],
  etcd: ["http2", "kv"],
  libsql: ["api", "sql"],
  metrics: ["coordination", "cron", "health", "kv", "queue", "sql"],
  ui: ["api", "coordination", "cron", "health", "kv", "queue", "sql"],
  server: [
    "api",
    "archive",
    "client-protocol",
    "etcd",
    "health",
    "KeyValueStore.ts",
    "kv",
    "libsql",
    "metrics",
    "peer",
    "sql",
    "storage",
    "ui"
  ]
}

describe("the tree is tidy", () => {
  it("the checks find the project's files", () => {
    assert.isAbove(sources.length, 30)
    assert.include(importsOf("src/domain/Step.ts"), "./Election.ts")
  })

  it("no file has more than 400 lines without comments", () => {
    const linesOf = (file: string) => withoutDocstrings(file).split("\n").filter((line) => !/^ *\/\//.test(line))
    assertNone(code.filter((file) => linesOf(file).length > 401))
  })

  it("imports go downward only: main, cli, promise, server, features, layers, services, domain, support", () => {
    assertNone(sources.flatMap((file) =>
      importsOf(file)
        .filter((specifier) => specifier.startsWith(".") && floorOf(targetOf(file, specifier)) > floorOf(file))
        .map((specifier) => `${file} imports ${specifier}`)
    ))
  })

  it("a layer imports only its own folder, the encodings, teams and the HTTP server", () => {
    assertNone(
      [...importsWithin(sources.filter((file) => layerOf(file) !== undefined))].flatMap(([file, targets]) =>
        targets.filter((target) => {
          const from = layerOf(file)
          const to = layerOf(target)
          return to !== undefined && to !== from && (from === "wire" || !foundations.has(to))
            && !(builtOn[from ?? ""]?.includes(to) ?? false)
        }).map((target) => `${file} imports ${target}`)
      )
    )
  })

  it("a test has the name of its module, and the same folder below test", () => {
    const mirrored = code.filter((file) =>
      /^test\/(?:support|domain|services|layers|features|server|promise|testing|cli)\/.*\.test\.ts$/.test(file)
    )
    assertNone(mirrored.filter((file) => {
      const folder = dirname(file).replace(/^test/, "src")
      const name = basename(file)
      return !sources.some((source) => dirname(source) === folder && name.startsWith(basename(source, ".ts")))
    }))
  })

  it("the core uses no effects, clock, randomness, input or output", () => {
    const core = sources.filter((file) => /^src\/(?:domain|support)\//.test(file))
    const banned =
      /\b(?:Math\.random|Date|performance|setTimeout|setInterval|setImmediate|console|process|async|await|Promise)\b/
    assertNone(linesWhere(core, (line) => !/^\s*(?:\*|\/\/|\/\*)/.test(line) && banned.test(line)))
    assertNone(
      core.flatMap((file) =>
        importsOf(file).filter((name) => !/^\.(?:\.\/support)?\//.test(name) && name !== "effect/Schema").map((name) =>
          `${file} imports ${name}`
        )
      )
    )
  })

  it("no code finds the oldest entry of a map or set by iteration, because `LinkedMap` and `LinkedSet` know it", () => {
    const first = /\bfor \(const .+ of [\w.#]+(?:\.(?:keys|values|entries)\(\))?\) return\b|\(\)\.next\(\)/
    assertNone(linesWhere(sources, (line) => first.test(line)))
  })

  it("no check decodes text without using the result, because the bundler removes such calls", () => {
    assertNone(linesWhere(sources, (line) => /^\s*(?:de|en)codeURI(?:Component)?\(/.test(line)))
  })

  it("modules import Effect module by module; only examples import `effect` as a whole", () => {
    const ours = code.filter((file) => !file.startsWith("examples/"))
    assertNone(
      ours.filter((file) => importsOf(file).some((name) => name === "effect" || name === "@effect/platform-node"))
    )
  })

  it("no name is vague, such as utils or helper", () => {
    const vague = /(?:^|[/._-])(?:utils?|helpers?|common|shared|misc|manager|info|base|impl)(?=[./_-]|$)/i
    assertNone(code.filter((file) => vague.test(file)))
    assertNone(sources.filter((file) => file.endsWith("/index.ts") && file !== "src/index.ts"))
    const declared =
      /\b(?:const|let|class|interface|type|function)\s+(?:\w*(?:Utils?|Helpers?|Manager|Impl|Misc)|utils?|helpers?|misc)\b/
    assertNone(linesWhere(sources, (line) => declared.test(line)))
  })

  it("no file has open to-do notes, silenced errors, skipped tests or addresses of private machines", () => {
    const others = files.filter((file) =>
      /\.(?:ts|md|json|yml)$/.test(file) && file !== "test/tidy.test.ts" && file !== "package-lock.json"
    )
    assertNone(
      linesWhere(
        others,
        (line) => /\b(?:TODO|FIXME|XXX|HACK)\b|@ts-(?:ignore|nocheck)|(?:it|describe)\.(?:only|skip)\b/.test(line)
      )
    )
    assertNone(linesWhere([...others, "package-lock.json"], (line) => /\/work\/|registry\.[a-z]+\.[a-z]+/.test(line)))
  })

  it("a test skips itself only on other platforms; use `describeWith` if it needs a tool", () => {
    const tests = code.filter((file) => file.endsWith(".test.ts") && file !== "test/tidy.test.ts")
    const skips = /\b(?:skipIf|runIf)\((?![pP]rocess\.platform |isCi \|\| )|\bskip(?:\(|: (?!\d))/
    assertNone(linesWhere(tests, (line) => skips.test(line)))
  })

  it("no file has an unresolved merge conflict", () => {
    const texts = files.filter((file) => /\.(?:[cm]?[jt]s|md|json|ya?ml|sh|toml)$/.test(file))
    assertNone(linesWhere(texts, (line) => /^(?:<{7}|={7}|>{7})(?: |$)/.test(line)))
  })

  it("comments begin with their subject or a verb", () => {
    assertNone(linesWhere(code, (line) => /^\s*(?:\/\*\*|\/\/) (?:Who|Whom|Whose|Whoever|Whatever|Of)\b/.test(line)))
  })

  it("the text of comments has at most 100 columns", () => {
    assertNone(code.flatMap((file) => {
      let isCode = false
      return read(file).split("\n").flatMap((line, i) => {
        const isComment = /^\s*(?:\/\*\*|\*|\/\/)(?: |$)/.test(line)
        if (isComment && line.includes("```")) isCode = !isCode
        return isComment && !isCode && line.length > 100 && !/^\s*\* \|/.test(line) ? [`${file}:${i + 1}`] : []
      })
    }))
  })

  it("dependencies have exact versions", () => {
    const manifest: Record<string, Record<string, string>> = JSON.parse(read("package.json"))
    const all = { ...manifest["dependencies"], ...manifest["optionalDependencies"], ...manifest["devDependencies"] }
    assertNone(Object.entries(all).filter(([, version]) => !/^\d+\.\d+\.\d+$/.test(version)).map(([name]) => name))
  })
})
