/** The steps of a job, for programs without Effect. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { AsyncLocalStorage } from "node:async_hooks"
import { Unrecoverable } from "../features/queue/client/JobErrors.ts"
import { retryNames } from "../features/queue/client/RetryBackoff.ts"
import { type StepWork, Within } from "../features/queue/client/steps/calls/CallScope.ts"
import { waitForChildren } from "../features/queue/client/steps/calls/ChildCalls.ts"
import { patched } from "../features/queue/client/steps/calls/PatchCalls.ts"
import { step, transaction } from "../features/queue/client/steps/calls/StepCalls.ts"
import { sleep, type Until, waitFor } from "../features/queue/client/steps/calls/WaitCalls.ts"
import { type AsJson, checked } from "../features/queue/client/steps/StepApi.ts"
import { plainJson } from "../features/queue/client/steps/StepFormats.ts"
import type * as JobQueue from "../features/queue/JobQueue.ts"
import { CutShort } from "./ClosingSignal.ts"
import { fromProgram } from "./Errors.ts"
import type { Database, Transaction } from "./sql/Database.ts"
import { type StepDatabase, type TransactionOf, transactOf } from "./sql/StepDatabase.ts"
import { type Attempt, StepHost } from "./StepHost.ts"

// oxlint-disable-next-line typescript/no-explicit-any
type Json = any

/**
 * The steps of a running job. After a failure or a wait, the job's handler is called again from its
 * start. Each such call is a *run*. A call of `step`, `sleep` or another method that ended in an
 * earlier run gets its stored result or error from the job's *history*. These calls are matched by
 * name, and settle in their original order. Results are stored as JSON, so a date becomes text.
 * Take locks and leases inside a step.
 *
 * **Details**
 *
 * Each call needs a name of its own, except that `sleep`, `waitFor` and a failed step can repeat a
 * name. Once all unfinished calls are waiting, the job *leaves* its worker: the run ends, and the
 * worker is free for another job. A wait for a negative duration or a past date is due at once. In
 * a race between calls, the winner is the call whose event, such as a message or a timeout, came
 * first, even if no worker ran at that time.
 *
 * When the handler runs again, `job.log` drops the lines that earlier runs have written outside of
 * steps. A new attempt can still repeat some lines. A worker caches 32 MiB of step histories, and
 * reads only their new records.
 *
 * Code outside of steps keeps running after the job has left its worker, and `job.signal` does not
 * abort. If that code returns or reaches a step, Titan logs a warning and wakes the job. In later
 * runs, the job then stays in its worker longer, so that such code can finish. If the program has
 * stopped before that code gets so far, the job stays delayed until the wait ends or you `retry`
 * it.
 *
 * If a step fails and is never awaited, Titan logs a warning instead of causing an unhandled
 * rejection. If the job's history doesn't fit the handler's code, for example after a change of
 * that code, the run is *stuck*: `job.signal` aborts, the run's steps reject, and no step in
 * `catch` runs.
 *
 * **Pauses of steps**
 *
 * Your code may wrap a step in a concurrency limiter, such as `p-limit`. If the job left its worker
 * in the middle of that step, the limiter would never get its slot back. So during a step's backoff
 * or `RetryLater`, the job pauses in its worker and stays `running`. This applies to pauses of up
 * to five minutes, within the first half of `timeLimit`. A pausing job still counts against the
 * limit of its group and against `totalConcurrency`. A limiter does lose its slot if it surrounds a
 * wait, a step with a longer pause, or a step whose result can't be stored.
 *
 * While a job pauses, the worker takes other jobs. It runs the steps of at most `concurrency` jobs
 * at once. That limit does not apply to code outside of steps. A step that is due goes before new
 * jobs. A job that waits for your limiter, or that pauses inside another step, still takes one of
 * the worker's `concurrency` slots.
 *
 * A job leaves its worker without using up an attempt in these cases:
 *
 * - It pauses, and its worker stops or already has 256 pausing jobs.
 * - Its step has waited for the steps of other jobs for a minute, or until half of `timeLimit`.
 *   Those steps may need something that this job holds.
 *
 * Then `job.signal` aborts and its steps reject, which frees their limiters. No step in `catch` or
 * `finally` runs, and the next run goes on at the same point.
 *
 * **Locks**
 *
 * If a step or a wait begins under a lock or lease, the job fails. While the handler holds a lock,
 * a waiting job stays in its worker.
 *
 * After a wait, there may be no code left that releases a lock. This happens if a step has taken a
 * lock with `acquire` and ended without releasing it, or if the lock's holder awaits a step that
 * never returns. The second case also applies to leaderships, permits and leases. When the job
 * ends, the program that holds such a lock waits for the steps of the run that took it, and aborts
 * the lock's `signal`. It releases the lock 5 seconds later. No `catch` or `finally` runs, so other
 * work under that lock must stop at the abort.
 *
 * Don't await an earlier step under a lock. If you do so through an `async` function or
 * `Promise.all` that began outside the lock, Titan can't tell that from slow work, and the lock
 * stays held. If a step takes a lease and ends without releasing it, Titan leaves the release to
 * your program.
 *
 * @category models
 * @since 0.2.0
 */
