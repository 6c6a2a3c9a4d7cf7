/** Replays of archives in memory. `MachineHistoryProperty.test.ts` adds faults. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { inspect } from "node:util"
import * as ArchiveMemory from "../../src/features/archive/places/ArchiveMemory.ts"
import * as MachineHistory from "../../src/server/MachineHistory.ts"
import * as Machine from "../../src/services/Machine.ts"
import { copyOf } from "../fixtures/replay.ts"
import { counting, handlers, procedures as ofTill, Till, TillLive } from "../services/procedures/till.ts"
import type { Memory } from "../simulation/archivedCluster.ts"
import * as Banks from "./bank.ts"
import {
  all,
  assertFails,
  Bank,
  Changed,
  clientOf,
  First,
  flip,
  handlersWith,
  inCluster,
  options,
  procedures,
  Second
} from "./bank.ts"

const { replay } = MachineHistory

/** Records once for all tests. */
const once = <A, E>(effect: Effect.Effect<A, E>) => Effect.runSync(Effect.cached(effect))

const uploaded = TestClock.adjust("3 seconds")
const pin = Redacted.make("hunter2")

/** Each command of version 1 has its own log object, and a second snapshot follows them. */
const record = (alone: boolean) =>
  inCluster(
    alone ? { stateMachine: First } : { machines: { bank: First } },
    Effect.fnUntraced(function*({ archive, cluster, restartWith, stop }) {
      const bank = yield* clientOf(Bank, cluster.client, alone)
      const calls: ReadonlyArray<Effect.Effect<unknown, unknown>> = [
        bank.Pay({ id: "a", cents: 5 }),
        bank.Pay({ id: "a", cents: 5 }),
        bank.Add({ id: "b", cents: -8 }),
        bank.Add({ id: "c", cents: -20 }),
        bank.Add({ id: "d", cents: 13 }),
        bank.Plan({ id: "e", cents: 10 }),
        bank.SetPin({ pin }),
        bank.SetPin({ pin })
      ]
      for (const call of calls) yield* Effect.andThen(Effect.exit(call), uploaded)
      const early = copy(archive)
      yield* stop("n1")
      yield* restartWith("n1", alone ? { stateMachine: Second } : { machines: { bank: Second } })
      yield* TestClock.adjust("10 seconds")
      yield* Effect.andThen(bank.Add({ id: "f", cents: 1 }), uploaded)
      return { early, archive: copy(archive) }
    })
  )

const copy = ({ objects }: Memory): Memory => {
  const archive = ArchiveMemory.make()
  for (const [name, bytes] of objects) archive.objects.set(name, Uint8Array.from(bytes))
  return archive
}

const beside = once(record(false))
const recorded = { "beside the store": beside, "alone": once(record(true)) }

const namesIn = ({ objects }: Memory, kind: string) =>
  [...objects.keys()].filter((name) => name.endsWith(kind)).toSorted()

const logWith = (archive: Memory, index: number): string =>
  namesIn(archive, ".log").find((name) => Number(/log\/(\d+)/.exec(name)?.[1]) >= index) ?? assert.fail("no log")

const lineOf = (step: MachineHistory.Command<Banks.State, Machine.Procedure> | MachineHistory.Switch<Banks.State>) =>
  `${step._tag} v${step.version} ${step.result?._tag ?? "-"}: ${step.before.total} to ${step.state.total}`

const history = [
  "Command v1 Pay: 0 to 5",
  "Command v1 Add: 5 to -3",
  "Command v1 Add.Failed: -3 to -3",
  "Command v1 -: -3 to -3",
  "Command v1 Plan: -3 to -3",
  "Timer v1 Add: -3 to 7",
  "Command v1 SetPin: 7 to 7",
  "Command v1 SetPin.Failed: 7 to 7",
  "Switch v2 -: 7 to 7",
  "Command v2 Add: 7 to 8"
]

const indicesIn = (archive: Memory, alone = false) =>
  Effect.map(
    all(replay(Second, { archive, alone })),
    (steps) => (i: number) => steps[i]?.index ?? assert.fail("no step")
  )

