/** Job queues for programs without Effect. */
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import { format } from "node:util"
import { JobLost } from "../features/queue/client/JobErrors.ts"
import * as JobEvents from "../features/queue/client/lookup/JobEvents.ts"
import * as OptionChecks from "../features/queue/client/OptionChecks.ts"
import * as Jobs from "../features/queue/client/QueueApi.ts"
import { makeKeys } from "../features/queue/client/QueueClient.ts"
import { Within } from "../features/queue/client/steps/calls/CallScope.ts"
import type * as JobQueue from "../features/queue/JobQueue.ts"
import * as Arguments from "../layers/kv/Arguments.ts"
import { refuseIf } from "../layers/kv/client/StoreAccess.ts"
import type * as Txn from "../layers/kv/client/Txn.ts"
import type { Service } from "../layers/kv/KeyValueClient.ts"
import * as KnownOptions from "../services/options/KnownOptions.ts"
import { unwatched } from "../services/time/WatchedClock.ts"
import * as EffectServices from "./EffectServices.ts"
import { withCaller } from "./Errors.ts"
import { currentPart, JobLocks } from "./JobLocks.ts"
import { deferOf, type Steps, stepsOf } from "./JobSteps.ts"
import { type Abortable, onlySignal, type Promises, timeLimitReached } from "./Runner.ts"
import { noticingEnd } from "./RunningWork.ts"
import { lockWarning } from "./StepHost.ts"
import { formatOf, type Given } from "./TypedValues.ts"

/**
 * Any JSON value. This is the default type of payloads and results, and turns off type checks for
 * them.
 *
 * @category models
 * @since 0.2.0
 */
// oxlint-disable-next-line typescript/no-explicit-any
export type Json = any

/**
 * Options of a queue. Job options given here are the defaults for every job that this program adds.
 *
 * @category options
 * @since 0.2.0
 */
export interface QueueOptions<A = Json> extends Jobs.QueueDefaults {
  /**
   * Checks the jobs: a schema of zod, valibot or another library with Standard Schema, or a
   * function that parses a value. `add` rejects a payload that fails the check, and a worker whose
   * schema refuses a stored payload leaves that job to other workers.
   */
  readonly schema?: Given<A, A>
}

/**
 * A job that is running.
 *
 * Errors of `progress` and `log` are ignored unless you await them.
 *
 * **Gotchas**
 *
 * A promise can't be interrupted. The work has to stop by itself when `signal` aborts: pass it on
 * to `fetch`, for example, and check `signal.aborted` in loops. One second after the abort, the
 * queue treats the attempt as ended, so work that still goes on can overlap with the next attempt.
 * If the abort comes because the worker stops, work that returns within that second still completes
 * its job. The exception is work that has accessed `signal`, because it may have returned early.
 *
 * @category models
 * @since 0.2.0
 */
export interface RunningJob extends Omit<JobQueue.RunningJob, "progress" | "log" | "finish" | "isLost"> {
  /**
   * The results of the job's children, in their order. With `onChildFailure: "continue"`, a child
   * that has failed or was removed has `undefined`.
   */
  readonly children: ReadonlyArray<Json>
  /**
   * Aborts when the attempt must end: after its time limit, when the client closes, or with
   * `JobLost` when the worker learns that it has lost the job.
   */
  readonly signal: AbortSignal
  /** Publishes the job's progress, which can be any JSON value. */
  readonly progress: (value: unknown) => Promise<void>
  /**
   * Adds a line to the log of the job, formatted as by `console.log`. Only the latest 64 KiB are
   * kept.
   */
  readonly log: (...values: ReadonlyArray<unknown>) => Promise<void>
}

/**
 * A running job with its steps.
 *
 * @category models
 * @since 0.2.0
 */
export interface JobWithSteps extends RunningJob, Steps {}

/**
 * A running job with its steps and clean-ups.
 *
 * @category models
 * @since 0.3.0
 */
export interface DurableJob extends JobWithSteps {
  /**
   * Calls `cleanUp` when this run of the handler ends for any reason, including a wait such as
   * `job.sleep`. Clean-ups run after the running steps have ended, in reverse order of their
   * `defer` calls. A clean-up can't begin steps, and its errors are logged.
   *
   * Each clean-up has 30 seconds, or 5 while the worker stops.
   */
  readonly defer: (cleanUp: () => unknown) => void
}