export interface Steps {
  /**
   * Runs `work` unless an earlier attempt has finished it. An interrupted step runs again with the
   * same `key`, which other systems can use for idempotency.
   *
   * A step can contain other steps, but no waits. The inner steps retry with the outer step's
   * options. A result that can't be stored, such as a `Response`, `Map` or `bigint`, fails the job
   * without reaching `catch`.
   */
  readonly step: <A>(
    name: string,
    work: (step: { readonly key: string }) => Promise<A> | A,
    options?: JobQueue.StepRetries
  ) => Promise<AsJson<A>>
  /**
   * Runs a transaction, which takes effect exactly once. If `database` is from Kysely or Drizzle,
   * `tx` is that library's transaction object. `body` runs again after a conflict, so it must have
   * no other effects.
   */
  readonly transaction: <A, D extends StepDatabase = Database>(
    name: string,
    database: D,
    body: (tx: TransactionOf<D>) => Promise<A> | A,
    options?: JobQueue.StepRetries
  ) => Promise<AsJson<A>>
  /**
   * Lets the job leave its worker for a time, or until a date. The promise then never settles in
   * this run. The handler runs again later, and continues after this call.
   */
  sleep(name: string, until: Until): Promise<void>
  /**
   * Waits for the next message with this name, and leaves the worker as `sleep` does. Returns
   * `undefined` after `timeout`. A `Date` in the message arrives as text, so write
   * `waitFor<AsJson<Message>>(…)`.
   *
   * If the promise loses a `Promise.race`, it keeps waiting for the message. A later wait for the
   * same name then fails the job, unless both begin together. In a loop, use `timeout`, or keep one
   * promise for all rounds.
   */
  waitFor<A = Json>(name: string, options?: { readonly timeout?: Until }): Promise<A | undefined>
  /**
   * Adds child jobs once, and waits for them as `sleep` waits. Returns their results in the order
   * of `children`.
   *
   * Children without `queue` run this handler. A failed child affects only this call, and not the
   * whole job. With `onChildFailure: "fail"`, the call fails. By default, the call keeps waiting
   * until the child is retried. A removed child fails the call, except with `"continue"`. Once the
   * job waits for nothing else, `queue.run` and the job's field `error` report the child's failure.
   * A job that completes removes its failed and waiting children.
   */
  readonly waitForChildren: (
    name: string,
    children: ReadonlyArray<Omit<JobQueue.ChildJob, "children">>
  ) => Promise<ReadonlyArray<Json>>
}

/**
 * Returns a function that runs the work of a step or clean-up later, but in the asynchronous
 * context (`AsyncLocalStorage`) that is current now.
 */
const contextOfStep = ({ locks }: Attempt) => {
  const here = AsyncLocalStorage.snapshot()
  return <A>(within: StepWork | undefined, work: () => Promise<A> | A) => here(() => locks.enterStep(within, work))
}

const functionProblem = (given: unknown, example: string): string | undefined =>
  typeof given === "function" ? undefined : `wrong arguments; write ${example}`

const unknownDatabase = "job.transaction takes a database of Titan, or of Kysely or Drizzle with Titan's driver, "
  + "and no open transaction; write job.transaction(\"book\", titan.database(\"shop\"), (tx) => tx.run(…)), "
  + "or use job.step for another database"

