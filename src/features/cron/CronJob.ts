/**
 * Jobs that run on a schedule: once for each time, on any machine that is up.
 *
 * Every copy of a program calls {@link run}. At each time of the schedule, one of them runs the
 * job. No copy has a special role, so the job goes on when any of them dies. A program *has* a job
 * while its call of {@link run} is active.
 *
 * @since 0.2.0
 */
import type * as Cron from "effect/Cron"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Arguments from "../../layers/kv/Arguments.ts"
import { refuseIf } from "../../layers/kv/client/StoreAccess.ts"
import * as Txn from "../../layers/kv/client/Txn.ts"
import { KeyValueClient, type RangeError } from "../../layers/kv/KeyValueClient.ts"
import * as KnownOptions from "../../services/options/KnownOptions.ts"
import type { Malformed } from "../../services/StateMachine.ts"
import { nameProblem } from "../coordination/LockOptions.ts"
import type { RequestError } from "../coordination/RequestError.ts"
import * as Decision from "./CronDecision.ts"
import * as History from "./CronHistory.ts"
import { claimant } from "./CronLease.ts"
import { isCount, type Options } from "./CronOptions.ts"
import * as Records from "./CronRecords.ts"
import * as CronRun from "./CronRun.ts"
import { plannedDefault, plannedMax } from "./Limits.ts"

export type { JobStatus, PastRun } from "./CronHistory.ts"
export type { Options } from "./CronOptions.ts"
export type { Run } from "./CronRun.ts"

/**
 * Runs a job at each time of a schedule, once in the whole cluster.
 *
 * **Details**
 *
 * Call it in every copy of the program. It never ends by itself. An error of the work is logged and
 * recorded, and the job goes on with the next time.
 *
 * The schedule is a cron expression, such as `"0 3 * * *"` for 3 o'clock each day, or a `Cron`.
 * When a copy starts with a different schedule, all copies follow the new one. A minute after the
 * last copy with that schedule has gone, a remaining copy restores its own.
 *
 * **Gotchas**
 *
 * A run starts when the clocks of a copy and of the cluster's leader have both reached its time.
 *
 * If both clocks were more than 3 hours ahead and are then corrected, the job goes on after ten
 * minutes. Runs that happened too early because of the wrong clocks are repeated when their time
 * really comes.
 *
 * After a copy has died during a run, the next run may have to wait until that copy's lease expires
 * (the option `ttl`).
 *
 * **Example** (Making a report each night)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { CronJob } from "titan-raft"
 *
 * const nightly = CronJob.run("report", "0 3 * * *", ({ at }) =>
 *   Effect.log(`making the report for ${at.toISOString()}`), { timeZone: "Europe/Berlin" })
 * ```
 *
 * @category running
 * @since 0.2.0
 */
export const run = <A, E, R>(
  name: string,
  schedule: string | Cron.Cron,
  work: (run: CronRun.Run) => Effect.Effect<A, E, R>,
  options: Options = {}
): Effect.Effect<never, Malformed, R | KeyValueClient> =>
  Effect.andThen(CronRun.run(name, schedule, work, options), Effect.never)

/**
 * Returns the last 100 runs of a job, the latest first.
 *
 * **Example** (Finding the last run that has failed)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { CronJob } from "titan-raft"
 *
 * const lastFailure = Effect.map(CronJob.runs("report"), (runs) => runs.find(({ status }) => status === "failed")?.error)
 * ```
 *
 * @category history
 * @since 0.2.0
 */
export const runs = (
  name: string
): Effect.Effect<ReadonlyArray<History.PastRun>, RangeError, KeyValueClient> =>
  Effect.andThen(refuseIf(nameProblem(name)), Effect.flatMap(KeyValueClient, (store) => History.runs(store, name)))

/**
 * Returns the times of the next runs of a job, by default 10. Empty if there is no such job.
 *
 * **Gotchas**
 *
 * A job runs only while a program is calling {@link run} for it. {@link list} shows those programs.
 *
 * **Example** (The next run)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { CronJob } from "titan-raft"
 *
 * const next = Effect.map(CronJob.planned("report", { limit: 1 }), ([at]) => at?.toISOString())
 * ```
 *
 * @category history
 * @since 0.2.0
 */
export const planned = (
  name: string,
  options: { readonly limit?: number } = {}
): Effect.Effect<ReadonlyArray<Date>, RangeError, KeyValueClient> =>
  Effect.andThen(
    refuseIf(nameProblem(name) ?? plannedProblem(options)),
    Effect.flatMap(KeyValueClient, (store) => History.planned(store, name, options.limit ?? plannedDefault))
  )

const plannedProblem = (options: { readonly limit?: number }): string | undefined =>
  Arguments.options(options) ?? KnownOptions.problem(options, { limit: true }, "the list of planned runs")
    ?? (isCount(options.limit ?? 0, plannedMax) ? undefined : `limit must be a whole number from 0 to ${plannedMax}`)