/**
 * A running job, as `workflow` and `work` pass it.
 *
 * @category models
 * @since 0.4.0
 */
export interface WorkflowJob extends DurableJob {
  /**
   * Lets you change the steps after this call while older jobs are unfinished. Returns false for a
   * job that had passed this point before you added the call, and true for all others. A job always
   * gets the same answer for the same name.
   */
  readonly patched: (name: string) => Promise<boolean>
}

/**
 * A job queue, with promises. Payloads, messages and results are stored as JSON, so a `Date` comes
 * back as text. `AsJson<T>` is the type of such a value.
 *
 * @category models
 * @since 0.2.0
 */
export interface Queue<A = Json, B = Json> {
  readonly name: string
  /** Adds a job. The payload can be any JSON value. */
  readonly add: (payload: A, options?: JobQueue.AddOptions & Abortable) => Promise<JobQueue.Added>
  /**
   * Checks all jobs, and then adds them in order, with few requests. After any error other than
   * `PartlyAdded` or an abort, no job was added.
   *
   * Each request is atomic, and has up to 64 jobs or 256 KiB. With a longer list, the first jobs
   * can begin before the last are added. Long names lower the limit of 64: every 256 characters of
   * a job's id and queue name count as one more job.
   */
  readonly addMany: (
    jobs: ReadonlyArray<JobQueue.JobToAdd<A>>,
    options?: Abortable
  ) => Promise<ReadonlyArray<JobQueue.Added>>
  /**
   * Returns an operation for `titan.txn` that adds a job, together with other changes of the store.
   * Its result is true if the job is new.
   *
   * This adds a job only if the user is new:
   *
   * ```ts server
   * import { connect, Txn } from "titan-raft/promise"
   *
   * const titan = connect({ endpoints: ["http://127.0.0.1:7101", "http://127.0.0.1:7102"] })
   * const emails = titan.queue("emails")
   *
   * const welcome = await emails.adding({ to: "ada@example.org" })
   * const { succeeded } = await titan.txn(
   *   Txn.if(Txn.isMissing("users/ada")).then(Txn.put("users/ada", "ada@example.org"), welcome)
   * )
   * console.log(succeeded) // true
   * await titan.close()
   * ```
   */
  readonly adding: (
    payload: A,
    options?: JobQueue.AddOptions & Abortable
  ) => Promise<Txn.Operation<boolean> & { readonly id: string }>
  /** Adds a job, and waits for its result. */
  readonly run: (payload: A, options?: JobQueue.AddOptions & Abortable) => Promise<B>
  /** Waits for the result of a job that has the option `keep`. */
  readonly result: (id: string, options?: Abortable) => Promise<B>
  /**
   * Runs jobs. The promise resolves when the client is closed, and rejects when `signal` aborts.
   * You need not await it: an abort causes no unhandled rejection.
   *
   * Steps need `workflow`. A new job that calls one here is delayed, and fails after about an hour.
   */
  readonly work: (
    perform: (payload: A, job: WorkflowJob) => Promise<B> | B,
    options?: Omit<JobQueue.WorkOptions, "finishWithin"> & Abortable
  ) => Promise<void>
  /**
   * Like `work`, for jobs that have steps. A failed step retries by itself, and only its last error
   * reaches the handler. A step's stored outcome never changes. If the stored steps of a job don't
   * match the calls that the handler makes, the job waits for a worker with other code.
   *
   * `timeLimit` and the rate limit `limit` apply to each run, which is one call of the handler. If
   * the worker dies or a run reaches `timeLimit`, that uses up an attempt of the job, but no error
   * is stored for the interrupted step. If an attempt fails while steps still run, the worker waits
   * for them up to `timeLimit`, and aborts `job.signal` after 30 seconds.
   *
   * @since 0.4.0
   */
  readonly workflow: (
    perform: (payload: A, job: WorkflowJob) => Promise<B> | B,
    options?: Omit<JobQueue.WorkOptions, "finishWithin"> & Abortable
  ) => Promise<void>
  /**
   * Sends a message to a job's `waitFor` with this name. Returns false if the message is a repeat
   * or comes too late, or if the job has completed. Without a `key`, only the first message with a
   * name can be sent before the job waits for it.
   */
  readonly send: (
    id: string,
    name: string,
    message?: unknown,
    options?: JobQueue.SendOptions & Abortable
  ) => Promise<boolean>
  /**
   * Removes a job and its descendants, and aborts their `signal`. Returns false if the job has
   * already ended.
   *
   * Waits up to 5 seconds for the removal of the descendants.
   */
  readonly cancel: (id: string, options?: Abortable) => Promise<boolean>
  /** Stores or replaces a schedule. The cluster then adds a job with this payload at its times. */
  readonly schedule: (
    name: string,
    schedule: string,
    payload: A,
    options?: JobQueue.ScheduleOptions & Abortable
  ) => Promise<void>
  /** Removes a schedule, and keeps its jobs. Returns false if there was none. */
  readonly unschedule: (name: string, options?: Abortable) => Promise<boolean>
  /** Returns the schedules in the order of their names. */
  readonly schedules: (options?: Abortable) => AsyncIterableIterator<JobQueue.JobSchedule<A>>
  /** Returns a job, or `undefined` if there is no record of it. */
  readonly get: (id: string, options?: Abortable) => Promise<JobQueue.Job<A, B> | undefined>
  /** Returns the jobs in one state or several, in the order in which they run or have ended. */
  readonly jobs: (
    state: JobQueue.JobState | ReadonlyArray<JobQueue.JobState>,
    options?: Abortable
  ) => AsyncIterableIterator<JobQueue.Job<A, B>>
  /** Returns the lines that the attempts of a job have logged. A job that is gone has none. */
  readonly logs: (id: string, options?: Abortable) => Promise<ReadonlyArray<string>>
  /**
   * Removes a job that is not running, or the record of a job that has ended.
   *
   * Also removes its unfinished descendants. Running ones go on as ordinary jobs.
   */
  readonly remove: (id: string, options?: Abortable) => Promise<void>
  /**
   * Runs an ended job again, or runs a delayed job now. Refuses a completed workflow.
   *
   * An ended job gets all of its attempts anew, and a delayed job keeps its count of attempts. A
   * wait such as `job.sleep` is not shortened. A completed job loses its log and messages. If the
   * handler adds a child with a fixed `id`, remove the existing child before the retry, or the
   * handler can't add it again.
   */
  readonly retry: (id: string, options?: Abortable) => Promise<void>
  /**
   * Starts a job anew, without its history, messages and log. All steps run again, with new
   * idempotency keys. The job must not be running, and must not have children that have yet to
   * complete.
   */
  readonly restart: (id: string, options?: Abortable) => Promise<void>
  /**
   * Retries a job, and runs its failed step `step` again. In a workflow, this works only if no
   * other step has run after that one.
   */
  readonly retryStep: (id: string, step: string, options?: Abortable) => Promise<void>
  /** Lets all failed jobs run again. Returns their number. */
  readonly retryFailed: (options?: Abortable) => Promise<number>
  /** Removes all failed jobs. Returns their number. */
  readonly removeFailed: (options?: Abortable) => Promise<number>
  /**
   * Removes the jobs that wait or are delayed. Returns their number.
   *
   * Also removes jobs that wait in a call such as `job.sleep`. Jobs that are added meanwhile stay.
   */
  readonly drain: (options?: Abortable) => Promise<number>
  /**
   * Removes all jobs, records, logs and schedules, and ends a pause. Returns the number of jobs.
   *
   * Pauses the queue during the deletion, and keeps jobs that are added meanwhile. Repeat the call
   * after an error.
   */
  readonly delete: (options?: JobQueue.DeleteOptions & Abortable) => Promise<number>
  readonly counts: (options?: Abortable) => Promise<JobQueue.Counts>
  /** Keeps new jobs from starting until `resume`. Running jobs continue. */
  readonly pause: (options?: Abortable) => Promise<void>
  readonly resume: (options?: Abortable) => Promise<void>
  /** Delivers the events of this queue's jobs, from this call on. */
  readonly events: (options?: Abortable) => AsyncIterableIterator<JobQueue.JobEvent>
}

