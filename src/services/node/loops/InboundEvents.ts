/** Passes each event of the transport to the part of the node that handles it. */
import type * as Effect from "effect/Effect"
import type { NodeId } from "../../../domain/NodeId.ts"
import type * as NodeState from "../../../domain/NodeState.ts"
import type { NodeInbound, Note } from "../../adapters/NodeTransport.ts"
import type { LogProgress } from "../../status/LogProgress.ts"
import type { HandOvers } from "../cluster/HandOvers.ts"
import type * as NewServer from "../cluster/NewServer.ts"
import { topic as priorities } from "../cluster/Priorities.ts"
import { type Comparisons, topic as hashes } from "../comparisons/Comparisons.ts"
import type { MemoryKeeper } from "../memory/MemoryKeeper.ts"
import { topic as memoryLimits } from "../memory/PeerRooms.ts"
import * as PageQuestions from "../snapshots/PageQuestions.ts"
import type * as SnapshotReceiver from "../snapshots/SnapshotReceiver.ts"
import type { Parts } from "./Interpreter.ts"

export const delivery = (
  { beginnings, comparisons, handOvers, memory, offer, progress, receiver, sender, state, switches }:
    & Pick<Parts, "offer" | "sender">
    & {
      readonly handOvers: HandOvers
      readonly comparisons: Comparisons
      readonly switches: { readonly receive: (from: NodeId, note: Note) => void }
      readonly memory: MemoryKeeper | undefined
      readonly progress: LogProgress
      readonly state: () => NodeState.NodeState
      readonly beginnings: Effect.Success<ReturnType<typeof NewServer.make>>
      readonly receiver: Effect.Success<ReturnType<typeof SnapshotReceiver.make>>
    }
) =>
(event: NodeInbound): void => {
  if (event._tag === "PeerLost") return offer(event)
  if (event._tag === "Begins") return beginnings.begins(event.configuration)
  if (event._tag === "Note") {
    const { from, note } = event
    if (note.topic === hashes.name) comparisons.receive(from, note)
    else if (note.topic === memoryLimits.name) memory?.rooms.receive(from, note)
    else if (note.topic === PageQuestions.questions.name) receiver.onPageQuestion(from, note)
    else if (note.topic === PageQuestions.answers.name) sender.onPageAnswer(from, note)
    else if (note.topic === priorities.name) handOvers.priorities.receive(from, note)
    else switches.receive(from, note)
    return
  }
  const { from, message } = event
  if (message._tag === "AppendEntries") progress.heard(message, state().term)
  if (message._tag === "InstallSnapshot") receiver.onRequest(from, message)
  else if (message._tag === "InstallSnapshotResponse") sender.onResponse(from, message)
  else offer({ _tag: "Received", from, message })
}
