/**
 * Acquires a lock, a leadership or permits. A program takes a *place* in a queue by writing a key
 * that is attached to its lease. It then waits until that place is the first one. If the place is
 * lost in an outage, the program makes another attempt at the end of the queue.
 */
import * as Clock from "effect/Clock"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import { deadlineOf } from "../../layers/kv/client/ShutdownDeadline.ts"
import { needsNewLease } from "../../layers/kv/client/TransientErrors.ts"
import type { Lease, Service } from "../../layers/kv/KeyValueClient.ts"
import * as ErrorIdentity from "../../services/errors/ErrorIdentity.ts"
import * as ErrorResponse from "../../services/errors/ErrorResponse.ts"
import { isPassing, retrying } from "../../services/retries/Retry.ts"
import { raceFiber } from "./FiberRace.ts"
import { type Held, hold } from "./HeldLock.ts"
import { releaseMsMax } from "./Limits.ts"
import type { Request } from "./LockOptions.ts"
import * as LockSpans from "./LockSpans.ts"
import type { RequestError } from "./RequestError.ts"
import { enter, type SharedLease } from "./SharedLeases.ts"
import { Patience } from "./WaitLimit.ts"
import { awaitDeletion, Place, type View } from "./WaitQueue.ts"

/** The place is no longer in the queue, because its key was deleted or its lease has ended. */
export class PlaceLost extends Data.TaggedError("PlaceLost") {}

/** Runs `effect` to its end in the background, and waits for it for at most `releaseMsMax`. */
export const inBackground = (store: Service, effect: Effect.Effect<void>): Effect.Effect<void> =>
  Effect.withFiber((fiber) => {
    const running = Effect.runForkWith(fiber.context)(effect)
    const { duration, orElse } = deadlineOf(store, releaseMsMax, fiber.getRef(Clock.Clock))
    return raceFiber(Effect.flatMap(Effect.sleep(duration), orElse), running, () => Effect.void)
  })

/** A place in the queue, with the lease that its key is attached to. */
export interface Taken {
  readonly place: Place
  readonly shared: SharedLease
  readonly lease: Lease
  /**
   * The state of the queue when the place was taken. If it has no `token`, the place was refused
   * and its key was not written.
   */
  readonly view: View
}

/** Writes the key of a place. */
export type Join = (place: Place) => Effect.Effect<View, RequestError>

/**
 * Takes a place in the queue and runs `next` with it. The place is given up when the scope closes.
 * Fails with `PlaceLost` if the lease is lost before `next` has ended.
 */
export const take = Effect.fnUntraced(function*<A, E>(
  request: Request,
  patience: Patience,
  join: Join,
  next: (taken: Taken) => Effect.Effect<A, E>
): Effect.fn.Return<A, E | PlaceLost | RequestError, Scope.Scope> {
  let place: Place | undefined
  const shared = yield* Effect.acquireRelease(
    enter(request.store, request.ttlMs),
    (shared) => inBackground(request.store, shared.leaveAfter(Effect.suspend(() => place?.remove ?? Effect.void)))
  )
  const lease = yield* patience.inTime(shared.granted)
  const own = place = new Place(request, shared, lease)
  // If the caller's time to wait is already used up, `join` runs without a time limit, because it
  // can need several requests to find out whether permits are free.
  const joined = (patience.isOver ? join(own) : patience.untilAnswered(join(own))).pipe(
    // If the error shows that the lease has ended, give it up, so that the next attempt gets a new
    // one. The client may not have noticed the end yet, for example if an operator has revoked the
    // lease since its last renewal.
    Effect.tapError((error) => needsNewLease(error) ? shared.giveUp("Ended") : Effect.void)
  )
  return yield* whileLeased(shared, Effect.flatMap(joined, (view) => next({ place: own, shared, lease, view })))
})

/** Fails with `PlaceLost` when the lease is lost. */
export const whileLeased = <A, E, R>(
  shared: SharedLease,
  effect: Effect.Effect<A, E, R>
): Effect.Effect<A, E | PlaceLost, R> => shared.unlessLost(effect, () => Effect.fail(new PlaceLost()))

/**
 * The most attempts that are still made after the caller's time to wait is over. An attempt that
 * has lost its place doesn't show whether the lock is free, so another one has to find out.
 */
const lateAttemptsMax = 5

/**
 * Runs `attempt`, and runs it again if its place is lost or the cluster doesn't answer. Whatever
 * the successful attempt has acquired is released when the caller's scope closes.
 */
export const repeated = Effect.fnUntraced(function*<A, E extends { readonly _tag: string }>(
  { name, waitMs }: Request,
  attempt: (patience: Patience) => Effect.Effect<A, E | PlaceLost | RequestError, Scope.Scope>
): Effect.fn.Return<A, E | PlaceLost | RequestError, Scope.Scope> {
  const patience = new Patience(name, waitMs, yield* Clock.Clock)
  const parent = yield* Effect.scope
  const once = Effect.flatMap(Scope.fork(parent), (scope) =>
    Scope.provide(attempt(patience), scope).pipe(
      Effect.onError((cause) => Scope.close(scope, Exit.failCause(cause)))
    ))
  let lateAttempts = 0
  const canRetry = (error: E | PlaceLost | RequestError): boolean => {
    if (error instanceof PlaceLost || needsNewLease(error)) {
      return !patience.isOver || ++lateAttempts < lateAttemptsMax
    }
    return !patience.isOver && isPassing(error)
  }
  return yield* retrying(
    once,
    canRetry,
    (error) => isPassing(error) && !patience.isOver ? patience.warn(error as RequestError) : Effect.void
  )
})

