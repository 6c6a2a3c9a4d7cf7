/**
 * A lock that is held, with everything that its holder needs to stop in time.
 *
 * Others can get the lock once the holder's lease expires, so the holder's work must have stopped
 * by then. If the lease can't be renewed, the holder is therefore told of the loss some time before
 * the expiry. That time is the *grace period*.
 */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import { refuseIf } from "../../layers/kv/client/StoreAccess.ts"
import * as Txn from "../../layers/kv/client/Txn.ts"
import { type Lease, type LeaseLost, LockLost, type Service } from "../../layers/kv/KeyValueClient.ts"
import { untilAnswered } from "../../services/retries/Retry.ts"
import type { Malformed } from "../../services/StateMachine.ts"
import * as TestHooks from "../../services/time/TestHooks.ts"
import { unwatched } from "../../services/time/WatchedClock.ts"
import * as FencedStore from "./FencedStore.ts"
import { awaitUnless } from "./FiberRace.ts"
import { finishWithin, finishWithinProblem, unlessRequested } from "./GracefulStop.ts"
import { lookMs, untilLeft } from "./LeaseEnd.ts"
import type { Options, WorkOptions } from "./LockOptions.ts"
import * as LockSpans from "./LockSpans.ts"
import type { SharedLease } from "./SharedLeases.ts"
import { Trigger } from "./Trigger.ts"
import { awaitDeletion } from "./WaitQueue.ts"

/**
 * A lock, a leadership or a permit that this program holds.
 *
 * @category models
 * @since 0.2.0
 */
export interface Held {
  readonly name: string
  /**
   * The fencing token. It rises with every holder, so a system that remembers the highest one can
   * refuse earlier holders.
   */
  readonly token: number
  /** The holder's key in the store. If it holds several locks at once, this is the first one's. */
  readonly key: string
  /** A condition for transactions that is true while the lock is held. */
  readonly isHeld: Txn.Condition
  /**
   * The key-value store, with writes that check that the lock is held. Once the lock is lost, they
   * fail with `LockLost` and are not applied. If the lease ends before the cluster has answered a
   * write, the error's `outcome` is "unknown". A transaction has room for 127 operations, because
   * the check takes one.
   */
  readonly store: Service
  /** Fails when the work must end, and never succeeds. */
  readonly lost: Effect.Effect<never, LockLost>
  /**
   * Returns the time in milliseconds until others may hold the lock, unless the lease is renewed
   * before.
   */
  readonly remainingMs: Effect.Effect<number>
}

/**
 * The holder watches its key to notice a deletion, but only after this delay. A lock that is
 * released sooner costs a timer and no watch.
 */
const watchAfterMs = 500

/**
 * The most locks on one lease that each get their own watch. A watch costs about a millisecond of
 * processor time to start. With more locks, one request per second checks the keys of all of them.
 */
const watchesMax = 16

export interface HoldOptions {
  readonly store: Service
  readonly shared?: SharedLease
  readonly lease: Lease
  readonly name: string
  readonly key: string
  /** The keys of further locks that are held with this one. */
  readonly others?: ReadonlyArray<string>
  readonly token: number
  readonly graceMs: number
}

/**
 * Waits until the lock's key may have been deleted since revision `from`. This can be a false
 * alarm, so the caller must read the key.
 */
const untilSuspicious = Effect.fnUntraced(function*({ key, lease, shared, store }: HoldOptions, from: number) {
  const keys = Effect.suspend(() => shared?.keys(lease.id, lookMs) ?? Effect.undefined)
  const hasManyUsers = () => (shared?.users ?? 0) > watchesMax
  while (hasManyUsers()) {
    yield* TestHooks.of(store).pausePolling(lookMs)
    if ((yield* keys)?.has(key) === false) return
  }
  yield* awaitDeletion(store, key, from)
})

/** Ends when somebody has deleted the key. */
const untilDeleted = Effect.fnUntraced(function*(options: HoldOptions) {
  const { key, store, token } = options
  for (let from = token + 1;;) {
    yield* untilSuspicious(options, from)
    const { items: [found], revision } = yield* untilAnswered(store.range({ key }))
    if (found?.createRevision !== token) return "Deleted" as const
    from = revision + 1
  }
})

