/** Circuit breakers for programs without Effect. */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Data from "effect/Data"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Effects from "effect/persistence/CircuitBreaker"
import type { Circuit } from "../features/circuit-breaker/Circuit.ts"
import * as CircuitStore from "../features/circuit-breaker/CircuitStore.ts"
import { TimedStates } from "../features/expiring-state/TimedStates.ts"
import * as Arguments from "../layers/kv/Arguments.ts"
import { malformed } from "../layers/kv/client/StoreAccess.ts"
import { KeyValueClient } from "../layers/kv/KeyValueClient.ts"
import * as ErrorIdentity from "../services/errors/ErrorIdentity.ts"
import * as Durations from "../services/options/Durations.ts"
import * as KnownOptions from "../services/options/KnownOptions.ts"
import * as EffectServices from "./EffectServices.ts"
import { callProgram } from "./Errors.ts"
import { type Abortable, onlySignal, type Promises } from "./Runner.ts"

/**
 * Options of a circuit breaker.
 *
 * @category options
 * @since 0.2.0
 */
export interface CircuitBreakerOptions {
  /** Opens the circuit after this many failures in a row. Default: 5. */
  readonly failures?: number
  /**
   * Opens the circuit when this share of the last calls has failed, instead of counting `failures`.
   * `{ threshold: 0.5, size: 100 }` means half of the last 100 calls. The circuit opens only after
   * at least `minimumCalls` calls, which is `size` by default.
   */
  readonly failureRate?: { readonly threshold: number; readonly size: number; readonly minimumCalls?: number }
  /**
   * The time for which an open circuit refuses calls. After it, one trial call may run. If the
   * trial call hangs for `openDuration` or for a second, whichever is longer, another trial call
   * may run. Default: 30 seconds.
   *
   * If you shorten this time, the change also applies to a circuit that is already open.
   */
  readonly openDuration?: Durations.Input
  /** Says whether an error of the work is a failure of the service. Default: every error. */
  readonly isFailure?: (error: unknown) => boolean
}

/**
 * The circuit is open after failures, so the work did not run.
 *
 * **Details**
 *
 * `retryAfterMs` is the time after which a call may try again. It is 0 while another call is
 * testing whether the service has recovered.
 *
 * @category errors
 * @since 0.2.0
 */
export class CircuitOpen extends Data.TaggedError("CircuitOpen")<{
  readonly circuit: string
  readonly retryAfterMs: number
}> {
  readonly outcome = "not-applied"

  override get message(): string {
    const circuit = `not applied: the circuit ${JSON.stringify(this.circuit)}`
    return this.retryAfterMs === 0
      ? `${circuit} waits for the result of another call; try again shortly`
      : `${circuit} is open because calls have failed; try again in ${Math.ceil(this.retryAfterMs / 1000)} s`
  }
}

ErrorIdentity.share({ CircuitOpen })

/**
 * A circuit breaker that is shared by all programs that use its name. It refuses calls to a failing
 * service until a trial call succeeds.
 *
 * **Details**
 *
 * If no server of the cluster answers, each call waits until the client's deadline and then runs as
 * if the circuit were closed.
 *
 * **Example** (Sparing a payment service that fails)
 *
 * ```ts server
 * import { CircuitOpen, connect } from "titan-raft/promise"
 *
 * const titan = connect({ endpoints: ["http://127.0.0.1:7101", "http://127.0.0.1:7102"] })
 * const payments = titan.circuitBreaker("payments", { failures: 5, openDuration: "30 seconds" })
 *
 * try {
 *   console.log(await payments.execute(async () => "paid")) // paid
 * } catch (error) {
 *   if (!(error instanceof CircuitOpen)) throw error
 *   console.log(`try again in ${error.retryAfterMs} ms`)
 * }
 * await titan.close()
 * ```
 *
 * @category models
 * @since 0.2.0
 */
export interface CircuitBreaker {
  /**
   * Runs work unless the circuit is open. Rejects with the error of the work, or with
   * `CircuitOpen`. The work gets a signal that aborts when the caller's signal does; pass it to
   * `fetch`, for example. If the caller's signal is an `AbortSignal.timeout` that expires during
   * the work, that counts as an error of the work. Other aborts don't count.
   */
  readonly execute: <A>(work: (signal: AbortSignal) => Promise<A> | A, options?: Abortable) => Promise<A>
  readonly state: (options?: Abortable) => Promise<"closed" | "open" | "half-open">
}

const names: KnownOptions.Names<CircuitBreakerOptions> = {
  failures: true,
  failureRate: true,
  openDuration: true,
  isFailure: true
}

const problemOf = (options: CircuitBreakerOptions): string | undefined =>
  Arguments.options(options) ?? KnownOptions.problem(options, names, "a circuit breaker")
    ?? Arguments.duration("openDuration", options.openDuration, "30 seconds")
    ?? (options.failures !== undefined && options.failureRate !== undefined
      ? "give either failures or failureRate, not both"
      : undefined)

