/**
 * The attempts of one step or transaction, and the pauses between them.
 *
 * A *run* is one execution of the job's handler, from its start. During a pause, the job either
 * stays in its worker, or leaves the worker and continues in a later run.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { slotWaitMs, timeMax } from "../../../model/Limits.ts"
import { type CallKind, parsePath, pathOf } from "../../../model/StepRecords.ts"
import { RetryLater, Unrecoverable } from "../../JobErrors.ts"
import { find, jittered, type RetryPolicy, stepPauseMs, type StepRetries } from "../../RetryBackoff.ts"
import type { Call } from "../order/Sequencer.ts"
import { attemptsPath, type Failure, failureIn, read } from "../records/History.ts"
import type { StepError } from "../records/StepJournal.ts"
import * as StoredErrors from "../records/StoredErrors.ts"
import { type CallScope, type StepWork, Within } from "./CallScope.ts"
import type { JobSteps } from "./JobSteps.ts"

/** Returns the number of failed attempts in the history, and the end of the latest pause. */
const storedAttempts = ({ journal }: JobSteps, prefix: string): { count: number; dueMs: number } => {
  let count = 0
  while (journal.known(prefix + (count + 1)) !== undefined) count++
  const pauses = [0, count].flatMap((one) => journal.known(prefix + one) ?? [])
  return { count, dueMs: Math.max(...pauses.map((pause) => failureIn(pause).dueMs ?? 0)) }
}

const storeAttempt = (
  { journal }: JobSteps,
  call: Call,
  number: number,
  cause: Cause.Cause<unknown>,
  dueMs: number
) => {
  const { message, name } = StoredErrors.summaryOf(StoredErrors.store(cause, []))
  const text = JSON.stringify({ call: call.id, error: StoredErrors.brief(name, message), dueMs } satisfies Failure)
  const path = attemptsPath(call.id) + number
  return journal.known(path) === undefined
    ? Effect.asVoid(journal.write({ path, text }))
    : journal.replace([], new Map([[path, text]]))
}

/**
 * Returns how much longer a run may sit idle in its worker. It may do so only in the first half of
 * its time limit, so that the second half is left for work.
 */
const spareMs = ({ clock, job, limitAtMs }: JobSteps): number => (job.sinceMs + limitAtMs) / 2 - clock.elapsedMs

/**
 * Returns true if the job stays in its worker during a step's pause. Staying is preferred if the
 * handler uses promises: if the job leaves, the step's promise never settles, so a concurrency
 * limiter around it never gets its slot back.
 */
const staysFor = (run: JobSteps, { jitterMs = 0 }: RetryPolicy, ms: number): boolean =>
  run.pausesInWorker && Math.floor(ms) <= run.rules.pauseInWorkerMs + jitterMs && ms <= spareMs(run)

/**
 * Runs while a step waits for one of its worker's `concurrency` slots. If that takes too long, it
 * ends the run and lets the job start again. That breaks a possible deadlock, because the step that
 * occupies the slot may be waiting for something that this run holds.
 */
const evictLater = Effect.fnUntraced(function*(run: JobSteps): Effect.fn.Return<never> {
  yield* Effect.sleep(Math.max(0, Math.min(slotWaitMs, spareMs(run))))
  return yield* run.runAgain()
})

/**
 * Refuses a second call of a failed step if that step has inner steps. The inner steps would return
 * their stored outcomes instead of running again.
 */
const refuseRepeatedParts = Effect.fnUntraced(function*(run: JobSteps, call: Call, path: string) {
  const { kind, name, occurrence } = parsePath(call.id)
  if (occurrence === 1) return
  yield* run.journal.refresh()
  const timelines = read(run.journal.records)
  const earlier = pathOf(kind as CallKind, name, occurrence - 1)
  const [failed] = [...timelines.values()].flatMap(({ entryOf }) => entryOf.get(earlier) ?? [])
  if ((timelines.get(path)?.entries[0]?.gate.revision ?? Infinity) > (failed?.gate.revision ?? 0)) return
  return yield* run.refuse(
    `the job repeats the failed step ${
      JSON.stringify(name)
    }, whose inner steps would not run again; number its name and theirs`
  )
})

/** Repeats `work` until it succeeds, or stores the failure that ends it. */
export const withAttempts = Effect.fnUntraced(function*<A, E, R>(
  run: JobSteps,
  scope: CallScope,
  call: Call,
  path: string,
  retries: StepRetries,
  work: (within: StepWork) => Effect.Effect<A, E, R>
): Effect.fn.Return<A, E | StepError, R> {
  const { clock, queue, rules } = run
  const { failures, sequencer } = scope
  // A job can't leave its worker while a step runs, so an inner step's attempts aren't stored.
  const isInner = scope !== run.root
  const policy = rules.retriesOf(retries, isInner ? (yield* Within)?.policy : run.options)
  if (rules.hidesOwnErrors) yield* refuseRepeatedParts(run, call, path)
  let { count, dueMs } = storedAttempts(run, attemptsPath(call.id))
  for (;;) {
    if (policy !== undefined && dueMs >= 0) {
      const isInWorker = isInner || staysFor(run, policy, dueMs - (yield* clock.nowMs))
      yield* sequencer.wait(call, { dueMs, isForChildren: false, isBackoff: true, isInWorker })
    }
    const within: StepWork = { run, path, policy, isOver: false }
    const working = run.inStep(scope, within, work)
    const inSlot = run.pausesInWorker && !isInner ? run.worker.slots.use(run.job, working, evictLater(run)) : working
    const exit = yield* sequencer.work(call, inSlot)
    if (Exit.isSuccess(exit) || Cause.hasInterruptsOnly(exit.cause)) return yield* exit
    if (policy === undefined) {
      // Don't store the failure if the handler has already ended. In `queue.work`, a failure to
      // which the handler has not reacted is removed from the history when the job's attempt fails,
      // so the write would be wasted.
      const isKept = !sequencer.isClosed
      return yield* isKept ? failures.store(call, exit.cause) : exit
    }
    const later = find(exit.cause, RetryLater)?.when
    const isLast = later === undefined && ++count >= policy.attempts
    if (isLast || find(exit.cause, Unrecoverable) || within.scope?.failures.isExhausted(exit.cause) === true) {
      return yield* failures.store(call, exit.cause, { isLast: true })
    }
    const when = later ?? { delayMs: yield* jittered(queue, stepPauseMs(policy, count), policy) }
    dueMs = Math.min(Math.ceil("atMs" in when ? when.atMs : yield* clock.after(when.delayMs)), timeMax)
    if (!isInner) yield* storeAttempt(run, call, later === undefined ? count : 0, exit.cause, dueMs)
  }
})
