/** Locks, elections, semaphores, barriers and counters for programs without Effect. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as Barrier from "../features/coordination/Barrier.ts"
import type { Contender, Standing } from "../features/coordination/Contender.ts"
import * as Counter from "../features/coordination/Counter.ts"
import * as Election from "../features/coordination/Election.ts"
import { finishWithin, unlessRequested } from "../features/coordination/GracefulStop.ts"
import type { Held } from "../features/coordination/HeldLock.ts"
import * as Lock from "../features/coordination/Lock.ts"
import type { Options } from "../features/coordination/LockOptions.ts"
import * as Semaphore from "../features/coordination/Semaphore.ts"
import { shown } from "../layers/kv/Arguments.ts"
import { refuseIf } from "../layers/kv/client/StoreAccess.ts"
import type * as Txn from "../layers/kv/client/Txn.ts"
import { KeyValueClient, type Service } from "../layers/kv/KeyValueClient.ts"
import { Closed, withStatus } from "./Errors.ts"
import * as JobLocks from "./JobLocks.ts"
import {
  type Abortable,
  type Ending,
  onlySignal,
  type Promises,
  streamWithOnlySignal,
  timeLimitReached
} from "./Runner.ts"
import * as Store from "./Store.ts"

/**
 * A lock, a leadership or permits that this program holds.
 *
 * **Gotchas**
 *
 * A promise can't be interrupted. The work has to stop by itself when `signal` aborts: pass it on
 * to `fetch`, for example, and check `signal.aborted` in loops. Work that goes on can overlap with
 * the work of the next holder. `store` then refuses its writes.
 *
 * @category models
 * @since 0.2.0
 */
export interface HeldLock {
  readonly name: string
  /**
   * The fencing token. It rises with every holder, so a system that remembers the highest one can
   * refuse earlier holders.
   */
  readonly token: number
  /**
   * The key in the store that belongs to this holder. If several locks are held together, it is the
   * key for the first lock.
   */
  readonly key: string
  /** A condition for transactions that is true while the lock is held. */
  readonly isHeld: Txn.Condition
  /**
   * Aborts when the work must end. If the lock's lease can't be renewed, the abort comes the time
   * `grace` (an option of the lock) before others can get the lock. The reason is a `LockLost`, a
   * `Closed` if this client is closed, or the reason of the caller's own signal.
   */
  readonly signal: AbortSignal
  /** Returns the milliseconds until others may get the lock if its lease is not renewed again. */
  readonly remainingMs: () => number
  /**
   * The key-value store. Its writes fail with `LockLost`, and are not applied, once the lock is
   * lost. If the lease ends before the cluster has answered a write, `outcome` is "unknown".
   */
  readonly store: Store.PromiseStore
}

/**
 * A lock that this program holds until it releases it.
 *
 * @category models
 * @since 0.2.0
 */
export interface AcquiredLock extends HeldLock, AsyncDisposable {
  /** Releases the lock. Never rejects, also if the lock was lost before. */
  readonly release: () => Promise<void>
}

/**
 * Options of work under a lock. `signal` ends the wait for the lock, or aborts the work.
 *
 * @category options
 * @since 0.2.0
 */
export type WorkOptions = Options & Abortable

/** Work that can return a promise or a value. */
type Work<A> = (lock: HeldLock) => Promise<A> | A

/**
 * Locks, elections, semaphores, barriers and counters, with promises.
 *
 * @category models
 * @since 0.2.0
 */
