/** Measures how long the disk takes for each write to the log, and logs slow writes. */
import * as Effect from "effect/Effect"
import * as Histogram from "../../../services/observation/Histogram.ts"
import type { Writes } from "../../../services/observation/Measures.ts"

/**
 * A slow disk is slow for every write, so at most one log line is written in this many
 * milliseconds.
 */
const lineMs = 5000

export class SlowWrites {
  readonly writes: Writes = {
    seconds: Histogram.make(Histogram.secondsBounds),
    bytes: Histogram.make(Histogram.bytesBounds)
  }
  readonly #directory: string
  readonly #slowMs: number
  #slow = 0
  #saidMs = -Infinity

  /** Writes that take longer than `slowMs` are logged. */
  constructor(directory: string, slowMs: number) {
    this.#directory = directory
    this.#slowMs = slowMs
  }

  /**
   * Records a write that began at `beganMs` and was durable at `nowMs`. Returns an effect that logs
   * a warning if the write was slow and no warning was logged in the last `lineMs`.
   */
  wrote(bytes: number, beganMs: number, nowMs: number): Effect.Effect<void> | undefined {
    const ms = nowMs - beganMs
    Histogram.add(this.writes.seconds, ms / 1000)
    Histogram.add(this.writes.bytes, bytes)
    if (ms <= this.#slowMs) return undefined
    this.#slow++
    if (nowMs - this.#saidMs < lineMs) return undefined
    this.#saidMs = nowMs
    const fields = {
      directory: this.#directory,
      ms: Math.round(ms),
      thresholdMs: this.#slowMs,
      bytes,
      slowSinceStart: this.#slow
    }
    const text =
      "the disk was slow to make a write of the log durable: other writes wait for it, and a cluster of several servers may replace its leader"
    return Effect.annotateLogs(Effect.logWarning(text), fields)
  }
}
