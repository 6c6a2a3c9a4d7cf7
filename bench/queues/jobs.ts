/**
 * A process that adds jobs to a queue or works on them. Its argument says where the queue is, as
 * JSON.
 */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import type * as Scope from "effect/Scope"
import { closedLoop, Latencies, nowMs, openLoop, summary } from "../harness/load.ts"
import * as Rounds from "../harness/rounds.ts"
import type { Member } from "./titanQueue.ts"

export interface Job {
  readonly id: number
  readonly addedMs: number
  readonly text: string
}

/** A queue as a program uses it. */
export interface Queue {
  readonly add: (job: Job) => Effect.Effect<unknown, unknown>
  /**
   * Runs jobs until the scope closes, at most `workers` at a time. Closing the scope waits for
   * the completion of running jobs.
   */
  readonly work: (workers: number, run: (job: Job) => void) => Effect.Effect<void, unknown, Scope.Scope>
}

/** This program's server of Titan, or the port of Redis. */
export type Place = { readonly titan: Member } | { readonly redis: number }

/**
 * A round adds or runs the jobs `first` to `first + jobs - 1`. `inFlight` is the number of callers
 * or workers. `rate` is the number of jobs added per second, without waiting for answers. The
 * latencies leave out the first `warmup` jobs.
 */
export interface Round {
  readonly task: "add" | "work"
  readonly first: number
  readonly jobs: number
  readonly inFlight: number
  readonly rate?: number
  readonly warmup?: number
}

const text = "x".repeat(100)

const add = (queue: Queue, { first, inFlight, jobs, rate }: Round) => {
  const operation = (n: number) => queue.add({ id: first + n, addedMs: nowMs(), text })
  return rate === undefined
    ? closedLoop({ inFlight, times: jobs, operation })
    : openLoop({ rate, seconds: jobs / rate, operation })
}

/** Runs all jobs of a round. The latencies are the times from adding to starting. */
const work = (queue: Queue, { first, inFlight, jobs, warmup = 0 }: Round) =>
  Effect.gen(function*() {
    const latencies = new Latencies()
    const left = new Set(Array.from({ length: jobs }, (_, i) => first + i))
    const done = yield* Deferred.make<void>()
    let startMs = 0
    const working = queue.work(inFlight, ({ addedMs, id }) => {
      if (startMs === 0) startMs = nowMs()
      if (!left.delete(id)) return
      if (id >= first + warmup) latencies.add(nowMs() - addedMs)
      if (left.size === 0) Deferred.doneUnsafe(done, Effect.void)
    })
    yield* Effect.scoped(Effect.andThen(working, Deferred.await(done)))
    return summary(inFlight, jobs, (nowMs() - startMs) / 1000, latencies)
  })

const program = Effect.gen(function*() {
  const place: Place = JSON.parse(process.argv[2] ?? "")
  const queue = "redis" in place
    ? yield* Effect.flatMap(Effect.promise(() => import("./bullmq/queue.ts")), ({ make }) => make(place.redis))
    : yield* Effect.flatMap(Effect.promise(() => import("./titanQueue.ts")), ({ make }) => make(place.titan))
  yield* Rounds.answer((round: Round) =>
    Effect.map((round.task === "add" ? add : work)(queue, round), (load) => ({ ...load, cpuMs: 0 }))
  )
})

NodeRuntime.runMain(program.pipe(Effect.scoped, Effect.provideService(References.MinimumLogLevel, "Warn")))
