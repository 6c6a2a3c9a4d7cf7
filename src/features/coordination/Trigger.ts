/**
 * An event that happens at most once, and that callbacks can observe. It is cheaper than a
 * `Deferred` in a race, which would need an extra fiber that waits and is then interrupted.
 */
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"

const source = Symbol("titan/Trigger")

export class Trigger<A, E = never> {
  readonly #observers = new Set<(exit: Exit.Exit<A, E>) => void>()
  #exit: Exit.Exit<A, E> | undefined

  /** Waits for the event. */
  readonly await: Effect.Effect<A, E> = Object.assign(
    Effect.callback<A, E>((resume) => Effect.sync(this.addObserver(resume)), { blockedOn: this }),
    { [source]: this }
  )

  /** Returns the trigger whose `await` is this effect, if there is one. */
  static of<A, E>(effect: Effect.Effect<A, E>): Trigger<A, E> | undefined {
    return Reflect.get(effect, source)
  }

  /**
   * Calls `observer` when the event happens, or at once if it has already happened. Returns a
   * function that removes the observer.
   */
  addObserver(observer: (exit: Exit.Exit<A, E>) => void): () => void {
    if (this.#exit === undefined) this.#observers.add(observer)
    else observer(this.#exit)
    return () => void this.#observers.delete(observer)
  }

  /** Only the first call has an effect. */
  fire(exit: Exit.Exit<A, E>): void {
    if (this.#exit !== undefined) return
    this.#exit = exit
    for (const observer of this.#observers) observer(exit)
    this.#observers.clear()
  }
}
