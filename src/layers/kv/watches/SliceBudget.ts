/**
 * Limits the work for the messages of all watches in one *slice*: a short stretch of work after
 * which the server yields. Thousands of readers can ask for a message at the same time, and a
 * message can have thousands of changes. Once the budget is spent, the remaining readers wait for
 * the next slice, so that the server can send heartbeats in between.
 *
 * The budget is counted in bytes: one unit is the time that it takes to copy one byte.
 */

/**
 * The costs of encoding a small change and of sending a message, each as the number of bytes that
 * could be copied in the same time.
 */
const changeCost = 128
const messageCost = 8 << 10

export class SliceBudget {
  readonly #bytesMax: number
  #left: number

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
    this.#left = bytesMax
  }

  get isFull(): boolean {
    return this.#left <= 0
  }

  beginSlice(): void {
    this.#left = this.#bytesMax
  }

  encoded(changes: number): void {
    this.#left -= changes * changeCost
  }

  copied(bytes: number): void {
    this.#left -= bytes
  }

  /** Charges the cost of sending one message. */
  sent(): void {
    this.#left -= messageCost
  }
}