/** Ends when a key is deleted, or when the lease has only the grace period left. */
const untilLost = Effect.fnUntraced(function*(options: HoldOptions, keys: ReadonlyArray<string>) {
  const { graceMs, lease, store } = options
  const quietMs = Math.min(watchAfterMs, Math.floor((yield* lease.remainingMs) - graceMs))
  if (quietMs > 0) yield* Effect.sleep(quietMs)
  // If the watch of a key fails, only the lease decides when the lock is lost. A closed client ends
  // the watch with an interruption, which would otherwise end the whole race and leave the work
  // unguarded.
  const deleted = keys.map((one) => Effect.catchCause(untilDeleted({ ...options, key: one }), () => Effect.never))
  const onlyGraceLeft = Effect.as(untilLeft(store, lease.remainingMs, graceMs), "NotRenewed" as const)
  return yield* Effect.raceAllFirst([onlyGraceLeft, ...deleted])
})

/** Calls `observer` when the lease is lost. Returns a function that cancels that. */
const onLeaseLoss = (
  { lease, shared }: HoldOptions,
  context: Context.Context<never>,
  observer: (reason: LeaseLost["reason"]) => void
): () => void => {
  if (shared !== undefined) return shared.onLoss(observer)
  const waiting = Effect.runForkWith(context)(Effect.map(Effect.flip(lease.lost), ({ reason }) => observer(reason)))
  return () => waiting.interruptUnsafe()
}

/** Builds the `Held` for an acquired lock, and detects its loss until the scope closes. */
export const hold = Effect.fnUntraced(function*(options: HoldOptions): Effect.fn.Return<Held, never, Scope.Scope> {
  const { key, lease, name, store, token } = options
  const keys = [key, ...options.others ?? []]
  const isHeld = Txn.every(...keys.map((one) => Txn.createRevision(one).is(token)))
  const lost = new Trigger<never, LockLost>()
  let isDeleted = false
  const fail: FencedStore.Fence["fail"] = (outcome, isMissing) =>
    Effect.flatMap(lease.isRefused, (isRefused) => {
      const reason = isMissing ?? isDeleted ? "Deleted" : "NotRenewed"
      const refused = reason === "NotRenewed" && isRefused ? { isRefused: true } : {}
      return new LockLost({ name, token, reason, ...refused, outcome })
    })
  const context = yield* Effect.context<Scope.Scope>()
  const scope = Context.get(context, Scope.Scope)
  let isAnnounced = false
  const announce = (reason: "Deleted" | "NotRenewed"): void => {
    if (isAnnounced) return
    isAnnounced = true
    isDeleted = reason === "Deleted"
    Effect.runForkWith(context)(fail("unknown")).addObserver((exit) => lost.fire(exit))
  }
  // Fork from the plain clock, or a workflow would take the guard for a request of its handler.
  const guard = yield* unwatched(Effect.forkIn(Effect.map(untilLost(options, keys), announce), scope))
  // Stop watching for a loss once the lock is lost.
  lost.addObserver(() => guard.interruptUnsafe())
  yield* Effect.acquireRelease(
    Effect.sync(() => onLeaseLoss(options, context, (reason) => announce(reason === "Ended" ? "Deleted" : reason))),
    (stopObserving) =>
      Effect.sync(() => {
        stopObserving()
        // The lease may be notifying its observers right now, and may still call the removed one.
        // These flags keep that call from announcing a loss after the lock was released.
        isAnnounced = true
        isDeleted = true
      })
  )
  const { holding } = TestHooks.of(store)
  if (holding !== undefined) yield* holding({ key, name, ttlMs: lease.ttlMs })
  const remainingMs = Effect.suspend(() => isDeleted ? Effect.succeed(0) : lease.remainingMs)
  return {
    name,
    token,
    key,
    isHeld,
    store: FencedStore.make(store, { isHeld, remainingMs, fail }),
    lost: lost.await,
    remainingMs
  }
})

