import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as TestClock from "effect/testing/TestClock"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"
import type { EarlyCommand, EarlyWork, Ending } from "../../../../src/services/machine/interface/EarlyWork.ts"
import { EarlyCommands, untilRoomInLog } from "../../../../src/services/node/requests/EarlyCommands.ts"

const sequenced = (sequence: number) => ({ session: 1, sequence, firstUnanswered: 1 })

const done = Exit.succeed(Uint8Array.of(0, 7))

const start = Effect.gen(function*() {
  const clock = yield* Effect.clockWith(Effect.succeed)
  const parts = {
    now: () => clock.currentTimeMillisUnsafe(),
    requests: { counts: { refuse: (error: Error) => error } }
  }
  const log = { isStalled: false }
  const early = new EarlyCommands(parts as never, () => log.isStalled)
  yield* Effect.forkScoped(early.timer.run)
  const running = new Array<EarlyCommand>()
  const endings = new Array<Ending>()
  const released = new Array<number>()
  const work = { run: (command) => void running.push(command) } satisfies Partial<EarlyWork> as EarlyWork
  const ask = (sequence: number, bytes = 1): void => {
    const caller = (ending: Ending): void => void endings.push(ending)
    if (early.join(sequenced(sequence), caller)) return
    const asked = { command: new Uint8Array(bytes), sequenced: sequenced(sequence) }
    early.run(work, asked, undefined, caller, () => released.push(sequence))
  }
  return { ask, endings, log, released, running }
})

describe("a command that runs before the log", () => {
  it.effect("runs once for all its attempts, and frees its reserved room", () =>
    Effect.gen(function*() {
      const { ask, endings, released, running } = yield* start
      ask(1)
      yield* TestClock.adjust(1000)
      ask(1)
      assert.deepEqual([running.length, endings], [1, []])
      running[0]?.answer(done)
      assert.deepEqual([endings, released], [[done, done], [1]])
    }))

  it.effect("tells a client that polls that it runs, and keeps its answer for the next poll", () =>
    Effect.gen(function*() {
      const { ask, endings, running } = yield* start
      ask(1)
      running[0]?.allowPolling()
      yield* TestClock.adjust(120)
      running[0]?.answer(done)
      ask(1)
      assert.deepEqual([running.length, endings], [1, [Exit.succeed(Reply.running), done]])
    }))

  it.effect("lets its client's deadline pass while the log commits nothing", () =>
    Effect.gen(function*() {
      const { ask, endings, log, running } = yield* start
      log.isStalled = true
      ask(1)
      running[0]?.allowPolling()
      yield* TestClock.adjust(6000)
      running[0]?.answer(done)
      assert.deepEqual(endings, [done])
    }))

  it.effect("is awaited only while its client asks", () =>
    Effect.gen(function*() {
      const { ask, running } = yield* start
      ask(1)
      running[0]?.allowPolling()
      yield* TestClock.adjust(5000)
      assert.isFalse(running[0]?.isAwaited())
      ask(1)
      assert.isTrue(running[0]?.isAwaited())
    }))

  it.effect("leaves room for small commands if it is large", () =>
    Effect.gen(function*() {
      const { ask, released, running } = yield* start
      for (const sequence of [1, 2, 3]) ask(sequence, 32 << 20)
      ask(4)
      assert.deepEqual([running.length, released], [3, [3]])
    }))

  it.effect("is refused while commands or kept answers fill the memory", () =>
    Effect.gen(function*() {
      const { ask, endings, released, running } = yield* start
      ask(1, 128 << 20)
      running[0]?.allowPolling()
      ask(2)
      assert.deepEqual([endings.map(Exit.isFailure), released], [[true], [2]])
      yield* TestClock.adjust(1000)
      running[0]?.answer(Exit.succeed(new Uint8Array(128 << 20)))
      ask(3)
      assert.lengthOf(running, 1)
      yield* TestClock.adjust(10_100)
      ask(4)
      assert.lengthOf(running, 2)
    }))
})

describe("a command of the machine itself", () => {
  it.effect("waits while a snapshot makes room in a log that is three quarters full", () =>
    Effect.gen(function*() {
      const state = { isTakingSnapshot: true, log: { bytes: 75 }, settings: { logBytesMax: 100 } }
      const waiting = yield* Effect.forkChild(untilRoomInLog({ turns: { state: () => state } } as never))
      yield* TestClock.adjust(10_000)
      assert.isUndefined(waiting.pollUnsafe())
      state.log.bytes = 74
      yield* TestClock.adjust(100)
      assert.deepEqual(waiting.pollUnsafe(), Exit.void)
    }))
})
