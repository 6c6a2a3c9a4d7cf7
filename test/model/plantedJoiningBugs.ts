/**
 * Cores that lack rule M8, or one part of it.
 */
import * as Configuration from "../../src/domain/Configuration.ts"
import type { LogIndex } from "../../src/domain/Entry.ts"
import type { Event } from "../../src/domain/Event.ts"
import { isJoinAsk } from "../../src/domain/Joining.ts"
import { isJoining, isLeader, type LeaderState, type NodeState } from "../../src/domain/NodeState.ts"
import { reachedByQuorum } from "../../src/domain/Quorum.ts"
import { step } from "../../src/domain/Step.ts"
import { after, changingMessages, type Core, told } from "./planting.ts"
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

/** Answers a joiner's request as soon as `isEnough` says so. */
const answering = (isEnough: (state: LeaderState, joiner: string) => boolean): Core =>
  after((_, event, { commands, state }) => {
    if (event._tag !== "Received" || event.message._tag !== "RequestReadIndex") return { commands, state }
    const { from, message: { ask, term } } = event
    const isOpen = isJoinAsk(ask) && term === state.term && commands.length === 0
    if (!isOpen || !isLeader(state) || !isEnough(state, from)) return { commands, state }
    const message = { _tag: "RequestReadIndexResponse", term, ask, readIndex: state.log.lastIndex } as const
    return { state, commands: [{ _tag: "Send", to: from, message }] }
  })

const joinerCounts = answering(({ configuration, id: own }, joiner) =>
  reachedByQuorum(configuration.latest, (id) => Number(id === own || id === joiner)) === 1
)

const majorityConfirmsForVoter = answering(({ configuration, id: own, role }, joiner) =>
  reachedByQuorum(configuration.latest, (id) => id === own ? role.round : role.progress.get(id)?.ackedRound ?? 0)
    >= (role.joinAsks?.get(joiner)?.index ?? Infinity)
)

const answeringWith = (indexOf: (state: NodeState) => LogIndex): Core =>
  after((_, __, { commands, state }) => ({
    state,
    commands: commands.map((command) =>
      command._tag === "Send" && command.message._tag === "RequestReadIndexResponse"
        && command.message.readIndex !== undefined
        ? { ...command, message: { ...command.message, readIndex: indexOf(state) } }
        : command
    )
  }))

const formerAnswerCounts = changingMessages(({ askedReads }, message) =>
  message._tag === "RequestReadIndexResponse" ? { ...message, ask: joinAskIn(lifeOf(askedReads.ask)) } : message
)

export const joiningBugs = {
  "a joiner has the rights of its former self": withoutRule,
  "a joiner votes": joinerVotes,
  "a joiner installs any snapshot": anySnapshotIsInstalled,
  "a joiner asks for any snapshot": anySnapshotIsAskedFor,
  "a joiner counts towards the majority that confirms its leader": joinerCounts,
  "a majority confirms the leader for a joiner that is a voter": majorityConfirmsForVoter,
  "a joiner is told the commit index": answeringWith(({ commitIndex }) => commitIndex),
  "a joiner takes the answer to its former self": formerAnswerCounts
} as const satisfies Record<string, Core>
