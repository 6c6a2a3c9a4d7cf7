/**
 * Runs a recurring task on the archive, such as an upload. A failure is logged and delays the next
 * attempt, but never stops the server.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Backoff from "../../../services/time/Backoff.ts"
import { uploadEveryMs } from "../Limits.ts"

export class Job {
  readonly #name: string
  readonly #now: () => number
  readonly #pauses: Backoff.Growth
  #isRunning = false
  #retryMs = -Infinity
  /** The number of failures since the last success. */
  failures = 0
  problem = ""

  /**
   * `name` describes the work in failure messages, after the words "could not". `now` returns
   * monotonic milliseconds.
   */
  constructor(name: string, now: () => number, retryMsMax: number) {
    this.#name = name
    this.#now = now
    this.#pauses = { firstMs: uploadEveryMs, longestMs: retryMsMax }
  }

  /** True unless the job is running, or pauses after a failure. */
  get canRun(): boolean {
    return !this.#isRunning && this.#now() >= this.#retryMs
  }

  /**
   * Returns an effect that runs `work`. The job counts as running as soon as this method is called,
   * so that it can't be started again before a forked fiber begins to run the effect.
   */
  run(work: Effect.Effect<unknown, unknown>): Effect.Effect<void> {
    this.#isRunning = true
    return Effect.matchCauseEffect(work, {
      onSuccess: () => this.succeed(),
      onFailure: (cause) => Cause.hasInterruptsOnly(cause) ? Effect.interrupt : this.#fail(cause)
    }).pipe(Effect.ensuring(Effect.sync(() => this.#isRunning = false)))
  }

  /** Resets the count of failures, for example because another server has done the work. */
  succeed(): Effect.Effect<void> {
    const { failures } = this
    this.failures = 0
    this.problem = ""
    this.#retryMs = -Infinity
    return failures === 0
      ? Effect.void
      : Effect.annotateLogs(Effect.logInfo(`this server can ${this.#name} again`), { failures })
  }

  #fail(cause: Cause.Cause<unknown>): Effect.Effect<void> {
    this.#retryMs = this.#now() + Backoff.pauseMs(this.#pauses, this.failures++)
    const reason = Cause.prettyErrors(cause).map(({ message, name }) => message || name).join("; ")
    this.problem = `could not ${this.#name}: ${reason}`
    // Log only the 1st, 2nd, 4th, 8th, … failure. An archive that is away for a day would otherwise
    // fill the server's log.
    return Number.isInteger(Math.log2(this.failures))
      ? Effect.annotateLogs(Effect.logError(`${this.problem}; the server goes on, and tries again`), {
        failures: this.failures
      })
      : Effect.void
  }
}
