/**
 * Lets a token with limited rights use only the sessions that were opened under its name. Session
 * ids are log indices, so they are easy to guess.
 *
 * The entry that opens a session names its owner, and the owner never changes. So a command may go
 * to the log once this server has applied that entry, provided that the caller is the owner. Any
 * other command goes to the log with its session id replaced by one that never exists. It then ends
 * exactly like a command of an expired session, even if the named session is opened a moment later.
 * The leader doesn't refuse such a command without the log, because a newer leader may have opened
 * the session.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { isOwner, type Sequenced } from "../../../domain/Entry.ts"
import * as Levels from "../../../domain/Levels.ts"
import { isLeader, knownLeader } from "../../../domain/NodeState.ts"
import { logTimeMs } from "../../../domain/Proposing.ts"
import { sequenceMax } from "../../../domain/Session.ts"
import { firstLevel } from "../../../support/Features.ts"
import { NotLeader, Overloaded } from "../../errors/RaftErrors.ts"
import { needsEverything } from "../../machine/interface/Rights.ts"
import type { FeatureLevels } from "../cluster/FeatureLevels.ts"
import { isSettled } from "../cluster/Leadership.ts"
import type { Timelines } from "../own-entries/Timelines.ts"
import type { CommandRequests } from "./CommandRequests.ts"
import * as EarlierAttempts from "./EarlierAttempts.ts"
import type { NodeRequests, OwnedRequests, Parts as RequestParts } from "./NodeRequests.ts"
import * as TimelineRequests from "./TimelineRequests.ts"

interface Parts extends Pick<RequestParts, "applier" | "now" | "requests" | "turns" | "pacedWrites"> {
  readonly all: NodeRequests
  readonly openSessionOf: CommandRequests["openSessionOf"]
  readonly levels: Pick<FeatureLevels, "minimum">
  readonly timelines: Timelines
}

/**
 * The id of a session that never exists. A session's id is the index of the entry that opens it.
 * This is the highest index, so no command could follow that entry.
 */
const noSession = sequenceMax

/**
 * Returns the session and numbers under which a command goes to the log. Returns a refusal if this
 * server can't tell the session's owner, because it may not have applied the entry that opens the
 * session yet.
 */
const place = (
  { applier, requests, turns }: Parts,
  name: string,
  sequenced: Sequenced
): Sequenced | NotLeader | Overloaded => {
  if (applier.sessions().ownerOf(sequenced.session) === name) return sequenced
  const state = turns.state()
  if (isSettled(state)) return { ...sequenced, session: noSession }
  if (isLeader(state)) return requests.counts.refuse(new Overloaded())
  const leader = knownLeader(state)
  return requests.counts.refuse(new NotLeader(leader === undefined ? {} : { leader }))
}

const proposals = (parts: Parts, name: string): Omit<OwnedRequests, "openSession"> => ({
  proposeInSession: (command, sequenced) =>
    Effect.suspend(() => {
      const placed = place(parts, name, sequenced)
      return "session" in placed
        ? parts.all.proposeInSession(command, placed)
        : Effect.fail(EarlierAttempts.judge(parts, sequenced, placed))
    }),
  proposeAll: (commands, options) =>
    Effect.suspend(() => {
      const places = commands.map(({ sequenced }) => sequenced && place(parts, name, sequenced))
      const sent = commands.flatMap(({ command, span }, i) => {
        const sequenced = places[i]
        return sequenced === undefined || "session" in sequenced ? [{ command, sequenced, span }] : []
      })
      return Effect.map(parts.all.proposeAll(sent, options), (answers) => {
        let next = 0
        return places.flatMap((placed) =>
          placed === undefined || "session" in placed ? answers[next++] ?? [] : Exit.fail(placed)
        )
      })
    })
})

/**
 * Returns true if the cluster's machine has no sessions with owners. Only the store has the feature
 * level for them, so a user's machine that runs alone serves no limited token.
 */
const lacksOwners = ({ levels, turns }: Parts): boolean => {
  const state = turns.state()
  return isLeader(state) && levels.minimum.isApplied(state) && Levels.latest(state.levels) < firstLevel.sessionOwners
}

/** Returns a function that opens a session, unless its owner has too many active ones. */
const openings = (parts: Parts) => {
  const { applier, now, openSessionOf, requests: { counts }, turns } = parts
  /** The number of sessions that are being opened, by owner. */
  const pending = new Map<string, number>()
  const count = (name: string, change: number): void => {
    const total = (pending.get(name) ?? 0) + change
    if (total === 0) pending.delete(name)
    else pending.set(name, total)
  }
  const hasRoom = (name: string): boolean => {
    const state = turns.state()
    if (!isLeader(state)) return true
    const { sessionTimeoutMs: timeoutMs, sessionsMax } = state.settings
    const limits = { nowMs: logTimeMs(state, now()), sessionsMax, timeoutMs }
    return applier.sessions().hasRoomFor(name, pending.get(name) ?? 0, limits)
  }
  const open = (name: string): NodeRequests["openSession"] => {
    if (!isOwner(name)) return Effect.die(new RangeError("not applied: invalid name for the owner of a session"))
    if (hasRoom(name)) return openSessionOf(name)
    counts.sessionsRefused++
    return Effect.fail(counts.refuse(new Overloaded()))
  }
  return (name: string): NodeRequests["openSession"] =>
    Effect.acquireUseRelease(
      Effect.sync(() => count(name, 1)),
      () => open(name),
      () => Effect.sync(() => count(name, -1))
    )
}

/**
 * Returns a function that gives the request methods for the limited token `name`
 * (`RaftNode.Service.ownedBy`).
 */
export const make = (parts: Parts): (name: string) => OwnedRequests => {
  const open = openings(parts)
  return (name) => {
    const owned: NodeRequests = { ...parts.all, ...proposals(parts, name), openSession: open(name) }
    const held = TimelineRequests.holding(owned, parts.timelines, parts.turns.state)
    return {
      proposeInSession: held.proposeInSession,
      proposeAll: held.proposeAll,
      openSession: Effect.catchTag(
        held.openSession,
        "Overloaded",
        (error) => Effect.fail(lacksOwners(parts) ? needsEverything("write") : error)
      )
    }
  }
}
