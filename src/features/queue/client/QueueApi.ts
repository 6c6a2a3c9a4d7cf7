/** The implementation of job queues, for programs with and without Effect. */
import * as Clock from "effect/Clock"
import type * as Cron from "effect/Cron"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import * as Arguments from "../../../layers/kv/Arguments.ts"
import * as Json from "../../../layers/kv/client/Json.ts"
import { malformed, refuseIf } from "../../../layers/kv/client/StoreAccess.ts"
import * as Txn from "../../../layers/kv/client/Txn.ts"
import { type Format, formatOf } from "../../../layers/kv/client/TypedValues.ts"
import * as KeyValueClient from "../../../layers/kv/KeyValueClient.ts"
import { guard, outside } from "../../../services/machine/requests/RepeatedCallback.ts"
import * as KnownOptions from "../../../services/options/KnownOptions.ts"
import type { Malformed } from "../../../services/StateMachine.ts"
import * as TestHooks from "../../../services/time/TestHooks.ts"
import { type Job, type JobState, states } from "../model/Job.ts"
import { type AddOptions, type JobOptions, rowsOf, type Values, type WorkOptions } from "../model/JobOptions.ts"
import { awaitedMs, groupLimitDefault } from "../model/Limits.ts"
import * as Adder from "./adding/AddJob.ts"
import * as Many from "./adding/AddMany.ts"
import * as Flows from "./adding/Flows.ts"
import * as Schedules from "./adding/Schedules.ts"
import { type JobFailed, JobNotFound, type JobRunning, type PartlyAdded, type QueueBusy } from "./JobErrors.ts"
import { producing } from "./JobSpans.ts"
import { LeaderClock } from "./LeaderClock.ts"
import * as Events from "./lookup/JobEvents.ts"
import * as Lookup from "./lookup/JobLookup.ts"
import { SharedEndWatch } from "./lookup/SharedEndWatch.ts"
import * as Removal from "./managing/DrainAndDelete.ts"
import { restart } from "./managing/Restart.ts"
import { cancel, changeOne } from "./managing/RetryAndRemove.ts"
import { nameProblem, namesOf, overriding, problem, shortTextProblem, toStoredOptions } from "./OptionChecks.ts"
import { QueueClient, type RequestError, run } from "./QueueClient.ts"
import { releasedRules } from "./steps/legacy/ReleasedRules.ts"
import { retry, retryFailed, retryStep } from "./steps/Reopening.ts"
import { type RunRules, strictRules } from "./steps/RunRules.ts"
import type { SendOptions, StepOptions } from "./steps/StepApi.ts"
import { stepsOf } from "./steps/StepList.ts"
import * as Logs from "./working/JobLogs.ts"
import * as Work from "./working/WorkLoop.ts"

/** Options of a queue that are the same with and without Effect. */
export interface QueueDefaults extends JobOptions {
  /**
   * The number of jobs of one group that may be running or ready to run at the same time. The
   * lowest value among the current workers applies. If no worker sets it, each job uses the value
   * with which it was added. Default: 1.
   */
  readonly groupLimit?: number | undefined
}

/**
 * Options of a queue. The job options among them are the defaults for every job that this program
 * adds.
 *
 * @category options
 * @since 0.2.0
 */
export interface Options<A, B> extends QueueDefaults {
  readonly name: string
  /** The schema of the payloads. They must be encodable as JSON. Default: any JSON value. */
  readonly payload?: Schema.Codec<A, unknown>
  /** The schema of the results. Default: any JSON value. */
  readonly result?: Schema.Codec<B, unknown>
}

/**
 * The result of adding a job. `isNew` is false if the queue already had a job, or the record of
 * one, with this id, or if the call only replaced the payload of a debounced job.
 *
 * @category models
 * @since 0.2.0
 */
export interface Added {
  readonly id: string
  readonly isNew: boolean
}

/**
 * The numbers of jobs in a queue.
 *
 * @category models
 * @since 0.2.0
 */
export interface Counts {
  /** Jobs that a worker can take now, or as soon as their group or their children allow. */
  readonly waiting: number
  readonly running: number
  /** Jobs that were added with a delay, or that wait for their next attempt. */
  readonly delayed: number
  readonly failed: number
  /** Completed jobs whose record is still kept. */
  readonly completed: number
  /** The number of programs that work on the queue. */
  readonly workers: number
  readonly isPaused: boolean
  /**
   * The number of waiting and delayed jobs whose recorded steps don't match the handler's code.
   * Absent if there are none.
   */
  readonly stuck?: number
}

