/**
 * Defines *prompt queries*: functions that begin to answer as soon as they are called. A machine's
 * ordinary `query` returns an effect that must run in a fiber, and starting a fiber costs more than
 * computing a short answer.
 *
 * A prompt query is attached to the function `query`, and not to the machine. So if a program wraps
 * a machine and replaces `query`, the node calls the replacement and doesn't bypass it.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Marks from "../../composition/Marks.ts"
import type { StateMachine } from "./MachineService.ts"
import { CurrentRead, type ReadContext } from "./Requests.ts"

/** Returns an `Exit` if the answer is complete, and otherwise the rest of the work. */
export type PromptQuery = (query: Uint8Array, read: ReadContext | undefined) => Effect.Effect<Uint8Array>

/**
 * A prompt query as a node calls it. A typed client puts a header before its query that says which
 * schemas it expects (`Envelope.ts`). `head` is that header, if the client has passed it separately
 * from `query`.
 */
export type ReceivedQuery = (
  query: Uint8Array,
  read: ReadContext | undefined,
  head?: Uint8Array
) => Effect.Effect<Uint8Array>

type Query = StateMachine["Service"]["query"]

/** Returns an ordinary `query` function for a machine, with `ask` attached as its prompt query. */
export const make = (ask: PromptQuery): Query => {
  const query: Query = (bytes) => Effect.flatMap(CurrentRead, (read) => ask(bytes, read))
  Marks.promptForm.set(query, ask)
  return query
}

/** Copies the prompt query of `inner` to `wrapper`, which must change no query and no answer. */
export const like = (inner: Query, wrapper: Query): Query => Marks.copy(inner, wrapper, [Marks.promptForm])

/** Returns a machine's prompt query, or its ordinary `query` if it has none. */
export const of = (machine: Pick<StateMachine["Service"], "query">): PromptQuery =>
  // Called as a method, because `query` may use `this`.
  (Marks.promptForm.get(machine.query) as PromptQuery | undefined) ?? ((query) => machine.query(query))

export const isPrompt = (query: Query): boolean => Marks.promptForm.has(query)

/**
 * Returns true if a prompt query has returned its outcome, and not an effect that must still run.
 */
export const isComplete = (begun: Effect.Effect<Uint8Array>): begun is Exit.Exit<Uint8Array> => Exit.isExit(begun)

/** Calls `ask`, and turns an exception that it throws into a defect. */
export const begin = (
  ask: ReceivedQuery,
  query: Uint8Array,
  read: ReadContext,
  head?: Uint8Array
): Effect.Effect<Uint8Array> => {
  try {
    return ask(query, read, head)
  } catch (defect) {
    return Exit.die(defect)
  }
}
