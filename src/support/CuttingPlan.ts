/**
 * Lets a binary format describe its parts one by one, as a generator. Other code can then split a
 * stream of bytes into these parts without knowing the format.
 */

/**
 * The next part of the stream, which is `bytes` long. If `isWhole` is true, the generator's `yield`
 * returns the part's bytes as one array, which is valid until the generator yields the next part.
 */
export interface Part<Kind> {
  readonly kind: Kind
  readonly bytes: number
  readonly isWhole: boolean
}

export type Plan<Kind, Result = void> = Generator<Part<Kind>, Result, Uint8Array>

export const look = (bytes: number): Part<"Plain"> => ({ kind: "Plain", bytes, isWhole: true })

export const skip = (bytes: number): Part<"Plain"> => ({ kind: "Plain", bytes, isWhole: false })