export interface PromiseLocks {
  /**
   * Waits for a lock, and runs `work` while holding it. With several names, it holds all of these
   * locks. Callers that list the same names in another order cause no deadlock.
   */
  readonly lock: <A>(name: string | ReadonlyArray<string>, work: Work<A>, options?: WorkOptions) => Promise<A>
  /**
   * Waits for a lock, and holds it until `release`. For programs that can't put their work into one
   * function. When the lock's `signal` aborts, end the work and then call `release`. Others may
   * soon get the lock even if you don't release it.
   * `await using lock = await titan.acquire("report")` releases the lock at the end of the block.
   */
  readonly acquire: (name: string | ReadonlyArray<string>, options?: WorkOptions) => Promise<AcquiredLock>
  /** Runs the work only if nobody else holds the lock. `hasRun` says whether it ran. */
  readonly tryLock: <A>(
    name: string | ReadonlyArray<string>,
    work: Work<A>,
    options?: Omit<WorkOptions, "wait">
  ) => Promise<{ readonly hasRun: true; readonly result: A } | { readonly hasRun: false }>
  /** Runs work together with other readers, while nobody holds the lock with `lock`. */
  readonly readLock: <A>(name: string | ReadonlyArray<string>, work: Work<A>, options?: WorkOptions) => Promise<A>
  /** Returns who holds a lock and who waits for it. */
  readonly lockStatus: (name: string, options?: Abortable) => Promise<Standing>
  /**
   * Runs work on one of the programs that call this with the same name. Another program takes over
   * if the work ends or its program dies. After a loss of the leadership, this program enters the
   * election again. The `signal` of the work aborts as soon as `close` is called, and the work then
   * has the time `finishWithin`, an option of `close`, to end.
   */
  readonly elect: <A>(name: string, work: Work<A>, options?: WorkOptions) => Promise<A>
  /** Returns the present leader. */
  readonly leader: (name: string, options?: Abortable) => Promise<Contender | undefined>
  /** Delivers the present leader and each new one, and `undefined` while nobody leads. */
  readonly leaders: (name: string, options?: Abortable) => AsyncIterableIterator<Contender | undefined>
  /**
   * Waits for permits of a semaphore that all programs share, and runs work while it holds them. A
   * number as `permits`, such as `3`, is short for `{ permits: 3 }`.
   */
  readonly semaphore: <A>(
    name: string,
    permits: number | Semaphore.Permits,
    work: Work<A>,
    options?: WorkOptions
  ) => Promise<A>
  /** Returns who has permits of a semaphore and who waits for them. */
  readonly semaphoreStatus: (name: string, options?: Abortable) => Promise<Standing>
  /** Waits until `parties` programs have called this with the same name. */
  readonly barrier: (name: string, parties: number, options?: Omit<WorkOptions, "grace">) => Promise<void>
  /** Returns a number that is higher than all that were returned before. */
  readonly nextId: (name: string, options?: Abortable) => Promise<number>
  /** Like `nextId`, but returns `count` numbers at once. */
  readonly nextIds: (name: string, count: number, options?: Abortable) => Promise<Counter.Block>
}

/** Returns a function that gives an effect `store` as its `KeyValueClient`. */
export const on = (store: Service) => <A, E>(effect: Effect.Effect<A, E, KeyValueClient>): Effect.Effect<A, E> =>
  Effect.provideService(effect, KeyValueClient, store)

/** Like `on`, but fails if `work` is not a function, before the program waits for the lock. */
const withWork = (store: Service, work: unknown) => <A, E>(effect: Effect.Effect<A, E, KeyValueClient>) => {
  const problem = `the work must be a function, and precede the options, but is ${shown(work)}`
  return Effect.andThen(refuseIf(typeof work === "function" ? undefined : problem), on(store)(effect))
}

/** Returns the `LockLost` error if the lock is already lost, and otherwise nothing. */
const awaitLoss = ({ lost }: Held) => Effect.raceFirst(Effect.flip(lost), Effect.void)

/**
 * Runs `work` under the lock `held`. If the returned effect is interrupted, it aborts the work's
 * signal, and waits for the work to end.
 */
export const running = <A>(
  held: Held,
  work: Work<A>,
  promises: Promises,
  signal: AbortSignal
): Effect.Effect<A, unknown> =>
  Effect.contextWith((context) => {
    const controller = new AbortController()
    const { isHeld, key, name, remainingMs, store, token } = held
    const fenced: Store.Requests = {
      run: (ask, options) => promises.run((_, others) => ask(store, others), options),
      iterate: (ask, options) => promises.iterate((_, others) => ask(store, others), options),
      follow: (ask, options) => promises.follow((_, others, from) => ask(store, others, from), options),
      hold: promises.hold
    }
    const lock: HeldLock = {
      name,
      token,
      key,
      isHeld,
      signal: controller.signal,
      remainingMs: () => Effect.runSyncWith(context)(remainingMs),
      store: Store.make(fenced)
    }
    const ending = Effect.map(awaitLoss(held), (loss): Ending => {
      if (loss !== undefined) return { reason: withStatus(loss), isPatient: true }
      return signal.aborted
        ? { reason: signal.reason, isPatient: true }
        : { reason: timeLimitReached(), isPatient: false }
    })
    return promises.untilSettled(() => JobLocks.holding(() => work(lock), controller), controller, ending)
  })

