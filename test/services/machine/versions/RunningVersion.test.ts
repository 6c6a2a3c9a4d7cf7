import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { adopted } from "../../../../src/services/machine/decorators/WrappedMachine.ts"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"
import { messages, requests } from "../../../../src/services/machine/encoding/SubscriptionMessages.ts"
import * as TimeEntries from "../../../../src/services/machine/encoding/TimeEntries.ts"
import * as VersionEntries from "../../../../src/services/machine/encoding/VersionEntries.ts"
import { IsHeapShort, needsMemory } from "../../../../src/services/machine/interface/UpgradeHooks.ts"
import { chainOf as chainOfMachine } from "../../../../src/services/machine/typed/Definition.ts"
import * as PlainMachine from "../../../../src/services/named-machines/PlainMachine.ts"
import * as SortedMap from "../../../../src/services/SortedMap.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { StorageError } from "../../../../src/services/Storage.ts"
import * as Table from "../../../../src/services/Table.ts"
import { firstLevel } from "../../../../src/support/Features.ts"
import { chainOf, commandOf, commandSchemaOf, conversionsTo, versionOf } from "../typed/versions.ts"

const time = TimeEntries.encode
const switchTo = VersionEntries.encode
const add = (version: number, amount: number, againMs = 0) =>
  StateMachine.codec(commandSchemaOf(version)).encode(commandOf(version, amount, againMs))

const upgraded = (conversions: object, options: object = {}) =>
  StateMachine.upgrade(versionOf(1), versionOf(2, options), { ...conversionsTo(2), ...conversions })

const built = Effect.fnUntraced(function*(
  { layer }: { readonly layer: Layer.Layer<StateMachine.StateMachine> },
  wrap = (inner: StateMachine.Service) => inner
) {
  const machine = adopted(wrap(yield* Effect.provide(StateMachine.StateMachine, layer)))
  machine.nodeHooks?.onTitanLevel?.(firstLevel.machineVersions, 0)
  let index = 0
  return {
    machine,
    versions: machine.nodeHooks?.versions ?? assert.fail("no versions"),
    apply: (...all: Array<Uint8Array>) => machine.apply(all.map((command) => ({ index: ++index, term: 1, command }))),
    state: () => machine.inspect?.state()(),
    snapshot: Effect.flatMap(machine.snapshot, Stream.mkUint8Array),
    restore: (bytes: Uint8Array) => machine.restore(Stream.succeed(bytes)),
    events: Effect.fnUntraced(function*(after: number) {
      const stream = machine.subscribe?.(requests.encode({ _tag: "Events", after }), { clusterId: "c1" })
      const [, message] = (yield* Stream.runCollect(Stream.take(stream ?? Stream.empty, 2))).map(messages.decode)
      return message?._tag === "Events" ? message.all.flatMap(({ events }) => events) : message
    })
  }
})

const refusalOf = (work: Effect.Effect<unknown>) =>
  Effect.catchDefect(
    Effect.as(work, "accepted"),
    (defect) => defect instanceof StorageError ? Effect.succeed(defect.message) : Effect.die(defect)
  )

