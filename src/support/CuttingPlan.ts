/** Lets a format name its parts one by one, so that other code can cut it without knowing it. */

/** The next part. A whole one comes in one piece, which the plan can read until its next part. */
export interface Part<Kind> {
  readonly kind: Kind
  readonly bytes: number
  readonly isWhole: boolean
}

export type Plan<Kind, Result = void> = Generator<Part<Kind>, Result, Uint8Array>

export const look = (bytes: number): Part<"Plain"> => ({ kind: "Plain", bytes, isWhole: true })

export const skip = (bytes: number): Part<"Plain"> => ({ kind: "Plain", bytes, isWhole: false })
