/**
 * Finds the events that led to an event of a recorded test run. An event, also called a step, is
 * one action of one server. The search follows a received message back to the step that sent it. It
 * also follows a step back to the same server's earlier steps that enabled it, such as from a
 * commit to the append.
 */
import type { Mark } from "../../../testing/picture/Recording.ts"
import { appliedIndex, eventAt, has, receivedBy, roleName, type Run } from "./Run.ts"

/**
 * The search, which goes from the latest event backwards, stops once it has found this many events.
 * A longer list would be too much to read.
 */
const followedMax = 40

/** For each kind of step (`Mark`), the kinds of earlier steps of the same server that enable it. */
const needs: { readonly [M in Mark]?: ReadonlyArray<Mark> } = {
  Apply: ["Commit"],
  Commit: ["Append", "Leader"],
  Append: ["Leader"],
  Sync: ["Append", "Vote"],
  Leader: ["Election"],
  Snapshot: ["Apply"],
  StepDown: ["Leader"],
  Resume: ["Pause"],
  Start: ["Crash"],
  Violation: ["Apply", "Commit", "Append", "Leader", "Vote"]
}

/** Returns the latest step of the same server before `event` that has one of `marks`. */
const findBefore = (run: Run, event: number, marks: ReadonlyArray<Mark>): number | undefined => {
  for (let at = run.before[event] ?? -1; at >= 0; at = run.before[at] ?? -1) {
    if (marks.some((mark) => has(eventAt(run, at), mark))) return at
  }
  return undefined
}

/** Returns the step that wrote the log entry that `event` committed or applied. */
const findEntry = (run: Run, event: number): number | undefined => {
  const { changes, node } = eventAt(run, event)
  const index = appliedIndex(run, event) ?? changes["commitIndex"]
  return typeof index === "number" ? run.values.find(node, `log.${index}`, event)?.event : undefined
}

/** Returns the steps in which a candidate received its votes, back to the start of its election. */
const findVotes = (run: Run, event: number): ReadonlyArray<number> => {
  const votes: Array<number> = []
  for (let at = run.before[event] ?? -1; at >= 0; at = run.before[at] ?? -1) {
    if (has(eventAt(run, at), "Election")) break
    if (receivedBy(run, at)?.kind === "RequestVoteResponse") votes.push(at)
  }
  return votes
}

/**
 * Returns the crash or pause of the last leader before `event`, if there was one. It is the likely
 * cause of an election.
 */
const findFailure = (run: Run, event: number): number | undefined => {
  const leads = run.recording.nodes.map((_, node) =>
    run.values.changes(node, "role").findLast((change) => change.event < event && roleName(change.value) === "Leader")
      ?.event ?? -1
  )
  const latest = Math.max(...leads)
  if (latest < 0) return undefined
  for (let at = run.after[latest] ?? -1; at >= 0 && at < event; at = run.after[at] ?? -1) {
    if (has(eventAt(run, at), "Crash") || has(eventAt(run, at), "Pause")) return at
  }
  return undefined
}

const presentOf = (...events: ReadonlyArray<number | null | undefined>): ReadonlyArray<number> =>
  events.flatMap((event) => typeof event === "number" && event >= 0 ? [event] : [])

/** Returns the events from which `event` follows directly. */
const directCauses = (run: Run, event: number): ReadonlyArray<number> => {
  const { changes, marks } = eventAt(run, event)
  const received = receivedBy(run, event)
  // Ignore a received heartbeat that changed nothing, because it didn't cause what the server did
  // next.
  const message = marks.length === 0 && received?.isHeartbeat === true ? undefined : received
  // A server that starts a pre-vote without having received a message has timed out. The likely
  // cause is a failure of the leader.
  if (message === undefined && roleName(changes["role"]) === "PreCandidate") return presentOf(findFailure(run, event))
  const found: Array<number | null | undefined> = [message?.sentBy]
  for (const mark of marks) {
    // An append that follows a message, as on a follower, is caused by that message alone. So look
    // for an earlier step of the same server only if there is no message, as on a leader.
    if (mark !== "Append" || message === undefined) found.push(findBefore(run, event, needs[mark] ?? []))
  }
  if (marks.includes("Apply") || marks.includes("Commit")) found.push(findEntry(run, event))
  if (marks.includes("Leader")) found.push(...findVotes(run, event))
  if (marks.includes("Election")) found.push(findFailure(run, event))
  if (marks.length === 0 && message === undefined) found.push(findBefore(run, event, ["Commit", "Append", "Leader"]))
  return presentOf(...found).filter((cause) => cause !== event)
}

const interruptions: ReadonlyArray<Mark> = ["Crash", "Start", "Pause", "Resume"]

/** Returns the crashes and pauses of a server between two of its events. */
const findInterruptions = (run: Run, from: number, to: number): ReadonlyArray<number> => {
  const found: Array<number> = []
  for (let at = run.before[to] ?? -1; at > from; at = run.before[at] ?? -1) {
    if (interruptions.some((mark) => has(eventAt(run, at), mark))) found.push(at)
  }
  return found
}

/** Returns `event` and the events that led to it, ascending. */
export const causesOf = (run: Run, event: number): ReadonlyArray<number> => {
  const found = new Set([event])
  const open = [event]
  while (open.length > 0 && found.size < followedMax) {
    const latest = Math.max(...open)
    open.splice(open.indexOf(latest), 1)
    for (const cause of directCauses(run, latest)) {
      if (found.has(cause)) continue
      found.add(cause)
      open.push(cause)
    }
  }
  for (const node of run.recording.nodes.keys()) {
    const own = [...found].filter((cause) => eventAt(run, cause).node === node)
    if (own.length < 2) continue
    for (const cause of findInterruptions(run, Math.min(...own), Math.max(...own))) found.add(cause)
  }
  return [...found].toSorted((a, b) => a - b)
}
