/**
 * Gives a planned stop to the servers of a program that doesn't handle SIGTERM or SIGINT, such as
 * one that ends with `Effect.runPromise`. Node would end that program at once, without a handover
 * or a final snapshot.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"

/** The exit code that a shell reports for a process that the signal has ended. */
const exitCodes = { SIGINT: 130, SIGTERM: 143 } as const

type Signal = keyof typeof exitCodes

const signals: ReadonlyArray<Signal> = ["SIGINT", "SIGTERM"]

/** The time limit for a stop, which may wait for requests, for a handover and for a snapshot. */
const stopMsMax = 20_000

/**
 * Signals within this time count as one. A single Ctrl-C can arrive twice: from the terminal, and
 * from `npm` or `timeout`, which forward it.
 */
export const sameSignalMs = 500

/** Has one effect for each running server, which closes it. */
const closers = new Set<Effect.Effect<void>>()

let isStopping = false

const stop = (signal: Signal): void => {
  // This listener runs first, and Node has removed it by now. So any other one is the program's.
  if (isStopping || process.listenerCount(signal) > 0) return
  isStopping = true
  const firstMs = performance.now()
  const end = (): void => {
    process.removeAllListeners(signal)
    process.kill(process.pid, signal)
    // The first process of a container survives a signal for which it has no listener.
    process.exit(exitCodes[signal])
  }
  const onRepetition = (): void => {
    if (performance.now() - firstMs > sameSignalMs) end()
  }
  for (const name of signals) process.on(name, onRepetition)
  // The program's calls fail while its server closes. That must not end the process early.
  process.on("uncaughtException", () => {})
  setTimeout(end, stopMsMax)
  Effect.runFork(Effect.all([...closers], { concurrency: "unbounded" })).addObserver(end)
}

const add = (close: Effect.Effect<void>): void => {
  if (closers.size === 0) { for (const signal of signals) process.prependOnceListener(signal, stop) }
  closers.add(close)
}

const remove = (close: Effect.Effect<void>): void => {
  closers.delete(close)
  if (closers.size === 0) { for (const signal of signals) process.off(signal, stop) }
}

/** Closes the layer at such a signal, and then lets the signal end the process. */
export const closingAtSignal = <A, E, R>(layer: Layer.Layer<A, E, R>): Layer.Layer<A, E, R> =>
  Layer.fromBuild(Effect.fnUntraced(function*(memoMap, outer) {
    // If the program ends because its server is closing, hold it up, or it might exit the process.
    yield* Scope.addFinalizer(outer, Effect.suspend(() => isStopping ? Effect.never : Effect.void))
    const scope = yield* Scope.fork(outer)
    const closed = yield* Deferred.make<void>()
    // `Scope.close` returns at once if the program is already closing the scope.
    const closing = Effect.andThen(Effect.exit(Scope.close(scope, Exit.void)), Deferred.await(closed))
    const close = Effect.provideContext(closing, yield* Effect.context<never>())
    yield* Scope.addFinalizer(
      scope,
      Effect.andThen(Effect.sync(() => remove(close)), Deferred.succeed(closed, undefined))
    )
    const context = yield* Layer.buildWithMemoMap(layer, memoMap, scope)
    if (!Deferred.isDoneUnsafe(closed)) add(close)
    return context
  }))
