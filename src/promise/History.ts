/** Reads the past of a state machine, for programs without Effect. */
import * as Effect from "effect/Effect"
import type { Moment } from "../server/history/Moments.ts"
import * as PastState from "../server/history/PastState.ts"
import * as PlainMachine from "../services/named-machines/PlainMachine.ts"
import * as KnownOptions from "../services/options/KnownOptions.ts"
import type { Abortable } from "./Runner.ts"

/**
 * The archive and the moment for `stateAt`.
 *
 * @category options
 * @since 0.8.0
 */
export interface StateOptions extends Abortable {
  /** A directory, or `s3://BUCKET/PREFIX`. */
  readonly archive: string
  /** A time or a log index. The state includes the commands of that millisecond or index. */
  readonly at: Moment
}

export const stateAt = async (
  name: string,
  machine: PlainMachine.PlainMachine,
  options: StateOptions
): Promise<unknown> => {
  if (typeof name !== "string") throw new TypeError("stateAt needs the machine's name, the machine, and options")
  const problem = PlainMachine.problem(machine)
  if (problem !== undefined) throw new TypeError(`the machine ${name}: ${problem}`)
  KnownOptions.check<StateOptions>(options, { archive: true, at: true, signal: true }, "stateAt")
  const { archive, at, signal } = options
  signal?.throwIfAborted()
  return await Effect.runPromise(PastState.at(PastState.ofPlain(name, machine), archive, at), { signal })
}
