/**
 * Runs the operations of the store as promises and async iterables.
 */
import * as Cause from "effect/Cause"
import * as Data from "effect/Data"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import type * as ManagedRuntime from "effect/ManagedRuntime"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { AsyncLocalStorage } from "node:async_hooks"
import * as Durations from "../../../services/Durations.ts"
import * as KnownOptions from "../../../services/KnownOptions.ts"
import { isPlain } from "../../../services/machine/JsonDraft.ts"
import type { Malformed } from "../../../services/StateMachine.ts"
import { StopRequest } from "../../../services/StopRequest.ts"
import * as Arguments from "../Arguments.ts"
import { KeyValueClient, type Lease } from "../Client.ts"
import { malformed, refuseIf } from "./StoreAccess.ts"

/**
 * Options that every request takes.
 *
 * **Gotchas**
 *
 * An `AbortSignal` ends only the wait: the write may still be applied. The promise is rejected with
 * the signal's reason.
 *
 * @category options
 * @since 0.1.0
 */
export interface Abortable {
  readonly signal?: AbortSignal
}

/**
 * The client was closed before an answer arrived.
 *
 * **Details**
 *
 * `outcome` is "not-applied" for a request after the close. It is "unknown" for a request that was
 * in flight, and for work under a lock or on a schedule that had begun. Then read before you write
 * again.
 *
 * **Example** (Using a closed client)
 *
 * ```ts
 * import { Closed, connect } from "titan-raft/promise"
 *
 * const titan = connect({ endpoints: ["http://127.0.0.1:7101"] })
 * await titan.close()
 *
 * const error = await titan.get("greeting").catch((error: unknown) => error)
 * const outcome = error instanceof Closed ? error.outcome : undefined // => "not-applied"
 * ```
 *
 * @category errors
 * @since 0.1.0
 */
export class Closed extends Data.TaggedError("Closed")<{ readonly outcome: "not-applied" | "unknown" }> {
  override get message(): string {
    return this.outcome === "not-applied"
      ? "not applied: this client is closed; connect another one"
      : "unknown: this client was closed before the request or the work had ended; read before you write again"
  }
}

/**
 * A lease that the client renews until it is released.
 *
 * **Gotchas**
 *
 * The client can renew the lease only while the event loop of this process runs. Work that blocks
 * it for longer than the time to live loses the lease.
 *
 * @category models
 * @since 0.2.0
 */
export interface HeldLease extends AsyncDisposable {
  /** Pass it to `put` as `lease`. */
  readonly id: number
  readonly ttlMs: number
  /** Aborts when the lease is lost. Its reason is a `LeaseLost`. */
  readonly signal: AbortSignal
  /** Returns the time for which this client can rely on the lease without another renewal. */
  readonly remainingMs: () => number
  /** Ends the lease, and deletes its keys. */
  readonly release: () => Promise<void>
}

/**
 * Options of `close`.
 *
 * @category options
 * @since 0.2.0
 */
export interface CloseOptions {
  /** The time in which running work may finish, such as "30 seconds". Default: none. */
  readonly finishWithin?: Durations.Input | undefined
}

type Store = KeyValueClient["Service"]

/**
 * The time that a client waits for work that ignores its signal, in milliseconds. When it closes,
 * it then waits as long for the end of its leases.
 */
const releaseMsMax = 1000

const isCloseOptions = (given: unknown): given is CloseOptions =>
  typeof given === "object" && given !== null && !Array.isArray(given) && isPlain(given)

/**
 * Returns the time for running work. Earlier programs pass `close` itself as a callback, such as
 * `process.once("SIGTERM", titan.close)`, so it ignores all values but plain objects.
 */
const finishTime = (given: unknown): Durations.Input | undefined => {
  if (!isCloseOptions(given)) return undefined
  const problem = KnownOptions.problem<CloseOptions>(given, { finishWithin: true }, "close") ??
    Arguments.duration("finishWithin", given.finishWithin, "30 seconds")
  if (problem !== undefined) throw malformed(problem)
  return given.finishWithin
}

const checkSignal = ({ signal }: Abortable): void => {
  if (signal !== undefined && !(signal instanceof AbortSignal)) {
    throw new TypeError("not applied: signal must be an AbortSignal, such as new AbortController().signal")
  }
}

