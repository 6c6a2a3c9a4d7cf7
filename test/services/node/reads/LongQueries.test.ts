import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import type { NodeId } from "../../../../src/domain/NodeId.ts"
import { CurrentRead } from "../../../../src/services/machine/interface/Requests.ts"
import { longQueriesMax } from "../../../../src/services/node/reads/LongQueries.ts"
import { StateMachine } from "../../../../src/services/StateMachine.ts"
import { type Cluster, leaderOf, on, settled } from "../../cluster.ts"
import { Register } from "../../register.ts"

/** Proposes a text, and checks that it is applied within a second. */
const propose = Effect.fnUntraced(function*(cluster: Cluster, id: NodeId, text: string) {
  const proposed = yield* Effect.forkChild(on(cluster, id).propose(text), { startImmediately: true })
  yield* TestClock.adjust("1 second")
  assert.isDefined(proposed.pollUnsafe())
})

/**
 * The register, whose queries detach and then last until `end` is called. `kinds` tells for each of
 * the first queries how often it detaches, and whether it is brief.
 */
const slow = (pause: Effect.Effect<void> = Effect.void, kinds: Array<ReadonlyArray<boolean>> = []) => {
  const ends = Deferred.makeUnsafe<void>()
  const counts = { begun: 0, interrupted: 0 }
  const stateMachine = Layer.effect(
    StateMachine,
    Effect.map(StateMachine, (machine) => ({
      ...machine,
      query: (bytes: Uint8Array) =>
        Effect.gen(function*() {
          const read = yield* CurrentRead
          const run = Effect.runSyncWith(yield* Effect.context<never>())
          yield* pause
          let answer = new Uint8Array()
          const copy = (): void => {
            counts.begun++
            answer = new Uint8Array(run(machine.query(bytes)))
          }
          for (const isBrief of kinds.shift() ?? [false]) yield* read?.detach?.(copy, isBrief) ?? Effect.void
          yield* Effect.onInterrupt(Deferred.await(ends), () => Effect.sync(() => counts.interrupted++))
          return answer
        })
    }))
  ).pipe(Layer.provide(Register.layer))
  return { stateMachine, counts, end: Deferred.succeed(ends, undefined) }
}

describe("a long query", () => {
  for (const pause of [Effect.void, Effect.sleep(10)]) {
    it.effect("lets commands be applied, and sees none of them", () =>
      Effect.gen(function*() {
        const { end, stateMachine } = slow(pause)
        const cluster = yield* settled({ stateMachine })
        const leader = yield* leaderOf(cluster)
        yield* propose(cluster, leader, "a")
        const read = yield* Effect.forkChild(on(cluster, leader).read(), { startImmediately: true })
        yield* TestClock.adjust("1 second")
        yield* propose(cluster, leader, "b")
        yield* TestClock.adjust("2 seconds")
        assert.strictEqual(yield* leaderOf(cluster), leader)
        assert.isUndefined((yield* cluster.node(leader).status).stalled)
        yield* end
        yield* TestClock.adjust("1 second")
        assert.deepStrictEqual(yield* Fiber.join(read), ["a"])
      }))
  }

  it.effect("waits if several others are going on, and then sees the commands since", () =>
    Effect.gen(function*() {
      const { counts, end, stateMachine } = slow()
      const cluster = yield* settled({ stateMachine, size: 1 })
      const reads = yield* Effect.forEach(
        Array.from({ length: longQueriesMax + 1 }),
        () => Effect.forkChild(on(cluster, "n1").read(), { startImmediately: true })
      )
      yield* TestClock.adjust("1 second")
      assert.strictEqual(counts.begun, longQueriesMax)
      yield* propose(cluster, "n1", "a")
      yield* end
      yield* TestClock.adjust("1 second")
      const answers = yield* Effect.forEach(reads, Fiber.join)
      assert.deepStrictEqual(answers.filter(({ length }) => length === 1), [["a"]])
    }))

  it.effect("does not wait for those that take longer if it is brief, or is found to be one of them", () =>
    Effect.gen(function*() {
      const many = <T>(value: T) => Array.from({ length: longQueriesMax }, () => value)
      // The last ones get their places when those before turn out to be long, and give theirs up.
      const kinds = [...many([false]), ...many([true, false]), ...many([true])]
      const { counts, end, stateMachine } = slow(Effect.void, kinds)
      const cluster = yield* settled({ stateMachine, size: 1 })
      const reads = yield* Effect.forEach(
        [...kinds],
        () => Effect.forkChild(on(cluster, "n1").read(), { startImmediately: true })
      )
      yield* TestClock.adjust("1 second")
      assert.strictEqual(counts.begun, 3 * longQueriesMax)
      yield* propose(cluster, "n1", "a")
      yield* end
      yield* TestClock.adjust("1 second")
      assert.strictEqual(counts.begun, 4 * longQueriesMax)
      const answers = yield* Effect.forEach(reads, Fiber.join)
      assert.strictEqual(answers.filter(({ length }) => length === 1).length, longQueriesMax)
    }))

  it.effect("ends with its caller, and the next one begins", () =>
    Effect.gen(function*() {
      const { counts, stateMachine } = slow()
      const cluster = yield* settled({ stateMachine, size: 1 })
      const reads = yield* Effect.forEach(
        Array.from({ length: longQueriesMax + 1 }),
        () => Effect.forkChild(on(cluster, "n1").read(), { startImmediately: true })
      )
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(counts, { begun: longQueriesMax, interrupted: 0 })
      yield* Fiber.interrupt(reads[0] ?? (yield* Effect.die("no read")))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(counts, { begun: longQueriesMax + 1, interrupted: 1 })
      yield* TestClock.adjust("5 seconds")
      assert.strictEqual(counts.interrupted, longQueriesMax + 1)
    }))
})

it.effect("many short queries that arrive together are answered in portions", () =>
  Effect.gen(function*() {
    let answered = 0
    const stateMachine = Layer.effect(
      StateMachine,
      Effect.map(StateMachine, (machine) => ({
        ...machine,
        query: () => Effect.succeed(Uint8Array.of(answered++ & 0xff))
      }))
    ).pipe(Layer.provide(Register.layer))
    const cluster = yield* settled({ stateMachine, size: 1 })
    const count = 10_000
    const queries = Array.from({ length: count }, () => new Uint8Array())
    const reads = yield* Effect.forkChild(cluster.node("n1").readAll(queries), { startImmediately: true })
    let seen = 0
    let most = 0
    for (let i = 0; i < 100_000 && seen < count; i++) {
      yield* Effect.yieldNow
      most = Math.max(most, answered - seen)
      seen = answered
    }
    assert.isBelow(most, count / 2)
    assert.strictEqual((yield* Fiber.join(reads)).length, count)
  }))
