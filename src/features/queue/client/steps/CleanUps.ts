/**
 * The clean-ups that a handler registers with `job.defer`. Each runs once, in reverse order, when
 * the run (one execution of the handler) ends.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as FailureLog from "../../../../services/observation/FailureLog.ts"
import { closingMs, unfinishedMs } from "../../model/Limits.ts"
import { Unrecoverable } from "../JobErrors.ts"
import { type StepWork, Within } from "./calls/CallScope.ts"
import type { JobSteps } from "./calls/JobSteps.ts"

type CleanUp = Effect.Effect<unknown, unknown>

export class CleanUps {
  readonly #run: JobSteps
  readonly #pending: Array<CleanUp> = []
  #isOver: boolean

  constructor(run: JobSteps, isOver: boolean) {
    this.#run = run
    this.#isOver = isOver
  }

  /** Registers a clean-up. If the run has ended already, the clean-up runs at once. */
  add<R>(cleanUp: Effect.Effect<unknown, unknown, R>): Effect.Effect<void, never, R> {
    if (!Effect.isEffect(cleanUp)) return Effect.die(new Unrecoverable("defer takes an effect, as in job.defer(close)"))
    const within: StepWork = { run: this.#run, path: "", isOver: true }
    return Effect.contextWith((context: Context.Context<R>) => {
      this.#pending.push(Effect.provideContext(cleanUp, Context.add(context, Within, within)))
      return this.#isOver ? this.#runAll() : Effect.void
    })
  }

  readonly #runAll = Effect.fnUntraced(function*(this: CleanUps) {
    const run = this.#run
    this.#isOver = true
    for (const cleanUp of this.#pending.splice(0).toReversed()) {
      const limitMs = run.worker.isStopping ? closingMs : unfinishedMs
      yield* cleanUp.pipe(
        Effect.catchCause((cause) =>
          Effect.logWarning(...FailureLog.formatFailure(`A clean-up of ${run.title} has failed`, cause))
        ),
        Effect.interruptible,
        Effect.timeoutOrElse({
          duration: limitMs,
          orElse: () => Effect.logWarning(`a clean-up of ${run.title} has not ended in ${limitMs} ms; the job goes on`)
        })
      )
    }
  })

  /**
   * Runs the clean-ups. A completed job may still have running steps, such as the loser of a race.
   * Its clean-ups then run in the background, once those steps have ended. In all other cases, the
   * steps have ended or were told to stop.
   */
  end(isCompleted: boolean): Effect.Effect<void> {
    const { isDrained, worker } = this.#run
    if (!isCompleted || isDrained.isOpen()) return this.#runAll()
    return Effect.sync(() => worker.later(Effect.ensuring(isDrained.await, this.#runAll())))
  }
}
