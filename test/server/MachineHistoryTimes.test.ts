/**
 * Questions about times: the time of a step, a replay between two times, and the state at a moment.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as ArchiveMemory from "../../src/features/archive/places/ArchiveMemory.ts"
import { type HistoryError, replay, stateAt } from "../../src/server/MachineHistory.ts"
import * as Machine from "../../src/services/Machine.ts"
import { whileTimePasses } from "../../src/testing/TestCluster.ts"
import { all, assertFails, Bank, Changed, clientOf, First, flip, inCluster, Second } from "./bank.ts"

const pause = TestClock.adjust("3 seconds")

/** Books 1, 2, 4 and 8 cents, with a snapshot after the second and a switch before the last. */
const record = (alone: boolean) =>
  Effect.runSync(Effect.cached(inCluster(
    alone ? { stateMachine: First } : { machines: { bank: First } },
    Effect.fnUntraced(function*({ archive, cluster, restartWith, stop, uploadBase }) {
      const bank = yield* clientOf(Bank, cluster.client, alone)
      const calls: Array<{ readonly fromMs: number; readonly toMs: number }> = []
      const book = Effect.fnUntraced(function*(cents: number) {
        const fromMs = yield* Clock.currentTimeMillis
        yield* bank.Add({ id: String(cents), cents })
        calls.push({ fromMs, toMs: yield* Clock.currentTimeMillis })
        yield* pause
      })
      yield* book(1)
      yield* book(2)
      yield* uploadBase("n1")
      yield* pause
      yield* book(4)
      yield* stop("n1")
      yield* restartWith("n1", alone ? { stateMachine: Second } : { machines: { bank: Second } })
      yield* TestClock.adjust("10 seconds")
      yield* book(8)
      yield* uploadBase("n1")
      const steps = yield* all(replay(Second, { archive, alone }))
      const timeOf = (i: number): number => steps[i]?.timeMs ?? assert.fail(`step ${i} has no time`)
      return { archive, calls, steps, timeOf }
    })
  )))

const beside = record(false)

const assertRefused = (asked: Effect.Effect<unknown, HistoryError>, reason: string, message: RegExp) =>
  Effect.map(Effect.flip(asked), (error) => {
    assert.match(error.message, message)
    assert.strictEqual(error.reason, reason)
  })

describe.each([["beside the store", beside], ["alone", record(true)]])("a machine %s", (place, recording) => {
  const alone = place === "alone"

  it.effect("has the time of each call in its step, and a time in its switch", () =>
    Effect.map(recording, ({ calls, steps, timeOf }) => {
      assert.deepStrictEqual(steps.map(({ _tag }) => _tag), ["Command", "Command", "Command", "Switch", "Command"])
      for (const [i, { fromMs, toMs }] of calls.entries()) {
        assert.isTrue(fromMs <= timeOf(i < 3 ? i : 4) && timeOf(i < 3 ? i : 4) <= Math.ceil(toMs))
      }
      assert.isTrue(timeOf(2) < timeOf(3) && timeOf(3) < timeOf(4))
    }))

  it.effect("has a step's state from that step's millisecond until the next step", () =>
    Effect.gen(function*() {
      const { archive, steps, timeOf } = yield* recording
      for (const [i, { before, index, state }] of steps.entries()) {
        const expected = [[new Date(timeOf(i) - 1), before], [new Date(timeOf(i)), state], [index, state]] as const
        for (const [at, then] of expected) {
          const { currency, total } = yield* stateAt(Second, { archive, alone, at })
          assert.deepStrictEqual([total, currency], [then.total, "EUR"])
        }
      }
    }))

  it.effect("replays the steps between two times, including both, and none of a quiet period", () =>
    Effect.gen(function*() {
      const { archive, timeOf } = yield* recording
      const totals = (fromMs: number, toMs: number) =>
        Effect.map(
          all(replay(Second, { archive, alone, from: new Date(fromMs), to: new Date(toMs) })),
          (steps) => steps.map(({ state }) => state.total)
        )
      assert.deepStrictEqual(yield* totals(timeOf(1), timeOf(2)), [3, 7])
      assert.deepStrictEqual(yield* totals(timeOf(0) + 1, timeOf(2) - 1), [3])
      assert.deepStrictEqual(yield* totals(timeOf(1) + 1, timeOf(2) - 1), [])
      assert.deepStrictEqual(yield* totals(timeOf(1) + 1, timeOf(1) + 2), [])
    }))
})

it.effect("a time may be a DateTime, a time of Temporal, or a text with a zone", () =>
  Effect.gen(function*() {
    const { archive, timeOf } = yield* beside
    const zoned = Temporal.Instant.fromEpochMilliseconds(timeOf(1)).toZonedDateTimeISO("Asia/Tokyo")
    const text = zoned.toString({ timeZoneName: "never" })
    for (const at of [DateTime.makeUnsafe(timeOf(1)), zoned, zoned.toInstant(), text]) {
      assert.strictEqual((yield* stateAt(Second, { archive, at })).total, 3)
    }
  }))

