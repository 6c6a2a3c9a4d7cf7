/**
 * Locks that one program in the whole cluster holds at a time.
 *
 * A lock belongs to a lease, so it becomes free soon after its holder has died. If a living holder
 * can't renew its lease, its work is interrupted before others can get the lock. Programs get the
 * lock in the order in which they asked for it.
 *
 * @since 0.2.0
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import { refuseIf } from "../../layers/kv/client/StoreAccess.ts"
import { KeyValueClient, type LockLost, type RangeError } from "../../layers/kv/KeyValueClient.ts"
import { acquire as acquireFor, type LockTimeout } from "./Acquisition.ts"
import { type Standing, standingOf } from "./Contender.ts"
import { type Held, whileAcquired, whileHeld, whileHolding } from "./HeldLock.ts"
import * as Request from "./LockOptions.ts"
import { piped } from "./Piped.ts"
import type { RequestError } from "./RequestError.ts"

export { LockLost } from "../../layers/kv/KeyValueClient.ts"
export { LockTimeout } from "./Acquisition.ts"
export type { Contender, Standing } from "./Contender.ts"
export type { Held } from "./HeldLock.ts"
export type { Options, WorkOptions } from "./LockOptions.ts"

/**
 * The errors with which a lock can fail, besides those of the work.
 *
 * **Details**
 *
 * `outcome` is "not-applied" if the work did not begin.
 *
 * @category errors
 * @since 0.2.0
 */
export type LockError = LockTimeout | LockLost | RequestError

/** The name of a lock, or of several that are acquired and released together. */
type Names = string | ReadonlyArray<string>

const acquireKind = (kind: Request.Kind, names: Names, options?: Request.Options) =>
  Effect.flatMap(KeyValueClient.use((store) => Request.ofLocks(store, names, kind, options)), acquireFor)

/**
 * Waits for a lock, and holds it until the scope closes.
 *
 * **When to use**
 *
 * Use if the lock must outlast one function. Unlike `withLock`, this function doesn't interrupt any
 * work when the lock is lost. The caller has to end its work when the returned lock's `lost` fails.
 *
 * **Example** (Holding a lock while a program runs)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { Lock } from "titan-raft"
 *
 * const program = Effect.gen(function*() {
 *   const lock = yield* Lock.acquire("importer")
 *   return yield* Effect.raceFirst(Effect.never, lock.lost)
 * }).pipe(Effect.scoped)
 * ```
 *
 * @category locks
 * @since 0.2.0
 */
export const acquire = (
  name: Names,
  options?: Request.Options
): Effect.Effect<Held, LockError, KeyValueClient | Scope.Scope> => acquireKind("write", name, options)

/**
 * Runs work while this program holds a lock.
 *
 * **Details**
 *
 * The lock is released when the work has ended. If the lock is lost earlier, the work is
 * interrupted, and the call fails with `LockLost`. The interruption comes early enough for the work
 * to end before others can get the lock, unless this process is paused or its event loop is
 * blocked. To be safe in those cases too, write with `lock.store`, or send `lock.token` to the
 * systems that you change.
 *
 * With several names, the program holds all of these locks. Calls that have some names in common
 * can't block each other for ever, whatever order the names have.
 *
 * The work gets one token for all of its locks. If a write with `lock.store` fails with `LockLost`
 * and the outcome "unknown", it was applied before the next holder began, or never.
 *
 * If an operator deletes the lock's key or revokes its lease, the holder learns of it within about
 * a second. If the cluster is restored from a backup, the holder learns of the loss when it next
 * renews its lease. A holder that reaches no server can go on for a whole `ttl`.
 *
 * **Example** (A report that one program at a time writes)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { Lock } from "titan-raft"
 *
 * const report = Lock.withLock("report", (lock) =>
 *   Effect.andThen(Effect.sleep("1 second"), lock.store.put("report", `written with token ${lock.token}`)))
 * ```
 *
 * **Example** (Moving money between two accounts, in a pipe)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { Lock } from "titan-raft"
 *
 * const move = (from: string, to: string) =>
 *   Effect.log(`moves money from ${from} to ${to}`).pipe(Lock.withLock([from, to]))
 * ```
 *
 * @category locks
 * @since 0.2.0
 */