/**
 * Refuses extra arguments. Users of other queues, such as BullMQ, may pass a job's name before its
 * data.
 */
const nameProblem = (called: string, more: ReadonlyArray<unknown>): string | undefined =>
  more.every((one) => one === undefined)
    ? undefined
    : `${called} takes only a job and its options, and jobs have no name: ${called}({ to: "ada@example.org" }, { delay: 5000 })`

const eventsOf = (name: string) => (store: Service, _options: unknown, from?: number) =>
  Stream.unwrap(Effect.map(makeKeys(name), (keys) => JobEvents.events(store, keys, from)))

const optionNames: KnownOptions.Names<QueueOptions> = { ...OptionChecks.namesOf("queue"), schema: true }

/** Returns why `id` is not a valid job id. A number is accepted, and used as text. */
const idProblem = (id: unknown): string | undefined =>
  typeof id === "string" || typeof id === "number"
    ? undefined
    : `the id of a job must be a string, as in const { id } = await add(…), but is ${Arguments.shown(id)}`

const sending =
  (id: string, name: string, message: unknown, options: JobQueue.SendOptions = {}) =>
  <A, B>(queue: JobQueue.JobQueue<A, B>) => {
    const problem = idProblem(id) ?? Arguments.options(options) ??
      KnownOptions.problem(options, { key: true }, "a message")
    return Effect.flatMap(refuseIf(problem), () => queue.send(String(id), name, message, options))
  }