/**
 * Wraps the work of an elected leader, so that its signal aborts as soon as the client begins to
 * close. Such work usually runs until it is told to stop. The program keeps the leadership, and can
 * write to the lock's `store`, until the work has ended.
 */
const stoppingWith = <A>(stopping: AbortSignal, work: Work<A>): Work<A> => async (lock) => {
  try {
    return await work({ ...lock, signal: AbortSignal.any([lock.signal, stopping]) })
  } catch (cause) {
    // Libraries answer an abort with errors of their own. Turn such an error into `Closed`, so that
    // closing the client causes no unhandled rejection that ends the program.
    throw stopping.aborted ? Object.assign(new Closed({ outcome: "unknown" }), { cause }) : cause
  }
}

const acquiring = (lock: PromiseLocks["lock"]): PromiseLocks["acquire"] => (name, options) =>
  new Promise((resolve, reject) => {
    const untilReleased = (held: HeldLock) =>
      new Promise<void>((end) => {
        const release = async () => {
          end()
          await Promise.allSettled([ended])
        }
        resolve({ ...held, release, [Symbol.asyncDispose]: release })
      })
    const ended = lock(name, untilReleased, options)
    // This reports a failure to get the lock. Once the lock is held, the promise has resolved, and
    // the caller learns of a loss through the lock's `signal`.
    ended.catch(reject)
  })

export const make = (promises: Promises): PromiseLocks => {
  const { iterate, run, work } = promises
  const during = <A>(given: Work<A>, signal: AbortSignal) => (held: Held) => running(held, given, promises, signal)
  const lock: PromiseLocks["lock"] = (name, given, options) =>
    work(
      { kind: "lock", name, isLock: true },
      (store, others, signal) => withWork(store, given)(Lock.withLock(name, during(given, signal), others)),
      options
    )
  return {
    lock,
    acquire: (name, options) => JobLocks.counted("lock", acquiring(lock)(name, options)),
    tryLock: (name, given, options) =>
      work({ kind: "lock", name, isLock: true }, (store, others, signal) =>
        Effect.map(
          withWork(store, given)(Lock.tryLock(name, during(given, signal), others)),
          Option.match({
            onNone: () => ({ hasRun: false }) as const,
            onSome: (result) => ({ hasRun: true, result }) as const
          })
        ), options),
    readLock: (name, given, options) =>
      work(
        { kind: "lock", name, isLock: true },
        (store, others, signal) => withWork(store, given)(Lock.withReadLock(name, during(given, signal), others)),
        options
      ),
    lockStatus: (name, options) => run(onlySignal((store) => on(store)(Lock.list(name)), "lockStatus"), options),
    elect: (name, given, options) =>
      work({ kind: "election", name, isLasting: true }, (store, others, signal) => {
        const lead = during(stoppingWith(promises.stopping, given), signal)
        return withWork(store, given)(Election.whileElected(name, lead, others))
      }, options),
    leader: (name, options) =>
      run(
        onlySignal((store) => Effect.map(on(store)(Election.leader(name)), Option.getOrUndefined), "leader"),
        options
      ),
    leaders: (name, options) =>
      iterate(
        streamWithOnlySignal(
          (store) =>
            Stream.provideService(Stream.map(Election.observe(name), Option.getOrUndefined), KeyValueClient, store),
          "leaders"
        ),
        options
      ),
    semaphore: (name, permits, given, options) =>
      work({ kind: "semaphore", name, isLock: true }, (store, others, signal) => {
        const wanted = typeof permits === "number" ? { permits } : permits
        return withWork(store, given)(Semaphore.withPermits(name, wanted, during(given, signal), others))
      }, options),
    semaphoreStatus: (name, options) =>
      run(onlySignal((store) => on(store)(Semaphore.list(name)), "semaphoreStatus"), options),
    barrier: (name, parties, options) =>
      work(
        { kind: "barrier", name },
        (store, others) =>
          finishWithin(
            undefined,
            (requested) => unlessRequested(requested, on(store)(Barrier.wait(name, parties, others)))
          ),
        options
      ),
    nextId: (name, options) => run(onlySignal((store) => on(store)(Counter.next(name)), "nextId"), options),
    nextIds: (name, count, options) =>
      run(onlySignal((store) => on(store)(Counter.take(name, count)), "nextIds"), options)
  }
}
