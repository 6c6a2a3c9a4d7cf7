/** Collects the answers to several commands or queries that a caller submits together. */
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import type { RequestId } from "../../../domain/Event.ts"
import type { PendingRequests } from "./PendingRequests.ts"
import type { Resume } from "./Waiting.ts"

/**
 * Collects the answers to `count` requests, in order. `ask` submits the requests, and gets a
 * callback for each answer and its position. `ask` returns the ids of the waiting requests, which
 * are cancelled if the effect is interrupted, or a function that cancels them.
 */
export const gathered = <A, E>(
  requests: PendingRequests,
  count: number,
  ask: (answer: Resume<A, E>) => ReadonlyArray<RequestId> | (() => void)
): Effect.Effect<ReadonlyArray<Exit.Exit<A, E>>> =>
  count === 0 ? Effect.succeed([]) : Effect.callback((resume) => {
    const answers = Array<Exit.Exit<A, E>>(count)
    let left = count
    const waiting = ask((exit, at) => {
      answers[at] = exit
      if (--left === 0) resume(Effect.succeed(answers))
    })
    if (typeof waiting === "function") return Effect.sync(waiting)
    return Effect.sync(() => {
      for (const requestId of waiting) requests.cancel(requestId)
    })
  })
