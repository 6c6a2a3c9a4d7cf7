/**
 * Lets one transaction of a program at a time ask for the turn, in order. The next one asks when
 * that one has got it. So a thousand waiting transactions cost the leader as much as one.
 */
import * as Effect from "effect/Effect"
import { CallOrder } from "./CallOrder.ts"
import type { SqlFailure } from "./DatabaseError.ts"

/** The errors with which a request ends at its deadline, whichever statements it has. */
const outages: ReadonlySet<string> = new Set([
  "NoLeader",
  "DeadlineExceeded",
  "Overloaded",
  "DiskFull",
  "OutcomeUnknown"
])

export class TransactionQueue {
  readonly #order = new CallOrder()
  #asked = 0
  #outage: { readonly asked: number; readonly error: SqlFailure } | undefined

  /** A transaction that has waited through a whole request without an answer shares its error. */
  run<A>(ask: Effect.Effect<A, SqlFailure>): Effect.Effect<A, SqlFailure> {
    return this.#order.run((turn) => {
      const before = this.#asked
      return Effect.andThen(turn, () => {
        if (this.#outage !== undefined && this.#outage.asked > before) return Effect.fail(this.#outage.error)
        const asked = ++this.#asked
        return Effect.tapError(
          ask,
          (error) => Effect.sync(() => outages.has(error._tag) && (this.#outage = { asked, error }))
        )
      })
    })
  }
}
