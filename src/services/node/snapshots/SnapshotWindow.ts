/**
 * Decides which piece of a snapshot to send next, and how many may be in flight (the sending side
 * of InstallSnapshot, paper §7).
 *
 * The receiver takes pieces only in order, and answers each with the offset that it expects next.
 * After a lost piece, its answers repeat an offset, and the sender goes back there.
 *
 * Heartbeats travel on the same connection. So the *window*, the number of pieces in flight, grows
 * only while pieces are acknowledged about as fast as the fastest one so far. On a slow link, that
 * keeps the queueing delay below `queueMs`.
 */

interface Piece {
  readonly end: number
  readonly sentMs: number
}

/**
 * The most pieces in flight. It stays below 16, because the receiver queues only that many and
 * drops further ones.
 */
const piecesMax = 12

/** The most bytes in flight, and so in memory, on either side. A single piece may be larger. */
const bytesMax = 4 << 20

export interface Limits {
  readonly pieceBytes: number
  /**
   * The most milliseconds by which a piece may take longer than the fastest piece so far. A slower
   * piece shows that pieces are queueing up, and makes the window shrink.
   */
  readonly queueMs: number
}

export class SnapshotWindow {
  readonly #limits: Limits
  readonly #sizeMax: number
  #size = 1
  /**
   * The window doubles with each round trip until a piece is late or lost. Afterwards it grows by
   * one piece per round trip.
   */
  #isDoubling = true
  /** Pieces in flight, in order. */
  #pieces: ReadonlyArray<Piece> = []
  #fastestMs = Infinity
  #acknowledged = 0
  #next = 0
  /** True while the receiver's position is unknown. The sender asks for it with an empty piece. */
  #isAsking = true
  /**
   * The offset to which the sender has gone back after a loss. The answers to all pieces that were
   * sent after the lost one repeat this offset.
   */
  #rewoundTo: number | undefined
  /**
   * The offset up to which pieces had been sent when the window last shrank. If those pieces are
   * late too, the window doesn't shrink again, because they waited in the earlier, longer queue.
   */
  #shrunkAt = 0

  constructor(limits: Limits) {
    this.#limits = limits
    this.#sizeMax = Math.max(1, Math.min(piecesMax, Math.floor(bytesMax / limits.pieceBytes)))
  }

  /** The offset before which the receiver has all bytes. */
  get acknowledged(): number {
    return this.#acknowledged
  }

  /** The offset of the next piece. */
  get next(): number {
    return this.#next
  }

  get isAsking(): boolean {
    return this.#isAsking
  }

  get hasRoom(): boolean {
    return !this.#isAsking && this.#pieces.length < Math.floor(this.#size)
  }

  sent(bytes: number, nowMs: number): void {
    this.#next += bytes
    this.#pieces = [...this.#pieces, { end: this.#next, sentMs: nowMs }]
  }

  /**
   * Called after a long silence. Asks for the receiver's position, and begins again with a small
   * window.
   */
  silent(): void {
    this.#isAsking = true
    this.#isDoubling = true
    this.#size = 1
    this.#pieces = []
  }

  /** Handles the receiver's answer that it has everything before `offset`. */
  expects(offset: number, nowMs: number): void {
    if (this.#isAsking) {
      this.#isAsking = false
      this.#goTo(offset)
    } else if (offset > this.#acknowledged) this.#advance(offset, nowMs)
    else if (offset !== this.#rewoundTo) {
      this.#isDoubling = false
      this.#size = Math.max(1, this.#size / 2)
      this.#goTo(offset)
    }
  }

  #goTo(offset: number): void {
    this.#rewoundTo = offset
    this.#acknowledged = offset
    this.#next = offset
    this.#shrunkAt = offset
    this.#pieces = []
  }

  #advance(offset: number, nowMs: number): void {
    const arrived = this.#pieces.findLast(({ end }) => end <= offset)
    this.#pieces = this.#pieces.filter(({ end }) => end > offset)
    this.#acknowledged = offset
    // After the sender has gone back to resend pieces, a late answer to an earlier piece may
    // acknowledge more than `#next`. Skip the bytes that the receiver already has.
    this.#next = Math.max(this.#next, offset)
    this.#rewoundTo = undefined
    if (arrived !== undefined) this.#adapt(nowMs - arrived.sentMs, offset)
  }

  #adapt(tookMs: number, offset: number): void {
    this.#fastestMs = Math.min(this.#fastestMs, tookMs)
    const allowedMs = this.#fastestMs + this.#limits.queueMs
    if (tookMs <= allowedMs) {
      this.#size = Math.min(this.#sizeMax, this.#size + (this.#isDoubling ? 1 : 1 / this.#size))
    } else if (offset > this.#shrunkAt) {
      this.#isDoubling = false
      this.#size = Math.max(1, this.#size * allowedMs / tookMs)
      this.#shrunkAt = this.#next
    }
  }
}