/** Provides the `StopRequest` of a client, whose work has no time of its own to finish. */
const asWork = <A, E>(options: unknown, work: Effect.Effect<A, E>, stopRequest: Effect.Effect<void>) => {
  const hasTime = typeof options === "object" && options !== null && "finishWithin" in options
  const problem = "finishWithin is an option of close, for all work: titan.close({ finishWithin: \"30 seconds\" })"
  return Effect.andThen(refuseIf(hasTime ? problem : undefined), Effect.provideService(work, StopRequest, stopRequest))
}

/** Returns a signal that aborts as soon as one of the given signals does. */
const anyOf = (...signals: ReadonlyArray<AbortSignal | undefined>): AbortSignal =>
  AbortSignal.any(signals.filter((signal) => signal !== undefined))

/**
 * Runs `begin`. Programs often don't await work that lasts as long as they do, such as an election.
 * So its end by `close`, or by the caller's signal, is no unhandled rejection, which would end the
 * program.
 */
const endingQuietly = <A>(options: Abortable | undefined, begin: () => Promise<A>): Promise<A> => {
  const begun = begin()
  const result = begun.then((value) => value)
  begun.catch((error: unknown) => {
    const signal = options?.signal
    const isAborted = signal instanceof AbortSignal && signal.aborted && error === signal.reason
    if (isAborted || error instanceof Closed) result.catch(() => {})
  })
  return result
}

/** Keeps account of the work that a client runs. */
const makeWorkload = () => {
  /** Aborts when no new work may begin. */
  const closing = new AbortController()
  const stopRequest = Effect.ignore(aborted(closing.signal))
  /** Aborts the work. Its reason says that the work had begun. */
  const ending = new AbortController()
  /** Knows the code that work runs. It may begin more work, which it needs to finish. */
  const inside = new AsyncLocalStorage<true>()
  const running = new Set<Promise<unknown>>()
  /** Completes when the client no longer waits for work that has not ended. */
  const abandoned = Deferred.makeUnsafe<void>()
  return {
    closing: closing.signal,
    /**
     * Runs work with the signal that aborts it, and with its `StopRequest`. Work that lasts until
     * the client closes gets the request even if other work has begun it.
     */
    run: <A>(
      given: AbortSignal | undefined,
      isLasting: boolean,
      begin: (signal: AbortSignal, stopRequest: Effect.Effect<void>) => Promise<A>
    ): Promise<A> => {
      const isInner = inside.getStore() === true
      if (closing.signal.aborted && !isInner) throw new Closed({ outcome: "not-applied" })
      const request = isInner && !isLasting ? Effect.never : stopRequest
      const ended = inside.run(true, () => begin(anyOf(ending.signal, given), request))
      running.add(ended)
      return ended.finally(() => running.delete(ended))
    },
    acceptNoMore: () => closing.abort(new Closed({ outcome: "not-applied" })),
    abort: () => ending.abort(new Closed({ outcome: "unknown" })),
    abandoned: Deferred.await(abandoned),
    abandon: () => Deferred.doneUnsafe(abandoned, Exit.void),
    /** Ends when no work runs, including work that other work has begun. */
    ended: Effect.promise(async () => {
      while (running.size > 0) await Promise.allSettled(running)
    })
  }
}

/** Ends leases when the work has ended. Waits for each only so long. */
const endLeases = Effect.fnUntraced(function*(workEnded: Effect.Effect<void>, leases: Scope.Closeable) {
  yield* Effect.timeoutOption(workEnded, releaseMsMax)
  const ending = yield* Effect.forkDetach(Scope.close(leases, Exit.void))
  yield* Effect.timeoutOption(Fiber.await(ending), releaseMsMax)
})

/** Returns `close`. If it is called several times, the shortest time applies. */
const closeWith = (
  runtime: ManagedRuntime.ManagedRuntime<KeyValueClient, unknown>,
  workload: ReturnType<typeof makeWorkload>,
  closed: AbortController,
  leases: Scope.Closeable
) => {
  const end = async (): Promise<void> => {
    closed.abort(new Closed({ outcome: "not-applied" }))
    workload.abort()
    // Needs the connections, which end with the runtime.
    await Effect.runPromise(endLeases(workload.ended, leases))
    workload.abandon()
    return runtime.dispose()
  }
  let ended: Promise<void> | undefined
  return async (options?: CloseOptions): Promise<void> => {
    const time = finishTime(options)
    workload.acceptNoMore()
    if (time !== undefined) await Effect.runPromise(Effect.timeoutOption(workload.ended, Durations.toMs(time)))
    return ended ??= end()
  }
}

