/**
 * Leases that a program keeps alive while it needs them.
 *
 * The client computes its own deadline for each lease, and stops relying on the lease then. The
 * deadline counts from just before the renewal was sent, and allows for clock drift. It therefore
 * passes before the lease expires in the cluster.
 */
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import { DeadlineExceeded } from "../../../services/client/ClientErrors.ts"
import * as ErrorIdentity from "../../../services/errors/ErrorIdentity.ts"
import { isTransient } from "../../../services/errors/ErrorTable.ts"
import type * as Durations from "../../../services/options/Durations.ts"
import * as KnownOptions from "../../../services/options/KnownOptions.ts"
import type { ProposeError, ReadError } from "../../../services/RaftClient.ts"
import type { Malformed } from "../../../services/StateMachine.ts"
import * as TestHooks from "../../../services/time/TestHooks.ts"
import { unwatched } from "../../../services/time/WatchedClock.ts"
import { toMs } from "../Arguments.ts"
import type { StoreResult } from "../full-path/Messages.ts"
import { decodeKey, type Key } from "./KeyRange.ts"
import { LeaseId } from "./LeaseId.ts"
import { instant, KeptLease, LeaseRenewals, retriesMax, retryMs } from "./LeaseRenewals.ts"
import { briefly, type Client } from "./ShutdownDeadline.ts"
import { refuseIf, type StoreAccess } from "./StoreAccess.ts"
import * as Arguments from "./StoreArguments.ts"
import { LeaseNotFound, type StoreError } from "./StoreErrors.ts"

/**
 * The lease has ended, or this client could not renew it in time. Its keys are deleted, or will be
 * soon.
 *
 * @category errors
 * @since 0.2.0
 */
export class LeaseLost extends Schema.TaggedError<LeaseLost>()("LeaseLost", {
  lease: LeaseId,
  /** `Ended`: the cluster ended it. `NotRenewed`: no server confirmed the renewal in time. */
  reason: Schema.Literals(["Ended", "NotRenewed"])
}) {
  override get message(): string {
    return this.reason === "Ended"
      ? `lease ${this.lease} has ended, and its keys are deleted: stop the work that needs it, and begin anew`
      : `lease ${this.lease} could not be renewed in time, so its keys may be deleted: stop the work that needs it, and begin anew`
  }
}

ErrorIdentity.share({ LeaseLost })

/**
 * Options of a lease.
 *
 * @category options
 * @since 0.2.0
 */
export interface LeaseOptions {
  /** The time that the lease lasts without a renewal, such as `"10 seconds"`. */
  readonly ttl: Durations.Input
  /** The id of the lease. By default, the store chooses one. */
  readonly id?: number
}

/**
 * A lease as the cluster knows it.
 *
 * @category models
 * @since 0.2.0
 */
export interface LeaseStatus {
  readonly id: number
  readonly ttlMs: number
  /** The time that is left. `undefined` if the server that answered does not lead. */
  readonly remainingMs: number | undefined
}

/**
 * A lease that is renewed while its scope is open.
 *
 * @category models
 * @since 0.2.0
 */
export interface Lease {
  /** Pass it to `put` as `lease`. */
  readonly id: number
  readonly ttlMs: number
  /** Fails when the lease is lost, and never succeeds. */
  readonly lost: Effect.Effect<never, LeaseLost>
  /** Runs `work`, and interrupts it when the lease is lost. */
  readonly whileHeld: <A, E, R>(work: Effect.Effect<A, E, R>) => Effect.Effect<A, E | LeaseLost, R>
  /** Returns the time for which this client can rely on the lease without another renewal. */
  readonly remainingMs: Effect.Effect<number>
  /**
   * Returns true if the latest attempt to renew the lease has failed with `Unauthorized`, for
   * example because this client's token was revoked.
   */
  readonly isRefused: Effect.Effect<boolean>
  /**
   * Returns the time by the leader's wall clock, in milliseconds since 1970, for comparison with
   * the clock of this machine. It may be ahead by the time of a round trip.
   */
  readonly leaderTimeMs: Effect.Effect<number>
}

/**
 * A lease, or its id.
 *
 * @category models
 * @since 0.2.0
 */
export type LeaseRef = number | { readonly id: number }

const toLeaseId = (lease: LeaseRef): number => typeof lease === "number" ? lease : lease.id

/**
 * Grants, renews and ends leases by hand, with one request for each call. `KeyValueClient.lease`
 * does all three automatically.
 *
 * @category models
 * @since 0.2.0
 */
