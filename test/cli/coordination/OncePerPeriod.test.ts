/**
 * Tests `titan lock --once-per` with a cluster that does not answer for a while.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as TestClock from "effect/testing/TestClock"
import { type Call, formatRecord, isSamePeriod, oncePer, runIn } from "../../../src/cli/coordination/OncePerPeriod.ts"
import * as Lock from "../../../src/features/coordination/Lock.ts"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import { prefixOf } from "../../../src/layers/kv/ReservedPrefixes.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { as, cuttable, started } from "../../features/coordination/programs.ts"
import * as Copies from "../../features/cron/cronCopies.ts"

const { whileTimePasses } = TestCluster

const hourMs = 3_600_000

const callAt = (time: string, periodMs = 24 * hourMs): Call => ({ atMs: Date.parse(time), periodMs, aheadMs: 0 })

const call = callAt("2026-12-20T03:00Z", hourMs)

const runOnce = (called: Call, command: Effect.Effect<number>, options?: Lock.Options) =>
  Effect.scoped(Effect.flatMap(Lock.acquire("a", options), (held) => runIn(held, called, command)))

describe("titan lock --once-per", () => {
  it.effect("runs a command once, although the cluster can't be reached when the command ends", () =>
    Effect.gen(function*() {
      const { cluster, program } = yield* started
      const { network, store } = cuttable(cluster.client)
      const runs: Array<string> = []
      const cutFor = Effect.andThen(
        Effect.sync(() => network.isCut = true),
        Effect.forkDetach(Effect.delay(Effect.sync(() => network.isCut = false), "6 seconds"))
      )
      const first = Effect.as(Effect.andThen(Effect.sync(() => runs.push("first")), cutFor), 0)
      const second = Effect.as(Effect.sync(() => runs.push("second")), 0)
      const options = { ttl: "30 seconds" } as const
      yield* whileTimePasses(as(store)(runOnce(call, first, options)))
      yield* whileTimePasses(as(program())(runOnce(call, second, options)))
      assert.deepStrictEqual(runs, ["first"])
    }))

  it.effect(
    "records a command that has ended, although the lock is lost before a server answers",
    () =>
      Effect.gen(function*() {
        const { cluster, program } = yield* started
        const { network, store } = cuttable(cluster.client)
        const other = program()
        const laterCall = callAt("2026-12-20T05:00Z", hourMs)
        const command = Effect.sync(() => {
          network.isCut = true
          return 7
        })
        for (const laterRuns of [false, true]) {
          const first = yield* Effect.forkChild(as(store)(runOnce(call, command)))
          yield* TestClock.adjust("40 seconds")
          if (laterRuns) yield* whileTimePasses(as(other)(runOnce(laterCall, Effect.succeed(0))))
          network.isCut = false
          assert.strictEqual(yield* whileTimePasses(Fiber.join(first)), 7)
          const record = Option.getOrThrow(yield* whileTimePasses(other.get(prefixOf("runs", "a"))))
          assert.strictEqual(new TextDecoder().decode(record.value), formatRecord(laterRuns ? laterCall : call))
          yield* whileTimePasses(other.delete(prefixOf("runs", "a")))
        }
      }),
    { tags: "slow" }
  )

  it.effect("runs a command once, although the store is full when the command ends", () =>
    Effect.gen(function*() {
      const stateMachine = KeyValueStore.layerWithLimits({ storeBytesMax: 1 << 20 })
      const cluster = yield* TestCluster.make({ size: 1, stateMachine, seed: 1 })
      yield* TestClock.adjust("2 seconds")
      const store = KeyValueClient.make(cluster.client)
      const runs: Array<string> = []
      const start = (name: string) => {
        const command = Effect.as(Effect.andThen(Effect.sync(() => runs.push(name)), Effect.sleep("5 seconds")), 0)
        return Effect.forkChild(as(KeyValueClient.make(cluster.client))(runOnce(call, command)))
      }
      const commands = [yield* start("first"), yield* start("second")]
      yield* TestClock.adjust("1 second")
      for (const bytes of [1 << 16, 1 << 12, 1]) {
        const fill = (i: number) => Effect.exit(store.put(`_titan/runs/${bytes}-${i}`, "x".repeat(bytes)))
        for (let i = 0; (yield* whileTimePasses(fill(i)))._tag === "Success";) i++
      }
      yield* TestClock.adjust("20 seconds")
      yield* whileTimePasses(store.deleteRange(`_titan/runs/${1 << 16}-`))
      yield* whileTimePasses(Effect.forEach(commands, Fiber.join))
      assert.strictEqual(runs.length, 1)
    }))

  it("compares the calls of the commands, not days in UTC", () => {
    const night = formatRecord(callAt("2027-03-28T00:30Z"))
    // The next night in Berlin, where summer time has begun.
    assert.isFalse(isSamePeriod(night, callAt("2027-03-28T23:30Z")))
    assert.isTrue(isSamePeriod(night, callAt("2027-03-28T00:35Z")))
    assert.isTrue(isSamePeriod(night, callAt("2027-03-27T23:55Z")))
    // The leader's clock was a day ahead.
    assert.isFalse(isSamePeriod(night, callAt("2027-03-27T00:30Z")))
  })

  it("shares its records with version 0.1.0", () => {
    const periodOf = ({ atMs, periodMs }: Call) => Math.floor(atMs / periodMs)
    const skipsInVersion1 = (record: string, called: Call) => {
      const ahead = Number(record) - periodOf(called)
      return ahead >= 0 && ahead < 100
    }
    const calls = ["03:00", "03:01", "04:00"].map((time) => callAt(`2026-12-20T${time}Z`, hourMs))
    assert.deepStrictEqual(calls.map((called) => skipsInVersion1(formatRecord(call), called)), [true, true, false])
    assert.deepStrictEqual(calls.map((called) => isSamePeriod(`${periodOf(call)}`, called)), [true, true, false])
    assert.isFalse(isSamePeriod(`${periodOf(call) + 24}`, call))
  })

  it.effect("uses the leader's clock, and refuses the command where the clock is wrong", () =>
    Effect.gen(function*() {
      const { ask, start } = yield* Copies.make({ size: 1 })
      const runs: Array<string> = []
      const job = (name: string) =>
        Effect.flatMap(
          oncePer(60_000, 10_000),
          (once) => once("a", () => Effect.as(Effect.sync(() => runs.push(name)), 0), { ttl: 10_000 })
        )
      const errors: Array<string> = []
      const noteError = ({ message }: Error) => Effect.sync(() => errors.push(message))
      yield* start(Effect.catch(job("a day ahead"), noteError), 24 * hourMs)
      yield* TestClock.adjust("2 seconds")
      yield* start(job("20 seconds behind"), -20_000)
      yield* TestClock.adjust("2 seconds")
      yield* ask(job("right"))
      yield* TestClock.adjust("55 seconds")
      yield* ask(job("the next minute"))
      assert.deepStrictEqual(runs, ["20 seconds behind", "the next minute"])
      assert.match(errors.join(), /^the command was not run, .* is 24 h ahead of .*NTP$/)
    }))
})
