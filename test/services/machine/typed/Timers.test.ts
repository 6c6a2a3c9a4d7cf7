import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"
import { describe as layoutOf } from "../../../../src/services/machine/encoding/SchemaLayout.ts"
import * as TimeEntries from "../../../../src/services/machine/encoding/TimeEntries.ts"
import { firedTimersMax, timerBytesMax, timersMax } from "../../../../src/services/machine/Limits.ts"
import { Timers } from "../../../../src/services/machine/typed/Timers.ts"
import { finish } from "../../../../src/services/scheduling/SlicedWork.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as Simulation from "../../../../src/testing/Simulation.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { quietly } from "../../../layers/storageDirectory.ts"
import { Holds, holds } from "../../../simulation/holds.ts"

const hold = (seat: string, forMs: number) => ({ _tag: "Hold", seat, forMs }) as const

describe.each([undefined, "holds"])("a machine with the name %s", (name) => {
  const program = name === undefined ? { stateMachine: Holds.layer } : { machines: { holds: Holds } }
  const inCluster = Effect.provide(TestCluster.layer(program))

  it.effect("fires a timer once, over snapshots and the crash of all servers", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const { events, propose, read } = Holds.on(cluster.client, name)
      for (const seat of ["kept", "bought", "moved"]) yield* propose(hold(seat, 900_000))
      yield* cluster.client.takeSnapshots
      yield* propose({ _tag: "Buy", seat: "bought" })
      assert.closeTo(yield* propose(hold("moved", 1_800_000)), yield* Clock.currentTimeMillis, 100)
      for (const [minutes, expired] of [[14, 0], [2, 1], [13, 1], [2, 2], [100_000, 2]] as const) {
        yield* Effect.forEach(cluster.ids, (id) => cluster.crash(id))
        yield* Effect.forEach(cluster.ids, cluster.restart)
        yield* TestClock.adjust(minutes * 60_000)
        assert.strictEqual(yield* read(), expired)
      }
      const all = yield* Stream.runCollect(Stream.take(events({ after: 0 }), 7))
      assert.deepStrictEqual(all.slice(5).map((one) => one.events), [["Expire kept"], ["Expire moved"]])
    }).pipe(inCluster))

  it.effect("goes on after an invalid timer, a failing one, and a client's time", () =>
    Effect.gen(function*() {
      const { client } = yield* TestCluster.TestCluster
      const { events, propose, read } = Holds.on(client, name)
      assert.include((yield* Effect.flip(propose(hold("A1", NaN)))).message, "needs a finite number")
      yield* propose(hold("broken", 1000))
      yield* propose(hold("A2", 1000))
      const forged = TimeEntries.encode(9e12)
      assert.deepStrictEqual(
        yield* client.propose(name ? StateMachine.requestTo(name, forged) : forged),
        Reply.unreadable
      )
      assert.strictEqual(yield* read(), 0)
      yield* TestClock.adjust(2000)
      const all = yield* Stream.runCollect(Stream.take(events({ after: 0 }), 3))
      assert.deepStrictEqual(all.flatMap((one) => one.events), ["Hold broken", "Hold A2", "Expire A2"])
    }).pipe(inCluster, quietly))

  it.effect("takes a command that alone exceeds the uncommitted bytes", () =>
    Effect.gen(function*() {
      const { propose, read } = Holds.on((yield* TestCluster.TestCluster).client, name)
      yield* propose({ _tag: "Expire", seat: "x".repeat(5000) })
      assert.strictEqual(yield* read(), 1)
    }).pipe(
      Effect.provide(TestCluster.layer({ ...program, settings: { appendBytesMax: 256, uncommittedBytesMax: 256 } }))
    ))
})

const timersOf = <C>(schema: Schema.Codec<C, unknown>) => {
  const codec = StateMachine.codec(schema)
  const timers = new Timers(codec, layoutOf(schema))
  const fire = (timeMs: number) => Array.from(timers.advance(timeMs), ({ command }) => codec.decode(command))
  fire(0)
  return { timers, fire }
}

