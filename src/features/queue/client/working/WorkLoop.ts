/** Implements the worker of a queue: takes jobs, and runs the program's handler for each. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import { Buffer } from "node:buffer"
import * as Arguments from "../../../../layers/kv/Arguments.ts"
import { ttlProblem } from "../../../../layers/kv/client/Lease.ts"
import { refuseIf } from "../../../../layers/kv/client/StoreAccess.ts"
import * as Txn from "../../../../layers/kv/client/Txn.ts"
import type { Format } from "../../../../layers/kv/client/TypedValues.ts"
import type * as KeyValueClient from "../../../../layers/kv/KeyValueClient.ts"
import * as KnownOptions from "../../../../services/options/KnownOptions.ts"
import type { Malformed } from "../../../../services/StateMachine.ts"
import * as TestHooks from "../../../../services/time/TestHooks.ts"
import { finishWithin, finishWithinProblem } from "../../../coordination/GracefulStop.ts"
import { keepMsOf, type StoredOptions } from "../../model/Job.ts"
import type { Outcome } from "../../model/JobCommands.ts"
import type { WorkOptions } from "../../model/JobOptions.ts"
import { attemptsDefault, concurrencyDefault, concurrencyMax, timeMax, ttlMsDefault } from "../../model/Limits.ts"
import { textOf } from "../../model/QueueRecords.ts"
import type { Input } from "../adding/AddJob.ts"
import * as Children from "../Children.ts"
import { type Ending, type HeldJob, released } from "../HeldJobs.ts"
import { Declined, JobTimedOut, RetryLater, Unrecoverable, withoutStack } from "../JobErrors.ts"
import * as Spans from "../JobSpans.ts"
import * as OptionChecks from "../OptionChecks.ts"
import type { QueueClient, RequestError } from "../QueueClient.ts"
import type { JobSteps } from "../steps/calls/JobSteps.ts"
import { patched } from "../steps/calls/PatchCalls.ts"
import type { Restore } from "../steps/order/Failures.ts"
import type { StepError } from "../steps/records/StepJournal.ts"
import type { RunRules } from "../steps/RunRules.ts"
import { effectOf, type Steps, stepsOf } from "../steps/StepApi.ts"
import { untilEnded } from "./JobEnd.ts"
import { runLoops } from "./JobLoops.ts"
import { JobRun } from "./JobRun.ts"
import { QueueWorker } from "./QueueWorker.ts"

/**
 * A job that is running.
 *
 * @category models
 * @since 0.2.0
 */
export interface RunningJob {
  readonly id: string
  /** 1 for the first attempt. */
  readonly attempt: number
  /** The number of attempts after which the job is not tried again. */
  readonly attempts: number
  /**
   * A condition for transactions that is true while this worker still holds the job. It becomes
   * false if the cluster considers this program dead, and another worker gets the job.
   */
  readonly isHeld: Txn.Condition
  /**
   * The results of the job's children, in their order. With `onChildFailure: "continue"`, a child
   * that has failed or was removed has `undefined`.
   */
  readonly children: ReadonlyArray<unknown>
  /** Stores the job's progress, which others can read with `get`. It can be any JSON value. */
  readonly progress: (value: unknown) => Effect.Effect<void, KeyValueClient.WriteError>
  /**
   * Adds a line to the job's log, unless this attempt has ended or lost the job. The log keeps its
   * latest 64 KiB.
   */
  readonly log: (text: string) => Effect.Effect<void, RequestError>
  /**
   * Sets the job's result, so that the job completes even if its worker then interrupts the
   * handler.
   *
   * @internal
   */
  readonly finish?: (result: unknown) => void
  /**
   * Returns true once the worker knows that it has lost the job.
   *
   * @internal
   */
  readonly isLost?: () => boolean
}

/**
 * A running job with its steps.
 *
 * @category models
 * @since 0.2.0
 */
export interface JobWithSteps extends RunningJob, Steps {
  /**
   * Returns the implementation of the steps, which the API without Effect builds on.
   *
   * @internal
   */
  readonly steps: () => JobSteps
}

/**
 * A running job with its steps and clean-ups.
 *
 * @category models
 * @since 0.3.0
 */
export interface DurableJob extends JobWithSteps {
  /**
   * Registers `cleanUp` to run when this run ends for any reason, even if the job only leaves its
   * worker to wait. Clean-ups run after the steps in progress have ended, in reverse order of their
   * registration. A clean-up can't begin steps, and its errors are logged.
   *
   * Each clean-up has 30 seconds, or 5 while the worker stops.
   */
  readonly defer: <R>(cleanUp: Effect.Effect<unknown, unknown, R>) => Effect.Effect<void, never, R>
  /**
   * Waits until the job has ended, even if another worker finishes it.
   *
   * @internal
   */
  readonly untilEnded: () => Effect.Effect<void>
}

