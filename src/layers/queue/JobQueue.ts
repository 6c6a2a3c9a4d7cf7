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
import type { Malformed } from "../../services/StateMachine.ts"
import { namesBelow } from "../coordination/NameListing.ts"
import * as KeyValueClient from "../kv/KeyValueClient.ts"
import { prefixOf } from "../kv/ReservedPrefixes.ts"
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
