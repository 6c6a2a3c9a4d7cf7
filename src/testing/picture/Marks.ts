/** Decides which symbols the picture shows for a step, such as a vote or a commit. */
import type { Observed } from "../rules/Observed.ts"
import type { Mark } from "./Recording.ts"

const isStanding = (role: string): boolean => role === "Candidate" || role === "PreCandidate"

/** Returns true if the server has voted for another one in this step. */
export const hasVoted = ({ after, before }: Observed): boolean =>
  after.votedFor !== undefined && after.votedFor !== after.id
  && (after.votedFor !== before.votedFor || after.term !== before.term)

export const marksOf = (observed: Observed): ReadonlyArray<Mark> => {
  const { after, before, commands, event } = observed
  const from = before.role._tag
  const to = after.role._tag
  const found: ReadonlyArray<readonly [Mark, boolean]> = [
    ["Election", isStanding(to) && (to !== from || after.term !== before.term)],
    ["Vote", hasVoted(observed)],
    ["Leader", to === "Leader" && from !== "Leader"],
    ["StepDown", from === "Leader" && to !== "Leader"],
    ["Append", commands.some((command) => command._tag === "Persist" && command.write.entries.length > 0)],
    // When a leader's own log becomes durable, it receives a message from itself.
    ["Sync", event._tag === "Received" && event.from === after.id],
    ["Commit", after.commitIndex > before.commitIndex],
    ["Snapshot", after.snapshot.last.index !== before.snapshot.last.index],
    ["Members", after.configuration.latest !== before.configuration.latest]
  ]
  return found.flatMap(([mark, is]) => is ? [mark] : [])
}