describe("a switch", () => {
  it.effect("never begins a machine anew that has had a command", () =>
    Effect.gen(function*() {
      const { apply, state, versions } = yield* built(chainOf(1, 2))
      yield* apply(add(1, 5))
      const before = state()
      assert.include(yield* refusalOf(apply(versions.beginning(2))), "has had commands")
      assert.deepStrictEqual(state(), before)
    }))

  it.effect("divides a batch, converts state and timers, and counts once", () =>
    Effect.gen(function*() {
      const { apply, state } = yield* built(chainOf(1, 3))
      const replies = yield* apply(time(10), add(1, 5, 50), switchTo(2), switchTo(2), add(2, 1), switchTo(3), time(59))
      assert.lengthOf(replies, 7)
      assert.deepStrictEqual(state(), { total3: 1007 * 3 + 1 + 1000 })
      yield* apply(time(60))
      assert.deepStrictEqual(state(), { total3: 4022 * 4 + 205 })
    }))

  it.effect("is an unreadable command below its feature level", () =>
    Effect.gen(function*() {
      const { apply, machine } = yield* built(chainOf(1, 2))
      machine.nodeHooks?.onTitanLevel?.(firstLevel.machineVersions - 1, 0)
      assert.deepStrictEqual(yield* apply(switchTo(2)), [Reply.unreadable])
    }))

  it.effect("uses a trial only while the state is the same", () =>
    Effect.gen(function*() {
      for (const [between, total2, expected] of [[time(5), 1, 1], [add(1, 5), 7, 2]] as const) {
        let calls = 0
        const { apply, state, versions } = yield* built(upgraded({
          *state(old: { total1: number }) {
            yield calls++
            return { total2: old.total1 }
          }
        }))
        yield* versions.tryNext
        yield* apply(between, switchTo(2))
        assert.deepStrictEqual([state(), calls], [{ total2 }, expected])
      }
    }))

  it.effect("keeps a state that its schema refuses, if only the rules change", () =>
    Effect.gen(function*() {
      const shared = { command: Schema.Int, state: Schema.Int, initial: 0.5 }
      const { apply, state, versions } = yield* built(StateMachine.upgrade(
        StateMachine.reducer({ ...shared, apply: (total) => total }),
        StateMachine.reducer({ ...shared, apply: (total) => 4 * total })
      ))
      assert.strictEqual((yield* versions.tryNext)._tag, "Converted")
      yield* apply(switchTo(2), StateMachine.codec(Schema.Int).encode(0))
      assert.strictEqual(state(), 2)
    }))

  it.effect("copies no state for an equal schema, from the level of sharing conversions on", () =>
    Effect.gen(function*() {
      const seen: Array<unknown> = []
      const one = StateMachine.codec(Schema.Int).encode(5)
      const versionWith = () =>
        StateMachine.reducer({
          command: Schema.Int,
          state: Schema.Array(Schema.Struct({ cents: Schema.Int })),
          initial: [],
          apply: (rows, cents) => {
            const next = [...rows, { cents }]
            seen.push(next[0])
            return next
          }
        })
      for (const level of [firstLevel.sharingConversions - 1, firstLevel.sharingConversions]) {
        const { apply, machine, snapshot, state, versions } = yield* built(
          StateMachine.upgrade(versionWith(), versionWith())
        )
        machine.nodeHooks?.onTitanLevel?.(level, 0)
        yield* apply(one)
        yield* snapshot
        const needsRoom = (yield* versions.trialBytes) > 0
        assert.isAbove(machine.nodeHooks?.stateInHeap?.conversionBytes?.() ?? 0, 0)
        yield* apply(switchTo(2), one)
        assert.deepStrictEqual(state(), [{ cents: 5 }, { cents: 5 }])
        const shares = level === firstLevel.sharingConversions
        assert.deepStrictEqual([seen.at(-1) === seen.at(-2), needsRoom], [shares, !shares])
      }
    }))

  it.effect.each(
    [
      ["a Table", (rows: Array<[number, null]>) => Table.fromIterable(rows)],
      ["a Table row by row", (rows: Array<[number, null]>) => Table.setMany(Table.empty<number, null>(), rows)],
      ["a SortedMap", (rows: Array<[number, null]>) => SortedMap.fromIterable(rows)],
      [
        "an index",
        (rows: Array<[number, null]>) => rows.map(([id]) => SortedMap.set(SortedMap.empty<number, null>(), id, null))
      ]
    ] as const
  )(
    "is called off if its function fills the heap with %s, even if it catches the error",
    ([, fill]) =>
      Effect.gen(function*() {
        const rows = Array.from({ length: 1000 }, (_, id): [number, null] => [id, null])
        const { versions } = yield* built(
          upgraded({ state: () => ({ total2: Result.try(() => fill(rows))._tag.length }) })
        )
        const trial = yield* Effect.provideService(versions.tryNext, IsHeapShort, () => true)
        assert.include(trial._tag === "Failed" && trial.problem, needsMemory)
        assert.strictEqual((yield* versions.tryNext)._tag, "Converted")
      })
  )

  it.effect("needs room for a state that has grown since its snapshot", () =>
    Effect.gen(function*() {
      const text = {
        command: Schema.Int,
        state: Schema.String,
        initial: "",
        apply: (_: string, n: number) => "x".repeat(n)
      }
      const { apply, snapshot, versions } = yield* built(
        StateMachine.upgrade(StateMachine.reducer(text), StateMachine.reducer({ ...text, version: 2 }), {
          state: (old) => old
        })
      )
      yield* snapshot
      yield* apply(StateMachine.codec(Schema.Int).encode(10_000))
      assert.isAbove(yield* versions.trialBytes, 10_000)
    }))

  it.effect("changes the roles, limits, hashes and audit", () =>
    Effect.gen(function*() {
      const { apply, machine } = yield* built(
        upgraded(
          {},
          {
            roles: { command: () => "admin" },
            shrinks: () => true,
            isFullFor: (_: unknown, { total2 }: { total2: number }) => total2 > 1000,
            apply: (state: { total2: number }) => ({ state, result: state.total2++ })
          }
        )
      )
      const problems: Array<string> = []
      machine.audit?.((problem) => problems.push(problem))
      const one = add(2, 1)
      const asked = () => [machine.roleFor?.("command", one), machine.shrinks?.(one), machine.isFullFor?.(one)]
      const hashes = machine.stateHashing?.version
      assert.deepStrictEqual(asked(), [undefined, false, false])
      yield* apply(switchTo(2), one)
      assert.deepStrictEqual(asked(), ["admin", true, true])
      assert.notStrictEqual(machine.stateHashing?.version, hashes)
      assert.include(problems[0], "apply modified its state")
    }))

  it.effect("passes a wrapper, and can't be packed into a command", () =>
    Effect.gen(function*() {
      const { apply, state } = yield* built(chainOf(1, 2), (inner: StateMachine.Service): StateMachine.Service => ({
        ...inner,
        apply: (all) => inner.apply(all.map((one) => ({ ...one, command: one.command.toReversed() })))
      }))
      yield* apply(switchTo(2).toReversed(), add(1, 5).toReversed(), switchTo(2), add(2, 1).toReversed())
      assert.deepStrictEqual(state(), { total2: 3022 })
    }))

  it.effect("keeps, converts or compacts the events, also for a snapshot", () =>
    Effect.gen(function*() {
      const cases = [
        [upgraded({}), [StateMachine.codec(Schema.Int).encode(7)]],
        [upgraded({ event: String }, { event: Schema.String }), [StateMachine.codec(Schema.String).encode("7")]],
        [upgraded({}, { event: Schema.String }), { _tag: "Compacted", index: 1 }]
      ] as const
      for (const [machine, expected] of cases) {
        const first = yield* built(machine)
        const second = yield* built(machine)
        yield* first.apply(add(1, 5), switchTo(2))
        yield* second.restore(yield* first.snapshot)
        for (const { events } of [first, second]) assert.deepStrictEqual<unknown>(yield* events(0), expected)
      }
    }))
})

