/**
 * Answers stale reads from the application inside a server. They go straight to the server's file,
 * and bypass the Raft node.
 */
import * as Effect from "effect/Effect"
import type { Outcome, Statement } from "../../model/Messages.ts"
import type { Replica } from "../Replica.ts"
import type { SizeLimit } from "../SizeLimit.ts"

/** Returns `undefined` if this server has not applied `minIndex`, or has no file at the moment. */
export type Read = (statement: Statement, minIndex: number) => Effect.Effect<Outcome | Uint8Array> | undefined

/**
 * Reads yield to the event loop after this many milliseconds, so that a program that reads in a
 * loop doesn't block the server.
 */
const sliceMs = 2

/**
 * Makes the function for local reads. A statement that can't be answered at once in this thread
 * goes to `answer`, which may take long.
 */
export const make = (
  replica: Replica,
  usage: SizeLimit,
  answer: (statement: Statement) => Effect.Effect<Uint8Array>
): Read => {
  let endMs: number | undefined
  const nextSlice = Effect.callback<void>((resume) => void setImmediate(resume, Effect.void))
  const read = (statement: Statement): Effect.Effect<Outcome | Uint8Array> => {
    if (endMs === undefined) {
      endMs = performance.now() + sliceMs
      setImmediate(() => endMs = undefined)
    } else if (performance.now() > endMs) return Effect.andThen(nextSlice, () => read(statement))
    const outcome = replica.readAtOnce(statement)
    if (outcome?._tag !== "Done") return answer(statement)
    usage.counts.reads++
    return Effect.succeed(outcome)
  }
  return (statement, minIndex) => replica.present.isOpen() && minIndex <= replica.revision ? read(statement) : undefined
}
