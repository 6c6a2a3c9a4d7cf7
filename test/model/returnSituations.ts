/**
 * Finds the sometimes-properties in which a server that has returned empty is offered the rights of
 * its former self (rule M8).
 */
import { codeOf, isIn, isVoter, membersOf } from "./Configurations.ts"
import { leading, type PacketFacts, type ServerFacts } from "./Facts.ts"
import { only, type Seen, type Sometimes } from "./Properties.ts"

const seenIf = (is: boolean, property: Sometimes): Seen => is ? only(property) : 0

const isWaiting = ({ isEmpty, server }: ServerFacts): boolean => isEmpty && server.hasReturned

/** `servers` are those before the message arrives. */
export const seenInArrival = (
  { from, packet: { message }, term, to }: PacketFacts,
  servers: ReadonlyArray<ServerFacts>
): Seen => {
  const sender = servers[from]
  const receiver = servers[to]
  if (sender === undefined || receiver === undefined || term < receiver.term) return 0
  if (message._tag === "AppendEntriesResponse" && message.result._tag === "Matched") {
    const isCounted = receiver.role === leading && receiver.term === term &&
      isIn(membersOf(receiver.configuration), from)
    return seenIf(isCounted && isWaiting(sender), "a leader takes a late acknowledgement for that of an empty server")
  }
  if (!isWaiting(receiver)) return 0
  if (message._tag === "InstallSnapshot") {
    const votes = isVoter(codeOf(message.snapshot.configuration), to)
    return seenIf(votes, "an empty server gets a snapshot in which its former self votes")
  }
  if (message._tag === "RequestVote") {
    return seenIf(isVoter(sender.configuration, to), "a candidate asks an empty server for the vote of its former self")
  }
  if (message._tag !== "AppendEntries" || message.entries.length === 0) return 0
  if (servers.some((other) => other.role === leading && other.term > term)) {
    return only("a deposed leader sends entries to an empty server")
  }
  const isPromoted = message.entries.some(({ payload }) =>
    payload._tag === "Configuration" && isVoter(codeOf(payload.configuration), to)
  )
  return seenIf(isPromoted, "an empty server gets the entry that promoted its former self")
}

export const seenInReturn = (before: ServerFacts, after: ServerFacts): Seen => {
  if (!after.server.hasReturned) return 0
  if (after.role === leading) return only("a server that returned empty leads")
  const isPromoted = !isVoter(before.configuration, after.node) && isVoter(after.configuration, after.node)
  return seenIf(isPromoted, "a server that returned empty is a voter again")
}