/** Wraps whatever the work has thrown, to tell it from the errors of the breaker itself. */
class WorkFailed extends Data.TaggedError("WorkFailed")<{ readonly error: unknown }> {}

const stateNames = { Closed: "closed", Open: "open", HalfOpen: "half-open" } as const

/** Returns the error of the work or of the store, or `CircuitOpen`. */
const toError = (circuit: string) => (failed: WorkFailed | Effects.CircuitBreakerError): unknown => {
  if (failed._tag === "WorkFailed") return failed.error
  switch (failed.reason._tag) {
    case "CircuitOpen":
      return new CircuitOpen({ circuit, retryAfterMs: Math.max(1, Duration.toMillis(failed.reason.retryAfter)) })
    case "CircuitHalfOpen":
      return new CircuitOpen({ circuit, retryAfterMs: 0 })
    case "CircuitBreakerStoreError":
      return EffectServices.storeError(failed.reason)
  }
}

/** After an abort, the caller waits at most this long for the breaker to record the outcome. */
const recordMsMax = 250

/**
 * Runs work under `guard`, which is Effect's breaker. If the caller's signal aborts because of a
 * timeout, this fails the work instead of interrupting it. The breaker ignores interrupted calls,
 * so a service that only hangs would otherwise never open the circuit.
 *
 * The breaker can't be interrupted while it records an outcome. It therefore runs in its own fiber,
 * so that a caller who aborts waits at most `recordMsMax`.
 */
const guarded = <A, E>(
  work: (signal: AbortSignal) => Promise<A> | A,
  signal: AbortSignal | undefined,
  guard: (running: Effect.Effect<A, WorkFailed>) => Effect.Effect<A, E>
): Effect.Effect<A, E> =>
  Effect.contextWith((context) => {
    const controller = new AbortController()
    let fail: ((error: unknown) => void) | undefined
    const fiber = Effect.runForkWith(context)(guard(Effect.callback((resume) => {
      fail = (error) => resume(Effect.fail(new WorkFailed({ error })))
      callProgram(() => work(controller.signal)).then((value) => resume(Effect.succeed(value)), fail)
    })))
    return Effect.onInterrupt(Fiber.join(fiber), () => {
      const reason: unknown = signal?.reason
      if (fail !== undefined && reason instanceof Error && reason.name === "TimeoutError") fail(reason)
      else fiber.interruptUnsafe()
      controller.abort(reason)
      return Effect.asVoid(Effect.timeoutOption(Fiber.await(fiber), recordMsMax))
    })
  })

/** Returns a function that makes circuit breakers. */
export const make = ({ run }: Pick<Promises, "run">) => {
  const states = EffectServices.keep(
    Effect.gen(function*() {
      return new TimedStates<Circuit>(yield* KeyValueClient, yield* Clock.Clock)
    })
  )
  return (name: string, options: CircuitBreakerOptions = {}): CircuitBreaker => {
    EffectServices.check(name, problemOf(options))
    const { failureRate, failures = 5, isFailure = () => true, openDuration = "30 seconds" } = options
    const tripPolicy = failureRate === undefined ? Effects.consecutive(failures) : Effects.rate(failureRate)
    const circuits = Effect.map(
      Effect.flatMap(KeyValueClient, states),
      (all) => CircuitStore.make(all, { openDuration })
    )
    const breaker = EffectServices.keep(
      Effects.make({ tripPolicy, openDuration: Durations.toMs(openDuration) }).pipe(
        Effect.provideServiceEffect(Effects.CircuitBreakerStore, circuits)
      )
    )
    const classify = (exit: Exit.Exit<unknown, WorkFailed>) => {
      const failed = Exit.isFailure(exit) ? Cause.findErrorOption(exit.cause) : Option.none()
      return Option.isSome(failed) && isFailure(failed.value.error) ? Effects.failure() : Effects.success
    }
    const subject = `this method of the circuit breaker ${JSON.stringify(name)}`
    const ask = <B>(
      use: (made: Effects.CircuitBreaker) => Effect.Effect<B, WorkFailed | Effects.CircuitBreakerError>
    ) => onlySignal((store) => Effect.mapError(Effect.flatMap(breaker(store), use), toError(name)), subject)
    return {
      execute: async (work, options) => {
        if (typeof work !== "function") throw malformed("the first argument must be the function to run")
        return run(
          ask((made) => guarded(work, options?.signal, (running) => made.execute(running, { key: name, classify }))),
          options
        )
      },
      state: (options) => run(ask((made) => Effect.map(made.state(name), ({ _tag }) => stateNames[_tag])), options)
    }
  }
}
