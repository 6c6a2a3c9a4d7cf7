/**
 * Leases that delete expired entries from the store.
 *
 * Entries that expire at about the same time share a lease, so that an entry costs one write and
 * not two. Nobody renews these leases. An entry is never deleted before it expires. It is deleted
 * late by at most a quarter of its time to live plus 12 seconds. A change of the leader can delay
 * the deletion further, because the time of every lease then starts again.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { needsNewLease } from "../../layers/kv/client/TransientErrors.ts"
import type { KeyValueClient } from "../../layers/kv/KeyValueClient.ts"
import { bootMs } from "../../services/time/BootClock.ts"

type Store = KeyValueClient["Service"]

type GrantError = Effect.Error<ReturnType<Store["leases"]["grant"]>>

/**
 * The bounds of the *step*. An entry's time to live is rounded up to a multiple of the step, so
 * that entries with similar times can share a lease.
 */
const stepMsMin = 5000
const stepMsMax = 3_600_000

/** The most entries that share one lease, because a single command deletes them all. */
const entriesMax = 10_000

/**
 * The fraction by which a lease may end early because the leader's clock runs fast. It equals the
 * default of `--clock-drift-percent`.
 */
const driftShare = 0.1

/**
 * The longest time to live, in milliseconds: 100 years. Entries with a longer one are never
 * deleted.
 */
const ttlMsMax = 100 * 365 * 86_400_000

/** A lease that new entries may use during the first `stepMs` after it was granted. */
interface Joinable {
  readonly lease: Deferred.Deferred<number, GrantError>
  readonly grantedMs: number
  readonly stepMs: number
  entries: number
}

const chooseStepMs = (ttlMs: number): number =>
  Math.min(stepMsMax, Math.max(stepMsMin, 2 ** Math.floor(Math.log2(ttlMs)) / 16))

const isOpen = ({ grantedMs, stepMs }: Joinable, clock: Clock.Clock): boolean => bootMs(clock) - grantedMs < stepMs

export class ExpiryLeases {
  readonly #store: Store
  /** The most recently granted lease for each time to live, after rounding up to the step. */
  readonly #latest = new Map<number, Joinable>()

  constructor(store: Store) {
    this.#store = store
  }

  /**
   * Returns the options of a put whose key must last for `ttlMs` from now. Without a time to live,
   * or with a very long one, the key has no lease.
   */
  putOptions(ttlMs: number | undefined): Effect.Effect<{ readonly lease?: number }, GrantError> {
    if (ttlMs === undefined || ttlMs > ttlMsMax) return Effect.succeed({})
    return Effect.withFiber(({ context }) => {
      const joined = this.#join(Math.max(1, ttlMs), context)
      joined.entries++
      return Effect.map(Deferred.await(joined.lease), (lease) => ({ lease }))
    })
  }

  /**
   * Runs a write, and retries it with new leases if its lease has ended, as after a revocation. The
   * write must call `putOptions` on each attempt.
   */
  withLeases<A, E extends { readonly _tag: string }>(write: Effect.Effect<A, E>): Effect.Effect<A, E> {
    return Effect.retry(
      Effect.tapError(write, (error) => Effect.sync(() => needsNewLease(error) && this.forget())),
      { while: (error) => needsNewLease(error), times: 3 }
    )
  }

  /**
   * Forgets all leases, so that later entries get new ones. Called when one of them has ended
   * early.
   */
  forget(): void {
    this.#latest.clear()
  }

  /** Returns a lease for a new entry, and grants one if no present lease fits. */
  #join(ttlMs: number, context: Context.Context<never>): Joinable {
    const clock = Context.get(context, Clock.Clock)
    const stepMs = chooseStepMs(ttlMs)
    const lengthMs = Math.ceil(ttlMs / stepMs) * stepMs
    const latest = this.#latest.get(lengthMs)
    if (latest !== undefined && latest.entries < entriesMax && isOpen(latest, clock)) return latest
    for (const [length, earlier] of this.#latest) {
      if (!isOpen(earlier, clock)) this.#latest.delete(length)
    }
    const granted: Joinable = {
      lease: Deferred.makeUnsafe(),
      grantedMs: bootMs(clock),
      stepMs,
      entries: 0
    }
    this.#latest.set(lengthMs, granted)
    // Grant the lease in its own fiber, so that interrupting one caller doesn't affect the others
    // that wait for it.
    Effect.runForkWith(context)(this.#grant(granted, lengthMs))
    return granted
  }

  #grant(granted: Joinable, lengthMs: number): Effect.Effect<void> {
    const ttl = Math.ceil((lengthMs + granted.stepMs) / (1 - driftShare))
    return Effect.map(Effect.exit(this.#store.leases.grant({ ttl })), (exit) => {
      if (Exit.isFailure(exit) && this.#latest.get(lengthMs) === granted) this.#latest.delete(lengthMs)
      Deferred.doneUnsafe(granted.lease, Exit.map(exit, ({ id }) => id))
    })
  }
}
