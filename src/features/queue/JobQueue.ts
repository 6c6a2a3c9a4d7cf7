/**
 * Job queues whose jobs are on every server of the cluster, so that there is no Redis or SQL
 * database to run.
 *
 * Every job runs at least once, and is completed once. Effect's `PersistedQueue` can use the same
 * queues through `Persistence.layerPersistedQueueStore`.
 *
 * @since 0.2.0
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as KeyValueClient from "../../layers/kv/KeyValueClient.ts"
import { prefixOf } from "../../layers/kv/ReservedPrefixes.ts"
import type { Malformed } from "../../services/StateMachine.ts"
import { namesBelow } from "../coordination/NameListing.ts"
import { formatsOf, type JobQueue, makeWith, type Options } from "./client/QueueApi.ts"

export type { JobToAdd } from "./client/adding/AddMany.ts"
export type { JobSchedule, ScheduleOptions } from "./client/adding/Schedules.ts"
export {
  JobFailed,
  JobLost,
  JobNotFound,
  JobRunning,
  JobTimedOut,
  PartlyAdded,
  QueueBusy,
  RetryLater,
  Unrecoverable
} from "./client/JobErrors.ts"
export type { JobEvent } from "./client/lookup/JobEvents.ts"
export type { DeleteOptions } from "./client/managing/DrainAndDelete.ts"
export type { Added, Counts, JobQueue, Options } from "./client/QueueApi.ts"
export type { RequestError } from "./client/QueueClient.ts"
export type { StepRetries } from "./client/RetryBackoff.ts"
export type { StepError } from "./client/steps/records/StepJournal.ts"
export type { AsJson, SendOptions, StepOptions, Steps } from "./client/steps/StepApi.ts"
export type { DurableJob, JobWithSteps, RunningJob, WorkflowJob } from "./client/working/WorkLoop.ts"
export type { AttemptError, JobError } from "./model/AttemptErrors.ts"
export type { Job, JobState, JobStep, Mismatch, OnChildFailure } from "./model/Job.ts"
export type { AddOptions, ChildJob, GrowingPauses, JobOptions, Limit, WorkOptions } from "./model/JobOptions.ts"
export type { JobWorker } from "./model/WorkerName.ts"

/**
 * Returns a job queue. Queues with the same name share their jobs, in all programs.
 *
 * **Details**
 *
 * A job takes two commands in the Raft log. It takes a third if several workers are idle, and one
 * more if it is delayed. Up to 64 simultaneous jobs share a command.
 *
 * If the store or a quota is full, `add` fails with `DiskFull`. Workers and operators can still
 * finish and remove jobs, because their writes may exceed the limit by a *reserve*. The table gives
 * the reserves, mostly as fractions of the limit. A *flow* is a parent job with its children.
 *
 * | write | reserve | when it is used up |
 * | --- | --- | --- |
 * | workers join, `pause` | 256 KiB, or 1/64 of a large store | the worker retries |
 * | `progress`, `log`, `errors` | an eighth of the limit | they are dropped |
 * | steps of a job that has none yet | an eighth | the job is delayed by 30 seconds before its first step |
 * | steps of other jobs, and a first step that has run | a quarter; half for records of a few hundred bytes, such as the end of a wait | the step waits. After 30 seconds, it gives its worker and turn to waiting jobs. Its result is then lost, so **its function runs again** with the same `key`, as do unfinished steps beside it, which are aborted |
 * | results of children above 256 bytes, in their parent's queue | an eighth; a quarter for the last child; half to finish the oldest flow | the result waits |
 * | other results and errors above 256 bytes | a quarter | the result waits; an error is shortened |
 * | other ends, `retry`, `remove`, `drain`, `delete` | unlimited | |
 *
 * A result that doesn't fit waits in its worker, which goes on taking jobs while up to 64 results
 * wait. The jobs of these results show as `running`. If the worker stops, they run again without
 * using an attempt. A flow whose results don't fit waits until you free capacity or remove its
 * parent. A job fails if its result alone exceeds the quota and its reserve.
 *
 * If more than 64 results of flows wait and none finds room for 10 seconds, the worker concentrates
 * on the oldest flow, and holds up to 256 results. It delays the children of other flows before
 * they begin, without using an attempt. The delay is as long as the worker has been stuck in this
 * way, and at most 10 minutes. A delayed job loses its place in the queue, so jobs of a group are
 * never delayed this way.
 *
 * **Example** (Sending emails in the background)
 *
 * ```ts
 * import { Console, Effect, Schema } from "effect"
 * import { JobQueue } from "titan-raft"
 *
 * const program = Effect.gen(function*() {
 *   const emails = yield* JobQueue.make({
 *     name: "emails",
 *     payload: Schema.Struct({ to: Schema.String }),
 *     result: Schema.Void,
 *     attempts: 5
 *   })
 *   yield* emails.add({ to: "ada@example.org" }, { delay: "10 minutes" })
 *   yield* emails.work(({ to }) => Console.log(`sent to ${to}`), { concurrency: 3, timeLimit: "1 minute" })
 * })
 * ```
 *
 * @category constructors
 * @since 0.2.0
 */
export const make = <A = unknown, B = unknown>(
  options: Options<A, B>
): Effect.Effect<JobQueue<A, B>, Malformed, KeyValueClient.KeyValueClient> =>
  Effect.suspend(() => makeWith(options, formatsOf(options)))

/**
 * Returns the names of all queues that have jobs, workers or records.
 *
 * **Example** (Printing the names)
 *
 * ```ts
 * import { Console, Stream } from "effect"
 * import { JobQueue } from "titan-raft"
 *
 * const print = Stream.runForEach(JobQueue.names, (name) => Console.log(name))
 * ```
 *
 * @category jobs
 * @since 0.2.0
 */
export const names: Stream.Stream<string, KeyValueClient.RangeError, KeyValueClient.KeyValueClient> = Stream.unwrap(
  Effect.map(KeyValueClient.KeyValueClient, (store) => namesBelow(store, prefixOf("queues")))
)
