/** The place in a storage for the checksums of `node/checksums`. */
import type * as Effect from "effect/Effect"

export interface ChecksumNotes<E> {
  /** The file that an operator deletes to accept a difference. */
  readonly path: string
  readonly read: Effect.Effect<Uint8Array | undefined, E>
  readonly write: (notes: Uint8Array) => Effect.Effect<void, E>
}
