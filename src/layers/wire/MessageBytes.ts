/**
 * Writes (`Output`) and reads (`Input`) the bytes of one message.
 *
 * ```
 * number  = 7 bits in each byte, the lowest first; all bytes but the last have bit 8 set
 * bytes   = length number · bytes
 * ```
 *
 * This module uses nothing from Node, because clients also need it in browsers and other runtimes.
 */

export const malformed = (problem: string): never => {
  throw new RangeError(problem)
}

const scratchBytes = 4 << 10

/**
 * A finished message is normally copied out of the buffer in which it was written. A message above
 * this size is returned without a copy if it nearly fills that buffer. At most 3% of the buffer is
 * then wasted.
 */
const copiedBytesMax = 128 << 10

/**
 * A buffer that is reused for writing messages, because allocating one takes longer than writing
 * most messages.
 */
let scratch: Uint8Array | undefined = new Uint8Array(scratchBytes)

const encoder = new TextEncoder()

/** The longest text whose length is encoded in a single byte. */
export const shortTextMax = 127

/** Copies short ASCII text, much faster than a `TextEncoder`. Returns false for other text. */
export const writeAscii = (text: string, bytes: Uint8Array, at: number): boolean => {
  if (text.length > shortTextMax) return false
  let all = 0
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i)
    bytes[at + i] = code
    all |= code
  }
  return all < 0x80
}

/** Collects the bytes of one message. */
export class Output {
  #bytes: Uint8Array
  #at = 0

  constructor() {
    this.#bytes = scratch ?? new Uint8Array(scratchBytes)
    scratch = undefined
  }

  get length(): number {
    return this.#at
  }

  #reserve(length: number): void {
    if (this.#at + length <= this.#bytes.length) return
    const larger = new Uint8Array(Math.max(2 * this.#bytes.length, this.#at + length + scratchBytes))
    larger.set(this.#bytes.subarray(0, this.#at))
    this.#bytes = larger
  }

  byte(value: number): void {
    this.#reserve(1)
    this.#bytes[this.#at++] = value
  }

  number(value: number): void {
    this.#reserve(8)
    let rest = value
    for (; rest > 0x7f; rest = Math.floor(rest / 128)) this.#bytes[this.#at++] = rest % 128 | 0x80
    this.#bytes[this.#at++] = rest
  }

  bytes(value: Uint8Array): void {
    this.number(value.length)
    this.#reserve(value.length)
    this.#bytes.set(value, this.#at)
    this.#at += value.length
  }

  text(value: string): void {
    this.#reserve(1 + shortTextMax)
    if (!writeAscii(value, this.#bytes, this.#at + 1)) return this.bytes(encoder.encode(value))
    this.#bytes[this.#at] = value.length
    this.#at += 1 + value.length
  }

  /** Finishes the message and returns its bytes, which later messages don't overwrite. */
  done(): Uint8Array {
    if (this.#at > copiedBytesMax && this.#bytes.length - this.#at <= scratchBytes) {
      return this.#bytes.subarray(0, this.#at)
    }
    const message = this.#bytes.slice(0, this.#at)
    if (this.#bytes.length <= 16 * scratchBytes) scratch = this.#bytes
    return message
  }
}

/** The maximum depth of nested lists in a message. */
const depthMax = 200

/**
 * The maximum total number of items in the "short" lists of one message. A list is short if its
 * encoding is declared with `shortList` of `Encoding.ts`.
 */
const shortItemsMax = 100_000

/** Reads one message. Throws a `RangeError` if it is damaged. */
export class Input {
  readonly #bytes: Uint8Array
  #at: number
  #depth = 0
  #shortItems = 0

  constructor(bytes: Uint8Array, at: number) {
    this.#bytes = bytes
    this.#at = at
  }

  get left(): number {
    return this.#bytes.length - this.#at
  }

  byte(): number {
    return this.#bytes[this.#at++] ?? malformed("the message ends too early")
  }

  number(): number {
    let value = 0
    for (let factor = 1;; factor *= 128) {
      const byte = this.byte()
      value += (byte & 0x7f) * factor
      if (value > Number.MAX_SAFE_INTEGER) return malformed("a number is too large")
      if (byte < 0x80) return value
    }
  }

  /** Reads a length and that many bytes. Returns a view on the message, not a copy. */
  bytes(): Uint8Array {
    const length = this.number()
    if (length > this.left) return malformed("the message ends too early")
    this.#at += length
    return this.#bytes.subarray(this.#at - length, this.#at)
  }

  /**
   * Called before a `shortList` of `Encoding.ts` is read. Throws if such lists are nested more than
   * `depthMax` deep.
   */
  enterShort(): void {
    if (++this.#depth > depthMax) malformed(`lists are nested more than ${depthMax} deep`)
  }

  /** Called after a `shortList` was read. */
  leaveShort(): void {
    this.#depth--
  }

  /** Called before each item of a `shortList` is read. Limits the total of such items. */
  countShortItem(): void {
    if (++this.#shortItems > shortItemsMax) malformed(`the message has more than ${shortItemsMax} items`)
  }
}
