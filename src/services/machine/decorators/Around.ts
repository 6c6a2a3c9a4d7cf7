/** Decorates a state machine without changing its requests. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Stream from "effect/Stream"
import * as KnownOptions from "../../options/KnownOptions.ts"
import { type Service, StateMachine } from "../interface/MachineService.ts"
import type { Committed } from "../interface/Requests.ts"
import { completed } from "./InnerMachine.ts"

/**
 * Functions that run around the members of a state machine. Each must run `next` exactly once, and
 * return its result.
 *
 * @category options
 * @since 0.3.0
 */
export interface Around {
  /** `commands` includes Titan's own entries, such as those that fire timers. */
  readonly apply?: (
    next: Effect.Effect<ReadonlyArray<Uint8Array>>,
    commands: ReadonlyArray<Committed>
  ) => Effect.Effect<ReadonlyArray<Uint8Array>>
  readonly query?: (next: Effect.Effect<Uint8Array>, query: Uint8Array) => Effect.Effect<Uint8Array>
  /** Runs around the capture of the state. The stream that writes the snapshot runs later. */
  readonly snapshot?: (next: Effect.Effect<Stream.Stream<Uint8Array>>) => Effect.Effect<Stream.Stream<Uint8Array>>
  readonly restore?: <E>(next: Effect.Effect<void, E>) => Effect.Effect<void, E>
}

const decorated = (machine: Service, { apply, query, restore, snapshot }: Around): Service => {
  const outer: Service = {
    ...machine,
    ...(apply && { apply: (commands, store) => apply(Effect.suspend(() => machine.apply(commands, store)), commands) }),
    ...(query && { query: (bytes) => query(Effect.suspend(() => machine.query(bytes)), bytes) }),
    ...(snapshot && { snapshot: Effect.suspend(() => snapshot(machine.snapshot)) }),
    ...(restore && { restore: (content) => restore(Effect.suspend(() => machine.restore(content))) })
  }
  const { format } = machine
  return format?.apply === machine.apply ? { ...outer, format: { ...format, apply: outer.apply } } : outer
}

/**
 * Adds tracing, metrics or logging to a state machine, which keeps all its checks and optional
 * members.
 *
 * **Gotchas**
 *
 * A wrapper of the form `{ ...machine, apply }` may also change commands, for example to unpack
 * those that a client has sent as bytes. Titan then checks the bytes that reach the inner `apply`:
 *
 * - After an incompatible change of the schema, a starting server tests the stored commands that
 *   the change may affect. It passes each to the wrapper twice, and interrupts the wrapper before
 *   the inner `apply`. If that changes the wrapper's state, the server refuses to start. So put
 *   side effects after the inner `apply`.
 * - The wrapper may convert a field to another type, if the old schema can't read the result. Titan
 *   can verify this for structs, arrays, tagged unions and primitive values. Otherwise it refuses,
 *   so keep the old form in the schema.
 * - Titan's own entries, such as those that fire timers, skip the wrapper.
 * - `levels` and `roles` see the bytes that the client sent, so they don't work with packed
 *   commands.
 *
 * A wrapper without `...machine` has no `levels`, and refuses subscriptions if it replaces `query`.
 * If it hides the machine altogether, the server refuses to run it.
 *
 * **Example** (A span for each batch of commands)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { KeyValueStore, StateMachine } from "titan-raft"
 *
 * const Traced = StateMachine.around(KeyValueStore.layer, {
 *   apply: (next, commands) => Effect.withSpan(next, "apply", { attributes: { commands: commands.length } })
 * })
 * ```
 *
 * @category layers
 * @since 0.3.0
 */
export const around = <E, R>(
  layer: Layer.Layer<StateMachine, E, R>,
  functions: Around
): Layer.Layer<StateMachine, E, R> => {
  KnownOptions.check(functions, { apply: true, query: true, snapshot: true, restore: true }, "StateMachine.around")
  const outer = Effect.map(StateMachine, (machine) => decorated(completed(machine), functions))
  return Layer.fresh(Layer.provide(Layer.effect(StateMachine, outer), layer))
}
