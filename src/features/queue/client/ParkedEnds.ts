/**
 * A worker reports the outcome of each attempt, called its *end*, to the servers. This module
 * handles ends for which the store has no room. Such an end is either made smaller, or *parked* in
 * the worker and retried later.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Backoff from "../../../services/time/Backoff.ts"
import { textSize } from "../model/JobCommands.ts"
import { parkedMsMin, reportRetryMs, shortTextMax, warningMs } from "../model/Limits.ts"
import { type Ended, type Ending, released } from "./HeldJobs.ts"
import type { QueueClient, RequestError } from "./QueueClient.ts"

/**
 * Returns a smaller outcome to report after the servers have refused `outcome` for its size.
 * Returns `undefined` if there is none, so that the report has to wait for room.
 */
export const shrink = (outcome: Ending, error: RequestError, isClosing: boolean): Ending | undefined => {
  if ("error" in outcome && textSize(outcome) > shortTextMax) {
    const { read } = new TextEncoder().encodeInto(outcome.error, new Uint8Array(shortTextMax))
    return { ...outcome, error: outcome.error.slice(0, read) }
  }
  if (error._tag === "TooLarge" && outcome._tag === "Completed") {
    const reason = "the work is done, but its result is too large; store it elsewhere, and return where. "
      + `--value-bytes-max or a quota allows about ${error.limitBytes} bytes`
    return { _tag: "Failed", error: reason }
  }
  // A closing worker can't wait for room, so it releases the job without using an attempt. If it
  // reported nothing, the attempt would count as a crash.
  if (isClosing && textSize(outcome) > 0) return released
  return undefined
}

export type WarnOfRoom = (consequence: string, error: RequestError) => Effect.Effect<void>

/** Returns a function that logs each consequence of a full store or quota at most once a minute. */
export const roomWarnings = (queue: QueueClient): WarnOfRoom => {
  const warnedMs = new Map<string, number>()
  return (consequence, error) => {
    const { clock: { elapsedMs }, keys: { name } } = queue
    if (elapsedMs < (warnedMs.get(consequence) ?? -Infinity) + warningMs) return Effect.void
    warnedMs.set(consequence, elapsedMs)
    const cause = "quota" in error
      ? `the quota of ${error.quota} is full; remove jobs, also completed ones, or raise --quota`
      : "the store is full; remove jobs or keys, or raise --store-bytes-max"
    return Effect.logWarning(`in queue ${JSON.stringify(name)}, ${consequence}, because ${cause}`)
  }
}

export class ParkedEnds {
  readonly #resend: (ends: ReadonlyArray<Ended>) => void
  readonly #ends: Array<Ended> = []
  readonly #hasEnds = Latch.makeUnsafe()
  #pauses = 0

  constructor(resend: (ends: ReadonlyArray<Ended>) => void) {
    this.#resend = resend
  }

  get size(): number {
    return this.#ends.length
  }

  get hasFlows(): boolean {
    return this.#ends.some(({ job }) => job.header.options?.children !== undefined)
  }

  park(ended: Ended): void {
    this.#ends.push(ended)
    this.#hasEnds.openUnsafe()
  }

  /**
   * Waits until an end is parked. After a growing pause, resends the oldest parked end and one
   * other.
   */
  readonly retryLater = Effect.fnUntraced({ self: this }, function*(this: ParkedEnds) {
    yield* this.#hasEnds.await
    yield* Effect.sleep(Backoff.pauseMs({ firstMs: parkedMsMin, longestMs: reportRetryMs }, this.#pauses))
    this.#pauses++
    this.#unpark(1)
  })

  /**
   * Retries the oldest parked end at once. Called when an end that was refused earlier has been
   * stored, so there may be room again.
   */
  retryOldest(): void {
    this.#pauses = 0
    this.#unpark(0)
  }

  retryAll(): void {
    this.#unpark(Infinity)
  }

  /**
   * Sends parked ends again: the oldest one, and `others` more. The oldest is always sent, because
   * the servers let the oldest flow (a parent job with its children) exceed the store's limit by
   * more than other flows. The rest take turns, because sending all these large results each time
   * would be costly.
   */
  #unpark(others: number): void {
    const revisions = this.#ends.map(({ job }) => job.revision)
    const oldest = this.#ends.splice(revisions.indexOf(Math.min(...revisions)), 1)
    const next = this.#ends.splice(0, others)
    if (this.#ends.length === 0) this.#hasEnds.closeUnsafe()
    this.#resend([...oldest, ...next])
  }
}