/**
 * Runs `job.log` or `job.progress`. Handlers often don't await these calls, so the promise is
 * marked as handled: an unhandled rejection would end the process.
 */
const report = (context: Context.Context<never>, effect: Effect.Effect<void, unknown>): Promise<void> => {
  const stored = withCaller(
    Effect.runPromiseWith(context)(Effect.provideService(effect, Within, currentPart()?.within))
  )
  stored.catch(() => {})
  return stored
}

/**
 * Turns the program's handler `perform` into a function that runs one attempt at a job as an
 * effect. The signal `stopping` aborts when the worker stops.
 */
const attempting =
  <A, B>(
    { unlessCutByClosing, untilDisposed, untilSettled }: Pick<
      Promises,
      "unlessCutByClosing" | "untilDisposed" | "untilSettled"
    >,
    queue: string,
    perform: (payload: A, job: WorkflowJob) => Promise<B> | B,
    stopping: AbortSignal
  ) =>
  (
    payload: A,
    { defer, finish = () => {}, isLost, steps, untilEnded, ...job }: JobQueue.DurableJob
  ): Effect.Effect<B, unknown> =>
    Effect.contextWith((context: Context.Context<never>) => {
      const controller = new AbortController()
      const running: RunningJob = {
        ...job,
        signal: controller.signal,
        log: (...values) => report(context, job.log(format(...values))),
        progress: (value) => report(context, job.progress(value))
      }
      const ownReason = () => isLost?.() === true ? new JobLost({ queue, id: job.id }) : timeLimitReached()
      const ending = Effect.sync(() => {
        const { isPostponed, suspension, wentOn } = steps()
        if (suspension === undefined) {
          return { reason: stopping.aborted ? stopping.reason : ownReason(), isPatient: false }
        }
        // If `isPostponed`, the worker has given up this run because the store is full, and the job
        // runs again later. Abort the steps that are still running, because the next run repeats
        // them.
        if (isPostponed) controller.abort(new DOMException("the job has left until the store has room", "AbortError"))
        return { afterwards: isPostponed ? Effect.void : wentOn }
      })
      const fork = (effect: Effect.Effect<void>) => Effect.runForkWith(context)(untilDisposed(effect))
      const locks = new JobLocks(fork, lockWarning(steps), untilEnded)
      const begin = async (given: RunningJob, mayBeCut: () => boolean) => {
        const readReason = (): unknown => given.signal.reason
        const attempt = { context, controller, locks, mayBeCut, readReason, steps, unlessCutByClosing }
        const { runHandler, ...methods } = stepsOf(attempt)
        const whole = Object.assign(given, methods, { defer: deferOf(attempt, defer) })
        return await runHandler(() => perform(payload, whole))
      }
      const work = () => locks.enter(() => noticingEnd(running, begin, finish))
      return untilSettled(work, controller, ending)
    }).pipe(unwatched)