/**
 * A job queue.
 *
 * @see {@link make} for making one
 * @category models
 * @since 0.2.0
 */
export interface JobQueue<A, B> {
  readonly name: string
  /** Adds a job. */
  readonly add: (payload: A, options?: AddOptions) => Effect.Effect<Added, RequestError>
  /**
   * Checks all jobs, and then adds them in order, with few requests. After any error other than
   * `PartlyAdded`, no job was added.
   *
   * Each request is atomic, and has up to 64 jobs or 256 KiB. The first jobs of a longer list can
   * begin before the last ones are added. Towards the limit of 64, a job with a long id counts as
   * several: one more for every 256 characters of its id and queue name.
   */
  readonly addMany: (
    jobs: ReadonlyArray<Many.JobToAdd<A>>
  ) => Effect.Effect<ReadonlyArray<Added>, PartlyAdded | RequestError>
  /**
   * Returns an operation for a transaction that adds a job, together with other changes of the
   * store. Its result is true if the job is new.
   */
  readonly adding: (
    payload: A,
    options?: AddOptions
  ) => Effect.Effect<Txn.Operation<boolean> & { readonly id: string }, RequestError>
  /**
   * Adds a job, and waits for its result. A `keep` below one minute is raised to one minute, so
   * that the result is still there to be read.
   */
  readonly run: (payload: A, options?: AddOptions) => Effect.Effect<B, JobFailed | JobNotFound | RequestError>
  /** Waits for the result of a job that has the option `keep`. */
  readonly result: (id: string) => Effect.Effect<B, JobFailed | JobNotFound | RequestError>
  /**
   * Runs jobs until it is interrupted. Steps need `workflow`. A new job that calls one here is
   * delayed, and fails after about an hour.
   */
  readonly work: <E, R>(
    perform: (payload: A, job: Work.WorkflowJob) => Effect.Effect<B, E, R>,
    options?: WorkOptions
  ) => Effect.Effect<void, Malformed, R>
  /**
   * Runs jobs that have steps, like `work`. A failing step is retried by itself, without using
   * attempts of the job, and its stored outcome never changes. A job whose history does not fit the
   * handler waits for a worker with other code.
   *
   * A run is one execution of the handler from its start. `timeLimit` and `limit` apply to each
   * run. If the worker dies or the `timeLimit` passes during a step, that uses an attempt of the
   * job, and no error is stored for the step. After the handler has failed, the worker waits for
   * the steps that still run, at most until the `timeLimit`.
   *
   * @since 0.4.0
   */
  readonly workflow: <E, R>(
    perform: (payload: A, job: Work.WorkflowJob) => Effect.Effect<B, E, R>,
    options?: WorkOptions
  ) => Effect.Effect<void, Malformed, R>
  /**
   * Gives a job a message for its `waitFor` with this name. Returns false if the message is a
   * duplicate or comes too late, or if the job has completed. Without a `key`, only the first
   * message of a name can be sent before the job waits for it.
   *
   * If the `schema` of the `waitFor` has refused an earlier message, the new message replaces it,
   * unless the job is running.
   */
  readonly send: <M>(
    id: string,
    name: string,
    message: M,
    options?: StepOptions<M> & SendOptions
  ) => Effect.Effect<boolean, JobNotFound | RequestError>
  /**
   * Removes a job and its descendants, and interrupts their work. Returns false if the job has
   * already ended.
   *
   * Waits up to 5 seconds for the removal of the descendants.
   */
  readonly cancel: (id: string) => Effect.Effect<boolean, JobNotFound | RequestError>
  /** Stores or replaces a schedule. The cluster then adds a job with this payload at its times. */
  readonly schedule: (
    name: string,
    schedule: string | Cron.Cron,
    payload: A,
    options?: Schedules.ScheduleOptions
  ) => Effect.Effect<void, RequestError>
  /** Removes a schedule, and keeps its jobs. Returns false if there was none. */
  readonly unschedule: (name: string) => Effect.Effect<boolean, RequestError>
  /** Returns the schedules in the order of their names. */
  readonly schedules: Stream.Stream<Schedules.JobSchedule<A>, RequestError>
  /** Returns a job, or `Option.none()` if there is no record of it. */
  readonly get: (id: string) => Effect.Effect<Option.Option<Job<A, B>>, RequestError>
  /**
   * Returns the jobs in one state, page by page: in the order in which they run, or in which they
   * have ended. With several states, returns each job once, in the state that it has now.
   */
  readonly jobs: (state: JobState | ReadonlyArray<JobState>) => Stream.Stream<Job<A, B>, RequestError>
  /** Returns the lines that the attempts of a job have logged. A job that is gone has none. */
  readonly logs: (id: string) => Effect.Effect<ReadonlyArray<string>, RequestError>
  /**
   * Removes a job that is not running, or the record of a job that has ended.
   *
   * Also removes the job's unfinished descendants, except running ones, which go on as ordinary
   * jobs.
   */
  readonly remove: (id: string) => Effect.Effect<void, JobNotFound | JobRunning | RequestError>
  /**
   * Runs an ended job again, or a delayed job now. Refuses a completed workflow.
   *
   * An ended job gets all its attempts anew, and a delayed job keeps its count of attempts. A wait
   * such as `job.sleep` is not shortened. A completed job loses its log and messages. If the
   * handler adds a child with a fixed `id`, first remove the child that it added before the retry.
   */
  readonly retry: (id: string) => Effect.Effect<void, JobNotFound | JobRunning | RequestError>
  /**
   * Starts a job anew, without its history, messages and log. All steps run again, with new
   * idempotency keys. The job must not be running, and must have no children that have yet to
   * complete.
   */
  readonly restart: (id: string) => Effect.Effect<void, JobNotFound | JobRunning | RequestError>
  /**
   * Retries a job, and runs its failed step `step` again. In a workflow, that is allowed only if no
   * other step has begun after the failure.
   */
  readonly retryStep: (id: string, step: string) => Effect.Effect<void, JobNotFound | JobRunning | RequestError>
  /** Retries all failed jobs, and returns their number. After an error, some may be retried. */
  readonly retryFailed: Effect.Effect<number, RequestError>
  /** Removes all failed jobs. Returns their number. After an error, some may be gone. */
  readonly removeFailed: Effect.Effect<number, RequestError>
  /**
   * Removes the waiting and delayed jobs, and counts them. After an error, some may be gone.
   *
   * Also removes jobs that wait in a step. Jobs that are added meanwhile stay.
   */
  readonly drain: Effect.Effect<number, RequestError>
  /**
   * Removes all jobs, records, logs and schedules, and ends a pause. Returns the number of jobs.
   * After an error other than `QueueBusy`, some jobs may be gone, and the queue may be paused.
   *
   * The queue is paused during the deletion. Jobs that are added meanwhile stay. Repeat the call
   * after an error.
   */
  readonly delete: (options?: Removal.DeleteOptions) => Effect.Effect<number, QueueBusy | RequestError>
  readonly counts: Effect.Effect<Counts, RequestError>
  /** Stops workers from starting jobs. Jobs that are already running continue. */
  readonly pause: Effect.Effect<void, RequestError>
  readonly resume: Effect.Effect<void, RequestError>
  /** Streams the events of the queue's jobs from now on. */
  readonly events: Stream.Stream<Events.JobEvent, KeyValueClient.WatchError>
}