/** Runs the operations of the store as promises and async iterables, until `close`. */
export const make = (runtime: ManagedRuntime.ManagedRuntime<KeyValueClient, unknown>) => {
  const closed = new AbortController()
  const workload = makeWorkload()
  const leases = Scope.makeUnsafe("parallel")
  const check = (abortable: Abortable): void => {
    if (closed.signal.aborted) throw new Closed({ outcome: "not-applied" })
    checkSignal(abortable)
  }
  const run = async <A, E, O extends Abortable>(
    ask: (store: Store, others: Omit<O, "signal"> | undefined) => Effect.Effect<A, E>,
    options: O | undefined
  ): Promise<A> => {
    const [others, abortable] = split(options)
    check(abortable)
    return settle(runtime, (store) => ask(store, others), abortable, abortable.signal)
  }
  /**
   * Runs work that `close` ends. `ask` also gets the signal that does it. Before that, it gets the
   * service `StopRequest`.
   */
  const work = <A, E, O extends Abortable>(
    ask: (store: Store, others: Omit<O, "signal"> | undefined, signal: AbortSignal) => Effect.Effect<A, E>,
    options: O | undefined,
    isLasting = false
  ): Promise<A> =>
    endingQuietly(options, async () => {
      const [others, abortable] = split(options)
      check(abortable)
      return workload.run(abortable.signal, isLasting, (signal, stopRequest) => {
        const asked = (store: Store) => asWork(others, ask(store, others, signal), stopRequest)
        return settle(runtime, asked, { signal }, abortable.signal)
      })
    })
  /** Runs work that lasts until the client closes, so that this is its normal end. */
  const workUntilClosed = <E, O extends Abortable>(
    ask: (store: Store, others: Omit<O, "signal"> | undefined, signal: AbortSignal) => Effect.Effect<void, E>,
    options: O | undefined
  ): Promise<void> => endingQuietly(options, () => untilClosed(work(ask, options, true)))
  const iterate = <A, E, O extends Abortable>(
    ask: (store: Store, others: Omit<O, "signal"> | undefined) => Stream.Stream<A, E>,
    options: O | undefined
  ): AsyncIterable<A> => ({
    async *[Symbol.asyncIterator]() {
      const [others, abortable] = split(options)
      check(abortable)
      const signal = anyOf(closed.signal, abortable.signal)
      const stream = Stream.unwrap(Effect.map(KeyValueClient, (store) => ask(store, others)))
      const context = await runtime.context()
      yield* Stream.toAsyncIterableWith(Stream.interruptWhen(stream, aborted(signal)), context)
    }
  })
  /** Keeps a lease until it is released, or until the client closes. */
  const hold = <E>(lease: Effect.Effect<Lease, E, Scope.Scope>) => held(lease, leases)
  // Without its type, the compiler can't write the declaration of this function.
  const closing: AbortSignal = workload.closing
  return {
    run,
    work,
    workUntilClosed,
    untilSettled: untilSettled(workload.abandoned),
    iterate,
    hold,
    close: closeWith(runtime, workload, closed, leases),
    closing
  }
}

/**
 * Makes an operation for `run` whose only option is `signal`, and refuses all others. Every
 * operation that ignores the options needs it.
 */
export const onlySignal =
  <A, E>(ask: (store: Store) => Effect.Effect<A, E>) =>
  (store: Store, others: object | undefined): Effect.Effect<A, E | Malformed> =>
    Effect.andThen(refuseIf(others === undefined ? undefined : signalOnlyProblem(others)), ask(store))

const signalOnlyProblem = (others: object): string | undefined =>
  Arguments.options(others) ?? KnownOptions.problem<Abortable>(others, { signal: true })

