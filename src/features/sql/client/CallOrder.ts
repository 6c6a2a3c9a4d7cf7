/** Runs the calls of one transaction one at a time, in the order in which the program made them. */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"

export class CallOrder {
  readonly #places = new Set<Latch.Latch>()
  #ended = 0

  /**
   * The number of calls that have ended, or `undefined` while a call is under way. If this returns
   * the same number twice, the transaction was idle in between.
   */
  get idleAfter(): number | undefined {
    return this.#places.size === 0 ? this.#ended : undefined
  }

  /**
   * Queues a call. `call` starts at once, so that it can prepare its work. It must then wait for
   * `turn`, which completes when all earlier calls have ended.
   */
  run<A, E>(call: (turn: Effect.Effect<void>) => Effect.Effect<A, E>): Effect.Effect<A, E> {
    return Effect.acquireUseRelease(
      Effect.sync(() => {
        const place = Latch.makeUnsafe(this.#places.size === 0)
        this.#places.add(place)
        return place
      }),
      (place) => call(place.await),
      (place) => {
        this.#ended++
        this.#places.delete(place)
        const [next] = this.#places
        return next === undefined ? Effect.void : Effect.asVoid(next.open)
      }
    )
  }
}
