/** Checks the rules that users state for their own state machines. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { SettingsError } from "../../services/errors/RaftErrors.ts"
import { describe } from "../../services/machine/encoding/Reply.ts"
import { type Change, StateMachine } from "../../services/StateMachine.ts"
import { lineOf } from "../Values.ts"
import { machineOf, type TestedMachine } from "./TestedMachine.ts"

type Rule<S, C, R> = (state: S, change: Change<S, C, R>) => boolean

/**
 * A rule that must hold after every command, or several rules by their names.
 *
 * **Details**
 *
 * A rule gets the new state, and `{ before, command, result, index }`. It returns `true` if it
 * holds. Every server checks the rule, also when the server applies a command again after a
 * restart. So a rule must use only its arguments.
 *
 * @category options
 * @since 0.2.0
 */
export type Invariant<S, C, R> = Rule<S, C, R> | { readonly [name: string]: Rule<S, C, R> }

export const rulesOf = <S, C, R>(invariant: Invariant<S, C, R>): ReadonlyArray<readonly [string, Rule<S, C, R>]> => {
  if (typeof invariant === "function") return [["the invariant of the state machine", invariant]]
  const rules = Object.entries(invariant ?? {})
  if (rules.length > 0 && rules.every(([, rule]) => typeof rule === "function")) return rules
  throw new SettingsError({
    message:
      "invariant must be a function such as (state) => state.count >= 0, or an object with such functions by name"
  })
}

/** Returns the way in which a rule is broken, or `undefined` if it holds. */
const verdictOf = (rule: () => unknown): string | undefined => {
  try {
    const holds = rule()
    if (holds === true) return undefined
    return holds === false ? "does not hold" : `returns ${lineOf(holds)} instead of true or false`
  } catch (error) {
    return `throws (${describe(error)})`
  }
}

const evidenceOf = (state: unknown, { before, command, index, result }: Change): string =>
  [
    `after entry ${index}`,
    `command: ${lineOf(command)}`,
    `result: ${lineOf(result)}`,
    `state before: ${lineOf(before)}`,
    `state after: ${lineOf(state)}`
  ].join("\n")

/**
 * Returns a function that checks the state after a command, and calls `report` for each broken
 * rule.
 */
export const observerOf = (invariant: Invariant<unknown, unknown, unknown>) => {
  const rules = rulesOf(invariant)
  return (state: unknown, change: Change, report: (problem: string, name: string) => void): void => {
    for (const [name, rule] of rules) {
      const verdict = verdictOf(() => rule(state, change))
      if (verdict !== undefined) report(`the rule ${verdict} ${evidenceOf(state, change)}`, name)
    }
  }
}

/**
 * Returns the layer of a state machine that a test cluster checks against your own rules.
 *
 * **Details**
 *
 * A broken rule fails the test when the cluster closes. The error names the rule, the command and
 * the states before and after it. The layer also works in `KeyValueStore.layerWithMachines`.
 * Outside of a test cluster it checks nothing.
 *
 * **Example** (A stock that is never negative)
 *
 * ```ts
 * import { Schema } from "effect"
 * import { StateMachine } from "titan-raft"
 * import { TestCluster } from "titan-raft/testing"
 *
 * const Stock = StateMachine.reducer({
 *   command: Schema.Int,
 *   state: Schema.Int,
 *   initial: 0,
 *   apply: (count, change) => Math.max(0, count + change)
 * })
 *
 * const stateMachine = TestCluster.withInvariant(Stock, { "the stock is never negative": (count) => count >= 0 })
 * const cluster = TestCluster.make({ size: 3, stateMachine, seed: 1 })
 * ```
 *
 * @see `Simulation.check`, whose workload has the option `invariant`
 * @category constructors
 * @since 0.2.0
 */
export const withInvariant = <S, C, R, Q, A>(
  machine: TestedMachine<S, C, R, Q, A>,
  invariant: Invariant<NoInfer<S>, NoInfer<C>, NoInfer<R>>
): Layer.Layer<StateMachine> => {
  // The cast is safe, because the machine calls the rules only with values of their types.
  const check = observerOf(invariant as Invariant<unknown, unknown, unknown>)
  const checked = (inner: StateMachine["Service"]): StateMachine["Service"] => ({
    ...inner,
    audit: (report, observe, cluster) =>
      inner.audit?.(report, (state, change) => {
        observe?.(state, change)
        check(state, change, report)
      }, cluster)
  })
  return Layer.fresh(
    Layer.provide(Layer.effect(StateMachine, Effect.map(StateMachine, checked)), machineOf(machine).layer)
  )
}
