/**
 * Tests the limits for subscriptions on one connection, with slow readers and with readers that
 * stop.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { RequestId } from "effect/rpc/RpcMessage"
import * as Stream from "effect/Stream"
import * as ClientHttp from "../../../../src/layers/client-protocol/ClientHttp.ts"
import { callsMax } from "../../../../src/layers/client-protocol/ClientRpc.ts"
import {
  messageBytesMax,
  SubscriptionFlow,
  subscriptionsMax
} from "../../../../src/layers/client-protocol/server/SubscriptionFlow.ts"
import * as ByteLists from "../../../../src/layers/wire/ByteLists.ts"
import * as FakeNode from "../../fakeNode.ts"
import { connect, settled } from "../../pausableClient.ts"

const call = (id: number, client = 1) => ({ client: { id: client }, requestId: RequestId(id) })

/** Returns an endless subscription that counts the bytes it has produced. */
const endless = (messageBytes: number) => {
  const produced = { bytes: 0 }
  const message = Effect.sync(() => {
    produced.bytes += messageBytes
    return new Uint8Array(messageBytes)
  })
  return { produced, messages: Stream.fromEffectRepeat(message) }
}

describe("the subscriptions of a connection", () => {
  it.effect("have a limit, which counts only open ones of this connection", () =>
    Effect.gen(function*() {
      const flow = new SubscriptionFlow()
      const open = (id: number, client?: number) =>
        Effect.forkChild(Effect.exit(Stream.runDrain(flow.batches(call(id, client), Stream.never))), {
          startImmediately: true
        })
      const all = yield* Effect.forEach(Array.from({ length: subscriptionsMax }), (_, i) => open(i))
      const refused = yield* Effect.flip(Stream.runDrain(flow.batches(call(subscriptionsMax), Stream.never)))
      assert.strictEqual(refused.reason, "TooMany")
      assert.isUndefined((yield* open(1, 2)).pollUnsafe(), "another connection")
      const [first] = all
      if (first !== undefined) yield* Fiber.interrupt(first)
      assert.isUndefined((yield* open(subscriptionsMax)).pollUnsafe())
    }))

  it.effect("send many small messages as few batches, and each large one alone", () =>
    Effect.gen(function*() {
      const sizes = [...Array.from({ length: 3000 }, () => 100), 1 << 20, 1 << 20, 5]
      const messages = Stream.fromArray(sizes.map((size) => new Uint8Array(size)))
      const batches = yield* Stream.runCollect(new SubscriptionFlow().batches(call(1), messages))
      const received = batches.map((batch) => ByteLists.decode(batch, Infinity).map(({ length }) => length))
      assert.deepStrictEqual(received.flat(), sizes)
      assert.deepStrictEqual(received.map(({ length }) => length), [2520, 480, 1, 1, 1])
      const large = Stream.succeed(new Uint8Array(messageBytesMax + 1))
      const error = yield* Effect.flip(Stream.runDrain(new SubscriptionFlow().batches(call(1), large)))
      assert.strictEqual(error.reason, "Refused")
    }))

  it.live("leave the calls of the connection alone, even if there are more subscriptions than calls may be", () =>
    Effect.gen(function*() {
      const node = FakeNode.make()
      let open = 0
      node.onSubscribe = () => Stream.fromEffect(Effect.andThen(Effect.sync(() => open++), Effect.never))
      const url = yield* FakeNode.serve(node, ClientHttp.layer({ urlOf: () => undefined }))
      const { client } = yield* connect(url)
      const count = 2 * callsMax
      yield* Effect.forEach(
        Array.from({ length: count }),
        () => Effect.forkChild(Stream.runDrain(client.Subscribe({ request: new Uint8Array() })))
      )
      assert.strictEqual(yield* settled(() => open), count)
      assert.isNumber(yield* client.OpenSession())
    }))

  it.live(
    "end a few at a time when the client leaves, so that the server can do other work",
    () =>
      Effect.gen(function*() {
        const node = FakeNode.make()
        const subscriptions = { open: 0 }
        const count = (by: number) => Effect.sync(() => void (subscriptions.open += by))
        node.onSubscribe = () => Stream.fromEffect(Effect.ensuring(Effect.andThen(count(1), Effect.never), count(-1)))
        const url = yield* FakeNode.serve(node, ClientHttp.layer({ urlOf: () => undefined }))
        const { client, cut } = yield* connect(url)
        for (let i = 0; i < 3000; i++) {
          yield* Effect.forkChild(Effect.exit(Stream.runDrain(client.Subscribe({ request: new Uint8Array() }))))
        }
        assert.strictEqual(yield* settled(() => subscriptions.open), 3000)
        cut()
        let most = 0
        while (subscriptions.open > 0) {
          const before = subscriptions.open
          yield* Effect.callback<void>((resume) => void setImmediate(() => resume(Effect.void)))
          most = Math.max(most, before - subscriptions.open)
        }
        assert.isBelow(most, 1000)
      }),
    { tags: "slow" }
  )

  it.live("are read at their own pace: a slow one stops its source and delays no other", () =>
    Effect.gen(function*() {
      const node = FakeNode.make()
      const slow = endless(64 << 10)
      const quick = endless(1000)
      node.onSubscribe = ([which]) => which === 1 ? slow.messages : quick.messages
      const url = yield* FakeNode.serve(node, ClientHttp.layer({ urlOf: () => undefined }))
      const { client } = yield* connect(url)
      const pull = yield* Stream.toPull(client.Subscribe({ request: Uint8Array.of(1) }, { streamBufferSize: 2 }))
      yield* pull
      const bytes = yield* settled(() => slow.produced.bytes)
      assert.isBelow(bytes, 1 << 20)
      const taken = yield* Stream.runCollect(Stream.take(client.Subscribe({ request: Uint8Array.of(2) }), 100))
      assert.lengthOf(taken, 100)
      assert.strictEqual((yield* client.Status()).id, "n1")
      assert.strictEqual(slow.produced.bytes, bytes)
      yield* pull
      yield* pull
      assert.isAbove(yield* settled(() => slow.produced.bytes), bytes)
    }))

  it.effect("encode only a few batches at a time, in turn, while nothing can be sent", () =>
    Effect.gen(function*() {
      const flow = new SubscriptionFlow()
      const waiting: Array<number> = []
      const open = (id: number) => {
        const batches = flow.batches(call(id), Stream.forever(Stream.succeed(new Uint8Array(1 << 20))))
        const send = () => Effect.andThen(Effect.sync(() => waiting.push(id)), Effect.never)
        return Effect.forkChild(Stream.runForEach(batches, send), { startImmediately: true })
      }
      const all = yield* Effect.forEach(Array.from({ length: 20 }, (_, i) => i), open)
      assert.deepStrictEqual(waiting, [0, 1, 2, 3])
      flow.sent(1, RequestId(2))
      yield* Effect.yieldNow
      assert.deepStrictEqual(waiting, [0, 1, 2, 3, 4])
      if (all[0] !== undefined) yield* Fiber.interrupt(all[0])
      yield* Effect.yieldNow
      assert.deepStrictEqual(waiting, [0, 1, 2, 3, 4, 5])
    }))

  it.live("continue when a client that had stopped reading reads again", () =>
    Effect.gen(function*() {
      const node = FakeNode.make()
      const mayBegin = yield* Deferred.make<void>()
      const { messages, produced } = endless(64 << 10)
      let open = 0
      node.onSubscribe = () => {
        open++
        return Stream.concat(Stream.drain(Stream.fromEffect(Deferred.await(mayBegin))), messages)
      }
      const url = yield* FakeNode.serve(node, ClientHttp.layer({ urlOf: () => undefined }))
      const { client, go, stop } = yield* connect(url)
      const count = 300
      const reading = yield* Effect.forEach(
        Array.from({ length: count }),
        () => Effect.forkChild(Stream.runCount(Stream.take(client.Subscribe({ request: new Uint8Array() }), 2)))
      )
      yield* settled(() => open)
      stop()
      yield* Deferred.succeed(mayBegin, undefined)
      assert.strictEqual(yield* settled(() => produced.bytes), count * (64 << 10), "each has taken one message")
      go()
      const counts = yield* Effect.forEach(reading, Fiber.join)
      assert.deepStrictEqual(new Set(counts), new Set([2]))
    }), { tags: "slow" })
})