const spoiling = (old: object): never => {
  Object.assign(old, { total1: -1, add1: -1 })
  throw new Error("no such account")
}

it.effect.each([
  { problem: "the function state failed: Error: no such account", machine: upgraded({ state: spoiling }) },
  { problem: "no such account", machine: upgraded({ command: spoiling }) },
  { problem: "must not be async", machine: upgraded({ state: () => Promise.reject(new Error("late")) }) },
  { problem: "does not fit version 2", machine: upgraded({ state: () => ({ total2: 0.5 }) }) },
  { problem: "has no function command", machine: upgraded({ command: undefined }) }
])("a failed conversion changes nothing: $problem", ({ machine, problem }) =>
  Effect.gen(function*() {
    const { apply, snapshot, versions } = yield* built(machine)
    yield* apply(time(10), add(1, 5, 50))
    const before = yield* snapshot
    const trial = yield* versions.tryNext
    assert.include(trial._tag === "Failed" ? trial.problem : "", problem)
    assert.include(yield* refusalOf(apply(switchTo(2))), problem)
    assert.deepStrictEqual(yield* snapshot, before)
  }))

it.effect.each([spoiling, () => 0.5])(
  "a faulty conversion of events fails the trial: case %#",
  (event) =>
    Effect.gen(function*() {
      const { apply, versions } = yield* built(upgraded({ event }))
      yield* apply(add(1, 5))
      assert.include(JSON.stringify(yield* versions.tryNext), "the function event failed")
    })
)

it.effect.each([Schema.String, undefined])(
  "a trial lets only dropEvents lose events: case %#",
  (event) =>
    Effect.gen(function*() {
      const waiting = yield* built(upgraded({}, { event }))
      assert.strictEqual((yield* waiting.versions.tryNext)._tag, "Converted")
      yield* waiting.apply(add(1, 5))
      assert.match(JSON.stringify(yield* waiting.versions.tryNext), /Failed.*function event.*event: dropEvents/)
      const dropping = yield* built(upgraded({ event: StateMachine.dropEvents }, { event }))
      yield* dropping.apply(add(1, 5))
      assert.strictEqual((yield* dropping.versions.tryNext)._tag, "Converted")
      for (const { apply } of [waiting, dropping]) yield* apply(switchTo(2))
      assert.deepStrictEqual(yield* dropping.snapshot, yield* waiting.snapshot)
    })
)

