/**
 * Checks rules V9, V10 and L9 of `docs/PROOF.md` on every step: when a leader must step down, and
 * which events may reset a server's election timer.
 */
import { isStalled } from "../../domain/DiskWaits.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import { hasDiverged, isLeader, type NodeState } from "../../domain/NodeState.ts"
import { demand } from "./Figure3.ts"
import { reached } from "./Majorities.ts"
import type { Observed } from "./Observed.ts"

interface Timing {
  /**
   * For each server, the time of its last answer in this leader's term. For a newly added server
   * that hasn't answered yet, the time at which it was added.
   */
  heardMs: Map<NodeId, number>
  ledSinceMs: number
  /** The last election timeouts that the server has drawn since it started. */
  drawn: ReadonlyArray<number>
}

/**
 * If a server draws the same election timeout this many times in a row, its timeouts aren't random.
 * This assumes that a timeout has at least fifty possible values.
 */
const equalDrawsMax = 12

export class TimerRules {
  readonly #timing = new Map<NodeId, Timing>()

  started(id: NodeId): void {
    this.#timing.set(id, { heardMs: new Map(), ledSinceMs: 0, drawn: [] })
  }

  saw(observed: Observed): void {
    const timing = this.#timing.get(observed.before.id)
    if (timing === undefined) return
    this.#leads(observed, timing)
    this.#waits(observed, timing)
  }

  #leads({ after, before, event, nowMs }: Observed, timing: Timing): void {
    if (isLeader(after) && !isLeader(before)) {
      timing.heardMs = new Map()
      timing.ledSinceMs = nowMs
    }
    if (!isLeader(before)) return
    if (event._tag === "Received" && event.message._tag === "AppendEntriesResponse") {
      const { message } = event
      if (message.term === before.term && message.result._tag !== "Stale") timing.heardMs.set(event.from, nowMs)
    }
    // Count a newly added server as heard now, so that it gets the full timeout to answer.
    if (isLeader(after) && after.role.progress.size > before.role.progress.size) {
      for (const id of after.role.progress.keys()) if (!before.role.progress.has(id)) timing.heardMs.set(id, nowMs)
    }
    if (event._tag === "DiskStalled") {
      const matchIndex = before.role.progress.get(before.id)?.matchIndex ?? before.commitIndex
      demand(
        after.term === before.term && isLeader(after) === (matchIndex >= before.commitIndex),
        "a leader with a stalled disk steps down if the others commit without it, and only then (L9)",
        () =>
          `${before.id} holds ${matchIndex} of ${before.commitIndex} and ${
            isLeader(after) ? "stays leader" : "steps down"
          }`
      )
    }
    if (event._tag === "ApplyStalled") {
      const { configuration: { latest: { voters } }, role, settings: { electionTimeoutMsMax } } = before
      const others = voters.filter((id) => {
        if (hasDiverged(before, id) || isStalled(before, id, nowMs)) return false
        const progress = role.progress.get(id)
        const isHeard = nowMs - (progress?.lastContactMs ?? -Infinity) < electionTimeoutMsMax
        return id !== before.id && isHeard && progress?._tag !== "Snapshot" && progress?.needsState === false
      })
      demand(
        after.term === before.term && isLeader(after) === (others.length === 0),
        "a leader with a stalled state machine steps down if another server could lead (L9)",
        () => `${before.id} ${isLeader(after) ? "stays leader" : "steps down"}, and ${others.join(", ")} could lead`
      )
    }
    if (event._tag !== "Ticked" || nowMs < before.deadlineMs) return
    demand(after.term === before.term, "a leader that steps down stays in its term (V9)", () => before.id)
    if (!before.settings.checkQuorum) return
    const heardMs = reached(
      before.configuration.latest,
      (id) => id === before.id ? nowMs : timing.heardMs.get(id) ?? timing.ledSinceMs
    )
    const isCutOff = nowMs - heardMs >= before.settings.electionTimeoutMsMax + before.graceMs
    demand(
      isCutOff !== isLeader(after),
      "a leader steps down once it has heard no majority for an election timeout, and not before (V9)",
      () =>
        `${before.id} last heard a majority ${nowMs - heardMs} ms ago and ${
          isLeader(after) ? "stays leader" : "steps down"
        }`
    )
  }

  #waits({ after, before, event, nowMs }: Observed, timing: Timing): void {
    const isMoved = after.deadlineMs !== before.deadlineMs
    if (isMoved) {
      const detail = () => `${before.id}, ${event._tag === "Received" ? event.message._tag : event._tag}`
      demand(mayMove({ after, before, event, nowMs }), "only the events of rule V10 postpone an election (V10)", detail)
    }
    if (isLeader(after)) return
    if (event._tag === "Received" && event.message._tag === "AppendEntries" && event.message.term >= before.term) {
      const isOff = after.deadlineMs >= nowMs + before.settings.electionTimeoutMsMin || after === before
      demand(isOff, "a leader that is heard postpones the election (V10)", () => before.id)
    }
    if (!isMoved) return
    timing.drawn = [...timing.drawn, Math.round(after.deadlineMs - nowMs)].slice(-equalDrawsMax)
    demand(
      timing.drawn.length < equalDrawsMax || new Set(timing.drawn).size > 1,
      "every election timeout is drawn anew (V10)",
      () => `${before.id} waits ${timing.drawn[0]} ms for the ${equalDrawsMax}th time in a row`
    )
  }
}

const stoodUp = (before: NodeState, after: NodeState): boolean =>
  after.role._tag === "Candidate" && (before.role._tag !== "Candidate" || after.term > before.term)

const mayMove = ({ after, before, event, nowMs }: Pick<Observed, "after" | "before" | "event" | "nowMs">): boolean => {
  if (event._tag === "Ticked") return nowMs >= before.deadlineMs
  if (event._tag === "ApplyStalled") return isLeader(before) || nowMs >= before.deadlineMs
  if (isLeader(before) !== isLeader(after) || stoodUp(before, after)) return true
  if (event._tag === "SnapshotPieceReceived") return event.term >= before.term
  if (event._tag !== "Received") return false
  const { from, message } = event
  if (message._tag === "AppendEntries") return message.term >= before.term
  const hasVoted = after.votedFor === from && (before.votedFor !== from || after.term > before.term)
  return message._tag === "RequestVote" && hasVoted
}