export interface Leases {
  readonly grant: (options: LeaseOptions) => Effect.Effect<LeaseStatus, ProposeError | StoreError | Malformed>
  /** Starts the time to live again. Fails with `LeaseNotFound` if the lease has ended. */
  readonly keepAlive: (lease: LeaseRef) => Effect.Effect<LeaseStatus, ReadError | StoreError | Malformed>
  /** Ends the lease and deletes its keys. `deleted` is the number of those keys. */
  readonly revoke: (
    lease: LeaseRef
  ) => Effect.Effect<{ readonly revision: number; readonly deleted: number }, ProposeError | StoreError | Malformed>
  readonly list: Effect.Effect<ReadonlyArray<LeaseStatus>, ReadError | StoreError | Malformed>
  /** Returns one lease with its keys. */
  readonly get: (
    lease: LeaseRef
  ) => Effect.Effect<LeaseStatus & { readonly keys: ReadonlyArray<Key> }, ReadError | StoreError | Malformed>
}

const leaseProblem = (options: LeaseOptions): string | undefined => {
  const problem = Arguments.flags(options, []) ?? KnownOptions.problem(options, { ttl: true, id: true }, "a lease")
    ?? (options.id === undefined ? undefined : Arguments.lease(options.id))
  return problem ?? ttlProblem(options.ttl)
}

/** Returns the problem with the time to live of a lease, if there is one. */
export const ttlProblem = (ttl: unknown): string | undefined => {
  const ttlMs = Math.ceil(toMs(ttl))
  return Number.isSafeInteger(ttlMs) && ttlMs > 0
    ? undefined
    : "ttl must be a duration above 0, such as \"10 seconds\" or a number of milliseconds"
}

/** Renews one lease. */
const renew = Effect.fnUntraced(function*(store: StoreAccess, lease: number) {
  const clock = yield* Clock.Clock
  // The client's deadline counts from the first attempt, because the answer to a retry may be the
  // answer to an earlier attempt.
  const sentAt = instant(clock)
  for (let retries = 0; retries < retriesMax; retries++) {
    const answer = yield* store.read({ _tag: "KeepAlive", leases: [lease] }, ["KeptAlive", "NotLeading"])
    if (answer._tag === "KeptAlive") {
      const { driftPercent, leases, timeMs } = answer
      const ttlMs = leases[0]?.ttlMs ?? 0
      return ttlMs === 0 ? yield* new LeaseNotFound({ lease }) : { sentAt, ttlMs, driftPercent, timeMs }
    }
    // The answer is `NotLeading`, so wait and ask again. Either the leader has just changed, or it
    // is ending this lease.
    yield* Effect.sleep(retryMs)
  }
  return yield* new DeadlineExceeded({ deadlineMs: retriesMax * retryMs, attempts: [] })
})

/**
 * Returns the leader's wall-clock time.
 */
export const leaderTimeMs = (store: StoreAccess): Effect.Effect<number, ReadError | StoreError | Malformed> =>
  Effect.gen(function*() {
    for (;;) {
      const answer = yield* store.read({ _tag: "KeepAlive", leases: [] }, ["KeptAlive", "NotLeading"])
      if (answer._tag === "KeptAlive") return answer.timeMs ?? (yield* Clock.currentTimeMillis)
      yield* Effect.sleep(retryMs)
    }
  })

const textOrBytes = (key: Uint8Array): Key => decodeKey(key) || key

const grant = Effect.fnUntraced(function*(store: StoreAccess, options: LeaseOptions) {
  yield* refuseIf(leaseProblem(options))
  const id = options.id === undefined ? {} : { lease: options.id }
  return yield* store.write({ _tag: "GrantLease", ttlMs: Math.ceil(toMs(options.ttl)), ...id }, ["Granted"])
})

export const leases = (store: StoreAccess): Leases => ({
  grant: (options) =>
    Effect.map(grant(store, options), ({ lease, ttlMs }) => ({ id: lease, ttlMs, remainingMs: ttlMs })),
  keepAlive: Effect.fnUntraced(function*(given) {
    yield* refuseIf(Arguments.lease(given))
    const lease = toLeaseId(given)
    const { ttlMs } = yield* renew(store, lease)
    return { id: lease, ttlMs, remainingMs: ttlMs }
  }),
  revoke: Effect.fnUntraced(function*(given) {
    yield* refuseIf(Arguments.lease(given))
    const lease = toLeaseId(given)
    const { deleted, revision } = yield* store.write({ _tag: "RevokeLease", lease }, ["Revoked"])
    return { revision, deleted }
  }),
  list: Effect.map(
    store.read({ _tag: "Leases" }, ["Leases"]),
    ({ leases }) => leases.map(({ lease, remainingMs, ttlMs }) => ({ id: lease, ttlMs, remainingMs }))
  ),
  get: Effect.fnUntraced(function*(given) {
    yield* refuseIf(Arguments.lease(given))
    const lease = toLeaseId(given)
    const { leases: [found] } = yield* store.read({ _tag: "Leases", lease }, ["Leases"])
    if (found === undefined) return yield* new LeaseNotFound({ lease })
    const { keys = [], remainingMs, ttlMs } = found
    return { id: lease, ttlMs, remainingMs, keys: keys.map(textOrBytes) }
  })
})

