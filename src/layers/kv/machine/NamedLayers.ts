/** Builds the user's named state machines, which a server runs beside the key-value store. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { isNodeId, nodeIdRule } from "../../../domain/NodeId.ts"
import { SettingsError } from "../../../services/errors/RaftErrors.ts"
import { initialBytesMax } from "../../../services/machine/Limits.ts"
import * as PlainMachine from "../../../services/named-machines/PlainMachine.ts"
import { StateMachine } from "../../../services/StateMachine.ts"
import { propertiesOf } from "../../../support/Properties.ts"

/**
 * Your own state machines beside the key-value store, by name.
 *
 * **Details**
 *
 * Each is the result of `StateMachine.make` or `StateMachine.reducer`, a plain object with
 * `initial`, `apply` and `query`, or a layer with your own `StateMachine`.
 *
 * @category options
 * @since 0.2.0
 */
export type Machines = Readonly<
  Record<string, { readonly layer: Layer.Layer<StateMachine> } | PlainMachine.PlainMachine | Layer.Layer<StateMachine>>
>

/**
 * The layers that build the key-value store. A test cluster uses this set to recognize the store,
 * and then applies the store's limit on the size of values.
 */
export const storeLayers = new WeakSet<Layer.Layer<StateMachine>>()

/** Returns the problem with the option `machines`, or `undefined` if it is valid. */
export const problem = (machines: Machines): string | undefined => {
  for (const [name, given] of Object.entries(machines)) {
    if (!isNodeId(name)) return `machines: ${JSON.stringify(name)} is no name; it needs ${nodeIdRule}`
    if (Layer.isLayer(given) || Layer.isLayer(propertiesOf(given).layer)) continue
    const problem = typeof given === "object" && given !== null
      ? PlainMachine.problem(given)
      : "expected an object with initial, apply and query"
    if (problem !== undefined) return `machines.${name}: ${problem}`
  }
  return undefined
}

const builtProblem = ({ format, machines, timelines }: StateMachine["Service"]): string | undefined => {
  if (timelines !== undefined || machines !== undefined) {
    return "a machine beside the store can't have timelines or machines of its own"
  }
  const bytes = format?.initial?.encoded()?.length ?? 0
  return bytes > initialBytesMax
    ? `the initial state has ${bytes} bytes, and at most ${initialBytesMax} are possible: add the rest by commands`
    : undefined
}

const buildOne = Effect.fnUntraced(function*(name: string, given: Machines[string]) {
  const { layer } = "apply" in given ? PlainMachine.make(given) : "layer" in given ? given : { layer: given }
  const machine = Context.get(yield* Layer.build(Layer.fresh(layer)), StateMachine)
  const message = builtProblem(machine)
  if (message === undefined) return [name, machine] as const
  return yield* Effect.die(new SettingsError({ message: `machines.${name}: ${message}` }))
})

/**
 * Builds the machines of one server. Each layer is built afresh, so servers never share a machine.
 */
export const build = Effect.fnUntraced(function*(machines: Machines) {
  const message = problem(machines)
  if (message !== undefined) return yield* Effect.die(new SettingsError({ message }))
  return Object.fromEntries(yield* Effect.forEach(Object.entries(machines), ([name, given]) => buildOne(name, given)))
})
