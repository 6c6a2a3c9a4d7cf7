/**
 * Cores that lack rule M8, or one part of it.
 */
import * as Configuration from "../../src/domain/Configuration.ts"
import type { LogIndex } from "../../src/domain/Entry.ts"
import type { Event } from "../../src/domain/Event.ts"
import { isJoinAsk } from "../../src/domain/Joining.ts"
import type { NodeId } from "../../src/domain/NodeId.ts"
import { isJoining, isLeader, type LeaderState, type NodeState } from "../../src/domain/NodeState.ts"
import { step } from "../../src/domain/Step.ts"
import { changingMessages, type Core, told } from "./planting.ts"
import { joinAskIn, lifeOf } from "./Server.ts"

const isVoteRequest = (event: Event): boolean => event._tag === "Received" && event.message._tag === "RequestVote"

const joinerVotes = told(
  (before, event) => {
    if (!isJoining(before) || !isVoteRequest(event)) return undefined
    return { ...before, configuration: { ...before.configuration, latest: Configuration.ofVoters([before.id]) } }
  },
  (state, before) => ({ ...state, configuration: before.configuration })
)

/** Returns a joiner that is content with any snapshot of `term`. */
const content = (state: NodeState, term: number): NodeState =>
  isJoining(state) ? { ...state, joinsAt: { term, index: 0 } } : state

const anySnapshotIsInstalled: Core = {
  step: (before, event, nowMs) =>
    step(event._tag === "SnapshotReceived" ? content(before, event.term) : before, event, nowMs)
}

const anySnapshotIsAskedFor: Core = {
  step: (before, event, nowMs) => {
    const isAppend = event._tag === "Received" && event.message._tag === "AppendEntries"
    return step(isAppend ? content(before, event.message.term) : before, event, nowMs)
  }
}

/** The core of Titan 0.6. */
const withoutRule: Core = {
  step: (before, event, nowMs) => {
    const core = isVoteRequest(event)
      ? joinerVotes
      : event._tag === "Received"
      ? anySnapshotIsAskedFor
      : anySnapshotIsInstalled
    return (core.step ?? step)(before, event, nowMs)
  }
}

/** Makes the leader believe that it has appended the entry at `indexOf` for a joiner's request. */
const reusing = (indexOf: (state: LeaderState, joiner: NodeId) => LogIndex | undefined): Core =>
  told(
    (before, event) => {
      if (!isLeader(before) || event._tag !== "Received" || event.message._tag !== "RequestReadIndex") return undefined
      const { from, message: { ask } } = event
      const index = indexOf(before, from)
      if (!isJoinAsk(ask) || index === undefined) return undefined
      return { ...before, role: { ...before.role, joinAsks: new Map(before.role.joinAsks).set(from, { ask, index }) } }
    },
    (state) => state
  )

const formerAnswerCounts = changingMessages(({ askedReads }, message) =>
  message._tag === "RequestReadIndexResponse" ? { ...message, ask: joinAskIn(lifeOf(askedReads.ask)) } : message
)

export const joiningBugs = {
  "a joiner has the rights of its former self": withoutRule,
  "a joiner votes": joinerVotes,
  "a joiner installs any snapshot": anySnapshotIsInstalled,
  "a joiner asks for any snapshot": anySnapshotIsAskedFor,
  "the leader appends no entry for a joiner": reusing(({ log }) => log.lastIndex),
  "the no-op for a joiner serves its next life too": reusing(({ role }, joiner) => role.joinAsks?.get(joiner)?.index),
  "a joiner takes the answer to its former self": formerAnswerCounts
} as const satisfies Record<string, Core>