/**
 * A running job, as `workflow` and `work` pass it.
 *
 * @category models
 * @since 0.4.0
 */
export interface WorkflowJob extends DurableJob {
  /**
   * Lets a new version of the handler change the steps after this call, without breaking jobs that
   * are under way. Returns false for a job that passed this point under the old code, and true for
   * all others. Later runs of the job get the same answer for the same `name`.
   */
  readonly patched: (name: string) => Effect.Effect<boolean, StepError>
}

const workNames: KnownOptions.Names<WorkOptions> = {
  ...OptionChecks.namesOf("worker"),
  concurrency: true,
  limit: true,
  finishWithin: true,
  ttl: true,
  label: true,
  errors: true
}

const errorsProblem = (given: unknown = []): string | undefined =>
  Array.isArray(given) && given.every((one) => typeof one === "function" && one.prototype !== undefined)
    ? undefined
    : `errors must be a list of classes, such as [CardError], not of their names or instances`

const workProblem = (options: WorkOptions): string | undefined => {
  const { concurrency = concurrencyDefault, finishWithin, label, limit, ttl } = options
  return Arguments.options(options) ?? KnownOptions.problem(options, workNames, "a worker") ??
    OptionChecks.problem(options)
    ?? OptionChecks.wholeProblem("concurrency", concurrency, 1, concurrencyMax)
    ?? OptionChecks.limitProblem(limit) ?? finishWithinProblem(finishWithin) ??
    (ttl === undefined ? undefined : ttlProblem(ttl))
    ?? (label === undefined ? undefined : Arguments.value(label, "label")) ?? errorsProblem(options.errors)
}

/** The formats in which a queue stores payloads and results. */
export interface Formats<A, B> {
  readonly payload: Format<A, A>
  readonly result: Format<B, B>
}

/** A worker's handler, with everything that is needed to run it for a job. */
interface Performer<A, B, E, R> {
  readonly perform: (payload: A, job: WorkflowJob) => Effect.Effect<B, E, R>
  readonly formats: Formats<A, B>
  /** The queue's payload format and defaults, for the children that a job adds. */
  readonly input: Input
  readonly rules: RunRules
}

const viewOf = (worker: QueueWorker, job: HeldJob, { reports, steps }: JobRun) => {
  const { id, revision, header } = job
  const isHeld = Txn.createRevision(worker.queue.keys.runningAt(job.worker, id)).is(revision)
  const progress = (value: unknown) => reports.progress(isHeld, value)
  const log = (text: string) => reports.log(text)
  const isLost = (): boolean => job.isLost === true
  const ended = () => untilEnded(worker.queue, id, revision)
  return {
    id,
    attempt: header.attempts,
    attempts: header.maxAttempts,
    isHeld,
    progress,
    log,
    isLost,
    patched: (name: string) => Effect.suspend(() => patched(steps(), name)),
    untilEnded: ended
  }
}

const completed: Effect.Effect<Outcome> = Effect.succeed({ _tag: "Completed" })

/** Returns the results of the `count` children with which a job was added. */
const resultsOfChildren = Effect.fnUntraced(
  function*(queue: QueueClient, job: HeldJob, count: number, steps: () => JobSteps) {
    const all = yield* Children.readFirst(queue.store, { queue: queue.keys.name, id: job.id }, count)
    if (all === "missing") {
      return yield* Effect.fail(
        withoutStack(new Unrecoverable("the results of the children are gone; add the flow again"))
      )
    }
    // Some children are still pending if this job failed because of one child, and was retried
    // before the others ended. Wait for them.
    if (all === "pending") return yield* steps().suspend([{ dueMs: timeMax, isForChildren: true }])
    if (!all.includes(undefined)) return all
    const { journal } = steps()
    const removal = yield* journal.patiently(Children.removalIn(queue, job, { from: 0, count }))
    if (removal === undefined) return all
    // A job whose steps have begun without the result must finish them.
    yield* journal.load
    return journal.hasCalls ? all : yield* Effect.fail(removal)
  }
)

/**
 * Runs one attempt of a job, and returns its outcome. If the worker stops and interrupts the
 * attempt, the attempt does not count.
 */
