/**
 * Runs the operations of the store as promises and async iterables. A parameter `ask` builds the
 * effect or stream of one operation. *Work* is a long-running operation, such as a callback under a
 * lock or a queue worker, which `close` has to wait for or abort.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import type * as ManagedRuntime from "effect/ManagedRuntime"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Arguments from "../layers/kv/Arguments.ts"
import { malformed, refuseIf } from "../layers/kv/client/StoreAccess.ts"
import * as WatchStart from "../layers/kv/client/WatchStart.ts"
import { KeyValueClient, type Lease, type WatchOptions } from "../layers/kv/KeyValueClient.ts"
import { isPlain } from "../services/machine/json/JsonDraft.ts"
import * as OpenTelemetry from "../services/observation/OpenTelemetry.ts"
import * as Spans from "../services/observation/Spans.ts"
import * as Durations from "../services/options/Durations.ts"
import * as KnownOptions from "../services/options/KnownOptions.ts"
import { StopRequest } from "../services/scheduling/StopRequest.ts"
import type { Malformed } from "../services/StateMachine.ts"
import { type CallSite, callSite, Closed, forCaller, passOn, withStatus } from "./Errors.ts"
import * as Iterators from "./Iterators.ts"
import * as NestedCalls from "./NestedCalls.ts"
import { RunningWork, type Work } from "./RunningWork.ts"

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

type Runtime = ManagedRuntime.ManagedRuntime<KeyValueClient, unknown>

/** The options without `signal`. */
type Others<O> = Omit<O, "signal"> | undefined

/**
 * The time that a client waits for work that ignores its abort signal, in milliseconds. After that
 * wait, a closing client waits up to the same time again for its leases to be released.
 */
const releaseMsMax = 1000

const isCloseOptions = (given: unknown): given is CloseOptions =>
  typeof given === "object" && given !== null && !Array.isArray(given) && isPlain(given)

/**
 * Reads `finishWithin` from the argument of `close`. Programs may pass `close` itself as a
 * callback, as in `process.once("SIGTERM", titan.close)`. The argument is then something else, such
 * as the signal's name. So this accepts only a plain object or a duration as text, and ignores any
 * other argument.
 */
const finishTime = (given: unknown): Durations.Input | undefined => {
  // Accept a bare duration. Otherwise, `close("30s")` would abort the work at once.
  if (typeof given === "string" && Durations.toMs(given) > 0) return Durations.toMs(given)
  if (!isCloseOptions(given)) return undefined
  const problem = KnownOptions.problem<CloseOptions>(given, { finishWithin: true }, "close") ??
    Arguments.duration("finishWithin", given.finishWithin, "30 seconds")
  if (problem !== undefined) throw forCaller(malformed(problem))
  return given.finishWithin
}

const checkSignal = ({ signal }: Abortable): void => {
  if (signal !== undefined && !(signal instanceof AbortSignal)) {
    throw new TypeError("not applied: signal must be an AbortSignal, such as new AbortController().signal")
  }
}

/**
 * Gives `work` the service `StopRequest`, an effect that completes when `close` asks work to
 * finish. Refuses the option `finishWithin`, because `close` sets that time for all work of the
 * client.
 */
const asWork = <A, E>(options: unknown, work: Effect.Effect<A, E>, stopRequest: Effect.Effect<void>) => {
  const hasTime = typeof options === "object" && options !== null && "finishWithin" in options
  const problem = "finishWithin is an option of close, for all work: titan.close({ finishWithin: \"30 seconds\" })"
  return Effect.andThen(refuseIf(hasTime ? problem : undefined), Effect.provideService(work, StopRequest, stopRequest))
}

/**
 * Marks the promise as handled if `close` or the caller's signal ends the work. Programs often
 * don't await long-running work, such as an election, and an unhandled rejection would end the
 * process.
 */
const endingQuietly = <A>(options: Abortable | undefined, begun: Promise<A>): Promise<A> => {
  const result = begun.then((value) => value)
  begun.catch((error: unknown) => {
    const signal = options?.signal
    const isAborted = signal instanceof AbortSignal && signal.aborted && error === signal.reason
    if (isAborted || error instanceof Closed) result.catch(() => {})
  })
  return result
}