describe("timers", () => {
  it("fire by time, then in the order of setting, also from a snapshot", () => {
    const original = timersOf(Schema.Int)
    const numbers = Array.from({ length: 5 * firedTimersMax }, (_, i) => i)
    for (const i of numbers) original.timers.change({ [5000 - i]: { atMs: i % 7, command: i } })
    const restored = timersOf(Schema.Int)
    finish(restored.timers.restore([...original.timers.capture()]))
    for (const { fire, timers } of [original, restored]) {
      assert.deepStrictEqual([9, 8, 7, 1, 0].flatMap(fire), numbers.toSorted((a, b) => a % 7 - b % 7))
      assert.deepStrictEqual([timers.timeMs, timers.dueMs], [9, Infinity])
    }
  })

  it("still fire while another timer sets itself in the past", () => {
    const { timers } = timersOf(Schema.Int)
    const loop = { atMs: 0, command: 1 }
    timers.change({ loop, other: { atMs: 5, command: 2 } })
    assert.lengthOf(Array.from(timers.advance(10), () => timers.change({ loop })), 2)
    assert.deepStrictEqual([timers.dueMs, timers.limits()[0]?.used], [11, 1])
  })

  it("stay unchanged beyond their limit", { tags: "slow" }, () => {
    const { fire, timers } = timersOf(Schema.Int)
    timers.change({ a: { atMs: 1, command: 1 } })
    assert.throws(() => timers.change({ a: null, ["x".repeat(timerBytesMax)]: { atMs: 1, command: 2 } }), /at most/)
    assert.deepStrictEqual(fire(1), [1])
  })

  it("refuse one more than their limit, but still replace one", { tags: "long/limits" }, () => {
    const { timers } = timersOf(Schema.Int)
    const timer = { atMs: 1, command: 1 }
    for (let i = 0; i < timersMax; i++) timers.change({ [`t${i}`]: timer })
    assert.throws(() => timers.change({ more: timer }), "at most 500000 timers")
    timers.change({ t0: null, more: timer })
    assert.strictEqual(timers.size, timersMax)
  })

  it("survive an added field, and refuse a schema that would lose their commands", () => {
    const { timers } = timersOf(Schema.Struct({ seat: Schema.String }))
    timers.change({ a: { atMs: 1, command: { seat: "A1" } } })
    const after = <C>(schema: Schema.Codec<C, unknown>) => {
      const next = timersOf(schema)
      finish(next.timers.restore([...timers.capture()]))
      return next.fire(1)
    }
    assert.deepStrictEqual(after(Schema.Struct({ seat: Schema.String, row: Schema.optionalKey(Schema.Int) })), [{
      seat: "A1"
    }])
    assert.throws(() => after(Schema.Struct({ place: Schema.String })), /command of a timer/)
    assert.throws(() => after(Schema.Struct({ place: Schema.optionalKey(Schema.String) })), /only in part/)
  })

  it("and subscriptions agree with the log under faults", { tags: "long/seeds" }, () => {
    const { failure, totals } = Simulation.hunt(holds, { seeds: [1, 2, 3, 4, 5, 21], shrink: false })
    assert.isUndefined(failure?.detail)
    assert.isAbove(totals.done, 50)
  })
})

it("a snapshot has the released bytes for timers at any time", () => {
  const timers = new Timers(StateMachine.codec(Schema.Int), layoutOf(Schema.Int))
  const all = [0, 1.8e12, 2 ** 50, 1e300].map((atMs) => ({ name: String(atMs), atMs, command: Uint8Array.of(1) }))
  finish(timers.replace(0, all))
  const released = Schema.Array(Schema.Struct({ name: Schema.String, atMs: Schema.Finite, command: Schema.Uint8Array }))
  assert.deepStrictEqual([...timers.capture()][1], StateMachine.codec(released).encode(all))
})

it.effect("waiting timers fire in a program that has dropped usesTime", () => {
  const schemas = { command: Schema.Int, result: Schema.Int, query: Schema.Void, answer: Schema.Int, state: Schema.Int }
  const common = { ...schemas, initial: 0, respond: (state: number) => state }
  const timed = StateMachine.make({
    ...common,
    usesTime: true,
    apply: (state, command, { timeMs }) => ({ state, result: 0, timers: { due: { atMs: timeMs + 60_000, command } } })
  })
  const untimed = StateMachine.make({ ...common, apply: (state) => ({ state: state + 1, result: 0 }) })
  return Effect.gen(function*() {
    const cluster = yield* TestCluster.TestCluster
    yield* timed.on(cluster.client).propose(1)
    yield* cluster.client.takeSnapshots
    yield* cluster.crash("n1")
    yield* cluster.restartWith("n1", { stateMachine: untimed.layer })
    yield* TestClock.adjust(61_000)
    assert.strictEqual(yield* untimed.on(cluster.client).read(undefined), 1)
  }).pipe(Effect.provide(TestCluster.layer({ size: 1, stateMachine: timed.layer })))
})
