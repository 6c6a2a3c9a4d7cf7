/**
 * Runs of a job that end while the store accepts no record of it.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as CronJob from "../../../src/features/cron/CronJob.ts"
import * as CronRun from "../../../src/features/cron/CronRun.ts"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import { StopRequest } from "../../../src/services/scheduling/StopRequest.ts"
import * as TestHooks from "../../../src/services/time/TestHooks.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { attributesOf, recording } from "../../fixtures/spans.ts"
import { as, cuttable, startProcess } from "../coordination/programs.ts"

const { whileTimePasses } = TestCluster

describe("a run that ends while the store is full", () => {
  it.effect("is not repeated, and does not delay the next one", () =>
    Effect.gen(function*() {
      const stateMachine = KeyValueStore.layerWithLimits({ storeBytesMax: 1 << 20 })
      const cluster = yield* TestCluster.make({ size: 1, stateMachine, seed: 1 })
      yield* TestClock.adjust("2 seconds")
      const store = KeyValueClient.make(cluster.client)
      const runs: Array<string> = []
      const work = ({ at }: CronJob.Run) =>
        Effect.andThen(Effect.sync(() => runs.push(at.toISOString().slice(14, 19))), Effect.sleep("20 seconds"))
      yield* Effect.forkChild(as(store)(CronJob.run("report", "* * * * *", work, { restarts: 1 })))
      yield* TestClock.adjust("65 seconds")
      for (const bytes of [1 << 16, 1 << 12, 1]) {
        const fill = (i: number) => Effect.exit(store.put(`_titan/cron/${bytes}-${i}`, "x".repeat(bytes)))
        for (let i = 0; (yield* whileTimePasses(fill(i)))._tag === "Success";) i++
      }
      yield* TestClock.adjust("30 seconds")
      yield* whileTimePasses(store.deleteRange(`_titan/cron/${1 << 16}-`))
      yield* TestClock.adjust("100 seconds")
      assert.deepStrictEqual(runs, ["01:00", "02:00", "03:00"])
    }))
})

describe("a run that ends during an outage that outlasts its lease", () => {
  const schedule = "*/5 * * * *"

  /** Runs a job whose first run ends during an outage, and waits until its lease has ended. */
  const cutAtEnd = Effect.fnUntraced(function*(until: Effect.Effect<void>, options: CronJob.Options) {
    const cluster = yield* TestCluster.make({ size: 1, stateMachine: KeyValueStore.layer, seed: 1 })
    yield* TestClock.adjust("2 seconds")
    const { network, store } = cuttable(cluster.client)
    const starts: Array<string> = []
    const work = (run: CronJob.Run) =>
      Effect.sync(() => {
        starts.push(`${run.at.toISOString().slice(14, 19)}, start ${run.starts}`)
        if (starts.length === 1) network.isCut = true
      })
    const running = yield* Effect.forkChild(
      as(store)(CronRun.run("report", schedule, work, { restarts: 1, ...options })).pipe(
        Effect.provideService(StopRequest, until)
      )
    )
    yield* TestClock.adjust("6 minutes")
    const other = KeyValueClient.make(cluster.client)
    const runs = Effect.map(
      whileTimePasses(as(other)(CronJob.runs("report"))),
      (all) => all.map(({ endedAt, starts, status }) => [status, starts, endedAt?.toISOString().slice(14, 16)])
    )
    return { network, other, running, runs, starts }
  })

  it.effect.each(["wait", "skip", "parallel"] as const)(
    "is recorded afterwards, and not repeated by its program, with overlap %s",
    (overlap) =>
      Effect.gen(function*() {
        const { network, runs, starts } = yield* cutAtEnd(Effect.never, { overlap })
        assert.deepStrictEqual(yield* runs, [["interrupted", 1, undefined]])
        network.isCut = false
        yield* TestClock.adjust("30 seconds")
        assert.deepStrictEqual(yield* runs, [["finished", 1, "05"]])
        yield* TestClock.adjust("4 minutes")
        assert.deepStrictEqual(starts, ["05:00, start 1", "10:00, start 1"])
      })
  )

  it.effect("changes nothing if another program has repeated it", () =>
    Effect.gen(function*() {
      const { network, other, runs, starts } = yield* cutAtEnd(Effect.never, {})
      const slow = () => Effect.sleep("90 seconds")
      yield* Effect.forkChild(as(other)(CronJob.run("report", schedule, slow, { restarts: 1 })))
      yield* TestClock.adjust("30 seconds")
      network.isCut = false
      yield* TestClock.adjust("30 seconds")
      assert.deepStrictEqual(yield* runs, [["running", 2, undefined]])
      yield* TestClock.adjust("1 minute")
      assert.deepStrictEqual(yield* runs, [["finished", 2, "07"]])
      assert.deepStrictEqual(starts, ["05:00, start 1"])
    }), { tags: "slow" })

  it.effect("does not keep a program that is asked to stop", () =>
    Effect.gen(function*() {
      const { running } = yield* cutAtEnd(Effect.sleep("7 minutes"), {})
      assert.isUndefined(running.pollUnsafe())
      yield* TestClock.adjust("2 minutes")
      assert.strictEqual(running.pollUnsafe()?._tag, "Success")
    }), { tags: "slow" })

  it.effect("is recorded after the outage by a program that was asked to stop", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 1, stateMachine: KeyValueStore.layer, seed: 1 })
      yield* TestClock.adjust("2 seconds")
      const slow = {
        ...cluster.client,
        propose: (command: Uint8Array) => Effect.delay(cluster.client.propose(command), 50)
      }
      const { network, store } = cuttable(slow)
      const work = (_: CronJob.Run, finish: () => void) =>
        Effect.uninterruptible(Effect.andThen(Effect.sleep("1 minute"), Effect.sync(finish)))
      const options = { restarts: 1 }
      yield* Effect.forkChild(
        as(store)(CronRun.run("report", schedule, work, options)).pipe(
          Effect.provideService(StopRequest, Effect.sleep("301 seconds"))
        )
      )
      yield* TestClock.adjust("5 minutes")
      network.isCut = true
      yield* TestClock.adjust("30 seconds")
      network.isCut = false
      yield* TestClock.adjust("1 minute")
      const [run] = yield* whileTimePasses(as(store)(CronJob.runs("report")))
      assert.strictEqual(run?.status, "finished")
    }))
})

