/**
 * Refuses a machine with schemas that a program's wrapper hides from its node. Such a machine would
 * run without the time, timers, idempotency keys and all checks.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import { SettingsError } from "../../errors/RaftErrors.ts"
import { Transport } from "../../Transport.ts"
import type { Gate } from "../interface/CommandChecks.ts"
import { type Service, StateMachine } from "../interface/MachineService.ts"

const refusal = (): SettingsError =>
  new SettingsError({
    message: "a wrapper hides a state machine from its server, so the machine would have no time, timers or checks. "
      + "Use StateMachine.around, or begin the wrapper with ...machine. The data needs no change "
      + "(docs/reference/state-machines.md#wrap-a-machine)"
  })

/** Collects the machines that a server's layer builds. */
const Built = Context.Reference<Array<Gate> | undefined>("titan/BuiltMachines", { defaultValue: () => undefined })

/** Reports a new machine to the server that is building it, if there is one. */
export const register = (machine: Service): Effect.Effect<Service> =>
  Effect.map(Built, (built) => {
    if (machine.format?.gate !== undefined) built?.push(machine.format.gate)
    return machine
  })

/**
 * Builds `layer`, and fails if it has built a machine that is still hidden after `adopt` has looked
 * for it.
 */
export const refusing = <E, R>(
  layer: Layer.Layer<StateMachine, E, R>,
  adopt: (machine: Service) => unknown
): Layer.Layer<StateMachine, E | SettingsError, R> =>
  Layer.suspend(() => {
    const built: Array<Gate> = []
    const checked = Effect.flatMap(StateMachine, (machine) => {
      adopt(machine)
      return built.some(({ isHidden }) => isHidden) ? Effect.fail(refusal()) : Effect.succeed(machine)
    })
    return Layer.effect(StateMachine, checked).pipe(Layer.provide(Layer.provide(layer, Layer.succeed(Built, built))))
  })

/**
 * Stops the node that runs this effect. A hidden machine runs it before it changes its state,
 * because `refusing` doesn't see a machine that was built elsewhere. Outside of a node, as in a
 * test that calls `apply` itself, there is no `Transport`, and nothing happens.
 */
export const refuseInNode: Effect.Effect<void> = Effect.flatMap(
  Effect.serviceOption(Transport),
  (transport) => Option.isSome(transport) ? Effect.die(refusal()) : Effect.void
)

/**
 * Reduces a machine to its four members, so that a machine of your own can contain it.
 *
 * **When to use**
 *
 * Use it only to keep the data of a machine that combines several others, and so can't begin with
 * `...machine`. For new data, give the server each of them in its option `machines`.
 *
 * **Gotchas**
 *
 * The server doesn't know an embedded machine. So that machine has no time, timers, events,
 * idempotency keys or versions, and the server checks neither its schemas nor its handlers.
 *
 * **Example** (A part for a machine of your own)
 *
 * ```ts
 * import { Schema } from "effect"
 * import { StateMachine } from "titan-raft"
 *
 * const Total = StateMachine.reducer({
 *   command: Schema.Int,
 *   state: Schema.Int,
 *   initial: 0,
 *   apply: (total, add) => total + add
 * })
 *
 * const Part = StateMachine.embedded(Total.layer)
 * ```
 *
 * @category layers
 * @since 0.8.0
 */
export const embedded = <E, R>(layer: Layer.Layer<StateMachine, E, R>): Layer.Layer<StateMachine, E, R> => {
  const reduced = Effect.map(StateMachine, (machine): Service => {
    if (machine.format?.gate !== undefined) machine.format.gate.isHidden = false
    // Make new members, which reach the machine only when they run, so that no node finds it.
    return {
      apply: (commands, store) => machine.apply(commands, store),
      query: (query) => Effect.suspend(() => machine.query(query)),
      snapshot: Effect.suspend(() => machine.snapshot),
      restore: (content) => machine.restore(content)
    }
  })
  return Layer.fresh(Layer.provide(Layer.effect(StateMachine, reduced), layer))
}
