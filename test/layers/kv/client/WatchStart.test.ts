import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as WatchStart from "../../../../src/layers/kv/client/WatchStart.ts"
import type { Service } from "../../../../src/layers/kv/KeyValueClient.ts"
import { NoLeader, type RaftClient } from "../../../../src/services/RaftClient.ts"

const deadlineMs = 5000
const noLeader = new NoLeader({ deadlineMs, attempts: [] })

const fork = <A, E>(effect: Effect.Effect<A, E>) => Effect.forkChild(effect, { startImmediately: true })

/** A store at revision 7 whose cluster answers from `upMs` on. Each write adds a revision. */
const storeFrom = (upMs: number) => {
  const sent: Array<number | undefined> = []
  const answered = Effect.clockWith((clock) =>
    Effect.timeoutOrElse(Effect.sleep(Math.max(0, upMs - clock.currentTimeMillisUnsafe())), {
      duration: deadlineMs,
      orElse: () => Effect.fail(noLeader)
    })
  )
  const propose = (command: Uint8Array) => Effect.map(answered, () => sent.push(command[0]))
  let client = { propose } as unknown as RaftClient["Service"]
  const store = WatchStart.orderingWrites(client, (ordered) => {
    client = ordered
    return { describe: Effect.map(answered, () => ({ revision: 7 + sent.length })) } as unknown as Service
  })
  return { sent, begin: fork(WatchStart.begin(store)), write: (n: number) => fork(client.propose(Uint8Array.of(n))) }
}

it.effect("later writes wait in order until the start is fixed", () =>
  Effect.gen(function*() {
    const { begin, sent, write } = storeFrom(100)
    const begun = yield* begin
    yield* Effect.all([write(1), write(2)])
    yield* TestClock.adjust(100)
    yield* write(3)
    yield* TestClock.adjust(1)
    assert.deepStrictEqual(sent, [1, 2, 3])
    assert.strictEqual(yield* Effect.flatten(Fiber.join(begun)), 8)
  }))

it.effect("a write that waits for the start fails at its own deadline, not at twice that", () =>
  Effect.gen(function*() {
    const { begin, write } = storeFrom(60_000)
    yield* begin
    const written = yield* write(1)
    yield* TestClock.adjust(deadlineMs + 250)
    assert.strictEqual(written.pollUnsafe()?._tag, "Failure")
  }))

it.effect("the start precedes later writes although the cluster begins long after the call", () =>
  Effect.gen(function*() {
    const { begin, sent, write } = storeFrom(60_000)
    const begun = yield* begin
    yield* TestClock.adjust(59_000)
    yield* write(1)
    yield* TestClock.adjust(2000)
    assert.deepStrictEqual(sent, [1])
    assert.strictEqual(yield* Effect.flatten(Fiber.join(begun)), 8)
  }))

it.effect("a watch with invalid arguments fails although its start is not known", () =>
  Effect.gen(function*() {
    const watching = yield* fork(Stream.runDrain(WatchStart.openAt(Effect.never, () => Stream.fail("invalid"))))
    yield* TestClock.adjust(250)
    assert.strictEqual(yield* Effect.flip(Fiber.join(watching)), "invalid")
  }))
