/**
 * Lets one transaction of a program at a time ask for the turn, in order. The next one asks when
 * that one has got it. So a thousand waiting transactions cost the leader as much as one.
 */
import * as Effect from "effect/Effect"
import { CallOrder } from "./CallOrder.ts"

export class Waiters {
  readonly #order = new CallOrder()
  #failures = 0

  /** After a failure, all who were waiting ask at once, so that their deadlines run together. */
  run<A, E>(ask: Effect.Effect<A, E>): Effect.Effect<A, E> {
    return Effect.suspend(() => {
      const failures = this.#failures
      const counted = Effect.tapError(ask, () => Effect.sync(() => this.#failures++))
      const inOrder = this.#order.run((turn) =>
        Effect.flatMap(turn, () => failures === this.#failures ? Effect.asSome(counted) : Effect.succeedNone)
      )
      return Effect.flatMap(inOrder, (answer) => answer._tag === "Some" ? Effect.succeed(answer.value) : ask)
    })
  }
}