const restingOf = new WeakMap<Lease, (isResting: boolean) => void>()

/**
 * Stops the renewals of a lease while nobody needs it, or starts them again. The cluster ends a
 * lease that rests for longer than its time to live. Returns false, and does nothing, if the lease
 * comes from another implementation of `KeyValueClient`.
 */
export const setResting = (lease: Lease, isResting: boolean): boolean => {
  const set = restingOf.get(lease)
  set?.(isResting)
  return set !== undefined
}

type Granted = Extract<StoreResult, { readonly _tag: "Granted" }>

/**
 * Ends this lease, but not a later one that has the same id. During an outage, it keeps retrying in
 * the background. It can't count on the lease to expire meanwhile, because a new leader starts the
 * time to live again.
 */
const revoke = (store: StoreAccess, { grantRevision, lease }: Granted) =>
  Effect.retry(store.write({ _tag: "RevokeLease", lease, grantRevision }, ["Revoked"]), {
    while: isTransient,
    schedule: Schedule.spaced("1 second")
  })

/**
 * Grants a lease, and revokes it when the scope closes. If the caller is interrupted while the
 * grant is in flight, the lease is revoked as soon as it has been granted.
 */
const acquire = (store: StoreAccess, client: Client, options: LeaseOptions) =>
  Effect.uninterruptibleMask(Effect.fnUntraced(function*(restore) {
    const granting = Fiber.join(yield* Effect.forkDetach(grant(store, options), { startImmediately: true }))
    const end = Effect.flatMap(granting, (granted) => revoke(store, granted)).pipe(
      Effect.ignore,
      Effect.forkDetach({ startImmediately: true }),
      Effect.flatMap((ending) => briefly(client, Fiber.await(ending)))
    )
    const granted = yield* Effect.onInterrupt(restore(granting), () => end)
    yield* Effect.addFinalizer(() => end)
    return granted
  }))

/**
 * Returns a function that grants a lease, renews it while the scope is open, and revokes it when
 * the scope closes. If revoking fails, the lease expires after its time to live. All leases that
 * the returned function has granted are renewed together.
 */
export const scoped = (store: StoreAccess, hooks: TestHooks.TestHooks = TestHooks.none) => {
  const renewals = new LeaseRenewals(store, hooks)
  const open = Effect.fnUntraced(function*(
    options: LeaseOptions
  ): Effect.fn.Return<Lease, ProposeError | ReadError | StoreError | Malformed, Scope.Scope> {
    const clock = yield* Clock.Clock
    const { lease: id } = yield* acquire(store, { lease: open }, options)
    // Renew at once, because the client needs the servers' allowance for clock drift to compute its
    // deadline, and only the answer to a renewal contains it.
    const first = yield* renew(store, id)
    const lost = yield* Deferred.make<never, LeaseLost>()
    const kept = new KeptLease(
      id,
      first,
      (reason) => Deferred.doneUnsafe(lost, Effect.fail(new LeaseLost({ lease: id, reason }))),
      hooks
    )
    yield* Effect.acquireRelease(
      Effect.withFiber(({ context }) => Effect.sync(() => renewals.add(kept, context))),
      () => Effect.sync(() => renewals.remove(kept))
    )
    const lease: Lease = {
      id,
      ttlMs: first.ttlMs,
      lost: Deferred.await(lost),
      whileHeld: (work) => Effect.raceFirst(work, Deferred.await(lost)),
      remainingMs: Effect.sync(() => kept.remainingMs(instant(clock))),
      isRefused: Effect.sync(() => kept.isRefused),
      leaderTimeMs: Effect.sync(() => {
        const now = instant(clock)
        return kept.leaderTimeMs(now) ?? now.wallMs
      })
    }
    restingOf.set(lease, (isResting) => renewals.setResting(kept, isResting))
    return lease
  }, unwatched)
  return open
}