/** Runs an effect. If it was interrupted, rejects with the reason of the caller's signal. */
const settle = async <A, E>(
  runtime: ManagedRuntime.ManagedRuntime<KeyValueClient, unknown>,
  ask: (store: Store) => Effect.Effect<A, E>,
  abortable: Abortable,
  signal: AbortSignal | undefined
): Promise<A> => {
  const exit = await runtime.runPromiseExit(Effect.flatMap(KeyValueClient, ask), abortable)
  if (Exit.isSuccess(exit)) return exit.value
  if (!Cause.hasInterruptsOnly(exit.cause)) throw Cause.squash(exit.cause)
  throw signal?.aborted === true ? signal.reason : new Closed({ outcome: "unknown" })
}

/** The way in which interrupted work ends. */
export interface Ending {
  /** The reason of the signal that aborts. */
  readonly reason: unknown
  /** Waits for work that ignores its signal, until the client has closed. */
  readonly isPatient: boolean
}

/** Returns the same reason as `AbortSignal.timeout`. */
export const timeLimitReached = () => new DOMException("the work has reached its time limit", "TimeoutError")

/**
 * Runs work that may return a promise. If it is interrupted, it aborts the controller, and waits
 * for the end of the work: for a short time, or until the client has closed.
 */
const untilSettled = (abandoned: Effect.Effect<void>) =>
<A>(
  work: () => Promise<A> | A,
  controller: AbortController,
  ending: Effect.Effect<Ending>
): Effect.Effect<A, unknown> =>
  Effect.suspend(() => {
    const result = Promise.resolve().then(work)
    const ended = Effect.promise(() => result.then(() => {}, () => {}))
    const settled = Effect.callback<A, unknown>((resume) => {
      result.then((value) => resume(Effect.succeed(value)), (error: unknown) => resume(Effect.fail(error)))
    })
    const abort = Effect.flatMap(ending, ({ isPatient, reason }) => {
      controller.abort(reason)
      return Effect.raceFirst(ended, isPatient ? abandoned : Effect.sleep(releaseMsMax))
    })
    return Effect.onInterrupt(settled, () => abort)
  })

const untilClosed = async (working: Promise<void>): Promise<void> => {
  try {
    await working
  } catch (error) {
    const isOver = error instanceof Closed && error.outcome === "unknown"
    if (!isOver) throw error
  }
}

/** Functions that run operations of the store. */
export type Promises = ReturnType<typeof make>

/** Fails with the signal's reason. */
const aborted = (signal: AbortSignal): Effect.Effect<never, unknown> =>
  Effect.callback((resume) => {
    const onAbort = () => resume(Effect.fail(signal.reason))
    if (signal.aborted) onAbort()
    signal.addEventListener("abort", onAbort, { once: true })
    return Effect.sync(() => signal.removeEventListener("abort", onAbort))
  })

/** Keeps the scope of a lease open until `release`, or until `parent` closes. */
const held = Effect.fnUntraced(function*<E>(
  lease: Effect.Effect<Lease, E, Scope.Scope>,
  parent: Scope.Closeable
): Effect.fn.Return<HeldLease, E> {
  const scope = yield* Scope.fork(parent)
  const { id, lost, remainingMs, ttlMs } = yield* Scope.provide(lease, scope).pipe(
    Effect.onError((cause) => Scope.close(scope, Exit.failCause(cause)))
  )
  const context = yield* Effect.context<never>()
  const release = () => Effect.runPromiseWith(context)(Scope.close(scope, Exit.void))
  return {
    id,
    ttlMs,
    signal: yield* Scope.provide(abortedBy(lost), scope),
    remainingMs: () => Effect.runSyncWith(context)(remainingMs),
    release,
    [Symbol.asyncDispose]: release
  }
})

/** Returns a signal that aborts with the error of `effect`. */
const abortedBy = <E>(effect: Effect.Effect<never, E>): Effect.Effect<AbortSignal, never, Scope.Scope> =>
  Effect.suspend(() => {
    const controller = new AbortController()
    const failing = Effect.catch(effect, (error) => Effect.sync(() => controller.abort(error)))
    return Effect.as(Effect.forkScoped(failing), controller.signal)
  })

/**
 * Separates the signal from the other options. A value that is not an object stays as it is, and
 * the store refuses it.
 */
const split = <O extends Abortable>(options: O | undefined): readonly [Omit<O, "signal"> | undefined, Abortable] => {
  if (typeof options !== "object" || options === null) return [options, {}]
  const { signal, ...others } = options
  return [others, signal === undefined ? {} : { signal }]
}