describe.each(Object.entries(recorded))("a replay of a machine %s", { tags: "slow" }, (place, recording) => {
  const alone = place === "alone"

  it.effect("has each command once, with timers and switches, and changes no object", () =>
    Effect.gen(function*() {
      const { archive } = yield* recording
      const before = copy(archive)
      const steps = yield* all(replay(Second, { archive, alone }))
      assert.deepStrictEqual(steps.map(lineOf), history)
      assert.deepStrictEqual(steps[0]?.command, { _tag: "Pay", id: "a", cents: 5 })
      assert.deepStrictEqual(steps[2]?.result, { _tag: "Add.Failed", error: new Banks.Short({ total: -3 }) })
      assert.include(Object(steps[3]).exception, "unlucky")
      assert.deepStrictEqual(steps[5]?.command, { _tag: "Add", id: "after e", cents: 10 })
      for (const { before, state } of steps) assert.deepStrictEqual([before.currency, state.currency], ["EUR", "EUR"])
      assert.deepStrictEqual(archive.objects, before.objects)
    }))

  it.effect("covers a range that begins or ends at any kind of step", () =>
    Effect.gen(function*() {
      const { archive } = yield* recording
      const at = yield* indicesIn(archive, alone)
      for (const i of [0, 5, 8, 9]) {
        const linesOf = (range: object) =>
          Effect.map(all(replay(Second, { archive, alone, ...range })), (steps) => steps.map(lineOf))
        assert.deepStrictEqual(yield* linesOf({ from: at(i) }), history.slice(i))
        assert.deepStrictEqual(yield* linesOf({ to: at(i) }), history.slice(0, i + 1))
        assert.deepStrictEqual(yield* linesOf({ from: at(i), to: at(i) }), history.slice(i, i + 1))
      }
    }))

  it.effect("shows the results that the next version changes", () =>
    Effect.gen(function*() {
      const { archive, early } = yield* recording
      const steps = yield* all(replay(Second, { archive: early, alone, upgrade: true }))
      assert.deepStrictEqual(steps.map(({ state }) => state.total), [5, 5, 5, 5, 5, 15, 15, 15])
      assert.deepStrictEqual(steps.map(({ isChanged }) => Number(isChanged)), [0, 1, 1, 0, 1, 1, 0, 0])
      assert.deepStrictEqual(steps[1]?.recorded, { _tag: "Add", value: -3 })
      assert.deepStrictEqual(steps[1]?.result, { _tag: "Add.Failed", error: new Banks.Short({ total: 5 }) })
      // The timer waits at the start of this range, and the cluster switches within it.
      const from = (yield* indicesIn(archive, alone))(5)
      const later = yield* all(replay(Second, { archive, alone, from, upgrade: true }))
      assert.deepStrictEqual(later.map(({ state }) => state.total), [7, 7, 7, 8])
      assert.isFalse(later.some(({ isChanged }) => isChanged))
    }))

  it.effect("fails at a later snapshot if the handlers differ", () =>
    Effect.gen(function*() {
      const { archive } = yield* recording
      assert.isAbove(namesIn(archive, ".snapshot").length, 1)
      const second = Machine.upgrade(Changed, Banks.Strict, { state: (state) => ({ ...state, currency: "EUR" }) })
      yield* assertFails(replay(second, { archive, alone }), "Differs", /another state than the servers did/)
    }))

  it.effect("fails at a version that the program lacks", () =>
    Effect.flatMap(
      recording,
      ({ archive }) => assertFails(replay(First, { archive, alone }), "Unreadable", /version 2/)
    ))

  it.effect("fails with a schema that can't read a command", () =>
    Effect.gen(function*() {
      const Add = Rpc.make("Add", { payload: { id: Schema.Int }, success: Schema.Int })
      const other = Machine.make("bank", { ...procedures, commands: [Add, Banks.Pay] }).implement(options)({
        ...handlersWith(-10),
        Add: (state) => Result.succeed({ state, result: 0 })
      })
      yield* assertFails(replay(other, { archive: (yield* recording).early, alone }), "Unreadable", /entry \d+/)
    }))

  it.effect("fails with a wrong value of alone", () =>
    Effect.gen(function*() {
      const { archive } = yield* recording
      yield* assertFails(replay(Second, { archive, alone: !alone }), alone ? "NotKept" : "Unreadable", /alone: true/)
    }))
})

