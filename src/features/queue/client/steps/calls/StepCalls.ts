/** Implements `job.step` and `job.transaction`, including their retries. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { isNotUndefined } from "effect/Predicate"
import { briefly } from "../../../../../layers/kv/client/ShutdownDeadline.ts"
import type { Format } from "../../../../../layers/kv/client/TypedValues.ts"
import { pathOf, type StepRecord } from "../../../model/StepRecords.ts"
import type { Unrecoverable } from "../../JobErrors.ts"
import { hasRetries, type StepRetries } from "../../RetryBackoff.ts"
import type { Gate } from "../records/History.ts"
import type { Seal, StepError } from "../records/StepJournal.ts"
import { decode, encode } from "../StepFormats.ts"
import type { StepWork } from "./CallScope.ts"
import type { JobSteps } from "./JobSteps.ts"
import { withAttempts } from "./StepAttempts.ts"

/**
 * Runs an effect that stores or reads a step's result, and ends the job's attempt if that fails.
 * The step itself has succeeded, so the handler must not see the error as the step's failure.
 */
const orFailRun = <A>(run: JobSteps, name: string, effect: Effect.Effect<A, StepError>): Effect.Effect<A, StepError> =>
  Effect.catchCauseIf(
    effect,
    (cause) => run.job.isLost !== true && !Cause.hasInterruptsOnly(cause),
    (cause) => run.fail(cause, name)
  )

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
    if (known !== undefined) return orFailRun(run, name, decode(name, format, known.text))
    let done: string | undefined
    const toText = (result: A) => Effect.exit(Effect.map(encode(name, format, result), (text) => done = text))
    const working = (within: StepWork) =>
      Effect.uninterruptibleMask((restore) =>
        Effect.flatMap(restore(work(journal.idempotencyKey(name), within)), toText)
      )
    const store = (text: string) =>
      Effect.flatMap(
        sequencer.commit(call, { path, text }),
        () => decode(name, format, journal.known(path)?.text ?? text)
      )
    // If the worker stops after the step's work is done, still try briefly to store the result.
    const hurry = () =>
      done === undefined || journal.known(path) !== undefined || run.job.isLost === true || run.suspension !== undefined
        ? Effect.void
        : briefly(run.queue.store, Effect.interruptible(Effect.ignore(sequencer.commit(call, { path, text: done }))))
    return withAttempts(run, scope, call, path, retries, working).pipe(
      Effect.flatMap((encoded) => orFailRun(run, name, Effect.flatMap(encoded, store))),
      Effect.onInterrupt(hurry)
    )
  })

/**
 * Runs a transaction step. `commit` runs the database's transaction, and must add the condition and
 * write that `seal` returns. They store the step's result in the same commit.
 */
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
    let encoded: Exit.Exit<string, Unrecoverable> = Exit.succeed(text)
    const seal = Effect.fnUntraced(function*(result: A) {
      encoded = yield* Effect.exit(encode(name, format, result))
      text = yield* encoded
      return yield* journal.seal(path, text)
    })
    const committed = Effect.suspend(() => commit(seal, within)).pipe(
      Effect.map((): StepRecord => ({ atMs: 0, text })),
      // The commit may have succeeded although it got no answer, so look for its record.
      Effect.catch((error) => Effect.filterOrFail(journal.reread(path), isNotUndefined, () => error))
    )
    return journal.patiently(committed).pipe(
      Effect.map((record) => {
        journal.sealed(path, record)
        return Exit.succeed(record.text)
      }),
      Effect.catchCause((cause) => Exit.isFailure(encoded) ? Effect.succeed(encoded) : Effect.failCause(cause))
    )
  }
  return run.call(
    { kind: "transaction", name, mayPause: hasRetries(retries), endedBefore },
    Effect.fnUntraced(function*(scope, call, isReplayed) {
      const { sequencer } = scope
      const known = journal.known(path)
      if (known !== undefined && isReplayed) return yield* orFailRun(run, name, decode(name, format, known.text))
      const encoded: Exit.Exit<string, Unrecoverable> = known === undefined
        ? yield* withAttempts(run, scope, call, path, retries, commitOnce)
        : yield* sequencer.work(call, Effect.succeed(known.text))
      const ended = Effect.tap(encoded, () => scope.commitEnd(call, path))
      return yield* orFailRun(run, name, Effect.flatMap(ended, (text) => decode(name, format, text)))
    })
  )
}
