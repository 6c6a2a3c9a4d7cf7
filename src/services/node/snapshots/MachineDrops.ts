/**
 * Cleans up after a machine that an operator has dropped, while this program still has it. The last
 * step is a snapshot, because the server needs the machine to start from any earlier one.
 */
import * as Effect from "effect/Effect"
import { hasDiverged } from "../../../domain/NodeState.ts"
import { hostedBy } from "../../machine/interface/HostedMachines.ts"
import type { Drop, Hosted } from "../../machine/interface/NodeHooks.ts"
import type { NodeBase, NodePart } from "../NodePart.ts"
import type { Subscriptions } from "../reads/Subscriptions.ts"
import type { Compactor } from "./Compactor.ts"

interface Parts extends Pick<NodeBase, "applier" | "id" | "machine" | "state"> {
  readonly compactor: Pick<Compactor, "take">
  readonly subscriptions: Pick<Subscriptions, "endFor">
}

const retryMs = 1000

const advice = "this machine was dropped, so its calls are refused. Remove it from the program. "
  + "If it is a new machine, give it another name"

const cleanUp = Effect.fnUntraced(function*(parts: Parts, hosted: Hosted, drop: Drop): Effect.fn.Return<never> {
  const { applier, compactor, id, state, subscriptions } = parts
  yield* drop.applied
  // Free the state only after the subscriptions have ended, or a watch could report an empty one.
  yield* applier.between(() => Effect.void)
  yield* subscriptions.endFor(hosted)
  drop.release()
  while (state().snapshot.last.index < (drop.index() ?? 0)) {
    // A diverged server takes no snapshot, because applying the log again may repair its state.
    if (!hasDiverged(state())) yield* Effect.ignore(compactor.take)
    yield* Effect.sleep(retryMs)
  }
  yield* Effect.annotateLogs(Effect.logWarning(advice), { node: id, machine: hosted.name })
  return yield* Effect.never
})

export const make = (parts: Parts): NodePart => ({
  loops: hostedBy(parts.machine).all.flatMap((one) => one.drop === undefined ? [] : [cleanUp(parts, one, one.drop)])
})
