/** The calls that run work: steps and transactions, each with the attempts that it has. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { isNotUndefined } from "effect/Predicate"
import { briefly } from "../../../../kv/client/ShutdownDeadline.ts"
import type { Format } from "../../../../kv/client/TypedValues.ts"
import { timeMax } from "../../../model/Limits.ts"
import { pathOf, type StepRecord } from "../../../model/StepRecords.ts"
import { RetryLater, Unrecoverable } from "../../JobErrors.ts"
import { find, hasRetries, stepPauseMs, type StepRetries } from "../../RetryBackoff.ts"
import type { Call } from "../order/Sequencer.ts"
import { attemptsPath, type Failure, failureIn, type Gate } from "../records/History.ts"
import type { Seal, StepError } from "../records/StepJournal.ts"
import * as StoredErrors from "../records/StoredErrors.ts"
import { decode, encode } from "../StepFormats.ts"
import type { CallScope, StepWork } from "./CallScope.ts"
import type { JobSteps } from "./JobSteps.ts"

/** Repeats `attempt` until it returns the text of a result, or stores the failure that ends it. */
const withAttempts = Effect.fnUntraced(function*<E, R>(
  { failures, run, sequencer }: CallScope,
  call: Call,
  retries: StepRetries,
  attempt: () => Effect.Effect<Exit.Exit<string, E>, StepError, R>
): Effect.fn.Return<string, E | StepError, R> {
  const { clock, journal } = run
  if (!hasRetries(retries)) {
    const exit = yield* attempt()
    // Work that has ended can't react to a failure, which would be reopened at once.
    const isKept = Exit.isFailure(exit) && !Cause.hasInterruptsOnly(exit.cause) && !sequencer.isClosed
    return yield* isKept ? failures.store(call, exit.cause) : exit
  }
  const pathAfter = (count: number): string => attemptsPath(call.id) + count
  let count = 0
  while (journal.known(pathAfter(count + 1)) !== undefined) count++
  const pauses = [0, count].flatMap((one) => journal.known(pathAfter(one)) ?? [])
  let dueMs = Math.max(...pauses.map((pause) => failureIn(pause).dueMs ?? 0))
  for (;;) {
    if (dueMs >= 0) yield* sequencer.wait(call, { dueMs, isForChildren: false, isBackoff: true })
    const exit = yield* attempt()
    if (Exit.isSuccess(exit) || Cause.hasInterruptsOnly(exit.cause)) return yield* exit
    const later = find(exit.cause, RetryLater)?.when
    const pauseMs = later === undefined ? stepPauseMs(retries, ++count) : "delayMs" in later ? later.delayMs : 0
    if (pauseMs === undefined || find(exit.cause, Unrecoverable)) {
      return yield* failures.store(call, exit.cause, { isLast: true })
    }
    const atMs = later !== undefined && "atMs" in later ? later.atMs : yield* clock.after(pauseMs)
    dueMs = Math.min(Math.ceil(atMs), timeMax)
    const { message, name } = StoredErrors.summaryOf(StoredErrors.store(exit.cause, []))
    const text = JSON.stringify({ call: call.id, error: StoredErrors.brief(name, message), dueMs } satisfies Failure)
    const path = pathAfter(later === undefined ? count : 0)
    yield* journal.known(path) === undefined
      ? journal.write({ path, text })
      : journal.replace([], new Map([[path, text]]))
  }
})

export const step = <A, E, R>(
  run: JobSteps,
  name: string,
  format: Format<A, A>,
  retries: StepRetries,
  work: (key: string, within: StepWork) => Effect.Effect<A, E, R>
): Effect.Effect<A, E | StepError, R> =>
  run.call({ kind: "step", name, mayPause: hasRetries(retries) }, (scope, call) => {
    const { journal } = run
    const { sequencer } = scope
    const path = pathOf("step", name)
    const known = journal.known(path)
    if (known !== undefined) return decode(name, format, known.text)
    let done: string | undefined
    const working = run.inStep(
      scope,
      path,
      (within) =>
        Effect.uninterruptibleMask((restore) =>
          restore(work(journal.idempotencyKey(name), within)).pipe(
            Effect.flatMap((result) => encode(name, format, result)),
            Effect.map((text) => done = text)
          )
        )
    )
    const store = (exit: Exit.Exit<string, E | StepError>): Effect.Effect<typeof exit, StepError> =>
      Exit.isFailure(exit) ? Effect.succeed(exit) : Effect.catchTag(
        Effect.as(sequencer.commit(call, { path, text: exit.value }), exit),
        "Unrecoverable",
        (tooLarge) => Effect.succeed(Exit.fail(tooLarge))
      )
    const attempt = () => Effect.flatMap(sequencer.work(call, working), store)
    // The work is done, so a worker that stops still tries to store it.
    const hurry = () =>
      done === undefined || run.job.isLost === true || run.suspension !== undefined
        ? Effect.void
        : briefly(run.queue.store, Effect.interruptible(Effect.ignore(sequencer.commit(call, { path, text: done }))))
    const stored = Effect.onInterrupt(withAttempts<E | StepError, R>(scope, call, retries, attempt), hurry)
    return Effect.flatMap(stored, (text) => decode(name, format, journal.known(path)?.text ?? text))
  })

/** `commit` runs a transaction, and adds the `Seal` of its result to it. */
export const transaction = <A, E, R>(
  run: JobSteps,
  name: string,
  format: Format<A, A>,
  retries: StepRetries,
  commit: (seal: (result: A) => Effect.Effect<Seal, Unrecoverable>, within: StepWork) => Effect.Effect<unknown, E, R>
): Effect.Effect<A, E | StepError, R> => {
  const { journal } = run
  const path = pathOf("transaction", name)
  const endedBefore = ({ revision }: Gate) => Effect.succeed((journal.known(path)?.revision ?? Infinity) <= revision)
  const commitOnce = (within: StepWork) => {
    let text = ""
    const seal = (result: A) => Effect.flatMap(encode(name, format, result), (json) => journal.seal(path, text = json))
    const committed = Effect.suspend(() => commit(seal, within)).pipe(
      Effect.map((): StepRecord => ({ atMs: 0, text })),
      // A commit without an answer may have succeeded.
      Effect.catch((error) => Effect.filterOrFail(journal.reread(path), isNotUndefined, () => error))
    )
    return Effect.map(journal.patiently(committed), (record) => {
      journal.sealed(path, record)
      return record.text
    })
  }
  return run.call(
    { kind: "transaction", name, mayPause: hasRetries(retries), endedBefore },
    Effect.fnUntraced(function*(scope, call, isReplayed) {
      const { sequencer } = scope
      const known = journal.known(path)
      if (known !== undefined && isReplayed) return yield* decode(name, format, known.text)
      const working = known === undefined ? run.inStep(scope, path, commitOnce) : Effect.succeed(known.text)
      const attempt = () => sequencer.work(call, working)
      const text = yield* withAttempts<E | StepError, R>(scope, call, known === undefined ? retries : {}, attempt)
      yield* scope.commitEnd(call, path)
      return yield* decode(name, format, text)
    })
  )
}