const attempt = <A, B, E, R>(
  worker: QueueWorker,
  job: HeldJob,
  { formats, input, perform, rules }: Performer<A, B, E, R>,
  ofWorker: StoredOptions | undefined,
  restore: Restore
): Effect.Effect<Ending, never, R> => {
  const { queue } = worker
  const options = { ...ofWorker, ...job.header.options }
  const { children = 0, timeLimitMs } = options
  let finished: Exit.Exit<B> | undefined
  const finish = (result: unknown) => void (finished = Exit.succeed(result as B))
  const run = new JobRun(worker, job, input, options)
  const { defer, steps } = run
  const begin = (results: ReadonlyArray<unknown>) =>
    formats.payload.decode(textOf(job.payload)).pipe(
      Effect.mapError(({ message }) => withoutStack(new Declined(message))),
      Effect.flatMap((payload) =>
        effectOf(
          perform(payload, { ...viewOf(worker, job, run), ...stepsOf(steps), children: results, defer, finish, steps })
        )
      )
    )
  const working = children === 0
    ? Effect.suspend(() => begin([]))
    : Effect.flatMap(resultsOfChildren(queue, job, children, steps), begin)
  const guarded = rules.around<B, unknown, R>?.(steps(), working) ?? working
  const inTime = timeLimitMs === undefined ? guarded : Effect.timeoutOrElse(guarded, {
    duration: timeLimitMs,
    orElse: () => Effect.fail(withoutStack(new JobTimedOut({ timeLimitMs })))
  })
  const complete = (result: B): Effect.Effect<Outcome, Error> => {
    // The handler has returned `RetryLater` instead of throwing it, so the job is not done.
    if (result instanceof RetryLater) return Effect.fail(result)
    return keepMsOf(job.header) === 0 ? completed : Effect.mapBoth(formats.result.encode(result), {
      onSuccess: (text): Outcome => ({ _tag: "Completed", result: Buffer.from(text) }),
      // A result that can't be encoded fails the job for good, because a retry would repeat work
      // that is done.
      onFailure: ({ message }) => withoutStack(new Unrecoverable(message))
    })
  }
  const fail = (cause: Cause.Cause<unknown>): Effect.Effect<Ending> =>
    worker.isStopping && Cause.hasInterruptsOnly(cause) ? Effect.succeed(released) : run.fail(cause, restore)
  const conclude = (exit: Exit.Exit<B, unknown> | undefined) => {
    const { stored } = run.reports
    if (run.suspension !== undefined) return Effect.as(stored ?? Effect.void, run.suspension)
    const end = exit === undefined ? Effect.succeed(released) : Effect.catchCause(Effect.flatMap(exit, complete), fail)
    return stored === undefined ? end : Effect.andThen(Effect.exit(restore(stored)), end)
  }
  // The outer exit fails only if the worker is interrupted.
  return Effect.flatMap(Effect.exit(restore(Effect.exit(inTime))), (outer) => {
    const exit = Exit.isSuccess(outer) ? outer.value : finished
    const ending = run.end(exit, restore)
    return ending === undefined ? conclude(exit) : Effect.flatMap(ending, () => conclude(exit))
  })
}

/** Runs jobs until it is interrupted, or until the program asks to stop. */
export const work = <A, B, E, R>(
  queue: QueueClient,
  performer: Performer<A, B, E, R>,
  options: WorkOptions
): Effect.Effect<void, Malformed, R> => {
  const { attempts = attemptsDefault } = options
  const { holding } = TestHooks.of(queue.store)
  const announced = ({ id, worker }: HeldJob, attempting: Effect.Effect<Ending, never, R>) =>
    holding === undefined ? attempting : Effect.scopedWith((scope) => {
      const ttlMs = Arguments.toMs(options.ttl ?? ttlMsDefault)
      const held = holding({ key: queue.keys.runningAt(worker, id), name: `${id} of ${queue.keys.name}`, ttlMs })
      return Effect.andThen(Scope.provide(held, scope), attempting)
    })
  const running = finishWithin(options.finishWithin, (requested) =>
    Effect.scoped(Effect.gen(function*() {
      const worker = yield* QueueWorker.make(queue, options, performer.rules)
      const ofWorker = OptionChecks.toStoredOptions(options)
      yield* Effect.forkScoped(Effect.andThen(requested, Effect.sync(() => worker.refuseJobs())))
      const next = (onLost: () => void) =>
        Effect.uninterruptibleMask((restore) =>
          Effect.flatMap(worker.jobs.take(attempts, restore, onLost), (job) => {
            const traced = () =>
              Spans.processing(queue.keys.name, job, attempt(worker, job, performer, ofWorker, restore))
            const ending = worker.unlessPassedOver(job, () => announced(job, traced()))
            // `ending` can also be interrupted outside of the handler, while it asks for the
            // leader's time. Give the job back to the queue in that case.
            return Effect.map(Effect.exit(ending), (exit) => {
              worker.jobs.end(job, exit._tag === "Success" ? exit.value : released)
            })
          })
        )
      yield* runLoops(worker, next)
    })))
  return Effect.andThen(refuseIf(workProblem(options)), running)
}