/**
 * Others held the lock, the leadership or the permits for the whole time that the caller wanted to
 * wait. The work did not begin.
 *
 * @category errors
 * @since 0.2.0
 */
export class LockTimeout extends Schema.TaggedError<LockTimeout>()("LockTimeout", {
  name: Schema.String,
  waitMs: Schema.Finite,
  outcome: Schema.tag("not-applied")
}) {
  override get message(): string {
    const waited = this.waitMs === 0 ? "" : ` after ${this.waitMs} ms`
    return `not applied: others still hold ${JSON.stringify(this.name)}${waited}; try again later, or wait longer`
  }

  [ErrorResponse.symbol]() {
    return ErrorResponse.respondWith(this)
  }
}

ErrorIdentity.share({ LockTimeout })

export const makeTimeout = ({ name, waitMs }: Request): LockTimeout => new LockTimeout({ name, waitMs })

/**
 * A caller whose time is up waits at most this much longer, if there are enough free permits for it
 * and for all programs ahead of it. Those programs only need a moment to leave the queue.
 */
export const transitMsMax = 2000

/** The pause between two reads of the queue during `transitMsMax`, in milliseconds. */
const transitMs = 100

/**
 * Waits until no conflicting place is ahead of this one, and returns this place's fencing token.
 * When the caller's time is up, it normally fails with `LockTimeout`. It waits up to `transitMsMax`
 * longer if `isServed` says that there are enough permits for this place and all ahead of it,
 * because those programs are about to leave the queue.
 */
export const awaitTurn = Effect.fnUntraced(function*<E>(
  { place, view: first }: Taken,
  request: Request,
  patience: Patience,
  isServed: (token: number) => Effect.Effect<boolean, E> = () => Effect.succeed(false)
) {
  for (let view = first;;) {
    if (view.token === undefined) return yield* new PlaceLost()
    if (view.before === undefined) return view.token
    if (patience.isOver && (patience.leftMs < -transitMsMax || !(yield* isServed(view.token)))) {
      return yield* makeTimeout(request)
    }
    yield* patience.during(
      awaitDeletion(request.store, view.before, view.revision + 1),
      patience.isOver ? transitMs : 0
    )
    view = yield* patience.untilAnswered(place.look(view.token))
  }
})

/**
 * Waits until the lease has more than `graceMs` left, which is the case after each renewal. A
 * holder needs that much time to stop its work before the lease ends.
 */
export const untilReliable = Effect.fnUntraced(function*(lease: Lease, graceMs: number) {
  while ((yield* lease.remainingMs) <= graceMs) yield* Effect.sleep(50)
})

/** The key that a holder has, and its fencing token. */
export interface Seat {
  readonly key: string
  readonly token: number
}

/** One way to acquire a lock or permits: `join` takes a place, and `seat` waits for its turn. */
export interface Way<out E> {
  readonly request: Request
  readonly join?: Join
  readonly seat: (taken: Taken) => Effect.Effect<Seat, E | LockTimeout | PlaceLost | RequestError>
}

/**
 * Waits until the place has got the lock or the permits, and until the lease has more than
 * `graceMs` left, which is the time that a holder needs to stop its work.
 */
const awaitSeat = Effect.fnUntraced(function*<E>({ request, seat }: Way<E>, taken: Taken) {
  const { graceMs, name, store } = request
  const { lease, place, shared } = taken
  const { key, token } = yield* seat(taken)
  yield* untilReliable(lease, graceMs)
  return { store, shared, lease, name, key, others: place.others.map((one) => one.key), token, graceMs }
})

const joinQueue: Join = (place) => place.join()

/**
 * Acquires a lock or permits in the way that `wayOf` returns, with retries, and holds them until
 * the scope closes.
 */
export const holdSeat = <E extends { readonly _tag: string }>(
  request: Request,
  wayOf: (patience: Patience) => Way<E>
): Effect.Effect<Held, E | LockTimeout | RequestError, Scope.Scope> => {
  const attempt = (patience: Patience) => {
    const way = wayOf(patience)
    return Effect.flatMap(take(way.request, patience, way.join ?? joinQueue, (taken) => awaitSeat(way, taken)), hold)
  }
  return repeated<Held, E | LockTimeout>(request, attempt).pipe(
    Effect.mapError((error): E | LockTimeout | RequestError =>
      error instanceof PlaceLost ? makeTimeout(request) : error
    ),
    (acquired) => LockSpans.tracing(request, acquired)
  )
}

/** Waits for the lock, and holds it until the scope closes. */
export const acquire = (request: Request): Effect.Effect<Held, LockTimeout | RequestError, Scope.Scope> =>
  holdSeat<never>(request, (patience) =>
    patience.isOver
      ? {
        // The caller can't wait any longer, so take the lock only if it is free.
        request: { ...request, waitMs: 0 },
        seat: ({ place, view: { token } }) =>
          token === undefined ? Effect.fail(makeTimeout(request)) : Effect.succeed({ key: place.key, token })
      }
      : {
        request,
        seat: (taken) => Effect.map(awaitTurn(taken, request, patience), (token) => ({ key: taken.place.key, token }))
      })
