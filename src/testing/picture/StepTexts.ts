/** Says what a server did in a step, and why, for readers who don't know the algorithm. */
import { isLeader } from "../../domain/NodeState.ts"
import type { Observed } from "../rules/Observed.ts"
import { configurationText } from "./ConfigurationText.ts"
import { hasVoted } from "./Marks.ts"
import { eventText } from "./Trace.ts"

/** Returns "entry 5" or "entries 5 to 7". */
export const rangeText = (first: number, last: number): string =>
  first === last ? `entry ${first}` : `entries ${first} to ${last}`

const writtenText = ({ commands }: Observed): ReadonlyArray<string> => {
  const entries = commands.flatMap((command) => command._tag === "Persist" ? command.write.entries : [])
  const first = entries[0]
  const last = entries.at(-1)
  return first === undefined || last === undefined ? [] : [`appends ${rangeText(first.index, last.index)}`]
}

const roleText = ({ after, before, event }: Observed): ReadonlyArray<string> => {
  const from = before.role._tag
  const to = after.role._tag
  if (from === "Leader" && to !== "Leader") return ["stops leading"]
  if (from === to && after.term === before.term) {
    return to === "PreCandidate" && event._tag === "Ticked" ? ["asks again whether it could win an election"] : []
  }
  switch (to) {
    case "Leader":
      return [`becomes the leader of term ${after.term}`]
    case "Candidate":
      return [`stands for election in term ${after.term}`]
    case "PreCandidate":
      return ["hears no leader, and asks whether it could win an election"]
    case "Follower":
      return []
  }
}

/** Returns a phrase for each important effect of a step, such as a new role, a vote or a commit. */
const effects = (observed: Observed): ReadonlyArray<string> => {
  const { after, before } = observed
  const { latest } = after.configuration
  return [
    ...roleText(observed),
    ...(hasVoted(observed) ? [`votes for ${after.votedFor} in term ${after.term}`] : []),
    ...writtenText(observed),
    ...(after.commitIndex > before.commitIndex
      ? [`commits ${rangeText(before.commitIndex + 1, after.commitIndex)}`]
      : []),
    ...(latest === before.configuration.latest ? [] : [`uses the members ${configurationText(latest)}`]),
    ...(after.snapshot.last.index === before.snapshot.last.index
      ? []
      : [`has a snapshot up to entry ${after.snapshot.last.index}`])
  ]
}

const causeText = (observed: Observed): string => {
  const { after, event } = observed
  switch (event._tag) {
    case "Ticked":
      return isLeader(after) ? "time for heartbeats" : "a timeout"
    case "Received":
      return event.from === after.id ? "its own disk has synced the log" : eventText(event)
    case "Applied":
      return `its state machine has applied entry ${event.index}`
    case "Propose":
      return event.proposals.length === 1
        ? "a command from a client"
        : `${event.proposals.length} commands from clients`
    case "Read":
      return event.requestIds.length === 1 ? "a read from a client" : `${event.requestIds.length} reads from clients`
    case "OpenSession":
      return "a client asks for a session"
    default:
      return eventText(event)
  }
}

/** Example: "commits entry 7 (AppendEntriesResponse from n2, term 3, matched 7 round 4)". */
export const stepText = (observed: Observed): string => {
  const found = effects(observed)
  const cause = causeText(observed)
  return found.length === 0 ? cause : `${found.join(", ")} (${cause})`
}
