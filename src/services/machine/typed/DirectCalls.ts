/**
 * Makes a typed call with a single effect, if the target is Titan's own client. The layers of
 * `TypedAccess.ts` would need six, whose closures cost more than the rest of the call. Both ways
 * encode, check and decode with the same functions.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Spans from "../../observation/Spans.ts"
import type { Malformed } from "../encoding/Reply.ts"
import type { Line } from "../requests/CheckedTarget.ts"
import type { OnReply } from "../requests/LayoutNegotiation.ts"
import * as RepeatedCallback from "../requests/RepeatedCallback.ts"

type Next = Effect.Effect<unknown, unknown>

/** Continues a call with its decoded reply, or with its error. */
export interface Outcomes<T, R, E> {
  readonly onSuccess: (reply: R) => Next
  readonly onFailure: (error: E, request: T) => Next
}

export type Call<T, R, E> = (request: T, outcomes: Outcomes<T, R, E>) => Next

export const unchanged: Outcomes<unknown, unknown, unknown> = { onSuccess: Effect.succeed, onFailure: Effect.fail }

interface Parts<T, R, E> {
  /** The ordinary way, which also traces a call and refuses it. */
  readonly layered: (request: T) => Effect.Effect<R, E | Malformed>
  readonly line: Line<E> | undefined
  readonly encode: (request: T) => Uint8Array | Malformed
  readonly decode: OnReply<R>
}

const matching = <T, R, E>(call: Effect.Effect<R, E>, request: T, { onFailure, onSuccess }: Outcomes<T, R, E>): Next =>
  Effect.matchEffect(call, { onSuccess, onFailure: (error) => onFailure(error, request) })

const isPlain = (fiber: Fiber.Fiber<unknown, unknown> | undefined): boolean =>
  fiber !== undefined && Spans.tracerOf(fiber) === undefined && !RepeatedCallback.encloses(fiber)

export const make = <T, R, E>({ decode, encode, layered, line }: Parts<T, R, E>): Call<T, R, E | Malformed> => {
  if (line === undefined) return (request, outcomes) => matching(layered(request), request, outcomes)
  // This runs in the client's fiber, which an exception of the caller's schema must not end.
  const answered: (...call: [Exit.Exit<Uint8Array, E>, Uint8Array, T, Outcomes<T, R, E | Malformed>]) => Next = (
    exit,
    bytes,
    request,
    outcomes
  ) => {
    try {
      const opened = exit._tag === "Success" ? line.open(bytes, exit.value, decode) : Exit.failCause(exit.cause)
      const isDone = Exit.isExit(opened) && opened._tag === "Success"
      return isDone ? outcomes.onSuccess(opened.value as R) : matching(opened, request, outcomes)
    } catch (defect) {
      return Effect.die(defect)
    }
  }
  return (request, outcomes) =>
    Effect.callback((resume: (next: Next) => void) => {
      const head = isPlain(Fiber.getCurrent()) ? line.head() : undefined
      const bytes = head && encode(request)
      if (head === undefined || !(bytes instanceof Uint8Array)) {
        return resume(matching(layered(request), request, outcomes))
      }
      return line.submit(head, bytes, (exit) => resume(answered(exit, bytes, request, outcomes)))
    })
}
