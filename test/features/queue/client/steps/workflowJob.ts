/** Runs one job of a workflow with Effect, in simulated time. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as References from "effect/References"
import * as TestClock from "effect/testing/TestClock"
import * as JobQueue from "../../../../../src/features/queue/JobQueue.ts"
import { KeyValueClient } from "../../../../../src/layers/kv/KeyValueClient.ts"
import { unwatched } from "../../../../../src/services/time/WatchedClock.ts"
import * as TestCluster from "../../../../../src/testing/TestCluster.ts"

export type Task = Effect.Effect<unknown, unknown, KeyValueClient>

export const start = Effect.fnUntraced(
  function*(handler: (job: JobQueue.WorkflowJob, step: (name: string, ms?: number) => Task) => Task) {
    const jobs = yield* JobQueue.make<string, unknown>({ name: "jobs", keep: "9 days", attempts: 2 })
    const done: Array<string> = []
    let runs = 0
    yield* Effect.forkScoped(jobs.workflow((_, job) => {
      runs++
      return handler(job, (name, ms = 0) => job.step(name, Effect.delay(Effect.sync(() => done.push(name)), ms)))
    }))
    yield* jobs.add("", { id: "a" })
    const stateAfter = (ms: number) =>
      Effect.andThen(TestClock.adjust(ms), Effect.map(jobs.get("a"), (job) => Option.getOrThrow(job).state))
    return { done, jobs, runs: () => runs, stateAfter }
  }
)

export const simulated = <A, E, R>(test: Effect.Effect<A, E, R>) =>
  test.pipe(
    Effect.scoped,
    Effect.provide(TestCluster.layer({ seed: 1, size: 1 })),
    Effect.provideService(References.MinimumLogLevel, "None")
  )

export const hour = 3_600_000

/** Stands for a request outside of steps. */
export const read = unwatched(Effect.sleep(3000))