export const formatsOf = <A, B>({ payload, result }: Options<A, B>): Work.Formats<A, B> => ({
  payload: payload === undefined ? Adder.anyJson(Json.toText) : formatOf(payload),
  result: result === undefined ? Adder.anyJson(Json.resultToText) : formatOf(result)
})

const unchanged = { encode: Effect.succeed<string>, decode: Effect.succeed<string> }

/** The formats for payloads and results that are JSON text already. */
export const asText: Work.Formats<string, string> = { payload: unchanged, result: unchanged }

/**
 * Removes the line breaks from JSON text. The value stays the same, since they occur only between
 * tokens.
 */
export const inOneLine = (json: string): string => json.replace(/[\r\n][ \t]*/g, "")

/**
 * Decodes a payload or result. Returns `undefined` if that fails, so that one invalid value doesn't
 * fail a whole listing of jobs or schedules.
 */
const decodeIfValid = <A>({ decode }: Format<A, A>, text: string | undefined) =>
  text === undefined
    ? Effect.undefined
    : Effect.catchDefect(Effect.orElseSucceed(decode(text), () => undefined), () => Effect.undefined)

const toJob = Effect.fnUntraced(function*<A, B>(formats: Work.Formats<A, B>, stored: Lookup.StoredJob) {
  const { payload: json, result, header: _, ...job } = stored
  const payload = yield* decodeIfValid(formats.payload, json)
  return { ...job, payload, result: yield* decodeIfValid(formats.result, result) } as Job<A, B>
})