/** Warns if the work goes on although others may hold the lock by now. */
const warnIfLate = Effect.fnUntraced(function*({ name, remainingMs, store }: Held) {
  // If the lock's key was deleted, the remaining time drops to 0 without a grace period. Give the
  // work a moment to end before warning.
  if ((yield* remainingMs) === 0) yield* Effect.sleep(lookMs)
  yield* untilLeft(store, remainingMs, 0)
  yield* Effect.logWarning(
    `the work under ${
      JSON.stringify(name)
    } is still running, although others may hold it by now: make it end sooner when it is interrupted, or allow a longer grace period`
  )
})

/**
 * Runs the work, and interrupts it when the lock is lost. Returns only when the work has ended, so
 * that the lock is not released before.
 */
export const whileHeld = <A, E, R>(held: Held, work: Effect.Effect<A, E, R>): Effect.Effect<A, E | LockLost, R> =>
  Effect.uninterruptibleMask((restore) => supervise(held, work, restore))

type Restore = <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R>

const supervise = Effect.fnUntraced(function*<A, E, R>(held: Held, work: Effect.Effect<A, E, R>, restore: Restore) {
  const working = yield* Effect.forkChild(restore(LockSpans.under(held, work)), { startImmediately: true })
  const first: Effect.Effect<LockLost | void> = working.pollUnsafe() === undefined
    ? Effect.catch(awaitUnless(working, held.lost), Effect.succeed)
    : Effect.void
  const loss = yield* restore(first).pipe(
    Effect.onInterrupt(() => Fiber.interrupt(working))
  )
  if (!(loss instanceof LockLost)) {
    const result = yield* Fiber.join(working)
    if ((yield* held.remainingMs) > 0) return result
    // The work has ended, but only after the lease ran out, so report the lock as lost. This
    // happens if the work blocks the event loop, because nothing can interrupt it then.
    return yield* new LockLost({ name: held.name, token: held.token, reason: "NotRenewed", outcome: "unknown" })
  }
  const late = yield* Effect.forkChild(warnIfLate(held))
  yield* Fiber.interrupt(working)
  yield* Fiber.interrupt(late)
  const exit = yield* Fiber.await(working)
  const isLate = (yield* held.remainingMs) === 0
  // If the work ended by itself before the interruption took effect, and the lease has not run out,
  // return the work's result. Otherwise fail with `LockLost`.
  return isLate || (Exit.isFailure(exit) && Cause.hasInterruptsOnly(exit.cause)) ? yield* loss : yield* exit
})

/**
 * Calls `acquire`, passes the result to `use`, and then releases what was acquired. `acquire` gets
 * all options except `finishWithin`. An interruption stops `acquire` at once, but lets `use` go on
 * for up to `finishWithin`.
 */
export const whileAcquired = <H, A, E, R, E2, R2>(
  options: WorkOptions | undefined,
  acquire: (options: Options | undefined) => Effect.Effect<H, E2, R2 | Scope.Scope>,
  use: (acquired: H) => Effect.Effect<A, E, R>
): Effect.Effect<A, E | E2 | Malformed, R | Exclude<R2, Scope.Scope>> => {
  const [duration, others] = splitFinishWithin(options)
  const whole = finishWithin(
    duration,
    (requested) =>
      Effect.scopedWith((scope) =>
        Effect.flatMap(unlessRequested(requested, Scope.provide(acquire(others), scope)), use)
      )
  )
  return Effect.andThen(refuseIf(finishWithinProblem(duration)), whole)
}

/**
 * Separates `finishWithin` from the other options. A value that isn't an object is passed on
 * unchanged, so that the later validation of the options rejects it.
 */
const splitFinishWithin = (
  options: WorkOptions | undefined
): readonly [WorkOptions["finishWithin"], Options | undefined] => {
  if (typeof options !== "object" || options === null) return [undefined, options]
  const { finishWithin: duration, ...others } = options
  return [duration, others]
}

/** Runs the work under a lock, and releases the lock afterwards. */
export const whileHolding = <A, E, R, E2, R2>(
  options: WorkOptions | undefined,
  acquire: (options: Options | undefined) => Effect.Effect<Held, E2, R2 | Scope.Scope>,
  work: (held: Held) => Effect.Effect<A, E, R>
): Effect.Effect<A, E | E2 | LockLost | Malformed, R | Exclude<R2, Scope.Scope>> =>
  whileAcquired(options, acquire, (held) => whileHeld(held, Effect.suspend(() => work(held))))