export const withLock: {
  <A, E, R>(
    name: Names,
    work: (lock: Held) => Effect.Effect<A, E, R>,
    options?: Request.WorkOptions
  ): Effect.Effect<A, E | LockError, R | KeyValueClient>
  (
    name: Names,
    options?: Request.WorkOptions
  ): <A, E, R>(work: Effect.Effect<A, E, R>) => Effect.Effect<A, E | LockError, R | KeyValueClient>
  // The first overload is repeated, because `Parameters` and `ReturnType` see only the last one.
  <A, E, R>(
    name: Names,
    work: (lock: Held) => Effect.Effect<A, E, R>,
    options?: Request.WorkOptions
  ): Effect.Effect<A, E | LockError, R | KeyValueClient>
} = piped(1, <A, E, R>(
  name: Names,
  work: (lock: Held) => Effect.Effect<A, E, R>,
  options?: Request.WorkOptions
): Effect.Effect<A, E | LockError, R | KeyValueClient> =>
  whileHolding(options, (others) => acquireKind("write", name, others), work))

/**
 * Runs work while no other program holds the lock with `withLock`. Readers share the lock. Readers
 * that arrive after a waiting writer queue behind it, so that the writer gets its turn.
 *
 * **Example** (Reading several files that a writer replaces together)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { Lock } from "titan-raft"
 *
 * const read = Lock.withReadLock("files", () => Effect.succeed("their content"))
 * const replace = Lock.withLock("files", () => Effect.void)
 * ```
 *
 * @category locks
 * @since 0.2.0
 */
export const withReadLock: typeof withLock = piped(1, <A, E, R>(
  name: Names,
  work: (lock: Held) => Effect.Effect<A, E, R>,
  options?: Request.WorkOptions
): Effect.Effect<A, E | LockError, R | KeyValueClient> =>
  whileHolding(options, (others) => acquireKind("read", name, others), work))

const acquireNow = (name: Names, options?: Omit<Request.Options, "wait">) =>
  Effect.andThen(
    refuseIf(Request.unknownOption(options, { ttl: true, grace: true, label: true }, "tryLock")),
    acquireKind("write", name, { ...options, wait: 0 })
  )

/**
 * Like `withLock`, but returns `Option.none()` at once if others hold the lock.
 *
 * **Example** (Skipping a job that another machine does)
 *
 * ```ts
 * import { Console, Effect, Option } from "effect"
 * import { Lock } from "titan-raft"
 *
 * const job = Effect.flatMap(
 *   Lock.tryLock("backup", () => Effect.succeed("done")),
 *   (done) => Console.log(Option.getOrElse(done, () => "another machine does it"))
 * )
 * ```
 *
 * @category locks
 * @since 0.2.0
 */
export const tryLock: {
  <A, E, R>(
    name: Names,
    work: (lock: Held) => Effect.Effect<A, E, R>,
    options?: Omit<Request.WorkOptions, "wait">
  ): Effect.Effect<Option.Option<A>, E | Exclude<LockError, LockTimeout>, R | KeyValueClient>
  (
    name: Names,
    options?: Omit<Request.WorkOptions, "wait">
  ): <A, E, R>(
    work: Effect.Effect<A, E, R>
  ) => Effect.Effect<Option.Option<A>, E | Exclude<LockError, LockTimeout>, R | KeyValueClient>
  // The first overload is repeated, because `Parameters` and `ReturnType` see only the last one.
  <A, E, R>(
    name: Names,
    work: (lock: Held) => Effect.Effect<A, E, R>,
    options?: Omit<Request.WorkOptions, "wait">
  ): Effect.Effect<Option.Option<A>, E | Exclude<LockError, LockTimeout>, R | KeyValueClient>
} = piped(1, <A, E, R>(
  name: Names,
  work: (lock: Held) => Effect.Effect<A, E, R>,
  options?: Omit<Request.WorkOptions, "wait">
): Effect.Effect<Option.Option<A>, E | Exclude<LockError, LockTimeout>, R | KeyValueClient> =>
  whileAcquired(
    options,
    (others) =>
      acquireNow(name, others).pipe(
        Effect.asSome,
        Effect.catchTag("LockTimeout", () => Effect.succeedNone)
      ),
    (held) =>
      Option.isNone(held)
        ? Effect.succeedNone
        : Effect.asSome(whileHeld(held.value, Effect.suspend(() => work(held.value))))
  ))

/**
 * Returns who holds a lock and who waits for it, in the order of their turns.
 *
 * **Example** (Showing who holds a lock)
 *
 * ```ts
 * import { Console, Effect } from "effect"
 * import { Lock } from "titan-raft"
 *
 * const show = Effect.flatMap(Lock.list("report"), ({ holders }) =>
 *   Console.log(holders.map(({ label }) => label)))
 * ```
 *
 * @category locks
 * @since 0.2.0
 */
export const list = Effect.fnUntraced(function*(
  name: string
): Effect.fn.Return<Standing, RangeError, KeyValueClient> {
  const store = yield* KeyValueClient
  yield* refuseIf(Request.nameProblem(name))
  return yield* standingOf(store, "locks", name)
})
