/** A cluster whose servers can be made to differ. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../src/services/StateMachine.ts"
import { StartingNode } from "../../../src/testing/cluster/Nodes.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

export type Cluster = TestCluster.TestCluster
export type Machine = Layer.Layer<StateMachine.StateMachine>

/** A command has a text for some servers, whose letters become keys. The others add "ab". */
export const letters = (id: string, value: Schema.Codec<boolean | null> = Schema.Boolean) =>
  StateMachine.make({
    command: Schema.Record(Schema.String, Schema.String),
    result: Schema.Void,
    query: Schema.Void,
    answer: Schema.String,
    state: Schema.Record(Schema.String, value),
    initial: {},
    apply: (state, texts) => ({
      state: { ...state, ...Object.fromEntries(Array.from(texts[id] ?? "ab", (letter) => [letter, true])) },
      result: undefined
    }),
    respond: (state) => Object.keys(state).join("")
  })

export const Letters = letters("")
export const byNode = (make: (id: string) => Machine): Machine => Layer.unwrap(Effect.map(StartingNode, make))
export const layer = byNode((id) => letters(id).layer)
export const settings = { compareIntervalMs: 500 }
export const compared = Effect.sleep(2000)

export interface Roles {
  readonly leader: string
  readonly odd: string
  readonly other: string
}

export const inCluster =
  (
    options: TestCluster.LayerOptions,
    test: (cluster: Cluster, roles: Roles) => Effect.fn.Return<void, unknown>
  ) =>
  () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const leader = yield* cluster.awaitLeader
      const [odd = "", other = ""] = cluster.ids.filter((id) => id !== leader)
      yield* Effect.gen(() => test(cluster, { leader, odd, other }))
    }).pipe(
      Effect.provide(
        Layer.provideMerge(TestCluster.layer({ settings, skipIdleTime: false, ...options }), Logger.layer([]))
      )
    )

export const alarms = (cluster: Cluster) =>
  Effect.map(
    cluster.statuses,
    (statuses) =>
      statuses.flatMap(({ comparison, id }) =>
        (["diverged", "disputed"] as const).flatMap((kind) =>
          (comparison?.[kind] ?? []).map(({ machine }) => `${id} ${kind}: ${machine}`)
        )
      ).toSorted()
  )

export const verdictOn = (disk: object): Uint8Array | undefined => Reflect.get(disk, "verdictNotes")

export const assertAgreed = Effect.fnUntraced(function*(cluster: Cluster) {
  assert.deepStrictEqual(yield* alarms(cluster), [])
  for (const { comparison, lastApplied } of yield* cluster.statuses) assert.strictEqual(comparison?.index, lastApplied)
})
