/**
 * Queues the transactions of a program that want the write lock, so that only one at a time asks
 * the leader. The next one asks when the previous one has got the lock. So a thousand waiting
 * transactions cost the leader as much as one.
 */
import * as Effect from "effect/Effect"
import { CallOrder } from "./CallOrder.ts"
import type { SqlFailure } from "./DatabaseError.ts"

/**
 * The tags of errors that mean that the cluster didn't answer before the deadline. They don't
 * depend on a request's statements, so the queued requests would get them too.
 */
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

  /**
   * Runs `ask` after the earlier requests. If an earlier request both began and failed with one of
   * the `outages` while `ask` was queued, `ask` doesn't run. The caller gets that error at once,
   * instead of waiting for another deadline.
   */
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
