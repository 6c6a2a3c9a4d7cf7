/** Passes each event of the transport to the part of the node that handles it. */
import type { NodeInbound } from "../adapters/NodeTransport.ts"
import type { NodeParts } from "./NodeParts.ts"

export const delivery = (parts: NodeParts) => {
  const { missedCommands, newServer, offer, partList, progress, requests, snapshots, state } = parts
  const handlers = new Map(partList.flatMap(({ topics = {} }) => Object.entries(topics)))
  return (event: NodeInbound): void => {
    if (event._tag === "PeerLost") return offer(event)
    if (event._tag === "Begins") return newServer.begins(event.configuration)
    if (event._tag === "Note") return handlers.get(event.note.topic)?.(event.from, event.note)
    const { from, message } = event
    if (message._tag === "RequestVote" && message.isTransfer) requests.counts.transferred(message.term)
    if (message._tag === "AppendEntries") {
      progress.heard(message, state().term)
      const unreadableIndex = missedCommands?.findUnreadable(message)
      if (unreadableIndex !== undefined) return offer({ _tag: "Received", from, message, unreadableIndex })
    }
    if (message._tag === "InstallSnapshot") snapshots.receiver.onRequest(from, message)
    else if (message._tag === "InstallSnapshotResponse") snapshots.sender.onResponse(from, message)
    else offer({ _tag: "Received", from, message })
  }
}
