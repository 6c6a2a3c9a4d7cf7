/** Releases of a till whose commands all add their cents, and a cluster that runs them. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as Machine from "../../../../src/services/Machine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { counting, Total } from "../../procedures/till.ts"

export const fields = { order: Schema.String, cents: Schema.Int }
export const a = { order: "Order-a", cents: 100 }

type Payment = typeof a
type Call = (payload?: object) => Effect.Effect<number, Machine.MachineError>

export const keyed = (tag: string, more: Schema.Struct.Fields = {}, primaryKey = ({ order }: Payment) => order) =>
  Rpc.make(tag, { payload: { ...fields, ...more as {} }, success: Schema.Int, primaryKey })

export const unkeyed = (tag: string) => Rpc.make(tag, { payload: fields, success: Schema.Int })

type Options = Omit<Machine.Options<number, Machine.Procedure, typeof Total, never, Payment>, "queries">
export type Release = Machine.Implementation<unknown, number, Machine.Procedure, typeof Total>

const add = (total: number, { cents }: Payment) => Result.succeed({ state: total + cents, result: total + cents })

export const release = (options: Options): Release =>
  Machine.make("till", { queries: [Total], ...options }).implement(counting)({
    ...Object.fromEntries(options.commands.map(({ _tag }) => [_tag, add])),
    Total: Result.succeed
  } as never) as never

export const following = (previous: Release, options: Options): Release =>
  Machine.upgrade(previous, release({ ...options, version: 2, previous: previous.definition as never }))

export const call = Effect.fnUntraced(function*({ definition }: Release, tag: string, payload?: object) {
  const client = yield* Effect.provide(definition.client, definition.layerClient())
  return yield* (Reflect.get(client, tag) as Call)(payload)
})

export const running = (till: Release, size = 3) => Effect.provide(TestCluster.layer({ machines: { till }, size }))

export const deploy = Effect.fnUntraced(function*(till: Release, ids?: ReadonlyArray<string>) {
  const cluster = yield* TestCluster.TestCluster
  for (const id of ids ?? cluster.ids) {
    yield* cluster.restartWith(id, { machines: { till } })
    yield* TestClock.adjust("2 seconds")
  }
})

export const versionStatus = Effect.gen(function*() {
  const cluster = yield* TestCluster.TestCluster
  return (yield* cluster.node(yield* cluster.awaitLeader).status).machineVersions?.[0]
})
