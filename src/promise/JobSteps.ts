/** The steps of a job, for programs without Effect. */
import * as Cause from "effect/Cause"
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import { AsyncLocalStorage } from "node:async_hooks"
import { JobLost, Unrecoverable } from "../layers/queue/client/JobErrors.ts"
import { type JobSteps, plainJson, Within } from "../layers/queue/client/JobSteps.ts"
import { type AsJson, checked } from "../layers/queue/client/StepApi.ts"
import type * as JobQueue from "../layers/queue/JobQueue.ts"
import type * as Durations from "../services/Durations.ts"
import { forCaller, fromProgram } from "./Errors.ts"
import { currentPart, type JobLocks } from "./JobLocks.ts"
import type { Database, Transaction } from "./sql/Database.ts"
import { StepPromise } from "./StepPromise.ts"

// oxlint-disable-next-line typescript/no-explicit-any
type Json = any

/**
 * The steps of a running job. Steps are found by their name, which is unique within the job. After
 * a failure or a wait, the work runs from its start again, and finished steps return their results.
 * Results are stored as JSON, so a date becomes text. Take locks and leases inside a step.
 *
 * @category models
 * @since 0.2.0
 */
export interface Steps {
  /**
   * Runs `work` unless an earlier attempt has finished it. An interrupted step runs again with the
   * same `key`, which other systems can use for idempotency.
   */
  readonly step: <A>(name: string, work: (step: { readonly key: string }) => Promise<A> | A) => Promise<AsJson<A>>
  /** Runs a transaction of a database, which takes effect exactly once. */
  readonly transaction: <A>(
    name: string,
    database: Database,
    body: (tx: Transaction) => Promise<A> | A
  ) => Promise<AsJson<A>>
  /**
   * Lets the job leave its worker for some time, without using an attempt. This promise then never
   * settles, and a later run of the work goes on behind it.
   */
  readonly sleep: (name: string, duration: Durations.Input) => Promise<void>
  /**
   * Waits in the same way for the message with this name. `undefined` after `timeout`. A `Date` in
   * it arrives as text, so write `waitFor<AsJson<Message>>(…)`.
   */
  readonly waitFor: <A = Json>(name: string, options?: { readonly timeout?: Durations.Input }) => Promise<A | undefined>
  /** Adds jobs once, waits for them in the same way, and returns their results in their order. */
  readonly waitForChildren: (
    name: string,
    children: ReadonlyArray<Omit<JobQueue.ChildJob, "children">>
  ) => Promise<ReadonlyArray<Json>>
}

interface Attempt {
  readonly steps: () => JobSteps
  readonly context: Context.Context<never>
  readonly locks: JobLocks
  readonly signal: AbortSignal
  /** Returns true if the work may have returned early because of `signal`. */
  readonly mayBeCut: () => boolean
}

/** Returns the asynchronous context of this call for the work of a step, which runs later. */
const contextOfStep = ({ locks, steps }: Attempt) => {
  const here = AsyncLocalStorage.snapshot()
  return <G, A>(work: (given: G) => Promise<A> | A, given: G) => here(() => locks.enterStep(steps(), () => work(given)))
}

const lockAdvice = "holds a lock or lease; take and release it inside a step"

export const lockWarning = (steps: () => JobSteps): Effect.Effect<void> =>
  Effect.suspend(() => Effect.logWarning(`${steps().title} has begun a wait, but its work still ${lockAdvice}`))

/** Runs a step. No step begins after an abort, and none returns after the job has left to wait. */
const run = <A>({ context, locks, signal, steps }: Attempt, step: Effect.Effect<A, unknown>): Promise<A> => {
  const caller = currentPart()
  const fork = Effect.runForkWith(context)
  const call = { isSettled: false }
  const result = new StepPromise<A>((succeed, fail) => {
    const resolve = (value: A): void => {
      call.isSettled = true
      succeed(value)
    }
    const reject = (error: unknown, isOver: boolean = signal.aborted || error instanceof JobLost): void => {
      // The end of a run must not end a program that awaits this step later, or never.
      if (isOver) queueMicrotask(() => void result.catch(() => {}))
      call.isSettled = true
      fail(error)
    }
    if (signal.aborted) return reject(signal.reason)
    if (caller?.run === locks && caller.held.size > 0) {
      return reject(new Unrecoverable(`a job can't begin a step or a wait while it ${lockAdvice}`), true)
    }
    locks.beginStep(caller)
    steps().mustStay = locks.mustStay
    if (steps().suspension !== undefined) fork(steps().wentOn)
    fork(Effect.provideService(step, Within, caller?.within)).addObserver((exit) => {
      if (steps().suspension !== undefined) locks.abandonStep()
      else if (Exit.isSuccess(exit)) resolve(exit.value)
      else if (!Cause.hasInterruptsOnly(exit.cause)) reject(forCaller(Cause.squash(exit.cause)))
      else if (signal.aborted) reject(signal.reason)
      // The work has ended without this step, such as the loser of a race.
      else locks.abandonStep()
    })
  })
  return result.onAwait(() => locks.noteAwait(call))
}

const functionProblem = (given: unknown, example: string): string | undefined =>
  typeof given === "function" ? undefined : `wrong arguments; write ${example}`

export const stepsOf = (attempt: Attempt): Steps => {
  const { context, mayBeCut, signal, steps } = attempt
  return {
    step: (name, work, options: object = {}) => {
      const here = contextOfStep(attempt)
      const whole = async (key: string) => {
        signal.throwIfAborted()
        const result = await here(work, { key })
        if (mayBeCut()) throw signal.reason
        return result
      }
      const step = () => steps().step(name, plainJson, (key) => fromProgram(() => whole(key)))
      return run(
        attempt,
        checked(options, [], step, functionProblem(work, `job.step("charge", () => charge(id))`))
      ) as never
    },
    transaction: (name, database, body, options: object = {}) => {
      const here = contextOfStep(attempt)
      const step = () =>
        steps().transaction(
          name,
          plainJson,
          (seal) =>
            fromProgram(() =>
              here(database.transaction, async (tx: Transaction) => {
                const { condition, operation } = await Effect.runPromiseWith(context)(seal(await body(tx)))
                await tx.require(condition)
                await tx.store(operation)
              })
            )
        )
      const given = typeof database?.transaction === "function" ? body : undefined
      const problem = functionProblem(given, `job.transaction("book", titan.database("shop"), (tx) => tx.run(…))`)
      return run(attempt, checked(options, [], step, problem)) as never
    },
    sleep: (name, duration) => run(attempt, steps().sleep(name, duration)),
    waitFor: (name, options = {}) => {
      const step = () => Effect.map(steps().waitFor(name, plainJson, options.timeout), Option.getOrUndefined)
      return run(attempt, checked(options, ["timeout"], step)) as never
    },
    waitForChildren: (name, children, options: object = {}) => {
      const results = run(attempt, checked(options, [], () => steps().waitForChildren(name, children)))
      // A child can fail while the work awaits another step.
      results.catch(() => {})
      return results
    }
  }
}
