/**
 * Tests that servers cover failed commands with snapshots, so that a fixed version of the program
 * does not apply them after a restart.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as Configuration from "../../../../src/domain/Configuration.ts"
import * as Snapshot from "../../../../src/domain/Snapshot.ts"
import { SnapshotFailed } from "../../../../src/services/errors/RaftErrors.ts"
import * as FailedCommands from "../../../../src/services/node/snapshots/FailedCommands.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

const { whileTimePasses } = TestCluster

/** Adds numbers. The first version throws at negative ones. */
const version = (hasBug: boolean) =>
  StateMachine.make({
    command: Schema.Int,
    result: Schema.Int,
    query: Schema.Void,
    answer: Schema.Int,
    state: Schema.Int,
    initial: 0,
    apply: (total, add) => {
      if (hasBug && add < 0) throw new Error("negative")
      return { state: total + add, result: total + add }
    },
    respond: (total) => total
  })

const broken = version(true)
const fixed = version(false)

const clusterOf = Effect.fnUntraced(function*(size: number) {
  let machine = broken.layer
  const cluster = yield* TestCluster.make({ size, stateMachine: Layer.suspend(() => machine), seed: 1 })
  const total = broken.on(cluster.client)
  return {
    cluster,
    add: (amount: number) => whileTimePasses(total.propose(amount)),
    fail: whileTimePasses(Effect.flip(total.propose(-1))),
    totalAt: (id: string) => broken.on({ ...cluster.client, read: cluster.machine(id).query }).read(),
    snapshotIndex: (id: string) => Effect.map(cluster.node(id).status, ({ snapshot }) => snapshot.last.index),
    lastApplied: (id: string) => Effect.map(cluster.node(id).status, ({ lastApplied }) => lastApplied),
    /** Restarts a server with the fixed version. */
    upgrade: Effect.fnUntraced(function*(id: string) {
      machine = fixed.layer
      yield* cluster.crash(id)
      yield* whileTimePasses(cluster.restart(id))
      yield* TestClock.adjust("1 second")
    })
  }
})

describe("a command at which apply throws", () => {
  it.effect("stays without effect on a server that restarts with a version in which it succeeds", () =>
    Effect.gen(function*() {
      const { add, cluster, fail, totalAt, upgrade } = yield* clusterOf(3)
      yield* add(10)
      assert.strictEqual((yield* fail)._tag, "Malformed")
      yield* add(1)
      yield* TestClock.adjust("1 second")
      for (const id of cluster.ids) {
        yield* upgrade(id)
        assert.deepStrictEqual(yield* Effect.forEach(cluster.ids, totalAt), [11, 11, 11], id)
      }
    }))

  it.effect("causes one snapshot a minute at most, and the next one covers all that failed meanwhile", () =>
    Effect.gen(function*() {
      const { add, fail, lastApplied, snapshotIndex, totalAt, upgrade } = yield* clusterOf(1)
      yield* add(10)
      yield* fail
      yield* TestClock.adjust("1 second")
      const first = yield* snapshotIndex("n1")
      assert.strictEqual(first, yield* lastApplied("n1"))
      for (let i = 0; i < 5; i++) {
        yield* fail
        yield* TestClock.adjust("10 seconds")
        assert.strictEqual(yield* snapshotIndex("n1"), first)
      }
      yield* TestClock.adjust("10 seconds")
      assert.strictEqual(yield* snapshotIndex("n1"), yield* lastApplied("n1"))
      yield* upgrade("n1")
      assert.strictEqual(yield* totalAt("n1"), 10)
    }))

  it.effect("is covered by a later snapshot if the first one fails, and large states are written less often", () =>
    Effect.gen(function*() {
      let covered = 0
      let applied = 5
      const begunMs: Array<number> = []
      const take = Effect.gen(function*() {
        const captured = applied
        begunMs.push(yield* Clock.currentTimeMillis)
        yield* Effect.sleep("20 seconds")
        if (begunMs.length === 1) return yield* new SnapshotFailed({ message: "no room" })
        covered = captured
        return Snapshot.none(Configuration.ofVoters(["n1"]))
      })
      const { failed, run } = FailedCommands.make({ take }, () => covered)
      yield* Effect.forkScoped(run, { startImmediately: true })
      failed(5)
      yield* TestClock.adjust("230 seconds")
      applied = 9
      failed(9)
      yield* TestClock.adjust("1 hour")
      assert.deepStrictEqual(begunMs, [0, 220_000, 440_000])
    }))

  it.effect("is covered an hour later at most, even if the state machine stalls for a day during a snapshot", () =>
    Effect.gen(function*() {
      const begunHours: Array<number> = []
      const take = Effect.gen(function*() {
        begunHours.push((yield* Clock.currentTimeMillis) / 3_600_000)
        if (begunHours.length === 1) yield* Effect.sleep("1 day")
        return Snapshot.none(Configuration.ofVoters(["n1"]))
      })
      const { failed, run } = FailedCommands.make({ take }, () => begunHours.length < 2 ? 0 : 9)
      yield* Effect.forkScoped(run, { startImmediately: true })
      failed(9)
      yield* TestClock.adjust("3 days")
      assert.deepStrictEqual(begunHours, [0, 25])
    }))

  it.effect("is covered a minute later, even if the wall clock is set forward during a snapshot", () =>
    Effect.gen(function*() {
      const clock = yield* Clock.Clock
      let aheadMs = 0
      let taken = 0
      const wallClock = Effect.sync(() => clock.currentTimeMillisUnsafe() + aheadMs)
      const jumping: Clock.Clock = Object.create(clock, { currentTimeMillis: { value: wallClock } })
      const take = Effect.sync(() => {
        aheadMs = 300_000
        taken++
        return Snapshot.none(Configuration.ofVoters(["n1"]))
      })
      const { failed, run } = FailedCommands.make({ take }, () => taken)
      yield* Effect.forkScoped(Effect.provideService(run, Clock.Clock, jumping), { startImmediately: true })
      failed(2)
      yield* TestClock.adjust("1 minute")
      assert.strictEqual(taken, 2)
    }))
})
