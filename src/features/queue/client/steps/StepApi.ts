/** The steps of a job, for programs with Effect. */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Option from "effect/Option"
import { isFunction } from "effect/Predicate"
import type * as Schema from "effect/Schema"
import * as Arguments from "../../../../layers/kv/Arguments.ts"
import type * as Txn from "../../../../layers/kv/client/Txn.ts"
import { type Format, formatOf } from "../../../../layers/kv/client/TypedValues.ts"
import * as KnownOptions from "../../../../services/options/KnownOptions.ts"
import type { ChildJob } from "../../model/JobOptions.ts"
import { Unrecoverable } from "../JobErrors.ts"
import { retriesProblem, retryNames, type StepRetries } from "../RetryBackoff.ts"
import { waitForChildren } from "./calls/ChildCalls.ts"
import type { JobSteps } from "./calls/JobSteps.ts"
import { step, transaction } from "./calls/StepCalls.ts"
import { sleep, type Until, waitFor } from "./calls/WaitCalls.ts"
import type { StepError } from "./records/StepJournal.ts"
import { plainJson } from "./StepFormats.ts"

/**
 * Options of a step.
 *
 * @category options
 * @since 0.2.0
 */
export interface StepOptions<A> {
  /**
   * The schema of the stored value. Default: any JSON value, in which a date becomes text.
   *
   * If the schema refuses a stored value, the job is left to other workers, whose schema may
   * differ.
   */
  readonly schema?: Schema.Codec<A, unknown> | undefined
}

/**
 * Options of a message.
 *
 * @category options
 * @since 0.3.0
 */
export interface SendOptions {
  /** Lets several messages with one name queue up. A message with a repeated key is dropped. */
  readonly key?: string | undefined
}

/**
 * The type of a value after it was stored as JSON. For example, a `Date` becomes a `string`.
 *
 * @category models
 * @since 0.2.0
 */
export type AsJson<A> = A extends { readonly toJSON: (key: never) => infer J } ? (J extends A ? J : AsJson<J>)
  : A extends string | number | boolean ? A
  : A extends readonly [unknown, ...Array<unknown>] ? { [K in keyof A]: AsJson<A[K]> }
  // Lists get their own case, because a mapped type would expand a recursive list endlessly.
  : A extends ReadonlyArray<infer E> ? Array<AsJson<E>>
  : A extends object ? { [K in keyof A]: AsJson<A[K]> }
  : A

export interface NoSchema {
  readonly schema?: undefined
}

/** The result of a step that has the options `O`. */
type ResultOf<A, O> = O extends { readonly schema: object } ? A
  : "schema" extends keyof O ? (O extends NoSchema ? AsJson<A> : A | AsJson<A>)
  : AsJson<A>

/**
 * The part of a database's transaction that a step needs. It is declared here, because the modules
 * of databases depend on those of queues.
 */
export interface Sealable {
  readonly require: (condition: Txn.Condition) => Effect.Effect<void, unknown>
  readonly store: (operation: Txn.Operation<unknown>) => Effect.Effect<void, unknown>
}

type FailureOf<T extends Sealable> = Effect.Error<ReturnType<T["store"]>>

/**
 * The steps of a running job. After a failure or a wait, the handler runs from its start again. Its
 * calls (steps, sleeps and waits) then get their stored results and errors, by name and in their
 * original order.
 *
 * **Details**
 *
 * Each call needs its own name. Only `sleep`, `waitFor` and a failed step can repeat one. A job
 * frees its worker once all its unfinished calls are waiting. A wait for a negative duration or a
 * past date ends at once. If waits race, the one whose event came first wins, even if no worker was
 * running the job at that time.
 *
 * `job.log` skips a line outside of steps if an earlier run of the handler has already logged it,
 * but a new attempt can repeat some lines. A worker caches 32 MiB of step histories, and reads only
 * the new records of a cached history.
 *
 * When the job frees its worker to wait, all effects outside of steps are interrupted. In a
 * workflow, their timers keep their due times. The interruption also releases a lock that the
 * handler holds, and the next run takes the lock again. Wrap `Lock.acquire` in `Effect.scoped`, or
 * else the lock belongs to the scope around the worker and outlasts the run.
 *
 * @category models
 * @since 0.2.0
 */
export interface Steps {
  /**
   * Runs `work` unless an earlier attempt has finished it. An interrupted step runs again with the
   * same `key`, which other systems can use for idempotency.
   *
   * A step can contain other steps, but no waits. Inner steps retry with the options of the outer
   * step. A result that can't be stored, such as a `Response`, `Map` or `bigint`, fails the job,
   * and the handler can't catch that error.
   */
  readonly step: <A, E, R, O extends StepOptions<A> & StepRetries = NoSchema>(
    name: string,
    work: Effect.Effect<A, E, R> | ((step: { readonly key: string }) => Effect.Effect<A, E, R>),
    options?: O & StepOptions<A> & StepRetries
  ) => Effect.Effect<ResultOf<A, O>, E | StepError, R>
  /** Runs a transaction of a database, which takes effect exactly once. */
  readonly transaction: <T extends Sealable, A, E, R, O extends StepOptions<A> & StepRetries = NoSchema>(
    name: string,
    database: { readonly transaction: (body: (tx: T) => Effect.Effect<void>) => Effect.Effect<void, unknown> },
    body: (tx: T) => Effect.Effect<A, E, R>,
    options?: O & StepOptions<A> & StepRetries
  ) => Effect.Effect<ResultOf<A, O>, E | FailureOf<T> | StepError, R>
  /**
   * Waits for a time, or until a date. Meanwhile the job frees its worker: the handler is
   * interrupted, and runs again from its start when the wait is over.
   */
  sleep(name: string, until: Until): Effect.Effect<void, StepError>
  /**
   * Waits for the next message with this name, leaving the worker as `sleep` does. Returns
   * `Option.none()` after `timeout`.
   *
   * If a wait is interrupted, the next wait with this name gets its message.
   */
  waitFor<A = unknown>(
    name: string,
    options?: StepOptions<A> & { readonly timeout?: Until | undefined }
  ): Effect.Effect<Option.Option<A>, StepError>
  /**
   * Adds child jobs once, waits for them as `sleep` waits, and returns their results in order.
   *
   * Children without `queue` run this handler. A failed child affects only this call, and not the
   * whole job. With `onChildFailure: "fail"`, the call fails. By default, the call keeps waiting
   * until the child is retried. A removed child fails the call, except with `"continue"`. Once the
   * job waits for nothing else, `queue.run` and the job's field `error` report the child's failure.
   * A job that completes removes its failed and waiting children.
   */
  readonly waitForChildren: (
    name: string,
    children: ReadonlyArray<Omit<ChildJob, "children">>
  ) => Effect.Effect<ReadonlyArray<unknown>, StepError>
}