const send = Effect.fnUntraced(
  function*<M>(queue: QueueClient, id: string, name: string, given: M, options: StepOptions<M> & SendOptions) {
    yield* refuseIf(
      nameProblem("a message", name) ?? Arguments.optionsNotNull(options)
        ?? KnownOptions.problem(options, { schema: true, key: true }, "a message")
        ?? (options.key === undefined ? undefined : shortTextProblem("the key of a message", options.key))
    )
    const { encode } = options.schema === undefined ? Adder.anyJson(Json.toText) : formatOf(options.schema)
    const json = yield* Effect.mapError(
      encode(given),
      ({ message }) => malformed(`the message is not valid: ${message}`)
    )
    const { key } = options
    const fields = { id, name, message: Buffer.from(json) }
    const sent = yield* queue.sendAbout(
      key === undefined ? { _tag: "Send", ...fields } : { _tag: "SendWithKey", ...fields, key }
    )
    return sent.id === undefined ? yield* new JobNotFound({ queue: queue.keys.name, id }) : sent.isNew
  }
)

/** Returns a job with all its details. */
const get = Effect.fnUntraced(function*<A, B>(queue: QueueClient, formats: Work.Formats<A, B>, id: string) {
  const found = yield* Lookup.get(queue.store, queue.keys, id)
  if (found === undefined) return Option.none<Job<A, B>>()
  const job = yield* toJob(formats, found)
  const errors = yield* Lookup.errorsOf(queue.store, queue.keys, id)
  const steps = yield* stepsOf(queue, id, found.state)
  return Option.some<Job<A, B>>({
    ...job,
    ...errors,
    ...steps,
    ...(yield* Flows.relatives(queue, found, "steps" in steps))
  })
})

const scheduling = <A>(
  queue: QueueClient,
  input: Adder.Input,
  format: Format<A, A>
): Pick<JobQueue<A, unknown>, "schedule" | "unschedule" | "schedules"> => ({
  schedule: (name, schedule, payload, options = {}) =>
    guard(Schedules.set(queue, input, { name, schedule, payload }, options)),
  unschedule: (name) => guard(Schedules.remove(queue, name)),
  schedules: Stream.mapEffect(queue.store.scan({ prefix: queue.keys.schedules }), (entry) => {
    const stored = Schedules.read(queue.keys, entry)
    return Effect.map(decodeIfValid(format, stored.payload), (payload) => ({ ...stored, payload }))
  })
})

const awaiting = <A, B>(
  queue: QueueClient,
  format: Format<B, B>,
  input: Adder.Input,
  add: (input: Adder.Input, payload: A, options: AddOptions) => Effect.Effect<Added, RequestError>
): Pick<JobQueue<A, B>, "run" | "result"> => {
  const { keys, store } = queue
  const ends = new SharedEndWatch(queue)
  const result = Effect.fnUntraced(function*(id: string) {
    return yield* Effect.mapError(
      format.decode(yield* Lookup.result(store, keys, id, ends)),
      ({ message }) => malformed(`the result of job ${JSON.stringify(id)} is not of this type: ${message}`)
    )
  })
  return {
    run: Effect.fnUntraced(function*(payload, options = {}) {
      yield* refuseIf(Arguments.optionsNotNull(options))
      // The job's record must be kept long enough to read its result. With a custom id, leave
      // `keep` unset, because its default is then already a day.
      const keep = options.keep ?? input.defaults.keep ?? (options.id === undefined ? awaitedMs : undefined)
      const isShort = keep !== undefined && Arguments.toMs(keep) < awaitedMs
      const { id, isNew } = yield* add({ ...input, newId: ends.newId }, payload, {
        ...options,
        keep: isShort ? awaitedMs : keep
      })
      // An existing job may have completed without leaving a record. So only for a new job does
      // `JobNotFound` mean that it was removed.
      if (!isNew) return yield* result(id)
      return yield* Effect.catchTag(
        result(id),
        "JobNotFound",
        () => new JobNotFound({ queue: keys.name, id, isRemoved: true })
      )
    }),
    result
  }
}

