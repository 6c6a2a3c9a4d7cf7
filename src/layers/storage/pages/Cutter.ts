/**
 * Splits a stream of bytes into the *parts* of a binary format. The bytes arrive in *pieces* of any
 * size. A `Plan` is a generator that yields the kind and size of each next part. Unlike a
 * `ChunkReader`, a cutter keeps no reference to a piece, because the writer of a snapshot may reuse
 * the piece's memory.
 */
import { Buffer } from "node:buffer"
import type { Part, Plan } from "../../../support/CuttingPlan.ts"

const nothing = Buffer.alloc(0)

export class Cutter<Kind> {
  readonly #plan: Plan<Kind>
  /** Once the plan has ended, all remaining bytes belong to this part, which has no end. */
  readonly #rest: Part<Kind>
  #part: Part<Kind>
  #doneBytes = 0
  #collected: Buffer | undefined

  constructor(plan: Plan<Kind>, rest: Kind) {
    this.#plan = plan
    this.#rest = { kind: rest, bytes: Infinity, isWhole: false }
    this.#part = this.#after(nothing)
  }

  #after(whole: Uint8Array): Part<Kind> {
    this.#doneBytes = 0
    this.#collected = undefined
    return this.#plan.next(whole).value ?? this.#rest
  }

  /**
   * Yields each part in `piece` with its kind. The bytes are a view that is valid only until the
   * next yield. If the piece is exactly one part, the same array object is yielded.
   */
  *cut(piece: Uint8Array): Generator<readonly [Kind, Uint8Array]> {
    for (let at = 0; at < piece.length;) {
      const { bytes, isWhole, kind } = this.#part
      const count = Math.min(bytes - this.#doneBytes, piece.length - at)
      const some = count === piece.length ? piece : piece.subarray(at, at + count)
      if (isWhole && count < bytes) (this.#collected ??= Buffer.allocUnsafe(bytes)).set(some, this.#doneBytes)
      at += count
      this.#doneBytes += count
      const ready = this.#collected ?? some
      if (!isWhole || this.#doneBytes === bytes) yield [kind, ready]
      if (this.#doneBytes === bytes) this.#part = this.#after(ready)
    }
  }

  /**
   * Returns the bytes collected so far for a part that must be yielded whole (`isWhole`), but has
   * not arrived completely.
   */
  get unfinished(): Uint8Array {
    return this.#collected?.subarray(0, this.#doneBytes) ?? nothing
  }
}
