/**
 * Tests the pages that `npm run docs:api` writes from the output of `npm run build`.
 *
 * @module-tag long/package
 */
import { assert, beforeAll, describe, it } from "@effect/vitest"
import * as ApiReference from "./ApiReference.ts"

describe("the API reference", () => {
  let pages: ReadonlyMap<string, string>
  beforeAll(() => void (pages = ApiReference.pages()))

  it("has a page for each module, and an index that names them", () => {
    const linked = [...(pages.get("index.md") ?? "").matchAll(/\]\(([^)]+)\)/g)].map((match) => match[1] ?? "")
    assert.isAbove(linked.length, 30)
    assert.deepStrictEqual(linked.toSorted(), [...pages.keys()].filter((path) => path !== "index.md").toSorted())
  })

  it("groups the modules by who needs them", () => {
    const sections = (pages.get("index.md") ?? "").split("\n## ").slice(1)
    const headingOf = (name: string) => sections.find((text) => text.includes(`| [${name}](`))?.split("\n")[0]
    assert.deepStrictEqual(["promise", "Lock", "RaftHttp", "Swarm"].map(headingOf), [
      "For applications without Effect",
      "For applications",
      "For servers that you assemble from Layers",
      "For your own workloads"
    ])
    for (const text of sections) assert.match(text, /^For /)
  })

  it("shows the methods of services, the fields of errors and the signatures of functions", () => {
    const text = [pages.get("KeyValueClient.md"), pages.get("RaftNode.md"), pages.get("testing/TestCluster.md")].join(
      "\n"
    )
    for (
      const shown of [
        "  readonly get: (key: string, options?: GetOptions) =>",
        "  readonly isConfigurationCommitted: boolean",
        "  withoutMemory: Schema.optionalKey(",
        "  static readonly layer: Layer.Layer<KeyValueClient, never, RaftClient>\n}",
        "class NotLeader extends Schema.TaggedError<NotLeader>()(\"NotLeader\", {\n  leader:",
        "const make: (options: Options) => Effect.Effect<TestCluster, never, Scope.Scope>"
      ]
    ) assert.include(text, shown)
  })

  it("names the functions that a module exports itself, without those of its namespaces", () => {
    assert.include(
      pages.get("promise.md"),
      `import { dropEvents, upgrade, connect, serve, serveInMemory } from "titan-raft/promise"`
    )
  })

  it("links exports to each other", () => {
    const text = [...pages.values()].join("\n")
    assert.notMatch(text, /\{@link|#nowhere/)
    // The type `Protocol` has the first heading, so this anchor has a number.
    assert.include(pages.get("StateMachine.md"), "[`protocol`](#protocol")
    assert.include(pages.get("RaftNode.md"), "[`layer`](#layer)")
    assert.include(pages.get("testing/ReducerWorkload.md"), "[`Simulation.check`](Simulation.md#check)")
    assert.include(pages.get("KeyValueClient.md"), "[`RaftClientHttp.layer`](RaftClientHttp.md#layer)")
  })
})