/** Waits for the work to end, and then ends the leases. Each wait takes at most `releaseMsMax`. */
const endLeases = Effect.fnUntraced(function*(workEnded: Effect.Effect<void>, leases: Scope.Closeable) {
  yield* Effect.timeoutOption(workEnded, releaseMsMax)
  const ending = yield* Effect.forkDetach(Scope.close(leases, Exit.void))
  yield* Effect.timeoutOption(Fiber.await(ending), releaseMsMax)
})

/** Runs an effect outside of the client's runtime. `close` uses it for its waits. */
type RunOutside = (effect: Effect.Effect<void>) => Promise<void>

/**
 * Builds the client's `close`. If `close` is called several times, the work is aborted when the
 * earliest `finishWithin` runs out.
 */
const closeWith = (
  runtime: Runtime,
  workload: RunningWork,
  closed: AbortController,
  leases: Scope.Closeable,
  runOutside: RunOutside
) => {
  const end = async (): Promise<void> => {
    closed.abort(new Closed({ outcome: "not-applied" }))
    workload.abort()
    // Ending the leases needs the connections, so it comes before the runtime is disposed.
    await runOutside(endLeases(workload.ended, leases))
    workload.abandon()
    return runtime.dispose()
  }
  const warn = (message: string): void => void runtime.runFork(Effect.logWarning(message))
  let ended: Promise<void> | undefined
  return async (options?: CloseOptions): Promise<void> => {
    const time = finishTime(options)
    workload.acceptNoMore()
    if (time !== undefined) await runOutside(workload.finish(Durations.toMs(time), warn))
    return ended ??= end()
  }
}

/** Separates the signal from the other options. Throws for an invalid signal or a closed client. */
const checked = <O extends Abortable>(closed: AbortSignal, options: O | undefined): readonly [Others<O>, Abortable] => {
  if (closed.aborted) throw forCaller(new Closed({ outcome: "not-applied" }))
  const parts = split(options)
  checkSignal(parts[1])
  return parts
}

const noCallback = "this function takes no callback; read its result with for await (const change of …)"

/** Returns the functions that run streams as async iterators. */
const iterating = (runtime: Runtime, closed: AbortSignal) => {
  const open = <A, E, O extends Abortable>(
    ask: (store: Store, others: Others<O>) => Stream.Stream<A, E>,
    options: O | undefined,
    site: CallSite
  ): Iterators.Source<A> => {
    const [others, { signal }] = checked(closed, options)
    const plain = Stream.unwrap(Effect.map(KeyValueClient, (store) => ask(store, others)))
    const caller = OpenTelemetry.ofCaller()
    const stream = caller === undefined ? plain : Stream.provideContext(plain, caller)
    return {
      iterator: runtime.context().then((context) =>
        Stream.toAsyncIterableWith(stream, context)[Symbol.asyncIterator]()
      ),
      signal: AbortSignal.any(signal === undefined ? [closed] : [closed, signal]),
      reason: () => signal?.aborted === true ? signal.reason : forCaller(new Closed({ outcome: "not-applied" }), site)
    }
  }
  return {
    /**
     * Returns an iterator over a stream that reads the present state. The stream starts at the
     * first `next`.
     */
    iterate: <A, E, O extends Abortable>(
      ask: (store: Store, others: Others<O>) => Stream.Stream<A, E>,
      options: O | undefined
    ): AsyncIterableIterator<A> => {
      const site = callSite()
      return Iterators.make(() => () => open(ask, options, site), site)
    },
    /**
     * Returns an iterator over a stream of changes. Unless the options say where to start, `ask`
     * gets the first revision after this call as `from`, so that no later change is missed. The
     * stream itself opens only at the first `next`, so the servers keep no watch for an unused
     * iterator.
     */
    follow: <A, E, O extends Abortable & WatchOptions>(
      ask: (store: Store, others: Others<O>, from: number | undefined) => Stream.Stream<A, E>,
      options: O | undefined
    ): AsyncIterableIterator<A> => {
      const site = callSite()
      // Throw at once instead of failing the iterator. A caller that passes a callback never reads
      // the iterator, so it would not see the error.
      if (typeof options === "function") throw forCaller(malformed(noCallback), site)
      return Iterators.make(() => {
        const start = WatchStart.isOpen(options) && !closed.aborted
          ? Effect.flatten(Fiber.join(runtime.runFork(Effect.flatMap(KeyValueClient, WatchStart.begin))))
          : Effect.undefined
        const asked = (store: Store, others: Others<O>) => WatchStart.openAt(start, (from) => ask(store, others, from))
        return () => open(asked, options, site)
      }, site)
    },
    /**
     * Like `follow`, for a stream that finds its own starting point. `begin` runs at once to fix
     * that point, and returns the stream, which opens at the first `next`.
     */
    followStarted: <A, E, O extends Abortable>(
      begin: (others: Others<O>) => Effect.Effect<Stream.Stream<A, E>>,
      options: O | undefined
    ): AsyncIterableIterator<A> => {
      const site = callSite()
      if (typeof options === "function") throw forCaller(malformed(noCallback), site)
      return Iterators.make(() => {
        const started = closed.aborted ? Effect.never : Fiber.join(runtime.runFork(begin(split(options)[0])))
        return () => open(() => Stream.unwrap(started), options, site)
      }, site)
    }
  }
}

