/**
 * Releases the locks that a run of a job (one call of its handler) has left behind. This module
 * waits until the job has ended, because later runs of the job still rely on holding these locks.
 *
 * A lock is *stranded* if the code that holds it awaits a step that never returns, or if a step has
 * acquired it and ended without releasing it. Other locks that were taken in the run's asynchronous
 * context are left alone. Their work may just be slow, or belong to another job that a shared
 * concurrency limiter runs in that context.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"

/** A call of a step, such as `job.step`, or of a wait, such as `job.sleep`. */
export interface Call {
  /** True once its promise is resolved or rejected. */
  readonly isSettled: boolean
}

/** Running code that may get blocked on a call: the holder of a lock or lease, or a step. */
export interface Activity {
  /** The calls that this code has awaited. */
  readonly awaited: Set<Call>
}

export interface Hold extends Activity {
  readonly ended: Latch.Latch
  readonly abort: (reason: Error) => void
  readonly release: () => void
  /**
   * True if the lock is still held after the code that acquired it has ended. That code is a step,
   * or the work under another lock.
   */
  isKept?: boolean
}

const isBlocked = ({ awaited }: Activity): boolean => [...awaited].some(({ isSettled }) => !isSettled)

/**
 * The time between aborting a stranded lock's signal and releasing the lock. It lets the steps of a
 * cancelled job stop first.
 */
const graceMs = 5000

/**
 * The time for which a lock must stay stranded before its signal is aborted. A step's promise
 * settles only after its outcome is stored, so a holder can look blocked just before it goes on.
 */
const settleMs = 1000

export class StrandedLocks {
  readonly #fork: (effect: Effect.Effect<void>) => unknown
  readonly #untilJobEnded: () => Effect.Effect<void>
  readonly #watched = new Set<Hold>()
  /** The steps of this run whose work has not ended. They may rely on the locks. */
  readonly steps = new Set<Activity>()
  /**
   * Opens when the run may have left a lock behind. Only then does this class ask the servers
   * whether the job has ended.
   */
  readonly isLeft: Latch.Latch = Latch.makeUnsafe()
  #changed: Latch.Latch | undefined

  constructor(fork: (effect: Effect.Effect<void>) => unknown, untilJobEnded: () => Effect.Effect<void>) {
    this.#fork = fork
    this.#untilJobEnded = untilJobEnded
  }

  /**
   * Watches a lock until its holder releases it. If the job ends and the lock is stranded, this
   * class releases the lock itself.
   */
  watch(hold: Hold): void {
    if (this.#watched.has(hold)) return
    this.#watched.add(hold)
    const watching = Effect.raceFirst(hold.ended.await, this.#releaseAtEnd(hold))
    this.#fork(Effect.ensuring(watching, Effect.sync(() => this.#watched.delete(hold))))
  }

  /**
   * Wakes the checks for stranded locks. Call it when a step or the work under a lock has ended, or
   * has begun to await a call.
   */
  noteChange(): void {
    const changed = this.#changed
    this.#changed = undefined
    changed?.openUnsafe()
  }

  #isStranded(hold: Hold): boolean {
    return (hold.isKept === true || isBlocked(hold)) && [...this.steps].every(isBlocked)
  }

  /** Waits until a lock is stranded, and still is after `ms`. */
  #untilStranded(hold: Hold, ms: number): Effect.Effect<void> {
    return Effect.gen({ self: this }, function*() {
      do {
        while (!this.#isStranded(hold)) yield* (this.#changed ??= Latch.makeUnsafe()).await
        yield* Effect.sleep(ms)
      } while (!this.#isStranded(hold))
    })
  }

  #releaseAtEnd(hold: Hold): Effect.Effect<void> {
    return Effect.gen({ self: this }, function*() {
      yield* this.isLeft.await
      yield* this.#untilJobEnded()
      yield* this.#untilStranded(hold, settleMs)
      hold.abort(new DOMException("the job that holds this lock or lease has ended; stop the work", "AbortError"))
      yield* this.#untilStranded(hold, graceMs)
      hold.release()
    })
  }
}

/**
 * An internal error that fails the effect which holds a stranded lock. That failure releases the
 * lock, although the user's callback under the lock has not returned.
 */
export class Stranded {
  /**
   * Waits for the work under the lock, and then rejects with its error or with the abort reason.
   * The caller of the lock gets this promise, which stays pending if the work never ends.
   */
  readonly outcome: () => Promise<never>

  constructor(outcome: () => Promise<never>) {
    this.outcome = outcome
  }
}
