/**
 * Counts the time of leases at the leader, answers keep-alives, and ends leases whose time is over.
 * The log contains only the beginning and the end of a lease.
 *
 * ## Why a client's deadline passes before the cluster ends its lease
 *
 * A client that grants or renews a lease considers it valid for `TTL × (1 − drift)`, counted from
 * its *first attempt* to send the request. `drift` is the most by which the rates of two clocks may
 * differ. If the request succeeds, no leader proposes `RevokeLease` until that leader has counted a
 * full TTL from some moment after the first attempt. There are three cases:
 *
 * 1. *The leader that answers* counts from the arrival of the request, or from the time at which it
 *    applies `GrantLease`. Once it has proposed `RevokeLease`, it no longer renews the lease.
 * 2. *Earlier leaders* may have proposed `RevokeLease` before. A leader answers only after it has
 *    applied an entry of its own term. By then, such a `RevokeLease` either is applied, so the
 *    answer is that the lease has ended, or can never be committed.
 * 3. *Later leaders* count the full TTL from the beginning of their leadership. The answer waits
 *    until a majority has acknowledged heartbeats that were sent after the request arrived. A later
 *    leader needs the vote of a server of that majority, which can give it only after its
 *    acknowledgement. So the later leadership begins after the request arrived.
 *
 * Even with the largest drift, a full TTL on the leader's clock lasts longer than the client's
 * shortened TTL, which also began earlier. The client counts from its first attempt because a retry
 * may get the stored answer to an earlier attempt.
 *
 * Clocks are monotonic. A leader that was paused ends leases late, never early.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { LogIndex } from "../../../domain/Entry.ts"
import type { Leader, ReadContext } from "../../../services/StateMachine.ts"
import * as TestHooks from "../../../services/time/TestHooks.ts"
import type { GrantTable, LeaseClock } from "../store/Replica.ts"
import { LeaseTerm } from "./LeaseTerm.ts"

export interface LeaseKeeper extends LeaseClock {
  /** Ends leases while this server leads. See `StateMachine.whileLeading`. */
  readonly whileLeading: (leader: Leader) => Effect.Effect<never>
}

/**
 * Makes the keeper. `revocation` returns the encoded command that ends a lease. That command names
 * the revision at which the lease was granted, so that it can't end a later lease with the same id,
 * which a client may have granted after revoking the first.
 */
export const make = (
  leases: GrantTable,
  revocation: (lease: number, grantRevision: LogIndex) => Uint8Array
): LeaseKeeper => {
  let current: LeaseTerm | undefined
  let clock: Clock.Clock | undefined
  let clusterId: string | undefined
  const whileLeading = (leader: Leader) =>
    Effect.flatMap(Effect.all([Clock.Clock, TestHooks.Current]), ([ownClock, hooks]) => {
      const term = new LeaseTerm(leases, revocation, leader)
      clock = ownClock
      clusterId = leader.clusterId
      current = term
      const withdraw = hooks.leading((lease) => term.suspend(lease))
      return Effect.ensuring(
        term.run,
        Effect.sync(() => {
          withdraw()
          term.close()
          if (current === term) current = undefined
        })
      )
    })
  const keepAlive = (
    asked: ReadonlyArray<number>,
    read: ReadContext | undefined
  ): ReturnType<LeaseClock["keepAlive"]> => {
    // Renew only if a quorum has confirmed this server's leadership for this read. Otherwise
    // another server may already lead, and would not learn of the renewal.
    if (current === undefined || read === undefined || !read.isConfirmed) return { _tag: "NotLeading" }
    const term = current
    const renewed = asked.flatMap((lease) => {
      const ttlMs = term.renew(lease, read.arrivedMs)
      return ttlMs === undefined ? [] : { lease, ttlMs }
    })
    // A lease is missing from `renewed` if its revocation is proposed but not yet applied. The
    // lease can't be reported as ended, because it still has its keys, and the revocation may never
    // commit. So answer `NotLeading`, after which every client asks again. Waiting for the
    // revocation here would hold up the other reads of the batch.
    if (renewed.length < asked.length) return { _tag: "NotLeading" }
    // Never report a negative time, so that a wall clock set to before 1970 can't stop the server.
    const time = clock === undefined ? {} : { timeMs: Math.max(0, clock.currentTimeMillisUnsafe()) }
    return { _tag: "KeptAlive", leases: renewed, driftPercent: term.driftPercent, ...time }
  }
  return { whileLeading, clusterId: () => clusterId, keepAlive, remainingMs: (lease) => current?.remainingMs(lease) }
}
