/**
 * One lease for all locks of a client that have the same time to live, so that a thousand locks
 * cost one renewal.
 *
 * A client's first lease is revoked when its last lock is released, because many programs take only
 * one lock. Later leases *rest* while no lock uses them: they have no keys and are not renewed, but
 * the next lock can reuse them. That lock then costs one request to take and one to release.
 *
 * A *user* of a lease is anything that needs it, such as a held lock or an attempt to get one.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import { setResting } from "../../layers/kv/client/Lease.ts"
import { type Lease, LeaseLost, type Service } from "../../layers/kv/KeyValueClient.ts"
import { monotonicMs } from "../../services/time/MonotonicClock.ts"
import { unwatched } from "../../services/time/WatchedClock.ts"
import { raceFiber } from "./FiberRace.ts"

type GrantError = Effect.Error<ReturnType<Service["lease"]>>

/**
 * A request for a lock can reach the cluster after its caller has given up. The caller therefore
 * writes a *blocking key* that makes the late request fail (see `forbid`). Requests are assumed to
 * be at most this late, so a blocking key can be deleted after this time.
 */
const lateMsMax = 600_000

/** The most outdated blocking keys that one call of `forbid` returns for its caller to delete. */
const formerMax = 10

/**
 * The most `ttl` values for which a client remembers that a lease has ended. The client needs to
 * know that, because its first lease with a `ttl` is revoked after use, and only later ones may
 * rest.
 */
const endedMax = 16

const reasonOf = (exit: Exit.Exit<never, GrantError | LeaseLost>): LeaseLost["reason"] => {
  const error = Option.getOrUndefined(Exit.findErrorOption(exit))
  return error?._tag === "LeaseLost" ? error.reason : "NotRenewed"
}

/** The leases of one client. */
class Leases {
  /** The leases that accept new users, by their time to live. */
  readonly open = new Map<number, SharedLease>()
  readonly #ended = new Set<number>()

  noteEnd(ttlMs: number): void {
    if (this.#ended.size >= endedMax) this.#ended.clear()
    this.#ended.add(ttlMs)
  }

  hasEnded(ttlMs: number): boolean {
    return this.#ended.has(ttlMs)
  }
}

export class SharedLease {
  readonly #store: Service
  readonly #leases: Leases
  readonly #ttlMs: number
  readonly #scope = Scope.makeUnsafe()
  readonly #granted = Deferred.makeUnsafe<Lease, GrantError>()
  readonly #givenUp = Deferred.makeUnsafe<LeaseLost["reason"]>()
  /** The fiber that acquires the lease and keeps it. It ends when the lease is lost or given up. */
  readonly #keeping: Fiber.Fiber<never, GrantError | LeaseLost>
  /** The latest read of the keys that are attached to the lease. Calls of `keys` share it. */
  #keys: { readonly sinceMs: number; readonly read: Deferred.Deferred<ReadonlySet<unknown> | undefined> } | undefined
  /** The keys that block delayed requests (see `Place.remove`), and when each was written. */
  readonly #forbidding: Array<{ readonly key: string; readonly atMs: number }> = []
  /** The wall clock when the lease was asked for. */
  readonly #beganMs: number
  #lease: Lease | undefined
  /** True if the lease can rest while it has no user. */
  #canRest: boolean
  #users = 0
  #numbers = 0