describe("a replay of an archive", { tags: "slow" }, () => {
  it.effect("fails at a gap, and replays the ranges around it", () =>
    Effect.gen(function*() {
      const archive = copy((yield* beside).archive)
      const at = yield* indicesIn(archive)
      archive.objects.delete(logWith(archive, at(2)))
      yield* assertFails(replay(Second, { archive }), "NotKept", /and after a gap/)
      yield* assertFails(replay(Second, { archive, from: at(3) }), "NotKept", /and after a gap/)
      assert.lengthOf(yield* all(replay(Second, { archive, to: at(1) })), 2)
      assert.lengthOf(yield* all(replay(Second, { archive, from: at(9) })), 1)
    }))

  it.effect("fails for a range that has expired, lies ahead, or has no command", () =>
    Effect.gen(function*() {
      const archive = copy((yield* beside).archive)
      const at = yield* indicesIn(archive)
      yield* assertFails(replay(Second, { archive, to: at(9) + 100 }), "NotKept", /can't replay the entries/)
      yield* assertFails(replay(Second, { archive, from: at(9) + 100 }), "NotKept", /can't replay the entries/)
      yield* assertFails(replay(Second, { archive, to: at(0) - 1 }), "NotKept", /no command of the machine bank/)
      archive.objects.delete(namesIn(archive, ".snapshot")[0] ?? "")
      yield* assertFails(replay(Second, { archive, from: at(0) }), "NotKept", /can't replay the entries/)
    }))

  it.effect("fails at damage anywhere in a log or a snapshot", () =>
    Effect.gen(function*() {
      const { archive: intact } = yield* beside
      for (const name of [logWith(intact, (yield* indicesIn(intact))(2)), ...namesIn(intact, ".snapshot")]) {
        for (let at = 0; at < (intact.objects.get(name)?.length ?? 0); at += 291) {
          const archive = copy(intact)
          flip(archive.objects.get(name), at)
          yield* assertFails(replay(Second, { archive }), "Unreadable", /damaged/)
        }
      }
    }))

  it.effect("names the machines that the cluster had", () =>
    Effect.flatMap(
      beside,
      ({ archive }) => assertFails(replay(TillLive, { archive }), "NotKept", /no machine till; it had bank/)
    ))
})

const Deposit = Rpc.make("Deposit", { payload: { id: Schema.String, cents: Schema.Int }, success: Schema.Int })

/** Version 2 renames `Add`, and can't convert the command c. Its `SetPin` has another error. */
const renaming = (state: (old: Banks.State) => Banks.State) => {
  const SetPin = Rpc.make("SetPin", { payload: { pin: Banks.Secret }, success: Banks.Secret, error: Banks.Short })
  const { Add, Pay, Total } = handlersWith(-10)
  const next = Machine.make("bank", {
    ...procedures,
    commands: [SetPin, Deposit, Banks.Plan, Banks.Pay],
    version: 2,
    previous: Bank,
    convert: (old) => {
      if (old._tag === "Add" && old.id === "c") throw new Error("no c")
      return old._tag === "Add" ? { ...old, _tag: "Deposit" } : old
    }
  }).implement(options)({
    Pay,
    Total,
    Deposit: (state, booking) => Result.succeed(Result.getOrThrow(Add(state, booking))),
    Plan: (state) => Result.succeed({ state, result: state.total }),
    SetPin: (state, { pin }) => Result.succeed({ state: { ...state, pin }, result: pin })
  })
  return Machine.upgrade(First, next, { state })
}

describe("the steps of an earlier version", { tags: "slow" }, () => {
  it.effect("have converted commands, and convert a state only when it is read", () =>
    Effect.gen(function*() {
      let conversions = 0
      const doubled = renaming((state) => {
        conversions++
        return { ...state, total: 2 * state.total }
      })
      const steps = yield* all(replay(doubled, { archive: (yield* beside).early }))
      assert.deepStrictEqual(steps.slice(0, 3).map(({ command }) => String(command?._tag)), ["Pay", "Deposit", "Add"])
      assert.strictEqual(conversions, 0)
      assert.deepStrictEqual([steps[0]?.state.total, steps[1]?.before.total, steps[1]?.state.total], [10, 10, -6])
      assert.strictEqual(conversions, 2)
      const [first] = yield* all(replay(renaming(() => assert.fail("no state")), { archive: (yield* beside).early }))
      assert.throws(
        () => first?.state,
        /version 1 at entry \d+ can't be converted .*no state.* replay that version alone/
      )
    }))

  it.effect("hide Redacted values in commands, results, errors and states", () =>
    Effect.gen(function*() {
      const { early: archive } = yield* beside
      const next = renaming((state) => state)
      const replays: ReadonlyArray<Stream.Stream<object, unknown>> = [
        replay(First, { archive }),
        replay(Second, { archive }),
        replay(next, { archive }),
        replay(Second, { archive, upgrade: true }),
        replay(next, { archive, upgrade: true })
      ]
      for (const steps of yield* Effect.forEach(replays, all)) {
        const [set, refused] = steps.slice(-2).map(Object)
        const { error } = refused.recorded ?? refused.result
        const secrets = [set.command.pin, set.result.value, set.state.pin, error.pin]
        assert.notInclude(inspect(steps, { depth: null, getters: true }) + JSON.stringify(steps), "hunter2")
        assert.deepStrictEqual(secrets.map(Redacted.value), Array(4).fill("hunter2"))
      }
    }))
})

describe("a replay with upgrade", { tags: "slow" }, () => {
  it.effect("shows a command that can't be converted, and a timer that no longer fires", () =>
    Effect.gen(function*() {
      const steps = yield* all(replay(renaming((state) => state), { archive: (yield* beside).early, upgrade: true }))
      assert.deepInclude(steps[0], { isChanged: false, version: 2 })
      assert.deepInclude(steps[2], { isChanged: true, result: undefined })
      assert.match(steps[2]?.exception ?? "", /can't be converted.*no c/)
      assert.deepInclude(steps[5], { _tag: "Timer", isChanged: true, result: undefined })
      assert.deepStrictEqual<unknown>(steps[5]?.recorded, { _tag: "Add", value: 7 })
    }))

  it.effect("fails if the state can't be converted", () =>
    Effect.gen(function*() {
      const steps = replay(renaming(() => assert.fail("no state")), { archive: (yield* beside).early, upgrade: true })
      yield* assertFails(steps, "Unreadable", /^the upgrade fails.*no state.*Correct/)
    }))

  it.effect("fails if the version has the same number", () =>
    Effect.gen(function*() {
      const options = { archive: (yield* beside).early, upgrade: true }
      yield* assertFails(replay(First, options), "Unreadable", /declare the change as version 2/)
      yield* assertFails(replay(Changed, options), "Differs", /declare it as the next version/)
    }))

  it.live("fails if only the new version uses the time", () =>
    Effect.gen(function*() {
      const next = Machine.make("till", { ...ofTill, version: 2, previous: Till })
      const timed = Machine.upgrade(TillLive, next.implement({ ...counting, usesTime: true })(handlers))
      const steps = replay(timed, { directory: yield* copyOf("deliveries-1"), upgrade: true })
      yield* assertFails(steps, "Unreadable", /version 2 uses the time/)
    }))
})

describe("a replay refuses", () => {
  it.each<[object, string]>([
    [{}, "either archive or directory"],
    [{ archive: "a", directory: "d" }, "either archive or directory"],
    [{ archive: "a", form: 1 }, "form"],
    [{ archive: "a", from: 0 }, "indices of the log"],
    [{ archive: "a", to: 1.5 }, "indices of the log"],
    [{ archive: "a", from: 3, to: 2 }, "indices of the log"],
    [{ archive: "a", upgrade: "false" }, "true or false"],
    [{ archive: "a", alone: 1 }, "true or false"],
    [{ archive: {} }, "archive must be"],
    [{ directory: "" }, "directory must be"]
  ])("the options %j", (given, message) => assert.throws(() => replay(First, given), message))

  it("a machine without handlers", () => assert.throws(() => replay(Bank as never, { archive: "a" }), "its handlers"))
})
