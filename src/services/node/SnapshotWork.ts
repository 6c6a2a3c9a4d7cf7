/** Builds the parts that take, send and receive snapshots. */
import * as Effect from "effect/Effect"
import type * as NodeState from "../../domain/NodeState.ts"
import type { Storage } from "../Storage.ts"
import * as Compactor from "./Compactor.ts"
import * as FailedCommands from "./FailedCommands.ts"
import type { Parts } from "./Interpreter.ts"
import * as SnapshotReceiver from "./SnapshotReceiver.ts"
import * as SnapshotRepair from "./SnapshotRepair.ts"
import * as SnapshotSender from "./SnapshotSender.ts"

export const make = Effect.fnUntraced(function*(
  { applier, requests: { counts }, ...shared }:
    & Pick<Parts, "transport" | "applier" | "requests" | "offer">
    & { readonly storage: Storage["Service"]; readonly state: () => NodeState.NodeState }
) {
  const compactor = yield* Compactor.make({ ...shared, applier, counts })
  const sender = yield* SnapshotSender.make({ ...shared, counts, renew: Effect.ignore(compactor.renew) })
  const receiver = yield* SnapshotReceiver.make({ ...shared, counts })
  const failedCommands = FailedCommands.make(compactor, () => shared.state().snapshot.last.index)
  const loops = [compactor.run, failedCommands.run, sender.run, receiver.run]
  const { checkSnapshot, identity: { nodeId } } = shared.storage
  if (checkSnapshot !== undefined) loops.push(SnapshotRepair.run(nodeId, checkSnapshot, compactor))
  return { compactor, sender, receiver, failedCommands, loops }
})