it("a time without a zone, an invalid date, and a time for a directory are refused", () => {
  const archive = "archive"
  for (const at of ["2027-03-03", "2027-03-03T12:00", new Date(NaN), Temporal.PlainDate.from("2027-03-03") as never]) {
    assert.throws(() => stateAt(First, { archive, at }), TypeError, /zone/)
    assert.throws(() => replay(First, { archive, to: at }), TypeError, /zone/)
  }
  assert.throws(() => stateAt(First, { archive } as never), TypeError, /^at must be/)
  assert.throws(() => replay(First, { archive, from: new Date(2), to: new Date(1) }), TypeError, /earlier/)
  assert.throws(() => replay(First, { directory: "data", to: new Date(1) }), TypeError, /needs an archive/)
})

it.effect("a moment before or after the archive is refused, and so are milliseconds as a number", () =>
  Effect.gen(function*() {
    const { archive, timeOf } = yield* beside
    const later = new Date(timeOf(4) + 60_000)
    yield* assertRefused(stateAt(Second, { archive, at: later }), "NotKept", /no later write yet.*It covers:\n.* to /)
    yield* assertFails(replay(Second, { archive, to: later }), "NotKept", /no later write yet/)
    const earlier = new Date(timeOf(0) - 60_000)
    yield* assertRefused(stateAt(Second, { archive, at: earlier }), "NotKept", /doesn't cover/)
    yield* assertFails(replay(Second, { archive, from: earlier }), "NotKept", /doesn't cover/)
    yield* assertRefused(stateAt(Second, { archive, at: 1_800_000_000_000 }), "NotKept", /for a time, pass a Date/)
  }))

it.effect("the state at a moment needs nothing before the nearest snapshot, unless that is damaged", () =>
  Effect.gen(function*() {
    const { archive, steps, timeOf } = yield* beside
    const copy = ArchiveMemory.make()
    for (const [name, bytes] of archive.objects) copy.objects.set(name, Uint8Array.from(bytes))
    const read: Array<string> = []
    const get = (name: string) => {
      read.push(name)
      return copy.get(name)
    }
    const watched = { ...copy, get }
    const asked = stateAt(Second, { archive: watched, at: new Date(timeOf(2)) })
    assert.strictEqual((yield* asked).total, 7)
    const [base = "", ...others] = new Set(read.filter((name) => name.includes("/base/")))
    assert.isEmpty(others.filter((name) => name < base))
    assert.isAtLeast(Number(/base\/(\d+)/.exec(base)?.[1]), steps[1]?.index ?? Infinity)
    flip(copy.objects.get(base), -20)
    assert.strictEqual((yield* asked).total, 7)
  }))

it.effect("a replay right after the upload of a snapshot has all its commands", () =>
  inCluster(
    { machines: { bank: First } },
    Effect.fnUntraced(function*({ archive, cluster, uploadBase }) {
      const bank = yield* clientOf(Bank, cluster.client)
      for (const cents of [1, 2]) yield* bank.Add({ id: String(cents), cents })
      const uploaded = Effect.andThen(uploadBase("n1"), Effect.sync(() => new Map(archive.objects)))
      const copy = ArchiveMemory.make()
      for (const [name, bytes] of yield* whileTimePasses(uploaded)) copy.objects.set(name, bytes)
      assert.deepStrictEqual((yield* all(replay(First, { archive: copy }))).map(({ state }) => state.total), [1, 3])
    })
  ))

it.effect.each([false, true])(
  "an edited helper is noticed by the checksum after the moment (alone: %s)",
  (alone) =>
    inCluster(
      { skipIdleTime: false, ...(alone ? { stateMachine: First } : { machines: { bank: First } }) },
      Effect.fnUntraced(function*({ archive, cluster, uploadBase }) {
        const bank = yield* clientOf(Bank, cluster.client, alone)
        yield* Effect.andThen(bank.Add({ id: "overdraft", cents: -5 }), pause)
        yield* whileTimePasses(uploadBase("n1"))
        const options = { archive, alone, at: (yield* all(replay(First, { archive, alone })))[0]?.index ?? 0 }
        assert.strictEqual((yield* stateAt(First, options)).total, -5)
        yield* assertRefused(stateAt(Changed, options), "Differs", /other results/)
      })
    )
)

it.effect("a stop gives up its last snapshot if the archive doesn't answer", () =>
  inCluster(
    { machines: { bank: First } },
    Effect.fnUntraced(function*({ cluster, faults, requests, stop }) {
      const bank = yield* clientOf(Bank, cluster.client)
      yield* Effect.andThen(bank.Add({ id: "last", cents: 1 }), pause)
      faults.delayMsMax = 2 ** 30
      requests.length = 0
      const stopping = yield* Effect.forkChild(stop("n1"))
      yield* pause
      assert.deepStrictEqual(requests, ["n1 put"])
      assert.strictEqual(stopping.pollUnsafe()?._tag, "Success")
    })
  ))

describe("the state at a moment is refused", () => {
  const Tally = Machine.make("tally", {
    commands: [Rpc.make("Add", { success: Schema.Int })],
    queries: [Rpc.make("Sum", { success: Schema.Int })]
  })
  const implement = Tally.implement({ state: Schema.Int, initial: 0 })
  const Sum = (sum: number) => Result.succeed(sum)
  const Add = (sum: number) => Result.succeed({ state: sum + 1, result: 1 })
  const TallyLive = implement({ Add, Sum })
  const recording = Effect.runSync(Effect.cached(inCluster(
    { machines: { tally: TallyLive } },
    Effect.fnUntraced(function*({ archive, cluster, uploadBase }) {
      const tally = yield* clientOf(Tally, cluster.client)
      for (let i = 0; i < 2; i++) yield* Effect.andThen(tally.Add(), pause)
      yield* Effect.andThen(tally.Add(), uploadBase("n1"))
      return { archive, at: (yield* all(replay(TallyLive, { archive })))[1]?.index ?? 0 }
    })
  )))

  it.effect("if a handler has another text, until sameHandlers lists it", () =>
    Effect.gen(function*() {
      const options = yield* recording
      const handlers = { Add: (sum: number) => Result.succeed({ state: 1 + sum, result: 1 }), Sum }
      const { message, reason } = yield* Effect.flip(stateAt(implement(handlers), options))
      assert.strictEqual(reason, "Differs")
      const sameHandlers = JSON.parse(/sameHandlers: (.*)$/.exec(message)?.[1] ?? assert.fail(message))
      const same = Tally.implement({ state: Schema.Int, initial: 0, sameHandlers })(handlers)
      assert.strictEqual(yield* stateAt(same, options), 2)
    }))

  it.effect("but not for a later command that the program lacks", () => {
    const Wider = Machine.make("tally", {
      commands: [Rpc.make("Add", { success: Schema.Int }), Rpc.make("Clear")],
      queries: [Rpc.make("Sum", { success: Schema.Int })]
    })
    const tally = Wider.implement({ state: Schema.Int, initial: 0 })({
      Add,
      Clear: () => Result.succeed({ state: 0 }),
      Sum
    })
    return inCluster(
      { skipIdleTime: false, machines: { tally } },
      Effect.fnUntraced(function*({ archive, cluster, uploadBase }) {
        const client = yield* clientOf(Wider, cluster.client)
        yield* Effect.all([client.Add(), whileTimePasses(uploadBase("n1")), client.Clear(), pause])
        const at = (yield* all(replay(tally, { archive })))[0]?.index ?? 0
        assert.strictEqual(yield* stateAt(TallyLive, { archive, at }), 1)
      })
    )
  })

  /** The handler's text and result are the same for each step, so only a state reveals an edit. */
  const stepping = (step: number) =>
    implement({ Add: (sum: number) => Result.succeed({ state: sum + step, result: 1 }), Sum })

  it.effect("until a snapshot confirms the last commands, which a stopping cluster uploads", () =>
    inCluster(
      { machines: { tally: stepping(1) } },
      Effect.fnUntraced(function*({ archive, cluster, stop }) {
        const tally = yield* clientOf(Tally, cluster.client)
        yield* Effect.all([tally.Add(), pause, tally.Add(), pause])
        const at = (yield* all(replay(stepping(1), { archive })))[1]?.index ?? 0
        const { message } = yield* Effect.flip(stateAt(stepping(2), { archive, at }))
        const confirmed = Number(/titan snapshot upload.*revision (\d+), which is confirmed/.exec(message)?.[1])
        assert.strictEqual(yield* stateAt(stepping(2), { archive, at: confirmed }), 0)
        yield* Effect.andThen(tally.Add(), stop("n1"))
        assert.strictEqual(yield* stateAt(stepping(1), { archive, at }), 2)
        yield* assertRefused(stateAt(stepping(2), { archive, at }), "Differs", /another state/)
      })
    ))

  it.effect("if the snapshot after a switch contradicts the last commands before it", () => {
    const amended = (step: number) => Machine.amend(stepping(step), {})
    return inCluster(
      { machines: { tally: stepping(1) } },
      Effect.fnUntraced(function*({ archive, cluster, kill, restartWith }) {
        const tally = yield* clientOf(Tally, cluster.client)
        yield* Effect.all([tally.Add(), pause, tally.Add(), pause])
        yield* Effect.all([kill("n1"), restartWith("n1", { machines: { tally: amended(1) } }), pause, pause])
        const options = { archive, at: (yield* all(replay(amended(1), { archive })))[1]?.index ?? 0 }
        assert.strictEqual(yield* stateAt(amended(1), options), 2)
        yield* assertRefused(stateAt(amended(2), options), "Differs", /another state/)
        yield* assertRefused(stateAt(stepping(2), options), "NotKept", /use the program that has those too/)
      })
    )
  })

  it.effect("if the cluster had no such machine", () =>
    Effect.flatMap(
      recording,
      (options) => assertRefused(stateAt(First, options), "NotKept", /no machine bank at revision \d+; it had tally/)
    ))
})
