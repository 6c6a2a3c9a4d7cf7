/**
 * Semaphores that limit how many programs work at the same time.
 *
 * @since 0.2.0
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { refuseIf } from "../../layers/kv/client/StoreAccess.ts"
import { KeyValueClient, type RangeError } from "../../layers/kv/KeyValueClient.ts"
import { prefixOf } from "../../layers/kv/ReservedPrefixes.ts"
import { holdSeat } from "./Acquisition.ts"
import { type SizeMismatch, sizeProblem } from "./AgreedSize.ts"
import { listContenders, type Standing } from "./Contender.ts"
import { type Held, whileHolding } from "./HeldLock.ts"
import { permitsMax } from "./Limits.ts"
import type { LockError } from "./Lock.ts"
import * as Request from "./LockOptions.ts"
import { Seats } from "./Permits.ts"
import { piped } from "./Piped.ts"
import { isHolder } from "./SemaphoreKeys.ts"

export { LockLost } from "../../layers/kv/KeyValueClient.ts"
export { LockTimeout } from "./Acquisition.ts"
export { SizeMismatch } from "./AgreedSize.ts"
export type { Contender, Standing } from "./Contender.ts"
export type { Held } from "./HeldLock.ts"
export type { LockError } from "./Lock.ts"
export type { Options, WorkOptions } from "./LockOptions.ts"

/**
 * The permits of a semaphore. All programs that use it at the same time must give the same
 * `permits`.
 *
 * @category models
 * @since 0.2.0
 */
export interface Permits {
  /** The number of permits that exist. */
  readonly permits: number
  /** The number of permits that the work needs. Default: 1. */
  readonly take?: number
}

/**
 * Waits for permits, and holds them until the scope closes. The caller has to end its work when the
 * result's `lost` fails, which means that the permits are lost.
 *
 * **Example** (One of two seats, for as long as the program runs)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { Semaphore } from "titan-raft"
 *
 * const program = Effect.gen(function*() {
 *   const seat = yield* Semaphore.acquire("seats", { permits: 2 })
 *   return yield* seat.lost
 * }).pipe(Effect.scoped)
 * ```
 *
 * @category semaphores
 * @since 0.2.0
 */
export const acquire = Effect.fnUntraced(function*(
  name: string,
  given: Permits,
  options?: Request.Options
): Effect.fn.Return<Held, LockError | SizeMismatch, KeyValueClient | Scope.Scope> {
  yield* refuseIf(Request.unknownOption(given, { permits: true, take: true }, Request.subjectOf("semaphores", name)))
  const { permits, take = 1 } = given
  yield* refuseIf(
    sizeProblem("permits", permits, permitsMax) ?? sizeProblem("take", take, permitsMax)
      ?? (take > permits ? `take is ${take}, but there are only ${permits} permits` : undefined)
  )
  const request = yield* Request.make(yield* KeyValueClient, "semaphores", name, "write", options)
  const seats = new Seats(request, prefixOf("semaphores", name), permits, take)
  return yield* holdSeat<SizeMismatch>(request, (patience) => patience.isOver ? seats.atOnce : seats.inTurn(patience))
})

/**
 * Runs work while this program has permits of a semaphore. The permits are released when the work
 * has ended. If they are lost earlier, the work is interrupted, and the call fails with `LockLost`,
 * as with `Lock.withLock`.
 *
 * **Details**
 *
 * Programs get their permits in the order in which they asked. One that needs many is not
 * overtaken by others that need few.
 *
 * **Example** (At most three downloads in the whole cluster)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { Semaphore } from "titan-raft"
 *
 * const download = (url: string) =>
 *   Semaphore.withPermits("downloads", { permits: 3 }, () => Effect.promise(() => fetch(url)))
 * ```
 *
 * @category semaphores
 * @since 0.2.0
 */
export const withPermits: {
  <A, E, R>(
    name: string,
    permits: Permits,
    work: (held: Held) => Effect.Effect<A, E, R>,
    options?: Request.WorkOptions
  ): Effect.Effect<A, E | LockError | SizeMismatch, R | KeyValueClient>
  (
    name: string,
    permits: Permits,
    options?: Request.WorkOptions
  ): <A, E, R>(work: Effect.Effect<A, E, R>) => Effect.Effect<A, E | LockError | SizeMismatch, R | KeyValueClient>
  // The first overload is repeated, because `Parameters` and `ReturnType` see only the last one.
  <A, E, R>(
    name: string,
    permits: Permits,
    work: (held: Held) => Effect.Effect<A, E, R>,
    options?: Request.WorkOptions
  ): Effect.Effect<A, E | LockError | SizeMismatch, R | KeyValueClient>
} = piped(2, <A, E, R>(
  name: string,
  permits: Permits,
  work: (held: Held) => Effect.Effect<A, E, R>,
  options?: Request.WorkOptions
): Effect.Effect<A, E | LockError | SizeMismatch, R | KeyValueClient> =>
  whileHolding(options, (others) => acquire(name, permits, others), work))

/**
 * Returns who has permits of a semaphore and who waits for them, in the order of their turns.
 *
 * **Example** (Counting the programs that wait)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { Semaphore } from "titan-raft"
 *
 * const waiting = Effect.map(Semaphore.list("downloads"), ({ waiters }) => waiters.length)
 * ```
 *
 * @category semaphores
 * @since 0.2.0
 */
export const list = Effect.fnUntraced(function*(
  name: string
): Effect.fn.Return<Standing, RangeError, KeyValueClient> {
  const store = yield* KeyValueClient
  yield* refuseIf(Request.nameProblem(name))
  const all = yield* listContenders(store, prefixOf("semaphores", name))
  return { holders: all.filter(isHolder), waiters: all.filter((one) => !isHolder(one)) }
})