  constructor(store: Service, ttlMs: number, leases: Leases, context: Context.Context<never>) {
    this.#store = store
    this.#leases = leases
    this.#ttlMs = ttlMs
    this.#beganMs = Math.max(0, Math.floor(Context.get(context, Clock.Clock).currentTimeMillisUnsafe()))
    this.#canRest = leases.hasEnded(ttlMs)
    leases.open.set(ttlMs, this)
    const keeping = Scope.provide(store.lease({ ttl: ttlMs }), this.#scope).pipe(
      Effect.tap((lease) => Effect.sync(() => this.#lease = lease)),
      Effect.map((lease) => this.#withGivingUp(lease)),
      Effect.onExit((exit) => Deferred.done(this.#granted, exit)),
      Effect.flatMap(({ lost }) => lost),
      // Once this lease has ended, later locks must request a new one.
      Effect.ensuring(Effect.sync(() => this.#forget()))
    )
    this.#keeping = Effect.runForkWith(context)(keeping)
  }

  #forget(): void {
    if (this.#isOpen) this.#leases.open.delete(this.#ttlMs)
  }

  get #isOpen(): boolean {
    return this.#leases.open.get(this.#ttlMs) === this
  }

  /** Returns the number of locks and attempts that use the lease. */
  get users(): number {
    return this.#users
  }

  /**
   * Reads the keys of the lease. Calls within `maxAgeMs` share one request. The result is
   * `undefined` if no server has answered.
   */
  keys(lease: number, maxAgeMs: number): Effect.Effect<ReadonlySet<unknown> | undefined> {
    return Effect.clockWith((clock) => {
      const nowMs = monotonicMs(clock)
      if (this.#keys === undefined || nowMs - this.#keys.sinceMs >= maxAgeMs) {
        const read = Deferred.makeUnsafe<ReadonlySet<unknown> | undefined>()
        this.#keys = { sinceMs: nowMs, read }
        const found = Effect.match(this.#store.leases.get(lease), {
          onFailure: (error) => error._tag === "LeaseNotFound" ? new Set() : undefined,
          onSuccess: ({ keys }) => new Set<unknown>(keys)
        })
        return Effect.andThen(Effect.forkDetach(Deferred.into(found, read)), Deferred.await(read))
      }
      return Deferred.await(this.#keys.read)
    })
  }

  /**
   * Adds a user of the lease. Returns false instead if the lease has gone unrenewed for so long
   * that it could end soon.
   */
  get enter(): Effect.Effect<boolean> {
    return Effect.flatMap(this.#lease?.remainingMs ?? Effect.succeed(Infinity), (remainingMs) => {
      // Reuse an idle lease only if more than half of its `ttl` is left. A grace period is at most
      // that half, so the new lock doesn't count as lost right away.
      if (this.#users === 0 && remainingMs <= this.#ttlMs / 2) {
        this.#forget()
        return Effect.as(Effect.forkDetach(this.#end), false)
      }
      this.#users++
      if (this.#lease !== undefined) setResting(this.#lease, false)
      return Effect.succeed(true)
    })
  }

  /** Waits until the lease is granted. */
  get granted(): Effect.Effect<Lease, GrantError> {
    return Deferred.await(this.#granted)
  }

  /** Wraps `lease` so that its `lost` also fails when `giveUp` is called. */
  #withGivingUp(lease: Lease): Lease {
    const givenUp = Effect.flatMap(
      Deferred.await(this.#givenUp),
      (reason) => new LeaseLost({ lease: lease.id, reason })
    )
    return { ...lease, lost: Effect.raceFirst(lease.lost, givenUp) }
  }

  /**
   * Runs `effect`. If the lease is lost first, interrupts it and runs the effect that `instead`
   * returns. If `instead` returns `undefined`, `effect` goes on.
   */
  unlessLost<A, E, R, B, E2>(
    effect: Effect.Effect<A, E, R>,
    instead: (reason: LeaseLost["reason"]) => Effect.Effect<B, E2> | undefined
  ): Effect.Effect<A | B, E | E2, R> {
    return raceFiber(effect, this.#keeping, (exit) => instead(reasonOf(exit)))
  }

  /** Calls `observer` when the lease is lost. Returns a function that cancels that. */
  onLoss(observer: (reason: LeaseLost["reason"]) => void): () => void {
    return this.#keeping.addObserver((exit) => observer(reasonOf(exit)))
  }

  /**
   * Returns a new unique id for a user of the lease. The id contains a time as well as the lease's
   * id, because a cluster that is restored from a backup can give out the same lease id again.
   */
  nextId({ id }: Pick<Lease, "id">): string {
    return `${id}-${this.#beganMs.toString(36)}-${++this.#numbers}`
  }

  /**
   * Remembers a key that `Place.remove` has written so that a delayed request for a lock fails.
   * Returns earlier such keys that are older than `lateMsMax`, and so no longer needed, for the
   * caller to delete.
   */
  forbid(key: string, clock: Clock.Clock): ReadonlyArray<string> {
    const nowMs = monotonicMs(clock)
    this.#forbidding.push({ key, atMs: nowMs })
    const former = this.#forbidding.findIndex(({ atMs }) => nowMs - atMs <= lateMsMax)
    return this.#forbidding.splice(0, Math.min(former, formerMax)).map((one) => one.key)
  }

  /**
   * Ends one use of the lease, and deletes that user's keys with `deleteKeys`. If the deletion
   * fails, all users have to give up the lease, so that the keys expire with it. The last user of a
   * lease that can't rest revokes it instead, which also deletes the keys.
   */
  leaveAfter(deleteKeys: Effect.Effect<unknown, unknown>): Effect.Effect<void> {
    return Effect.suspend(() => {
      if (this.#users === 1 && !this.#canRest) return this.#leaveNow()
      const deleted = Effect.catch(deleteKeys, () => this.giveUp("NotRenewed"))
      return Effect.andThen(deleted, Effect.suspend(() => this.#leaveNow()))
    })
  }

  /**
   * Removes one user. After the last one, the lease rests or is revoked. The count and that
   * decision happen in one synchronous step, so that no new user can join in between.
   */
  #leaveNow(): Effect.Effect<void> {
    if (--this.#users > 0) return Effect.void
    const isResting = this.#canRest && this.#isOpen && this.#lease !== undefined && setResting(this.#lease, true)
    if (isResting) return Effect.void
    this.#forget()
    return this.#end
  }

  /**
   * Makes the last user revoke the lease instead of letting it rest. Call this if the lease may
   * have keys that nothing else deletes.
   */
  endWithUsers(): void {
    this.#canRest = false
  }

  /** Ends a use without deleting its keys. They disappear when the last user revokes the lease. */
  readonly leave: Effect.Effect<void> = Effect.suspend(() => {
    this.endWithUsers()
    return this.leaveAfter(Effect.void)
  })

  /** Tells all users that the lease is lost. Later locks get a new lease. */
  giveUp(reason: LeaseLost["reason"]): Effect.Effect<void> {
    return Effect.sync(() => {
      this.#forget()
      Deferred.doneUnsafe(this.#givenUp, Effect.succeed(reason))
    })
  }

  readonly #end: Effect.Effect<void> = Effect.suspend(() => {
    this.#forget()
    this.#leases.noteEnd(this.#ttlMs)
    return Effect.andThen(Fiber.interrupt(this.#keeping), Scope.close(this.#scope, Exit.void))
  })
}

const leasesOf = new WeakMap<Service, Leases>()

/**
 * Adds a user to the client's lease with this time to live, and requests that lease if necessary.
 * Call `leave` or `leaveAfter` on the result when done.
 */
export const enter = (store: Service, ttlMs: number): Effect.Effect<SharedLease> =>
  // A workflow would take a lease's fiber on its own clock for a request of its handler.
  unwatched(Effect.withFiber(({ context }) => {
    const leases = leasesOf.get(store) ?? new Leases()
    leasesOf.set(store, leases)
    const shared = leases.open.get(ttlMs) ?? new SharedLease(store, ttlMs, leases, context)
    return Effect.flatMap(shared.enter, (hasEntered) => hasEntered ? Effect.succeed(shared) : enter(store, ttlMs))
  }))
