/**
 * Bounds the batches in flight to one peer, and decides which batches ask for an acknowledgement.
 * An acknowledgement covers its batch and all earlier ones.
 */
export interface WindowLimits {
  /**
   * A batch asks for an acknowledgement if the previous acknowledgement was requested at least this
   * many milliseconds ago.
   */
  readonly answerIntervalMs: number
  /**
   * New batches wait while this many batches or bytes are unacknowledged. A batch also asks for an
   * acknowledgement if a quarter of either limit was sent since the last request for one.
   */
  readonly unansweredBatchesMax: number
  readonly unansweredBytesMax: number
}

interface Count {
  readonly batches: number
  readonly bytes: number
}

const none: Count = { batches: 0, bytes: 0 }

const plus = (count: Count, bytes: number): Count => ({ batches: count.batches + 1, bytes: count.bytes + bytes })

export class SendWindow {
  readonly #limits: WindowLimits
  #unanswered = none
  /** The batches and bytes that were sent since an acknowledgement was last requested. */
  #unasked = none
  #isAsked = false
  #askedMs = -Infinity

  constructor(limits: WindowLimits) {
    this.#limits = limits
  }

  /**
   * True if another batch may be sent. It is always true while no acknowledgement is pending,
   * because only another batch can ask for the acknowledgement that frees the window.
   */
  get hasRoom(): boolean {
    const { unansweredBatchesMax, unansweredBytesMax } = this.#limits
    return !this.#isAsked
      || (this.#unanswered.batches < unansweredBatchesMax && this.#unanswered.bytes < unansweredBytesMax)
  }

  /** Counts a batch that is being sent. Returns true if it should ask for an acknowledgement. */
  add(bytes: number, nowMs: number): boolean {
    const { answerIntervalMs, unansweredBatchesMax, unansweredBytesMax } = this.#limits
    this.#unanswered = plus(this.#unanswered, bytes)
    this.#unasked = plus(this.#unasked, bytes)
    const isDue = nowMs - this.#askedMs >= answerIntervalMs || this.#unasked.batches >= unansweredBatchesMax / 4
      || this.#unasked.bytes >= unansweredBytesMax / 4
    if (this.#isAsked || !isDue) return false
    this.#isAsked = true
    this.#askedMs = nowMs
    this.#unasked = none
    return true
  }

  /** Handles the pending acknowledgement. */
  answered(): void {
    // Only the batches that were sent after the acknowledged one are still unacknowledged.
    this.#unanswered = this.#unasked
    this.#isAsked = false
  }
}