describe("a run in a program with a tracer", () => {
  it.effect("begins a trace, whose first span has the work inside and its error", () =>
    Effect.gen(function*() {
      const { below, find, inSpan } = recording()
      const cluster = yield* TestCluster.make({ size: 1, stateMachine: KeyValueStore.layer, seed: 1 })
      const job = CronJob.run("report", "*/5 * * * * *", () => Effect.withSpan(Effect.never, "work"), {
        timeLimit: 100
      })
      yield* Effect.forkChild(as(KeyValueClient.make(cluster.client))(inSpan("startup")(job)))
      yield* TestClock.adjust("6 seconds")
      assert.deepStrictEqual([below("startup"), below("run report")], [[], ["work"]])
      assert.include(attributesOf(find("run report")), {
        "titan.name": "report",
        "titan.run.at": "1970-01-01T00:00:05.000Z",
        "titan.run.starts": 1,
        "error.type": "TimeLimitExceeded"
      })
    }))
})

describe("a program that is blocked just after it has planned the pause before a run", () => {
  it.effect("starts the run on time", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 1, stateMachine: KeyValueStore.layer, seed: 1 })
      const { process, run } = yield* startProcess()
      const pause: TestHooks.TestHooks["pause"] = (ms, restMs) => {
        // The running fiber goes on, but every task that it schedules has to wait.
        if (restMs?.() === 0 && process.nowMs < 5000) process.pause()
        return Effect.sleep(ms)
      }
      const store = TestHooks.attach({ ...KeyValueClient.make(cluster.client) }, { ...TestHooks.none, pause })
      const starts: Array<number> = []
      const work = () => Effect.map(Clock.currentTimeMillis, (nowMs) => void starts.push(nowMs))
      yield* run(as(store)(CronJob.run("report", "*/5 * * * * *", work)))
      yield* TestClock.adjust(4990)
      const wasBlocked = process.isPaused
      process.resume()
      yield* TestClock.adjust("2 seconds")
      assert.isTrue(wasBlocked)
      assert.lengthOf(starts, 1)
      assert.closeTo(starts[0] ?? 0, 5000, 100)
    }))
})