/**
 * All jobs in the order of their names, with the last and the next run of each.
 *
 * **Example** (Jobs whose last run did not finish)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { CronJob } from "titan-raft"
 *
 * const isBad = ({ last }: CronJob.JobStatus) => last?.status === "failed" || last?.status === "interrupted"
 * const bad = Effect.map(CronJob.list, (jobs) => jobs.filter(isBad).map(({ name }) => name))
 * ```
 *
 * @category history
 * @since 0.2.0
 */
export const list: Effect.Effect<ReadonlyArray<History.JobStatus>, RangeError, KeyValueClient> = Effect.flatMap(
  KeyValueClient,
  History.jobs
)

/**
 * Deletes a job and its past runs. Returns false if there is no such job.
 *
 * **Gotchas**
 *
 * A run in progress is interrupted. Programs that still have the job create it again.
 *
 * A job that is created again has no record of past runs. A program whose clock is behind can
 * therefore repeat recent runs, unless it saw them before the deletion.
 *
 * **Example** (Deleting a job that no program has any more)
 *
 * ```ts
 * import { CronJob } from "titan-raft"
 *
 * const cleanUp = CronJob.remove("old-report")
 * ```
 *
 * @category history
 * @since 0.2.0
 */
export const remove = Effect.fnUntraced(
  function*(name: string): Effect.fn.Return<boolean, RequestError, KeyValueClient> {
    yield* refuseIf(nameProblem(name))
    const store = yield* KeyValueClient
    const keys = [Records.jobKey(name), Records.recordsKey(name)]
    const { results } = yield* store.txn(Txn.all(...keys.map((prefix) => Txn.delete({ prefix }))))
    return results.some(({ deleted }) => deleted > 0)
  }
)

/**
 * Starts a run of a job now, on one of the programs that have it. Returns the time of the run, or
 * `undefined` if there is no such job.
 *
 * **Details**
 *
 * The run starts as if the schedule had this time. So the option `overlap` applies if another run
 * is in progress, and `missed` applies if no program has the job at the moment.
 *
 * **Example** (Making the report again)
 *
 * ```ts
 * import { CronJob } from "titan-raft"
 *
 * const again = CronJob.start("report")
 * ```
 *
 * @category control
 * @since 0.2.0
 */
export const start = Effect.fnUntraced(
  function*(name: string): Effect.fn.Return<Date | undefined, RequestError, KeyValueClient | Scope.Scope> {
    yield* refuseIf(nameProblem(name))
    const store = yield* KeyValueClient
    const { lease } = yield* claimant(store, startTtlMs)
    const key = Records.jobKey(name)
    for (;;) {
      const { items } = yield* store.range(key)
      const entry = items.find((one) => one.key === key)
      const job = entry === undefined ? undefined : Records.job.decode(entry)
      if (entry === undefined || job === undefined) return undefined
      const isPaused = items.some((one) => one.key === Records.pausedKey(name))
      yield* refuseIf(isPaused ? `the job ${JSON.stringify(name)} is paused; resume it first` : undefined)
      const at = Math.floor(yield* lease.leaderTimeMs)
      const put = Txn.put(key, Records.job.encode(Decision.requested(job, at)))
      const isUnchanged = Txn.revision(key).is(entry.revision)
      if ((yield* store.txn(Txn.if(isUnchanged).then(put))).succeeded) return new Date(at)
    }
  },
  Effect.scoped
)

/**
 * The time to live of the lease that `start` takes. It needs that lease only to learn the leader's
 * time, because the local clock may be wrong.
 */
const startTtlMs = 10_000

const setPaused = (isPaused: boolean) =>
  Effect.fnUntraced(function*(name: string): Effect.fn.Return<boolean, RequestError, KeyValueClient> {
    yield* refuseIf(nameProblem(name))
    const store = yield* KeyValueClient
    const key = Records.pausedKey(name)
    const change = isPaused ? Txn.put(key, "") : Txn.delete(key)
    return (yield* store.txn(Txn.if(Txn.exists(Records.jobKey(name))).then(change))).succeeded
  })

/**
 * Pauses a job, so that no run begins until {@link resume}. A run in progress goes on. Returns
 * false if there is no such job.
 *
 * **Example** (Pausing a job during maintenance)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { CronJob } from "titan-raft"
 *
 * const maintenance = Effect.andThen(CronJob.pause("report"), Effect.log("the report is paused"))
 * ```
 *
 * @category control
 * @since 0.2.0
 */
export const pause: (name: string) => Effect.Effect<boolean, RequestError, KeyValueClient> = setPaused(true)

/**
 * Lets a paused job go on. The option `missed` sets how many of the runs that it has missed are
 * started late, by default only the latest. Returns false if there is no such job.
 *
 * **Example** (After maintenance)
 *
 * ```ts
 * import { CronJob } from "titan-raft"
 *
 * const goOn = CronJob.resume("report")
 * ```
 *
 * @category control
 * @since 0.2.0
 */
export const resume: (name: string) => Effect.Effect<boolean, RequestError, KeyValueClient> = setPaused(false)