const formatIn = <A>({ schema }: StepOptions<A>): Format<A, A> => schema === undefined ? plainJson : formatOf(schema)

/**
 * Runs a step, or refuses it if its options are wrong or `problem` is set. The error is
 * `Unrecoverable`, because every attempt would fail in the same way.
 */
export const checked = <A, E, R>(
  steps: () => JobSteps,
  options: object,
  names: ReadonlyArray<string>,
  run: () => Effect.Effect<A, E, R>,
  problem?: string
): Effect.Effect<A, E | Unrecoverable, R> =>
  Effect.suspend((): Effect.Effect<A, E | Unrecoverable, R> => {
    const known = Object.fromEntries(names.map((name) => [name, true as const]))
    const found = problem ?? Arguments.options(options) ?? KnownOptions.problem(options, known, "this step") ??
      retriesProblem(options)
    return found === undefined ? run() : steps().refuse(found)
  })

/**
 * Turns a value that is no effect into a defect. Given such a value, Effect would end the worker's
 * fiber without running any error handler.
 */
export const effectOf = <A, E, R>(work: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.isEffect(work)
    ? work
    : Effect.die(new TypeError("the work of a job or step must be an effect; wrap a promise in Effect.tryPromise"))

const wrongTransaction = "with Effect, job.transaction takes the result of Database.named, and a function; "
  + "write job.transaction(\"book\", shop, (tx) => tx.run(…)), or use job.step for another database"

/**
 * Checks that `database.transaction` has returned an effect, to detect a program that has passed a
 * database with a promise API. The database object itself can't be checked, because a program may
 * wrap it.
 */
const transactionEffect = (result: unknown): Effect.Effect<void, Unrecoverable> => {
  if (Effect.isEffect(result)) return result as Effect.Effect<void>
  // A promise API doesn't run the effect that it was given, so its transaction is empty, and a
  // rejection can be ignored.
  if (result instanceof Promise) result.catch(() => {})
  return Effect.fail(new Unrecoverable(wrongTransaction))
}

const interruptsOthers = Effect.logWarning(
  "a job has left to wait, which interrupts all effects beside the wait, in work even Effect.timeout; put them into steps, or use the option timeout"
)

/**
 * Runs a wait, and warns if suspending the job also interrupts effects outside of steps. `work` is
 * the handler's fiber. If the wait runs in another fiber, as in a race, such effects are assumed to
 * exist.
 */
const waiting = <A, E>(steps: JobSteps, work: unknown, wait: Effect.Effect<A, E>): Effect.Effect<A, E> =>
  Effect.onInterrupt(
    wait,
    () =>
      Effect.withFiber((fiber) =>
        fiber !== work && steps.suspension && !steps.hasOverlap ? interruptsOthers : Effect.void
      )
  )

/** Returns the `Steps` of a job. Call it in the handler's fiber. */
export const stepsOf = (steps: () => JobSteps, fiber: unknown = Fiber.getCurrent()): Steps => ({
  step: (name, work, options: object = {}) =>
    checked(
      steps,
      options,
      ["schema", ...retryNames],
      () =>
        step(
          steps(),
          name,
          formatIn(options),
          options,
          (key) => Effect.isEffect(work) ? work : effectOf(isFunction(work) ? work({ key }) : work)
        )
    ) as never,
  transaction: (name, database, body, options: object = {}) =>
    checked(
      steps,
      options,
      ["schema", ...retryNames],
      () =>
        transaction(
          steps(),
          name,
          formatIn(options),
          options,
          (seal) =>
            transactionEffect(database.transaction(Effect.fnUntraced(function*(tx: Parameters<typeof body>[0]) {
              const { condition, operation } = yield* seal(yield* body(tx))
              yield* tx.require(condition)
              yield* tx.store(operation)
              // The cast is safe, because `transaction` keeps the error and requirement types of
              // its body.
            }) as never))
        ),
      isFunction(database?.transaction) && isFunction(body) ? undefined : wrongTransaction
    ) as never,
  sleep: (name, until) => Effect.suspend(() => waiting(steps(), fiber, sleep(steps(), name, until))),
  waitFor: (name, options = {}) =>
    checked(
      steps,
      options,
      ["schema", "timeout"],
      () => waiting(steps(), fiber, waitFor(steps(), name, formatIn(options), options.timeout))
    ),
  waitForChildren: (name, children, options: object = {}) =>
    checked(steps, options, [], () => waiting(steps(), fiber, waitForChildren(steps(), name, children)))
})
