import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"
import { messages, requests } from "../../../../src/services/machine/encoding/SubscriptionMessages.ts"
import * as PromptQueries from "../../../../src/services/machine/interface/PromptQueries.ts"
import { EventHistory } from "../../../../src/services/machine/subscriptions/EventHistory.ts"
import * as ServedSubscriptions from "../../../../src/services/machine/subscriptions/ServedSubscriptions.ts"
import { SharedAnswers } from "../../../../src/services/machine/subscriptions/SharedAnswers.ts"
import { finish } from "../../../../src/services/scheduling/SlicedWork.ts"
import * as WatchedClock from "../../../../src/services/time/WatchedClock.ts"

const settled = Effect.repeat(Effect.yieldNow, { times: 100 })

const withIndex = (index: number): Effect.Effect<Uint8Array> => Effect.succeed(Uint8Array.of(index))

/** A machine at index 1, each of whose queries takes `costMs` by the clock of its watches. */
const machineOf = Effect.fnUntraced(
  function*(costMs: number, answer: (index: number, id?: number) => Effect.Effect<Uint8Array> = withIndex) {
    const history = new EventHistory(undefined)
    let asked = 0
    const clock = { ...yield* Clock.Clock, monotonicTimeNanosUnsafe: () => BigInt(asked * costMs * 1e6) }
    const subscribe = ServedSubscriptions.make(
      history,
      PromptQueries.make(([id]) => {
        asked++
        return Effect.mapEager(answer(history.index, id), Reply.success)
      })
    )
    const open = Effect.fnUntraced(
      function*(id: number, taking: Effect.Effect<void>, own: Clock.Clock = clock, from = 1) {
        const seen: Array<number> = []
        const request = requests.encode({ _tag: "Watch", query: Uint8Array.of(id), from, isExact: false })
        const fiber = yield* Stream.runForEach(subscribe(request, { clusterId: "" }), (bytes) => {
          const message = messages.decode(bytes)
          if (message._tag !== "Answer") return Effect.void
          seen.push(...message.reply.subarray(1))
          return taking
        }).pipe(Effect.provideService(Clock.Clock, own), Effect.forkScoped)
        return { seen, fiber }
      }
    )
    history.advance(1)
    return {
      clock,
      history,
      open,
      asked: () => asked,
      watch: (length: number, taking: Effect.Effect<void> = Effect.void) =>
        Effect.tap(Effect.all(Array.from({ length }, (_, id) => open(id, taking))), settled),
      apply: (count: number) =>
        Effect.repeat(
          Effect.suspend(() => {
            history.advance(history.index + 1)
            history.publish()
            return settled
          }),
          { times: count - 1 }
        )
    }
  }
)

const haveSeen = (watches: ReadonlyArray<{ readonly seen: ReadonlyArray<number> }>, all: ReadonlyArray<number>) => {
  for (const { seen } of watches) assert.deepStrictEqual(seen, all)
}

describe("watches", () => {
  it.effect("skip states while they are many, but get the first answer at once and the last in the end", () =>
    Effect.gen(function*() {
      const { apply, asked, watch } = yield* machineOf(1)
      const all = yield* watch(66)
      yield* apply(5)
      assert.strictEqual(asked(), 2 * 66)
      haveSeen(yield* watch(1), [6])
      yield* TestClock.adjust(10)
      yield* settled
      haveSeen(all, [1, 2, 6])
    }))

  it.effect("go on if one belongs to a workflow that holds back its timers", () =>
    Effect.gen(function*() {
      const { apply, clock, open, watch } = yield* machineOf(1)
      yield* open(0, Effect.void, WatchedClock.make(clock, () => Effect.never))
      const all = yield* watch(65)
      yield* apply(2)
      yield* Effect.andThen(TestClock.adjust(10), settled)
      haveSeen(all, [1, 2, 3])
    }))

  it.effect.each([{ count: 16, costMs: 1 }, { count: 100, costMs: 0 }])(
    "need no timer with %o",
    ({ costMs, count }) =>
      Effect.gen(function*() {
        const { apply, watch } = yield* machineOf(costMs)
        const all = yield* watch(count)
        yield* apply(3)
        haveSeen(all, [1, 2, 3, 4])
      })
  )

  it.effect("are not asked for a slow or departed client, and the slow one catches up", () =>
    Effect.gen(function*() {
      const { apply, asked, watch } = yield* machineOf(0)
      const taking = Latch.makeUnsafe()
      const slow = yield* watch(1, taking.await)
      for (const { fiber } of yield* watch(1)) yield* Fiber.interrupt(fiber)
      yield* apply(3)
      assert.strictEqual(asked(), 2)
      yield* Effect.andThen(taking.open, settled)
      haveSeen(slow, [1, 4])
    }))

  it.effect("go on beside a query that throws and one that waits", () =>
    Effect.gen(function*() {
      const { apply, watch } = yield* machineOf(0, (index, id) => {
        if (index === 1 || id === 2) return withIndex(index)
        return id === 0 ? assert.fail("broken") : Effect.delay(withIndex(index), 5)
      })
      const all = yield* watch(3)
      yield* apply(1)
      assert.deepStrictEqual(all.map(({ seen }) => seen), [[1], [1], [1, 2]])
      assert.strictEqual(all[0]?.fiber.pollUnsafe()?._tag, "Failure")
      yield* Effect.andThen(TestClock.adjust(5), settled)
      haveSeen(all.slice(1), [1, 2])
    }))
})

