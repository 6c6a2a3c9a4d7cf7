/**
 * Random workers that fail, die and are cut off, while servers crash.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Random from "effect/Random"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Queue from "../../../src/features/queue/PersistedQueueStore.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { inBackground, startCluster, startProgram } from "./QueueProcesses.ts"

const { whileTimePasses } = TestCluster

const jobs = 40
const maxAttempts = 4
const options = { maxAttempts, retrySchedule: Schedule.map(Schedule.spaced("1 second"), () => Effect.succeed(0)) }

/** The attempts of a job that have begun, and whether one of them was successful. */
interface Runs {
  readonly attempts: Array<number>
  isDone: boolean
}

const run = Effect.fnUntraced(function*(seed: number) {
  const { cluster, program, run, store } = yield* startCluster(seed)
  const runs = new Map<string, Runs>()
  const completions: Array<string> = []
  yield* inBackground(
    Stream.runForEach(store.watch("_titan/queues/jobs/ended/", { only: "put" }), (change) =>
      Effect.sync(() => {
        const isCompleted = change.type === "put" && new TextDecoder().decode(change.value).startsWith("completed")
        if (isCompleted) completions.push(change.key.split("/").at(-1) ?? "")
      }))
  )

  const work = Effect.fnUntraced(
    function*(_: string, { attempts, id }: { readonly id: string; readonly attempts: number }) {
      const job = runs.get(id) ?? { attempts: [], isDone: false }
      runs.set(id, job)
      job.attempts.push(attempts)
      yield* Effect.sleep(yield* Random.nextIntBetween(0, 2000))
      if (yield* Random.nextBoolean) return yield* Effect.fail("boom")
      job.isDone = true
    }
  )

  /** Starts a program with two workers. It may be cut off for some time, or forever. */
  const start = Effect.gen(function*() {
    const worker = yield* startProgram(cluster.client)
    const queue = yield* worker.texts(options)
    for (let i = 0; i < 2; i++) yield* Effect.forkScoped(Effect.forever(Effect.ignore(queue.take(work))))
    return worker
  })

  const source = yield* (yield* program).texts()
  let offered = 0
  const offer = Effect.fnUntraced(function*(count: number) {
    for (const end = offered + count; offered < end; offered++) {
      yield* whileTimePasses(source.offer("text", { id: String(offered) }))
    }
  })
  yield* offer(jobs / 2)
  const scopes: Array<Scope.Closeable> = []
  for (let i = 0; i < 8; i++) {
    const scope = yield* Scope.make()
    scopes.push(scope)
    const worker = yield* whileTimePasses(Scope.provide(start, scope))
    yield* TestClock.adjust(yield* Random.nextIntBetween(500, 3000))
    const fault = yield* Random.nextIntBetween(0, 4)
    // By now, some of the workers are idle, and get the next jobs directly.
    if (i >= 4) yield* offer(jobs / 8)
    if (fault === 0) yield* whileTimePasses(Scope.close(scope, Exit.void))
    if (fault > 0) worker.link.cut()
    if (fault === 1) {
      yield* TestClock.adjust(yield* Random.nextIntBetween(1000, 15_000))
      worker.link.restore()
    }
    if (fault === 2) {
      const leader = (yield* cluster.leader) ?? "n1"
      yield* cluster.crash(leader)
      yield* TestClock.adjust("1 second")
      yield* cluster.restart(leader)
      worker.link.restore()
    }
  }
  const last = yield* Scope.make()
  scopes.push(last)
  yield* whileTimePasses(Scope.provide(start, last))
  const left = Effect.map(run(Queue.countJobs("jobs")), ({ delayed, running, waiting }) => delayed + running + waiting)
  yield* Effect.repeat(Effect.andThen(TestClock.adjust("5 seconds"), left), {
    until: (count) => count === 0,
    times: 60
  })
  const failed = yield* run(Stream.runCollect(Queue.failedJobs("jobs")))
  return { completions, failed, runs }
})

describe("with random workers and crashes", () => {
  for (const seed of [1, 2, 3, 4]) {
    it.effect(
      `every job is completed once or fails after its last attempt (seed ${seed})`,
      () =>
        Effect.gen(function*() {
          const { completions, failed, runs } = yield* Random.withSeed(run(seed), seed)
          const ended = [...completions, ...failed.map(({ id }) => id)].toSorted((a, b) => Number(a) - Number(b))
          assert.deepStrictEqual(ended, Array.from({ length: jobs }, (_, i) => String(i)))
          assert.isTrue(completions.every((id) => runs.get(id)?.isDone))
          assert.isTrue(failed.every(({ attempts }) => attempts === maxAttempts))
          for (const { attempts } of runs.values()) assert.isAtMost(Math.max(...attempts), maxAttempts)
        }),
      { tags: seed === 1 ? [] : ["long/seeds"] }
    )
  }
})