/** Runs the operations of the store as promises and async iterables, until `close`. */
export const make = (runtime: Runtime, runOutside: RunOutside = Effect.runPromise) => {
  const closed = new AbortController()
  const workload = new RunningWork()
  const leases = Scope.makeUnsafe("parallel")
  const run = async <A, E, O extends Abortable>(
    ask: (store: Store, others: Others<O>) => Effect.Effect<A, E>,
    options: O | undefined
  ): Promise<A> => {
    const [others, abortable] = checked(closed.signal, options)
    const enclosed = NestedCalls.capture()
    return await settle(runtime, (store) => enclosed(ask(store, others)), abortable, abortable.signal)
  }
  const begin = async <A, E, O extends Abortable>(
    described: Work,
    ask: (store: Store, others: Others<O>, signal: AbortSignal) => Effect.Effect<A, E>,
    options: O | undefined
  ): Promise<A> => {
    const site = callSite()
    const [others, abortable] = checked(closed.signal, options)
    return workload.run(described, abortable.signal, (signal, stopRequest) => {
      const asked = (store: Store) => asWork(others, ask(store, others, signal), stopRequest)
      return settle(runtime, asked, { signal }, abortable.signal, site)
    })
  }
  /**
   * Runs work that `close` can end. `close` first completes the work's `StopRequest`, and later
   * aborts the signal that `ask` gets.
   */
  const work: typeof begin = (described, ask, options) => endingQuietly(options, begin(described, ask, options))
  /**
   * Runs work that lasts until the client closes. The promise then resolves instead of rejecting
   * with `Closed`.
   */
  const workUntilClosed = <E, O extends Abortable>(
    described: Work,
    ask: (store: Store, others: Others<O>, signal: AbortSignal) => Effect.Effect<void, E>,
    options: O | undefined
  ): Promise<void> => {
    const detached: typeof ask = (...given) => Spans.detached(ask(...given))
    // A worker's jobs are no part of the transaction that happens to start it.
    const begun = NestedCalls.within([], () => begin({ ...described, isLasting: true }, detached, options))
    return endingQuietly(options, untilClosed(begun))
  }
  /** Keeps a lease until it is released, or until the client closes. */
  const hold = <E>(lease: Effect.Effect<Lease, E, Scope.Scope>) => held(lease, leases)
  // Without these type annotations, the compiler can't emit the declaration of `make`.
  const closing: AbortSignal = workload.closing
  const stopping: AbortSignal = workload.stopping
  return {
    run,
    work,
    workUntilClosed,
    untilSettled: untilSettled(workload.abandoned),
    /**
     * Runs a background effect, and interrupts it when the client has closed, so that it does not
     * keep the process alive.
     */
    untilDisposed: (effect: Effect.Effect<void>): Effect.Effect<void> => Effect.raceFirst(workload.abandoned, effect),
    ...iterating(runtime, closed.signal),
    hold,
    close: closeWith(runtime, workload, closed, leases, runOutside),
    closing,
    unlessCutByClosing: workload.unlessCutByClosing,
    stopping
  }
}

/**
 * Wraps an operation for `run`, so that it refuses every option except `signal`. Use this for every
 * operation that reads no options, so that a wrong option is not silently ignored. `what` names the
 * operation in the error message.
 */
export const onlySignal =
  <A, E>(ask: (store: Store) => Effect.Effect<A, E>, what: string) =>
  (store: Store, others: object | undefined): Effect.Effect<A, E | Malformed> =>
    Effect.andThen(refuseIf(others === undefined ? undefined : signalOnlyProblem(others, what)), ask(store))

