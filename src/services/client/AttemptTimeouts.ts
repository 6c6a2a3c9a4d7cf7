/**
 * Adapts the time that a client waits for an answer before it asks another server. The time is
 * `attemptMs` while servers answer quickly, so that failover is fast. It grows for a server that is
 * slow or far away, which would otherwise time out in every attempt, however long the deadline is.
 */

/** The limit may grow to this multiple of `attemptMs`, or to half the deadline if that is more. */
const growthMax = 8

/** Returns the extra time for a large request: 150 ms for each 2 MiB, as at about 100 Mbit/s. */
export const uploadMs = (bytes: number): number => 150 * (bytes >> 21)

export class AttemptTimeouts {
  readonly #attemptMs: number
  readonly #msMax: number
  /**
   * The doubled time limit of each server that has timed out. An answer from any server clears the
   * whole map.
   */
  readonly #afterTimeout = new Map<string, number>()
  /** The raised time limit of each server whose latest answer took longer than `attemptMs`. */
  readonly #afterAnswer = new Map<string, number>()

  constructor({ attemptMs, deadlineMs }: { readonly attemptMs: number; readonly deadlineMs: number }) {
    this.#attemptMs = attemptMs
    this.#msMax = Math.max(growthMax * attemptMs, deadlineMs / 2)
  }

  /** Returns the limit of the next attempt at `url`, in milliseconds. */
  of(url: string): number {
    return this.#afterTimeout.get(url) ?? this.#afterAnswer.get(url) ?? this.#attemptMs
  }

  /** Records that an attempt with the limit `limitMs` got no answer. */
  timedOut(url: string, limitMs: number): void {
    this.#afterTimeout.set(url, Math.min(this.#msMax, 2 * limitMs))
  }

  /**
   * Records a successful attempt, and resets the limits that timeouts had raised, for all servers.
   */
  answered(url: string, tookMs: number): void {
    // Skip `clear` for an empty map, because V8 would allocate a new table even then.
    if (this.#afterTimeout.size > 0) this.#afterTimeout.clear()
    if (tookMs > this.#attemptMs) this.#afterAnswer.set(url, Math.min(this.#msMax, 2 * tookMs))
    else if (this.#afterAnswer.size > 0) this.#afterAnswer.delete(url)
  }
}