const queueOf = <A, B>(queue: QueueClient, formats: Work.Formats<A, B>, defaults: Options<A, B>): JobQueue<A, B> => {
  const { keys, store } = queue
  const { name } = defaults
  const ofWorkers = Object.fromEntries(rowsOf("worker").map((row) => [row.name, (defaults as Values)[row.name]]))
  const newId = TestHooks.of(store).uuid
  const storedDefaults = toStoredOptions(defaults, defaults.groupLimit)
  const input: Adder.Input = {
    encode: (payload) => formats.payload.encode(payload as A),
    defaults,
    storedDefaults,
    newId
  }
  const addOne = Adder.make(queue)
  const addAny = (input: Adder.Input, payload: A, options?: AddOptions): ReturnType<JobQueue<A, B>["add"]> => {
    if (options?.children !== undefined) return Flows.add(queue, input, payload, options)
    if (options?.debounce !== undefined) return Adder.debounce(queue, input, payload, options)
    return Effect.flatMap(Adder.toSingleJob(queue, input, payload, options), addOne)
  }
  const add: typeof addAny = (input, payload, options) =>
    guard(producing("send", name, Effect.suspend(() => addAny(input, payload, options))))
  const working = (rules: RunRules): JobQueue<A, B>["work"] => (perform, options = {}) =>
    Effect.andThen(
      refuseIf(Arguments.optionsNotNull(options)),
      () => outside(Work.work(queue, { formats, input, perform, rules }, overriding<WorkOptions>(ofWorkers, options)))
    )
  return {
    name,
    add: (payload, options) => add(input, payload, options),
    addMany: (jobs) => guard(producing("send", name, Many.addMany(queue, input, jobs))),
    adding: Effect.fnUntraced(function*(payload, options) {
      return yield* Adder.adding(queue, yield* Adder.toSingleJob(queue, input, payload, options))
    }, (adding) => producing("create", name, adding)),
    ...awaiting(queue, formats.result, input, add),
    work: working(releasedRules),
    workflow: working(strictRules),
    send: (id, name, message, options = {}) => guard(send(queue, id, name, message, options)),
    cancel: (id) => guard(cancel(queue, id)),
    ...scheduling(queue, input, formats.payload),
    get: (id) => get(queue, formats, id),
    jobs: (state) => {
      const chosen = typeof state === "string" ? [state] : state
      return Array.isArray(chosen) && chosen.every((one) => states.includes(one))
        ? Stream.mapEffect(Lookup.list(store, keys, chosen), (job) => toJob(formats, job))
        : Stream.fail(malformed(`the state must be one of ${states.join(", ")}`))
    },
    logs: (id) => Logs.read(queue, id),
    remove: Effect.fnUntraced(function*(id) {
      const header = yield* changeOne(store, keys, id, "remove")
      if (header?.options?.children !== undefined) yield* Flows.followed(store, { queue: name, id })
    }, guard),
    retry: (id) => guard(retry(queue, id)),
    restart: (id) => guard(restart(queue, id)),
    retryStep: (id, step) => guard(retryStep(queue, id, step)),
    retryFailed: guard(retryFailed(queue)),
    removeFailed: guard(Removal.changeFailed(queue, "remove")),
    drain: guard(Removal.drain(queue)),
    delete: (options) => guard(Removal.deleteQueue(queue, options)),
    counts: Lookup.counts(store, keys, Lookup.prefixes(keys, "waiting", true)),
    pause: guard(Effect.asVoid(store.put(keys.paused, ""))),
    resume: guard(Effect.asVoid(run(store, Txn.delete(keys.paused)))),
    events: Events.events(store, keys)
  }
}

const optionNames = { ...namesOf("queue"), name: true, payload: true, result: true } as const

/** Returns the first problem with the values of the options. */
export const valueProblem = (options: QueueDefaults): string | undefined =>
  problem({ ...options, groupLimit: options.groupLimit ?? groupLimitDefault })

/**
 * Makes a queue that encodes payloads and results with `formats` instead of the schemas in
 * `options`. Fails if an option is invalid.
 */
export const makeWith = <A, B>(
  options: Options<A, B>,
  formats: Work.Formats<A, B>
): Effect.Effect<JobQueue<A, B>, Malformed, KeyValueClient.KeyValueClient> =>
  Effect.gen(function*() {
    const store = yield* KeyValueClient.KeyValueClient
    yield* refuseIf(
      Arguments.options(options) ?? KnownOptions.problem(options, optionNames, "a queue") ?? valueProblem(options)
    )
    const queue = yield* QueueClient.make(store, new LeaderClock(store, yield* Clock.Clock), options.name)
    return queueOf(queue, formats, options)
  })
