/**
 * Limits the size of SQLite's write-ahead log (WAL). A checkpoint can empty the WAL only if no
 * running read uses an older state, and a steady stream of slow reads never leaves such a moment.
 * So when the WAL is long, new reads in the reader processes *pause* until the running reads have
 * ended and a checkpoint has run.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"

/**
 * Reads pause each time the WAL has grown by this much. A pause may fail to empty the WAL, as
 * during a long export. The next pause then comes only after as much further growth.
 */
export const pauseBytes = 64 << 20

/**
 * The longest time that paused reads wait for the checkpoint. The checkpoint can be stuck behind a
 * long migration.
 */
const checkpointMsMax = 2000

export class Checkpoints {
  readonly #logBytes: () => number
  readonly #checkpoint: Effect.Effect<void>
  readonly #stepBytes: number
  readonly #open = Latch.makeUnsafe(true)
  readonly #drained = Latch.makeUnsafe(true)
  #running = 0
  /** The size of the WAL at the last pause, or 0 if the WAL has been emptied since. */
  #pausedAt = 0

  constructor(logBytes: () => number, checkpoint: Effect.Effect<void>, stepBytes: number = pauseBytes) {
    this.#stepBytes = stepBytes
    this.#logBytes = logBytes
    this.#checkpoint = checkpoint
  }

  #isDue(): boolean {
    const bytes = this.#logBytes()
    if (bytes < this.#pausedAt) this.#pausedAt = 0
    if (bytes < this.#pausedAt + this.#stepBytes) return false
    this.#pausedAt = bytes
    return true
  }

  #pause(): Effect.Effect<void> {
    this.#open.closeUnsafe()
    const checkpoint = Effect.timeoutOption(Effect.interruptible(this.#checkpoint), checkpointMsMax)
    return Effect.andThen(Effect.andThen(this.#drained.await, checkpoint), Effect.asVoid(this.#open.open))
  }

  /** Runs a read, after a pause if one is due. The read must have a time limit. */
  around<A, E>(read: Effect.Effect<A, E>): Effect.Effect<A, E> {
    // Don't allow interruption. The process goes on reading even if the caller gives up, so the
    // read must still count as running.
    return Effect.uninterruptible(Effect.suspend(() => {
      if (!this.#open.isOpen()) return Effect.andThen(this.#open.await, this.around(read))
      if (this.#isDue()) return Effect.andThen(this.#pause(), this.around(read))
      if (this.#running++ === 0) this.#drained.closeUnsafe()
      return Effect.ensuring(read, Effect.sync(() => --this.#running === 0 && this.#drained.openUnsafe()))
    }))
  }
}
