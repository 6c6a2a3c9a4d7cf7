/**
 * Converts the state machine that a user gives to a test, which may be a plain object, to a
 * `Machine`.
 */
import { SettingsError } from "../../services/errors/RaftErrors.ts"
import { clientVersion, definitionsOf } from "../../services/machine/typed/Definition.ts"
import * as PlainMachine from "../../services/named-machines/PlainMachine.ts"
import { type Machine, make } from "../../services/StateMachine.ts"

/** A machine from `StateMachine.make`, or a plain object as `titan-raft/promise` takes it. */
export type TestedMachine<S, C, R, Q, A> = Machine<S, C, R, Q, A> | {
  readonly initial: S
  readonly usesTime?: boolean
  readonly usesEvents?: boolean
  apply(state: S, command: C, at: { readonly index: number }): R
  query?(state: Readonly<S>, question: Q): A
}

/** Converts either kind to a `Machine`. Throws a `SettingsError` if `given` is neither kind. */
export const machineOf = <S, C, R, Q, A>(given: TestedMachine<S, C, R, Q, A>): Machine<S, C, R, Q, A> => {
  if (typeof given === "object" && given !== null && "reducer" in given) return given
  const problem = typeof given === "object" && given !== null && "initial" in given
    ? PlainMachine.problem(given)
    : "expected the result of StateMachine.make, not its layer, or an object with initial, apply and query"
  if (problem !== undefined) throw new SettingsError({ message: `the state machine: ${problem}` })
  const plain = given as PlainMachine.PlainMachine
  // A simulation compares the servers by their answers to queries. So a machine without `query`
  // gets one that returns the whole state.
  const answering = plain.query === undefined ? { ...plain, query: (state: object) => state } : plain
  // The cast is safe, because the reducer passes the values of `given` through unchanged.
  return PlainMachine.reducerOf(answering) as unknown as Machine<S, C, R, Q, A>
}

/** Returns a machine that has only the newest version of `machine`, as its version 1. */
export const newestOf = <S, C, R, Q, A>(machine: Machine<S, C, R, Q, A>): Machine<S, C, R, Q, A> => {
  const newest = definitionsOf(machine)?.at(-1)
  if (newest === undefined || newest.version === 1) return machine
  const { reducer, schemas, usesTime } = newest
  const options = { ...schemas, ...reducer, usesTime, version: 1, [clientVersion]: 1 }
  // The cast restores the type parameters, which a `Definition` doesn't keep.
  return make(options as never) as unknown as Machine<S, C, R, Q, A>
}
