/**
 * Prepares errors for programs without Effect: each error gets a stack that shows the program's
 * call, and a `statusCode`, which Express and Fastify use as the HTTP status. "The program" is the
 * user's code that calls Titan.
 */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import { types } from "node:util"
import * as ErrorIdentity from "../services/errors/ErrorIdentity.ts"
import * as ErrorResponse from "../services/errors/ErrorResponse.ts"
import { safeRepeat } from "../services/errors/OutcomePrefix.ts"

/**
 * The client was closed before an answer arrived.
 *
 * **Details**
 *
 * `outcome` is "not-applied" for a request after the close. It is "unknown" for a request that was
 * in flight, and for work under a lock or on a schedule that had begun. The write may still be
 * applied, so repeat it only if it has an idempotency key, a condition or a unique id.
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
      : `unknown: this client was closed before the request or the work had ended; a write may still be applied, so ${safeRepeat}`
  }

  /** The status for a web framework. In Titan's HTTP API, 503 means that nothing was applied. */
  get statusCode(): number {
    return ErrorResponse.statusOf(this)
  }

  /**
   * Error handlers such as `http-errors` assign `statusCode`, which would throw without a setter.
   */
  set statusCode(value: number) {
    Object.defineProperty(this, "statusCode", { value, writable: true, configurable: true })
  }
}

ErrorIdentity.share({ Closed })

/** The errors that the program's own functions have thrown. */
const ofProgram = new WeakSet<object>()

/** Marks an error of the program, so that it reaches the caller unchanged. Returns it. */
export const passOn = <E>(error: E): E => {
  // Don't use `instanceof Error` here. When a job runs again, a failed step throws a copy of its
  // stored error (`WatchedCopy.ts`). Titan may record the `instanceof` tests on that copy, to learn
  // whether the job's handler depends on the error's class. A test here would be mistaken for a
  // test in the handler.
  if (types.isNativeError(error)) ofProgram.add(error)
  return error
}

/** Calls a function of the program. Its error reaches the caller unchanged. */
export const callProgram = async <A>(call: () => Promise<A> | A): Promise<A> => {
  try {
    return await call()
  } catch (error) {
    throw passOn(error)
  }
}

export const fromProgram = <A>(call: () => Promise<A> | A): Effect.Effect<A, unknown> =>
  Effect.callback((resume) => {
    Promise.resolve().then(call).then(
      (value) => resume(Effect.succeed(value)),
      (error: unknown) => resume(Effect.fail(passOn(error)))
    )
  })

/**
 * Returns true for one of Titan's own errors, which are both `Error`s and effects. An error from a
 * bug, such as a `TypeError`, is not an effect. So `forCaller` keeps its stack, which shows where
 * the bug is.
 */
const isOfTitan = (error: unknown): error is Error =>
  Effect.isEffect(error) && error instanceof Error && !ofProgram.has(error)

/**
 * Adds `statusCode` to an error of Titan. It is not enumerable, so the error's JSON stays as it is.
 */
export const withStatus = <E>(error: E): E =>
  isOfTitan(error) && !("statusCode" in error)
    ? Object.defineProperty(error, "statusCode", {
      value: ErrorResponse.statusOf(error),
      writable: true,
      configurable: true
    })
    : error

/** The stack of a call. */
export interface CallSite {
  readonly stack?: unknown
}

/**
 * Captures the current stack, so that an error that comes later can show where the program made the
 * call. Capturing takes microseconds, so only long-running calls do it. They need it because
 * programs often don't await them, and V8's async stack shows only callers that await.
 */
export const callSite = (): CallSite => {
  const site = {}
  Error.captureStackTrace(site, callSite)
  return site
}

const framesOf = (site: CallSite | undefined): ReadonlyArray<string> => String(site?.stack).split("\n").slice(1)

/**
 * The errors that were already thrown to a caller. If the same error object goes to another caller,
 * `forCaller` copies it, so that the first caller's stack isn't overwritten.
 */
const delivered = new WeakSet<Error>()

const copyOf = (error: Error): Error => {
  const { stack: _, ...fields } = Object.getOwnPropertyDescriptors(error)
  return Object.defineProperties(Object.setPrototypeOf(new Error(), Object.getPrototypeOf(error)), fields)
}

/**
 * Gives an error of Titan a `statusCode` and the caller's stack. Throw the result in an async
 * function: V8 then adds the awaiting functions to the stack, at no cost for calls that succeed.
 */
export const forCaller = (error: unknown, site?: CallSite): unknown => {
  if (!isOfTitan(error)) return error
  // All requests of a batch fail with the same error object, but each caller needs its own stack.
  const own = delivered.has(error) ? copyOf(error) : error
  delivered.add(own)
  const now = {}
  Error.captureStackTrace(now, forCaller)
  own.stack = [`${own.name}: ${own.message}`, ...new Set([...framesOf(site), ...framesOf(now)])].join("\n")
  // Turn off Effect's custom inspection. It prints only an error's fields, so `console.error` would
  // show no message or stack.
  Object.defineProperty(own, Symbol.for("nodejs.util.inspect.custom"), { value: undefined, configurable: true })
  return withStatus(own)
}

/** Awaits `result`. If it rejects, prepares the error with `forCaller`. */
export const withCaller = async <A>(result: Promise<A>): Promise<A> => {
  try {
    return await result
  } catch (error) {
    throw forCaller(error)
  }
}