describe("equal watches", () => {
  const equal = <A, R>(open: (id: number, taking: Effect.Effect<void>) => Effect.Effect<A, never, R>, length: number) =>
    Effect.tap(Effect.all(Array.from({ length }, (_, i) => open(i % 2, Effect.void))), settled)

  it.effect("share one run of their query for each state", () =>
    Effect.gen(function*() {
      const { apply, asked, open } = yield* machineOf(0, (index, id = 0) => withIndex(10 * id + index))
      const all = yield* equal(open, 40)
      yield* apply(2)
      assert.strictEqual(asked(), 2 * 3)
      haveSeen(all.filter((_, i) => i % 2 === 0), [1, 2, 3])
      haveSeen(all.filter((_, i) => i % 2 === 1), [11, 12, 13])
    }))

  it.effect("share it also if commands arrive during a sweep, and all get the last answer", () =>
    Effect.gen(function*() {
      const { asked, history, open } = yield* machineOf(0)
      const all = yield* equal(open, 160)
      for (let index = 2; index <= 60; index++) {
        history.advance(index)
        history.publish()
        yield* Effect.yieldNow
      }
      yield* settled
      // A sweep has 20 slices.
      assert.isAtMost(asked(), 2 * 6)
      for (const { seen } of all) {
        assert.deepStrictEqual(seen, seen.toSorted((a, b) => a - b))
        assert.strictEqual(seen.at(-1), 60)
      }
    }))

  it.effect("give a watch that comes from a later state no earlier answer", () =>
    Effect.gen(function*() {
      const { apply, clock, open, watch } = yield* machineOf(0)
      const ahead = yield* open(0, Effect.void, clock, 3)
      const present = yield* watch(1)
      yield* apply(2)
      haveSeen(present, [1, 2, 3])
      haveSeen([ahead], [3])
    }))

  it.effect("give it none either if the last run was for a client that has stopped reading", () =>
    Effect.gen(function*() {
      const { apply, clock, open, watch } = yield* machineOf(0)
      const ahead = yield* open(0, Effect.void, clock, 3)
      yield* settled
      const slow = yield* watch(1, Effect.never)
      yield* apply(2)
      haveSeen(slow, [1])
      haveSeen([ahead], [3])
    }))

  it.effect("give a new watch no answer from before its start", () =>
    Effect.gen(function*() {
      let time = 1
      const { watch } = yield* machineOf(0, () => withIndex(time))
      yield* watch(1)
      time = 2
      haveSeen(yield* watch(1), [2])
    }))

  it.effect("share no answer of the version before a switch", () =>
    Effect.gen(function*() {
      const history = new EventHistory(undefined)
      const { ask } = new SharedAnswers(history).join(Uint8Array.of(0), () => withIndex(history.generation))
      ask(0)
      finish(history.convert(undefined, undefined))
      assert.deepStrictEqual(yield* ask(0).begun, Uint8Array.of(1))
    }))
})