/** Returns a function that makes queues. */
export const make =
  ({ follow, iterate, run, unlessCutByClosing, untilDisposed, untilSettled, workUntilClosed }: Promises) =>
  <A = Json, B = Json>(name: string, given: QueueOptions<A> = {}): Queue<A, B> => {
    EffectServices.check(name, Arguments.optionsNotNull(given))
    const { schema, ...options } = given
    const all: JobQueue.Options<A, B> = { ...options, name }
    const problem = KnownOptions.problem<QueueOptions>(options, optionNames, "a queue") ?? Jobs.valueProblem(options)
    EffectServices.check(name, problem)
    const formats = Jobs.formatsOf(all)
    const checked = schema === undefined ? formats : { ...formats, payload: formatOf(schema) }
    const on = EffectServices.keep(Effect.orDie(Jobs.makeWith(all, checked)))
    type Operation<F> = (queue: JobQueue.JobQueue<A, B>) => F
    const plain = <C, E>(of: Operation<Effect.Effect<C, E>>) => (options?: Abortable) =>
      run(
        onlySignal((store) => Effect.flatMap(on(store), of), `this method of the queue ${JSON.stringify(name)}`),
        options
      )
    const byId = <C, E>(of: Operation<(id: string) => Effect.Effect<C, E>>) => (id: string, options?: Abortable) =>
      plain((queue) => Effect.flatMap(refuseIf(idProblem(id)), () => of(queue)(String(id))))(options)
    const offering =
      <C, E>(called: string, of: Operation<(payload: A, options?: JobQueue.AddOptions) => Effect.Effect<C, E>>) =>
      (payload: A, options?: JobQueue.AddOptions & Abortable, ...more: ReadonlyArray<unknown>) =>
        run((store, others?: JobQueue.AddOptions) => {
          const added = Effect.flatMap(on(store), (queue) => of(queue)(payload, others))
          return Effect.andThen(refuseIf(nameProblem(called, more)), added)
        }, options)
    const working = (method: "work" | "workflow"): Queue<A, B>["work"] => (perform, options) =>
      workUntilClosed({ kind: "jobs of queue", name }, (store, others, signal) => {
        const invalid = typeof perform === "function" ? undefined : "the first argument must be the function to run"
        const attempt = attempting({ unlessCutByClosing, untilDisposed, untilSettled }, name, perform, signal)
        return Effect.andThen(refuseIf(invalid), Effect.flatMap(on(store), (queue) => queue[method](attempt, others)))
      }, options)
    return {
      name,
      add: offering("add", (queue) => queue.add),
      addMany: (jobs, options) => plain((queue) => queue.addMany(jobs))(options),
      adding: offering("adding", (queue) => queue.adding),
      run: offering("run", (queue) => queue.run),
      result: byId((queue) => queue.result),
      work: working("work"),
      workflow: working("workflow"),
      send: (id, name, message, options) =>
        run((store, others) => Effect.flatMap(on(store), sending(id, name, message, others)), options),
      cancel: byId((queue) => queue.cancel),
      schedule: (name, schedule, payload, options) =>
        run(
          (store, others) => Effect.flatMap(on(store), (queue) => queue.schedule(name, schedule, payload, others)),
          options
        ),
      unschedule: (name, options) => plain((queue) => queue.unschedule(name))(options),
      schedules: (options) =>
        iterate((store) => Stream.unwrap(Effect.map(on(store), (queue) => queue.schedules)), options),
      get: byId((queue) => (id) => Effect.map(queue.get(id), Option.getOrUndefined)),
      jobs: (state, options) =>
        iterate((store) => Stream.unwrap(Effect.map(on(store), (queue) => queue.jobs(state))), options),
      remove: byId((queue) => queue.remove),
      retry: byId((queue) => queue.retry),
      restart: byId((queue) => queue.restart),
      retryStep: (id, step, options) => byId((queue) => (id) => queue.retryStep(id, step))(id, options),
      retryFailed: plain((queue) => queue.retryFailed),
      removeFailed: plain((queue) => queue.removeFailed),
      logs: byId((queue) => queue.logs),
      drain: plain((queue) => queue.drain),
      delete: (options) => run((store, others) => Effect.flatMap(on(store), (queue) => queue.delete(others)), options),
      counts: plain((queue) => queue.counts),
      pause: plain((queue) => queue.pause),
      resume: plain((queue) => queue.resume),
      events: (options) => follow(eventsOf(name), options)
    }
  }
