/**
 * Programs load only what they use: clients no server, and the engine no feature.
 */
import { assert, describe, it } from "@effect/vitest"
import { loadedBy } from "../imports.ts"
import { assertNone, importsOf, linesWhere, sources, targetOf, withoutDocstrings } from "./tree.ts"

/**
 * Returns the modules that a module's own statements load. `import type` and `import()` load
 * nothing at that time, but `import { type A }` does.
 */
const loadedDirectly = (file: string): ReadonlyArray<string> => {
  const statements = withoutDocstrings(file).matchAll(/^(?:import|export) (?:(?:\{[^}]*\}|\*.*) from )?"(\..+)"/gm)
  return Array.from(statements, ([, specifier = ""]) => targetOf(file, specifier))
}

/** Returns all modules that Node loads with a module. */
const loadedWith = (entry: string): ReadonlyArray<string> => {
  const loaded = new Set([entry])
  for (const file of loaded) for (const target of loadedDirectly(file)) loaded.add(target)
  return [...loaded]
}

// `NodeService.ts` has only the node's tag.
const isOfServer = (file: string): boolean =>
  file !== "src/services/node/NodeService.ts" && /^src\/(?:services\/node|layers\/(?:storage|peer)|server)\//.test(file)

describe("clients load no server", () => {
  it("the check finds the modules of a server", () => {
    assert.include(loadedWith("src/index.ts").filter(isOfServer), "src/services/node/loops/TurnLoop.ts")
  })

  it.each([
    "src/services/RaftClient.ts",
    "src/layers/client-protocol/RaftClientHttp.ts",
    "src/layers/kv/KeyValueClient.ts",
    "src/features/coordination/Lock.ts",
    "src/features/queue/JobQueue.ts",
    "src/features/sql/Database.ts",
    "src/promise.ts"
  ])("%s", (entry) => assertNone(loadedWith(entry).filter(isOfServer)))
})

const isOfDatabases = (file: string): boolean =>
  /^src\/features\/sql\/(?:server\/|engine\/|statements\/|model\/Sqlite)/.test(file)

describe("only servers with databases load SQLite", () => {
  it("the check finds its modules", () => {
    assert.include(
      loadedWith("src/features/sql/server/Databases.ts").filter(isOfDatabases),
      "src/features/sql/model/Sqlite.ts"
    )
  })

  it.each([
    "src/index.ts",
    "src/promise.ts",
    "src/testing.ts",
    "src/cli/server/Serve.ts",
    "src/promise/Serve.ts"
  ])(
    "%s",
    (entry) => assertNone(loadedWith(entry).filter(isOfDatabases))
  )

  it("only import() leads into the folders with the rules of old SQL logs", () => {
    const isLegacy = (file: string): boolean => /\/sql\/(?:.+\/)?legacy\//.test(file)
    assert.isNotEmpty(sources.filter(isLegacy))
    assertNone(sources.filter((file) => !isLegacy(file) && loadedDirectly(file).some(isLegacy)))
  })

  it("no module imports values of node:sqlite, because bundlers would move that to the top", () => {
    assertNone(linesWhere(sources, (line) => /^(?!import type ).*from "node:sqlite"/.test(line)))
  })
})

const isBuiltOnEngine = (file: string): boolean => /^src\/(?:layers\/kv|features|server)\//.test(file)

describe("the engine loads no feature", () => {
  it.each(["src/engine.ts", "examples/counter.ts", "examples/tally.ts"])("%s", (entry) => {
    const loaded = [...loadedBy(entry)]
    assert.include(loaded, "src/services/RaftNode.ts")
    assertNone(loaded.filter(isBuiltOnEngine))
  })

  it("its entry point has all other public modules", () => {
    const others = importsOf("src/index.ts").filter((path) => !isBuiltOnEngine(targetOf("src/index.ts", path)))
    assert.sameMembers([...importsOf("src/engine.ts")], others)
  })
})

it("a test cluster of an own machine loads no queues", () => {
  const ofQueues = (entry: string) => loadedWith(entry).filter((file) => file.startsWith("src/features/queue/"))
  assert.isNotEmpty(ofQueues("src/testing/TestCluster.ts"))
  assertNone(ofQueues("src/testing/EngineCluster.ts"))
})
