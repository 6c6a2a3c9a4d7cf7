/** Passes each event of the transport to the part of the node that handles it. */
import type * as Effect from "effect/Effect"
import type * as NodeState from "../../domain/NodeState.ts"
import type { LogProgress } from "../status/LogProgress.ts"
import type { Inbound } from "../Transport.ts"
import type { Comparisons } from "./Comparisons.ts"
import type { Parts } from "./Interpreter.ts"
import type * as NewServer from "./NewServer.ts"
import type * as SnapshotReceiver from "./SnapshotReceiver.ts"

export const delivery = (
  { beginnings, comparisons, offer, progress, receiver, sender, state }: Pick<Parts, "offer" | "sender"> & {
    readonly comparisons: Comparisons
    readonly progress: LogProgress
    readonly state: () => NodeState.NodeState
    readonly beginnings: Effect.Success<ReturnType<typeof NewServer.make>>
    readonly receiver: Effect.Success<ReturnType<typeof SnapshotReceiver.make>>
  }
) =>
(event: Inbound): void => {
  if (event._tag === "PeerLost") return offer(event)
  if (event._tag === "Begins") return beginnings.begins(event.configuration)
  const { from, message } = event
  if (message._tag === "AppendEntries") progress.heard(message, state().term)
  if (message._tag === "InstallSnapshotResponse") comparisons.receive(from, message)
  if (message._tag === "InstallSnapshotResponse") receiver.onNote(from, message)
  if (message._tag === "InstallSnapshot") receiver.onRequest(from, message)
  else if (message._tag === "InstallSnapshotResponse") sender.onResponse(from, message)
  else offer({ _tag: "Received", from, message })
}
