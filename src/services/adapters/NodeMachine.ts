/**
 * Adapts a program's `StateMachine` for its node. A starting node calls `adopt`, then checks the
 * machine against its stored data, and then calls `adapt`. The order matters: the checks need the
 * schemas that `adopt` provides, and they replace `apply` with a guarded version, which `adapt`
 * must then use.
 */
import * as Effect from "effect/Effect"
import { attached } from "../composition/BoundService.ts"
import { adopted } from "../machine/decorators/WrappedMachine.ts"
import type { Format } from "../machine/interface/Extensions.ts"
import type { Service } from "../machine/interface/MachineService.ts"
import * as PromptQueries from "../machine/interface/PromptQueries.ts"
import * as Reception from "../machine/requests/Reception.ts"
import * as Eager from "../scheduling/Eager.ts"

type Filled = "limits" | "onSnapshotFailed" | "renumber"

export interface NodeMachine extends Omit<Service, Filled>, Required<Pick<Service, Filled>>, Reception.Reception {
  /**
   * Like `apply`, but may do the work during the call, which saves the cost of a fiber. It returns
   * an `Exit` if it has finished, and otherwise an effect that the caller must run exactly once.
   * See `Eager.ts`.
   */
  readonly applyNow: Service["apply"]
  /** True if the results are encoded as in `Reply.ts`, which shows whether a command has failed. */
  readonly hasReplies: boolean
}

/**
 * Returns the machine's `format`, which describes the schemas of its original `apply`. Returns
 * `undefined` if a program's wrapper has replaced that `apply`. For a wrapped machine, call `adopt`
 * first.
 */
export const findFormat = (machine: Service): Format | undefined =>
  machine.format?.apply === machine.apply ? machine.format : undefined

const unchecked = "a decorator of the state machine replaces apply, so this server doesn't check the schemas of its "
  + "format: use StateMachine.around"

/**
 * If a program has wrapped a machine, gives the wrapper the schemas and hooks of the inner machine.
 */
export const adopt = Effect.fnUntraced(function*(given: Service): Effect.fn.Return<Service> {
  const machine = adopted(given)
  if (findFormat(machine) !== machine.format) yield* Effect.logWarning(unchecked)
  return machine
})

export const adapt = (given: Service): NodeMachine => {
  const machine = attached(given)
  return {
    ...machine,
    applyNow: Eager.of(given, "apply"),
    // Keep the hidden property that lets `query` answer without a fiber (`PromptQueries.ts`).
    // Without it, each watch would run the query on its own, instead of sharing the answer.
    query: PromptQueries.like(given.query, machine.query),
    ...Reception.make(given),
    hasReplies: (machine.format ?? machine.machines) !== undefined,
    limits: machine.limits ?? (() => []),
    onSnapshotFailed: machine.onSnapshotFailed ?? Effect.void,
    renumber: machine.renumber ?? (() => Effect.void)
  }
}
