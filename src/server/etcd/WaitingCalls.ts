/**
 * Counts the calls that wait for a lock or an election. A stopping server lets these calls leave
 * the queues of their locks or elections before it closes its connections to the other servers.
 * Otherwise the callers behind them would have to wait until the stopped calls' leases expire.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"

/** The time limit for the calls to leave their queues, which they can't do without a leader. */
const patience = "1 second"

export interface Places {
  /** Runs `waiting`, and counts it as a waiting call until it and its finalizers have ended. */
  readonly hold: <A, E>(waiting: Effect.Effect<A, E>) => Effect.Effect<A, E>
  /** Waits until all counted calls have ended, or for `patience` at most. */
  readonly left: Effect.Effect<void>
}

export const make = (): Places => {
  const isEmpty = Latch.makeUnsafe(true)
  let count = 0
  const end = Effect.sync(() => {
    if (--count === 0) isEmpty.openUnsafe()
  })
  return {
    hold: (waiting) =>
      Effect.suspend(() => {
        count++
        isEmpty.closeUnsafe()
        return Effect.ensuring(waiting, end)
      }),
    left: Effect.ignore(Effect.timeout(isEmpty.await, patience))
  }
}
