/**
 * Spreads frames over several turns of the event loop. A client can send thousands of requests at
 * once, and other work, such as the heartbeats of a leader, must continue in between.
 */

/** The time that one turn of the event loop may spend on frames, in milliseconds. */
const turnMs = 5

/** The clock is read only once for this many frames, because reading it takes time too. */
const framesPerReading = 16

export class FramePacing {
  readonly #nowMs: () => number
  readonly #waiting = new Set<() => void>()
  #framesLeft = framesPerReading
  /**
   * The time at which this turn's budget runs out. Unset until the clock is first read in a turn.
   */
  #endMs: number | undefined
  #isOver = false

  constructor(nowMs = () => performance.now()) {
    this.#nowMs = nowMs
  }

  /**
   * Returns true if this turn's time is used up, so that the next frame has to wait. Call it before
   * each frame.
   */
  isOver(): boolean {
    if (this.#isOver || --this.#framesLeft > 0) return this.#isOver
    this.#framesLeft = framesPerReading
    const nowMs = this.#nowMs()
    if (this.#endMs === undefined) {
      this.#endMs = nowMs + turnMs
      setImmediate(() => this.#next())
    }
    return this.#isOver = nowMs >= this.#endMs
  }

  /**
   * Calls `go` in a later turn of the event loop, after the callbacks that already wait. Call it
   * only after `isOver` has returned true.
   */
  wait(go: () => void): void {
    this.#waiting.add(go)
  }

  #next(): void {
    this.#endMs = undefined
    this.#isOver = false
    for (const go of this.#waiting) {
      if (this.#isOver) return
      this.#waiting.delete(go)
      go()
    }
  }
}
