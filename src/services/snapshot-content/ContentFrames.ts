/** Frames within the content of a snapshot: length u32 (big-endian) · bytes. */
import * as Effect from "effect/Effect"
import * as Pull from "effect/Pull"
import * as Stream from "effect/Stream"
import { ChunkReader } from "../../support/ChunkReader.ts"

/** Returns the length with which a frame begins. */
export const lengthOf = (frame: Uint8Array): number => new DataView(frame.buffer, frame.byteOffset).getUint32(0)

export const framed = (bytes: Uint8Array): Uint8Array => {
  const frame = new Uint8Array(4 + bytes.length)
  new DataView(frame.buffer).setUint32(0, bytes.length)
  frame.set(bytes, 4)
  return frame
}

/**
 * A frame with at most this many bytes of content is emitted as one array: its length and a copy of
 * the content. A larger frame may hold a database page. Its length and its content stay separate
 * arrays, so that a storage that shares pages between snapshots can recognize the page.
 */
const copiedBytesMax = 4095

/**
 * Returns the frame in consecutive pieces. For a large frame, one of them is `bytes` itself, which
 * is not copied.
 */
export const framedInPieces = (bytes: Uint8Array): ReadonlyArray<Uint8Array> => {
  if (bytes.length <= copiedBytesMax) return [framed(bytes)]
  const head = new Uint8Array(4)
  new DataView(head.buffer).setUint32(0, bytes.length)
  return [head, bytes]
}

export const unreadable = (problem: string): Error => new Error(`the snapshot cannot be restored: ${problem}`)

/** A `ChunkReader` that pulls its chunks from a stream. */
export class Incoming<E> {
  readonly #pull: Pull.Pull<ReadonlyArray<Uint8Array>, E>
  readonly #endsEarly: () => Error
  readonly #chunks = new ChunkReader<Uint8Array>((length) => new Uint8Array(length))

  constructor(pull: Pull.Pull<ReadonlyArray<Uint8Array>, E>, endsEarly = (): Error => unreadable("it ends too early")) {
    this.#pull = pull
    this.#endsEarly = endsEarly
  }

  /** Waits until `count` bytes are there, or the end. */
  #fill(count: number): Effect.Effect<void, E> {
    return Effect.suspend(() =>
      this.#chunks.left >= count ? Effect.void : this.#pull.pipe(
        Effect.flatMap((pieces) => {
          for (const piece of pieces) this.#chunks.push(piece)
          return this.#fill(count)
        }),
        Pull.catchDone(() => Effect.void)
      )
    )
  }

  /** Returns the next `count` bytes without consuming them, or fewer if the stream ends first. */
  peek(count: number): Effect.Effect<Uint8Array, E> {
    return Effect.map(this.#fill(count), () => this.#chunks.peek(count))
  }

  take(count: number): Effect.Effect<Uint8Array, E> {
    return Effect.map(this.#fill(count), () => {
      if (this.#chunks.left < count) throw this.#endsEarly()
      return this.#chunks.take(count)
    })
  }

  /** Takes at least one byte and at most `count`, without a copy. */
  takeSome(count: number): Effect.Effect<Uint8Array, E> {
    return Effect.flatMap(this.#fill(1), () => this.take(Math.min(count, this.#chunks.contiguous || 1)))
  }

  readonly frame: Effect.Effect<Uint8Array, E> = Effect.flatMap(
    Effect.suspend(() => this.take(4)),
    (bytes) => this.take(lengthOf(bytes))
  )

  /** Everything that is left. */
  get rest(): Stream.Stream<Uint8Array, E> {
    return Stream.concat(
      Stream.fromArray(this.#chunks.unread),
      Stream.fromPull(Effect.succeed(this.#pull as Pull.Pull<readonly [Uint8Array, ...Array<Uint8Array>], E>))
    )
  }
}
