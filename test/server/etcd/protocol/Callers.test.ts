/** Clients of the cluster for callers with tokens. */
import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import * as Tokens from "../../../../src/layers/http/Tokens.ts"
import * as Errors from "../../../../src/server/etcd/Errors.ts"
import * as Callers from "../../../../src/server/etcd/protocol/Callers.ts"
import * as RaftClient from "../../../../src/services/RaftClient.ts"
import { RaftNode } from "../../../../src/services/RaftNode.ts"
import * as FakeNode from "../../../layers/fakeNode.ts"
import * as FakeHere from "../fakeHere.ts"

/** Returns a function that admits calls, its tokens, and the number of open clients. */
const start = Effect.gen(function*() {
  const { line, token } = Tokens.create("shop", "write")
  const entries = Tokens.parse(line)
  if ("problem" in entries) return assert.fail(entries.problem)
  const counts = { open: 0 }
  const node = FakeNode.make()
  const counted = Layer.effectDiscard(
    Effect.acquireRelease(Effect.sync(() => counts.open++), () => Effect.sync(() => counts.open--))
  )
  const client = Layer.provide(RaftClient.layerNode(), Layer.succeed(RaftNode, node.service))
  const tokens = new Tokens.Tokens(entries)
  const admit = yield* Callers.make(FakeHere.make(node, tokens), () => Layer.merge(client, counted))
  const begin = Effect.fnUntraced(function*(use: Effect.Effect<void>) {
    const isBegun = Deferred.makeUnsafe<void>()
    const headers = (name: string) => name === "token" ? token : undefined
    const call = yield* Effect.forkChild(
      admit("write", headers, () => Effect.andThen(Deferred.succeed(isBegun, undefined), use))
    )
    yield* Deferred.await(isBegun)
    return call
  })
  return { begin, counts, tokens }
})

it.effect("the client of a token stays open for a call that waits for days, and closes after it", () =>
  Effect.gen(function*() {
    const { begin, counts } = yield* start
    const isOver = Deferred.makeUnsafe<void>()
    const call = yield* begin(Deferred.await(isOver))
    yield* TestClock.adjust("3 days")
    assert.strictEqual(counts.open, 1)
    yield* Deferred.succeed(isOver, undefined)
    yield* Fiber.join(call)
    yield* TestClock.adjust("1 hour")
    assert.strictEqual(counts.open, 0)
  }))

it.effect("calls end when their token is revoked", () =>
  Effect.gen(function*() {
    const { begin, tokens } = yield* start
    const call = yield* begin(Effect.never)
    tokens.replace([])
    assert.deepStrictEqual(yield* Effect.flip(Fiber.join(call)), Errors.invalidToken())
  }))