/** Like `onlySignal`, for a stream that is passed to `iterate`. */
export const streamWithOnlySignal =
  <A, E>(ask: (store: Store, from: number | undefined) => Stream.Stream<A, E>, what: string) =>
  (store: Store, others: object | undefined, from?: number): Stream.Stream<A, E | Malformed> =>
    Stream.unwrap(onlySignal(() => Effect.sync(() => ask(store, from)), what)(store, others))

const signalOnlyProblem = (others: object, what: string): string | undefined =>
  Arguments.options(others) ?? KnownOptions.problem<Abortable>(others, { signal: true }, what)

/**
 * Runs an effect as a promise. If the effect is interrupted, rejects with the reason of the
 * caller's `signal` if that has aborted, and otherwise with `Closed`.
 */
const settle = async <A, E>(
  runtime: Runtime,
  ask: (store: Store) => Effect.Effect<A, E>,
  abortable: Abortable,
  signal: AbortSignal | undefined,
  site?: CallSite
): Promise<A> => {
  const asked = Effect.flatMap(KeyValueClient, ask)
  const caller = OpenTelemetry.ofCaller()
  const fiber = runtime.runFork(caller === undefined ? asked : Effect.provideContext(asked, caller), abortable)
  // An invalid argument fails the fiber synchronously. Don't await in that case, so that the
  // error's stack includes the caller even if it never awaits the promise.
  const exit = fiber.pollUnsafe() ?? await new Promise<Exit.Exit<A, unknown>>((resolve) => fiber.addObserver(resolve))
  if (Exit.isSuccess(exit)) return exit.value
  if (!Cause.hasInterruptsOnly(exit.cause)) throw forCaller(Cause.squash(exit.cause), site)
  throw signal?.aborted === true ? signal.reason : forCaller(new Closed({ outcome: "unknown" }), site)
}

/** Tells `untilSettled` how to stop a promise's work when the effect around it is interrupted. */
export interface Ending {
  /** The reason with which the work's signal is aborted. */
  readonly reason: unknown
  /**
   * If true, work that ignores its signal is awaited until the client has closed. Otherwise it is
   * awaited for `releaseMsMax`.
   */
  readonly isPatient: boolean
}

/** Returns a `TimeoutError`, the kind of abort reason that `AbortSignal.timeout` uses. */
export const timeLimitReached = () => new DOMException("the work has reached its time limit", "TimeoutError")

/**
 * Runs work that may return a promise. A promise can't be interrupted, so if the effect is
 * interrupted, the result of `ending` says what to do instead. If that is an `Ending`, this aborts
 * `controller` and waits for the work to end, for as long as `isPatient` says. If it is
 * `{ afterwards }`, the work goes on undisturbed, and `afterwards` runs if the work ever ends.
 */
const untilSettled =
  (abandoned: Effect.Effect<void>) =>
  <A>(
    work: () => Promise<A> | A,
    controller: AbortController,
    ending: Effect.Effect<Ending | { readonly afterwards: Effect.Effect<void> }>
  ): Effect.Effect<A, unknown> =>
    Effect.withFiber(({ cache: { span } }) => {
      const result = Promise.resolve().then(() => OpenTelemetry.activating(span, work))
      const ended = Effect.promise(() => result.then(() => {}, () => {}))
      // Without `blockedOn`, a workflow would take its own handler for a request, and never leave.
      const settled = Effect.callback<A, unknown>((resume) => {
        result.then((value) => resume(Effect.succeed(value)), (error: unknown) => resume(Effect.fail(error)))
      }, { blockedOn: result })
      const abort = Effect.flatMap(ending, (how) => {
        if ("afterwards" in how) return Effect.asVoid(Effect.forkDetach(Effect.andThen(ended, how.afterwards)))
        controller.abort(how.reason)
        return Effect.raceFirst(ended, how.isPatient ? abandoned : Effect.sleep(releaseMsMax))
      })
      return Effect.onInterrupt(Effect.mapError(settled, passOn), () => abort)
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
    const failing = Effect.catch(effect, (error) => Effect.sync(() => controller.abort(withStatus(error))))
    return Effect.as(Effect.forkScoped(failing), controller.signal)
  })

/**
 * Separates the signal from the other options. A value that is not an object stays as it is, and
 * the store refuses it.
 */
const split = <O extends Abortable>(options: O | undefined): readonly [Others<O>, Abortable] => {
  if (typeof options !== "object" || options === null) return [options, {}]
  const { signal, ...others } = options
  return [others, signal === undefined ? {} : { signal }]
}