export const deferOf = (attempt: Attempt, defer: JobQueue.DurableJob["defer"]) => (cleanUp: () => unknown): void => {
  const problem = functionProblem(cleanUp, "job.defer(() => connection.close())")
  if (problem !== undefined) throw new Unrecoverable(problem)
  const here = contextOfStep(attempt)
  const cleaning = Effect.withFiber((fiber) => fromProgram(() => here(fiber.getRef(Within), cleanUp)))
  Effect.runForkWith(attempt.context)(defer(cleaning))
}

interface StepsOfAttempt extends Steps {
  readonly patched: (name: string) => Promise<boolean>
  /** Runs the handler, and waits for the steps that it leaves behind. */
  readonly runHandler: <A>(handler: () => Promise<A> | A) => Promise<A>
}

export const stepsOf = (attempt: Attempt): StepsOfAttempt => {
  const { context, mayBeCut, readReason, steps, unlessCutByClosing } = attempt
  let host: StepHost | undefined
  const call = <A>(effect: Effect.Effect<A, unknown>, kind: "step" | "wait" = "wait"): Promise<A> =>
    (host ??= new StepHost(attempt)).call(effect, kind)
  const isStopped = (): boolean => attempt.controller.signal.aborted || host?.hasRefused === true
  /**
   * Runs the work of a step. Once the run has been stopped, it interrupts the step instead of
   * starting the work or passing on its error. Such an error is probably caused by the stop, so the
   * job's history must not record it as the step's outcome. Work that has returned because of
   * `titan.closing` ends the run, so that another worker repeats the step.
   */
  const unlessStopped = <A>(work: () => Promise<A>): Effect.Effect<A, unknown> =>
    isStopped() ? Effect.interrupt : Effect.catch(fromProgram(work), (error) => {
      if (isStopped()) return Effect.interrupt
      return CutShort.is(error) ? steps().fail(Cause.fail(error)) : Effect.fail(error)
    })
  /**
   * Throws instead of returning a step's result if the run was stopped. The work may have noticed
   * the abort signal, or caught the rejection of a nested step, and returned a fallback value. The
   * job's history must not record that value.
   */
  const unlessCut = <A>(result: A): A => {
    if (mayBeCut()) throw readReason()
    if (host?.hasRefused === true) throw new Error("the run has ended before its step")
    return result
  }
  return {
    step: (name, work, options = {}) => {
      const here = contextOfStep(attempt)
      const whole = (key: string, within: StepWork) =>
        unlessStopped(async () => unlessCut(await here(within, () => unlessCutByClosing(() => work({ key }), "step"))))
      const problem = functionProblem(work, `job.step("charge", () => charge(id))`)
      return call(
        checked(steps, options, retryNames, () => step(steps(), name, plainJson, options, whole), problem),
        "step"
      ) as never
    },
    transaction: (name, database, body, options = {}) => {
      const transact = transactOf(database)
      if (transact === undefined) return call(steps().refuse(unknownDatabase))
      const here = contextOfStep(attempt)
      const begin = () =>
        transaction(steps(), name, plainJson, options, (seal, within) => {
          const sealed = async (own: TransactionOf<typeof database>, tx: Transaction): Promise<void> => {
            const result = unlessCut(await unlessCutByClosing(() => body(own), "step"))
            const { condition, operation } = await Effect.runPromiseWith(context)(seal(result))
            await tx.require(condition)
            await tx.store(operation)
          }
          return unlessStopped(() => here(within, () => transact(database, sealed)))
        })
      const problem = functionProblem(body, `job.transaction("book", titan.database("shop"), (tx) => tx.run(…))`)
      return call(checked(steps, options, retryNames, begin, problem), "step") as never
    },
    runHandler: async (handler) => {
      const result = await unlessCutByClosing(async () => {
        const returned = await handler()
        host?.noteReturn()
        return returned
      })
      await host?.awaitForgotten()
      return result
    },
    patched: (name) => call(patched(steps(), name)),
    sleep: (name, until) => call(sleep(steps(), name, until)),
    waitFor: (name, options = {}) => {
      const begin = () => Effect.map(waitFor(steps(), name, plainJson, options.timeout), Option.getOrUndefined)
      return call(checked(steps, options, ["timeout"], begin)) as never
    },
    waitForChildren: (name, children, options: object = {}) =>
      call(checked(steps, options, [], () => waitForChildren(steps(), name, children)))
  }
}
