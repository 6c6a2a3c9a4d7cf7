/** A `Machine` beside the store. From level 8 on, it has idempotency keys and a consumer. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import assert from "node:assert/strict"
import type * as Index from "../../../src/index.ts"
import type { Version } from "../releases.ts"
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

/** The consumer passes each event to `mail`. */
const connect = Effect.fnUntraced(
  function*(version: Version, endpoints: ReadonlyArray<string>, mail: (order: string) => Effect.Effect<unknown>) {
    const titan = yield* Effect.promise(() => indexOf(version))
    const Till = tillOf(titan, version)
    const consumer = hasKeys(version) ? Till.layerConsumer("mail", { start: "oldest" }, mail) : Layer.empty
    const services = yield* Layer.build(consumer.pipe(
      Layer.provideMerge(Till.layerClient()),
      Layer.provide(titan.RaftClientHttp.layer({ endpoints, deadlineMs }))
    ))
    return yield* Effect.provide(Till.client, services)
  }
)

export const application: Application<string> = {
  name: "till",
  levelOf: ({ level }) => level,
  serve: async (version, options) => {
    const titan = await indexOf(version)
    const till = tillOf(titan, version).implement({ state: Schema.Int, initial: 0 })({
      Pay: (total, { order }) => Result.succeed({ state: total + 1, result: total + 1, events: [order] }),
      Total: (total) => Result.succeed(total)
    })
    return Effect.runPromise(Layer.launch(titan.Server.layer({ ...options, machines: { till } })))
  },
  connect: async (release, endpoints) => {
    // The consumer never finishes an event, so it leaves all of them to the next version.
    const connecting = connect(release, endpoints, () => Effect.never)
    const { Pay } = await Effect.runPromise(Scope.provide(connecting, Scope.makeUnsafe()))
    return {
      store: (order) => Effect.runPromise(Effect.as(Pay({ order }), order)),
      sendTail: () => Effect.runPromise(Pay({ order: tailText }))
    }
  },
  check: (version, { endpoints, hasTail, receipts, release }) =>
    Effect.runPromise(Effect.scoped(Effect.gen(function*() {
      const mailed = yield* Queue.unbounded<string>()
      const till = yield* connect(version, endpoints, (order) => Queue.offer(mailed, order))
      const orders = hasTail ? [...receipts, tailText] : receipts
      assert.equal(yield* till.Total(), orders.length)
      if (hasKeys(release)) {
        for (const [i, order] of orders.entries()) assert.equal(yield* till.Pay({ order }), i + 1)
        assert.deepEqual(yield* Queue.takeN(mailed, orders.length), orders)
      }
      assert.equal(yield* till.Pay({ order: "new" }), orders.length + 1)
    })))
}
