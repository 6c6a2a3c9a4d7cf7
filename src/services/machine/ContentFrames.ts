/** Frames within the content of a snapshot: length u32 (big-endian) · bytes. */
import * as Effect from "effect/Effect"
import * as Pull from "effect/Pull"
import * as Stream from "effect/Stream"

export const framed = (bytes: Uint8Array): Uint8Array => {
  const frame = new Uint8Array(4 + bytes.length)
  new DataView(frame.buffer).setUint32(0, bytes.length)
  frame.set(bytes, 4)
  return frame
}

/** A frame with a page or more is written in two pieces, so that a storage can recognize it. */
const copiedBytesMax = 4095

/** Returns the frame in consecutive pieces. A large one has `bytes` itself, and no copy. */
export const framedInPieces = (bytes: Uint8Array): ReadonlyArray<Uint8Array> => {
  if (bytes.length <= copiedBytesMax) return [framed(bytes)]
  const head = new Uint8Array(4)
  new DataView(head.buffer).setUint32(0, bytes.length)
  return [head, bytes]
}

export const unreadable = (problem: string): Error => new Error(`the snapshot cannot be restored: ${problem}`)

/** Reads the pieces of a stream in other lengths. */
export class Incoming<E> {
  readonly #pull: Pull.Pull<ReadonlyArray<Uint8Array>, E>
  #pieces: Array<Uint8Array> = []
  #bytes = 0

  constructor(pull: Pull.Pull<ReadonlyArray<Uint8Array>, E>) {
    this.#pull = pull
  }

  /** Waits until `count` bytes are there, or the end. */
  #fill(count: number): Effect.Effect<void, E> {
    return Effect.suspend(() =>
      this.#bytes >= count ? Effect.void : this.#pull.pipe(
        Effect.flatMap((pieces) => {
          for (const piece of pieces) {
            this.#pieces.push(piece)
            this.#bytes += piece.length
          }
          return this.#fill(count)
        }),
        Pull.catchDone(() => Effect.void)
      )
    )
  }

  /** Returns the next bytes without taking them: fewer than `count` at the end. */
  peek(count: number): Effect.Effect<Uint8Array, E> {
    return Effect.map(this.#fill(count), () => {
      const [first = new Uint8Array()] = this.#pieces
      if (first.length >= count) return first.subarray(0, count)
      const all = new Uint8Array(this.#bytes)
      let at = 0
      for (const piece of this.#pieces) {
        all.set(piece, at)
        at += piece.length
      }
      this.#pieces = [all]
      return all.subarray(0, count)
    })
  }

  take(count: number): Effect.Effect<Uint8Array, E> {
    return Effect.map(this.peek(count), (bytes) => {
      if (bytes.length < count) throw unreadable("it ends too early")
      const [first = bytes, ...others] = this.#pieces
      this.#pieces = first.length === count ? others : [first.subarray(count), ...others]
      this.#bytes -= count
      return bytes
    })
  }

  /** Takes at least one byte and at most `count`, without a copy. */
  takeSome(count: number): Effect.Effect<Uint8Array, E> {
    return Effect.flatMap(this.peek(1), () => this.take(Math.min(count, this.#pieces[0]?.length || 1)))
  }

  readonly frame: Effect.Effect<Uint8Array, E> = Effect.flatMap(
    Effect.suspend(() => this.take(4)),
    (bytes) => this.take(new DataView(bytes.buffer, bytes.byteOffset).getUint32(0))
  )

  /** Everything that is left. */
  get rest(): Stream.Stream<Uint8Array, E> {
    return Stream.concat(
      Stream.fromArray(this.#pieces),
      Stream.fromPull(Effect.succeed(this.#pull as Pull.Pull<readonly [Uint8Array, ...Array<Uint8Array>], E>))
    )
  }
}