it.effect("a plain object can drop its events", () =>
  Effect.gen(function*() {
    const first = {
      initial: {},
      usesEvents: true as const,
      apply: (_: object, one: number, at: { index: number; emit?: (event: number) => void }) => at.emit?.(one)
    }
    for (const [event, outcome] of [[undefined, "Failed"], [StateMachine.dropEvents, "Converted"]] as const) {
      const machine = PlainMachine.reducerOf(
        PlainMachine.upgrade(first, { version: 2, initial: {}, apply: () => 0 }, { event })
      )
      const { apply, versions } = yield* built(machine)
      yield* apply(chainOfMachine(machine)[0].codecs.command.encode(1))
      assert.strictEqual((yield* versions.tryNext)._tag, outcome)
    }
  }))

it.effect("the hashes of trials differ only for an impure conversion", () =>
  Effect.gen(function*() {
    let calls = 0
    const impure = [{ state: () => ({ total2: calls++ }) }, { command: () => commandOf(2, calls++) }]
    for (const [i, conversions] of [{}, ...impure].entries()) {
      const { apply, versions: { tryNext } } = yield* built(upgraded(conversions))
      yield* apply(time(10), add(1, 5, 50))
      assert.strictEqual(JSON.stringify(yield* tryNext) === JSON.stringify(yield* tryNext), i === 0)
    }
  }))

describe("a program", () => {
  it.effect("restores exactly the snapshots whose version it has", () =>
    Effect.gen(function*() {
      const source = yield* built(chainOf(1, 3))
      yield* source.apply(time(10), add(1, 5, 50))
      for (const version of [1, 2, 3]) {
        yield* source.apply(switchTo(version))
        const bytes = yield* source.snapshot
        assert.include(new TextDecoder().decode(bytes), version === 1 ? "\0parts 1" : "\0parts 2")
        for (const [oldest, newest] of [[1, 1], [1, 2], [2, 3], [3, 3]] as const) {
          const { restore, snapshot } = yield* built(chainOf(oldest, newest))
          const outcome = yield* refusalOf(restore(bytes))
          if (version >= oldest && version <= newest) assert.deepStrictEqual(yield* snapshot, bytes)
          else assert.include(outcome, `the snapshot needs version ${version}`)
        }
      }
    }))

  it.effect("without version 1 can begin a log, but refuses the entries of other versions", () =>
    Effect.gen(function*() {
      const { apply, restore, snapshot, state } = yield* built(chainOf(2, 3))
      yield* restore(yield* snapshot)
      assert.include(yield* refusalOf(apply(add(1, 1))), "entry 1 needs version 1")
      assert.include(yield* refusalOf(apply(switchTo(2))), "entry 2 needs version 1")
      const leader = yield* built(versionOf(3, { initial: { total3: 50 } }))
      yield* apply(leader.versions.beginning(3), add(3, 1), leader.versions.beginning(3))
      assert.deepStrictEqual(state(), { total3: 201 })
      assert.include(yield* refusalOf(apply(switchTo(4))), "needs version 4")
    }))
})

describe("a plain object", () => {
  const first = { initial: { n: 1 }, apply: (state: { n: number }) => ++state.n }
  const second = { initial: { all: [] }, apply: (state: { all: Array<unknown> }) => state.all.push(0) }
  const nothing = StateMachine.codec(Schema.String).encode("")

  it.effect("is upgraded in a chain", () =>
    Effect.gen(function*() {
      const both = PlainMachine.upgrade(first, { ...second, version: 2 }, { state: ({ n }) => ({ all: [n] }) })
      const { apply, state } = yield* built(PlainMachine.make(PlainMachine.upgrade(both, second)))
      yield* apply(nothing, switchTo(2), nothing, switchTo(3), nothing)
      assert.strictEqual(state(), JSON.stringify({ all: [2, 0, 0] }))
      // @ts-expect-error The states differ.
      PlainMachine.upgrade(first, second)
    }))

  it.effect("refuses a converted state that JSON would change", () =>
    Effect.gen(function*() {
      const cycle: Array<unknown> = []
      cycle.push(cycle)
      for (const all of [[NaN], [undefined], [{ at: new Date(0) }], cycle]) {
        const machine = PlainMachine.upgrade(first, { ...second, version: 2 }, { state: () => ({ all }) })
        const { versions } = yield* built(PlainMachine.make(machine))
        assert.match(JSON.stringify(yield* versions.tryNext), /state\.all\[0\].*JSON can't keep/)
      }
    }))
})

it.effect("the rest of a batch with a switch has the switch's patience, so that it counts as no stall", () =>
  Effect.gen(function*() {
    const seen: Array<number | undefined> = []
    const probe = (state: unknown) => {
      seen.push(machine.patienceMs?.())
      return { state, result: 0 }
    }
    const { apply, machine } = yield* built(upgraded({}, { apply: probe }))
    yield* apply(switchTo(2), add(2, 1))
    yield* apply(add(2, 1))
    assert.deepStrictEqual(seen, [600_000, 0])
  }))
