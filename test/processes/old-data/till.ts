/** A `Machine` beside the store. From level 8 on, it has idempotency keys and a consumer. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import assert from "node:assert/strict"
import type * as Index from "../../../src/index.ts"
import { current, type Version } from "../releases.ts"
import { type Application, deadlineMs, indexOf, tailText } from "./Application.ts"

const hasKeys = ({ level }: Version): boolean => level >= 8

const tillOf = ({ Machine }: typeof Index, version: Version) => {
  const key = hasKeys(version) ? { primaryKey: ({ order }: { readonly order: string }) => order } : {}
  return Machine.make("till", {
    commands: [Rpc.make("Pay", { payload: { order: Schema.String }, success: Schema.Int, ...key })],
    queries: [Rpc.make("Total", { success: Schema.Int })],
    event: Schema.String
  })
}

const connect = Effect.fnUntraced(function*(version: Version, endpoints: ReadonlyArray<string>) {
  const titan = yield* Effect.promise(() => indexOf(version))
  const Till = tillOf(titan, version)
  const client = titan.RaftClientHttp.layer({ endpoints, deadlineMs })
  return yield* Effect.provide(Till.client, yield* Layer.build(Layer.provide(Till.layerClient(), client)))
})

/** Stores a key for each event. A release finishes no event, and so leaves all to this version. */
const mailOf = ({ KeyValueClient }: typeof Index, version: Version) => (order: string) =>
  version.name === current.name
    ? Effect.flatMap(KeyValueClient.KeyValueClient, (store) => store.put(`mailed-${order}`, ""))
    : Effect.never

const untilMailed = (endpoints: ReadonlyArray<string>, order: string) =>
  Effect.promise(() => fetch(`${endpoints[0]}/v1/kv/${encodeURIComponent(`mailed-${order}`)}`)).pipe(
    Effect.repeat({ schedule: Schedule.spaced(100), times: 300, until: ({ ok }) => ok }),
    Effect.map(({ ok }) => assert.ok(ok, `the consumer has missed ${order}`))
  )

export const application: Application<string> = {
  name: "till",
  levelOf: ({ level }) => level,
  serve: async (version, options) => {
    const titan = await indexOf(version)
    const Till = tillOf(titan, version)
    const till = Till.implement({ state: Schema.Int, initial: 0 })({
      Pay: (total, { order }) => Result.succeed({ state: total + 1, result: total + 1, events: [order] }),
      Total: (total) => Result.succeed(total)
    })
    const server = titan.Server.layer({ ...options, machines: { till } })
    if (!hasKeys(version)) return Effect.runPromise(Layer.launch(server))
    const consumer = Till.layerConsumer("mail", { start: "oldest" }, mailOf(titan, version))
    return Effect.runPromise(Layer.launch(consumer.pipe(Layer.provide(Till.layerClient()), Layer.provide(server))))
  },
  connect: async (release, endpoints) => {
    const connecting = connect(release, endpoints)
    const { Pay } = await Effect.runPromise(Scope.provide(connecting, Scope.makeUnsafe()))
    return {
      store: (order) => Effect.runPromise(Effect.as(Pay({ order }), order)),
      sendTail: () => Effect.runPromise(Pay({ order: tailText }))
    }
  },
  check: (version, { endpoints, hasTail, receipts, release }) =>
    Effect.runPromise(Effect.scoped(Effect.gen(function*() {
      const till = yield* connect(version, endpoints)
      const orders = hasTail ? [...receipts, tailText] : receipts
      assert.equal(yield* till.Total(), orders.length)
      if (hasKeys(release)) {
        for (const [i, order] of orders.entries()) assert.equal(yield* till.Pay({ order }), i + 1)
        for (const order of orders) yield* untilMailed(endpoints, order)
      }
      assert.equal(yield* till.Pay({ order: "new" }), orders.length + 1)
    })))
}
