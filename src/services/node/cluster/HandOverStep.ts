/**
 * Decides whether a leader transfers its leadership (a *handover*), and to which server.
 * `HandOvers.ts` collects the facts and begins the transfer.
 *
 * A leader whose disk or state machine hangs can't finish a transfer, so the core makes it step
 * down instead (rule L9).
 */
import * as DiskWaits from "../../../domain/DiskWaits.ts"
import type { Term } from "../../../domain/Entry.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import type { LeaderState, NodeState } from "../../../domain/NodeState.ts"
import * as Quorum from "../../../domain/Quorum.ts"
import * as Transfer from "../../../domain/Transfer.ts"

export type Reason =
  | { readonly _tag: "Diverged"; readonly isCompared: boolean }
  | { readonly _tag: "FullDisk"; readonly hasReserve: boolean }
  | { readonly _tag: "SlowDisk" | "FullMemory" | "Machine" | "Priority" }

interface Attempt {
  readonly atMs: number
  readonly term: Term
  readonly count: number
  /** The time until the next attempt for the same reason. */
  readonly pauseMs: number
  /**
   * True if the reason has gone away since this attempt. The pause after the next attempt is then
   * the shortest one.
   */
  readonly hasEnded?: boolean
}

/**
 * This server's latest attempt to hand over, for each reason. Each reason has its own pause, so an
 * attempt for one reason never delays an attempt for another.
 */
export type History = { readonly [Tag in Reason["_tag"]]?: Attempt }

/**
 * A healthy follower with a `leaderPriority`. It is *steady* once it has been healthy for a while
 * (`steadyTimeouts` in `Priorities.ts`).
 */
export interface Applicant {
  readonly id: NodeId
  readonly priority: number
  readonly isSteady: boolean
}

export interface Facts {
  readonly state: LeaderState
  readonly nowMs: number
  readonly applicants: ReadonlyArray<Applicant>
  readonly hasMemory: (id: NodeId) => boolean
}

/**
 * The successor of a handover. Without `to`, the core chooses the voter that has most of the log.
 */
interface Choice {
  readonly to: NodeId | undefined
}

export interface Decision extends Choice {
  readonly history: History
}

const none: Attempt = { atMs: -Infinity, term: 0, count: 0, pauseMs: 0 }

/**
 * The pauses between two handovers for the same reason, in milliseconds. A pause doubles from `min`
 * to `max`, because servers with the same trouble would otherwise pass the leadership around
 * forever. It falls back to `min` after a quiet time without an attempt. That time is four times
 * the last pause, but at least `calm`. For `Priority`, it is the last pause plus `calm`.
 */
const pauses = {
  SlowDisk: { min: 10_000, max: 3_600_000, calm: 0 },
  FullDisk: { min: 10_000, max: 600_000, calm: Infinity },
  FullMemory: { min: 10_000, max: 600_000, calm: 600_000 },
  Machine: { min: 30_000, max: 30_000, calm: 0 },
  Priority: { min: 10_000, max: 600_000, calm: 600_000 }
} as const

const nextPauseMs = ({ _tag }: Reason, last: Attempt, { nowMs, state }: Facts): number => {
  // A diverged leader waits one election timeout longer after each attempt, so that a comparison of
  // states eventually has time to finish between two attempts.
  if (_tag === "Diverged") return (last.count + 1) * state.settings.electionTimeoutMsMax
  const { calm, max, min } = pauses[_tag]
  const anewMs = _tag === "Priority" ? last.pauseMs + calm : Math.max(calm, 4 * last.pauseMs)
  return last.hasEnded || nowMs - last.atMs >= anewMs ? min : Math.min(2 * last.pauseMs, max)
}

const isDue = (reason: Reason, last: Attempt, { nowMs, state }: Facts): boolean => {
  const elapsedMs = nowMs - last.atMs
  if (reason._tag === "Diverged" && reason.isCompared) return true
  // A state machine has asked for a handover, and this server has led without a break since its
  // last attempt. So the leadership is not going in circles, and no pause is needed.
  if (reason._tag === "Machine" && last.term === state.term) return true
  // This disk is full except for the space that is reserved for deletes. Disks of equal size reach
  // that point at about the same time, so the successor's disk is probably about to fill too. Wait
  // for the longest pause, so that the leadership doesn't keep circling.
  if (reason._tag === "FullDisk" && reason.hasReserve) return elapsedMs >= pauses.FullDisk.max
  return elapsedMs >= last.pauseMs
}

export const ownPriority = ({ settings }: NodeState): number => settings.leaderPriority ?? 0

/**
 * Returns true if a voter has free memory, and receives entries fast enough to take over at once.
 */
const isReady = ({ hasMemory, nowMs, state }: Facts, id: NodeId): boolean =>
  Transfer.isPossible(state, id, nowMs) && hasMemory(id) && state.role.progress.get(id)?._tag === "Replicate"
  && DiskWaits.waitedMs(state, id, nowMs) < state.settings.electionTimeoutMsMax

const ranked = (facts: Facts): ReadonlyArray<Applicant> =>
  facts.applicants.filter(({ id }) => isReady(facts, id)).toSorted((a, b) => b.priority - a.priority)

/**
 * Returns the follower with the highest priority among those that `isReady` accepts, if there is
 * one. It is the preferred successor when the leader hands over for a reason other than priority.
 */
export const preferred = (facts: Facts): NodeId | undefined => ranked(facts)[0]?.id

const inTurn = (ids: ReadonlyArray<NodeId>, count: number): Choice | undefined =>
  ids.length === 0 ? undefined : { to: ids[count % ids.length] }

const choose = (reason: Reason, { count }: Attempt, facts: Facts): Choice | undefined => {
  const { nowMs, state } = facts
  const { latest } = state.configuration
  const { voters } = latest
  switch (reason._tag) {
    case "Machine":
      return { to: preferred(facts) }
    case "SlowDisk":
      // Name no successor, because the core chooses by the speed of the disks.
      return Transfer.isPossible(state, undefined, nowMs) ? { to: undefined } : undefined
    case "Diverged": {
      const fit = voters.filter((id) => Transfer.isPossible(state, id, nowMs))
      // This leader's state differs from the majority's. If it has taken part in a comparison of
      // states since it started, it knows which followers have diverged too, and chooses its
      // successor as usual. Otherwise it doesn't know, so each attempt tries the next voter.
      return reason.isCompared && fit.length > 0 ? { to: preferred(facts) } : inTurn(fit, count)
    }
    case "FullDisk": {
      // Uncommitted entries suggest that the other disks are full too, so keep leading. With all
      // disks full, no server could store a vote, and without a leader reads would fail as well.
      if (state.commitIndex < state.log.lastIndex) return undefined
      const place = voters.indexOf(state.id)
      return inTurn([...voters.slice(place + 1), ...voters.slice(0, Math.max(place, 0))], count)
    }
    case "FullMemory": {
      // Hand over only if a majority of the voters is ready and has free memory. Otherwise the next
      // leader would refuse the same commands.
      const ready = voters.filter((id) => isReady(facts, id))
      if (Quorum.reachedByQuorum(latest, (id) => Number(ready.includes(id))) !== 1) return undefined
      return { to: preferred(facts) ?? ready[count % ready.length] }
    }
    case "Priority": {
      // While the servers' states differ, priorities must not move the leadership. A repair copies
      // the leader's state, so an operator may have moved the leadership by hand to the server
      // whose state is to be kept.
      if (state.statesDiffer) return undefined
      const best = ranked(facts).find(({ isSteady }) => isSteady)
      return best !== undefined && best.priority > ownPriority(state) ? { to: best.id } : undefined
    }
  }
}

/** Returns the handover to begin now, or `undefined` if the leader waits. */
export const step = (history: History, reason: Reason, facts: Facts): Decision | undefined => {
  const last = history[reason._tag] ?? none
  const choice = isDue(reason, last, facts) ? choose(reason, last, facts) : undefined
  if (choice === undefined) return undefined
  const pauseMs = nextPauseMs(reason, last, facts)
  const attempt: Attempt = { atMs: facts.nowMs, term: facts.state.term, count: last.count + 1, pauseMs }
  return { to: choice.to, history: { ...history, [reason._tag]: attempt } }
}

/**
 * Records that the disk has room again, so that the pause after the next handover for a full disk
 * is the shortest one. A pause that has begun still runs to its end.
 */
export const withRoom = (history: History): History => {
  const last = history.FullDisk
  return last === undefined || last.hasEnded ? history : { ...history, FullDisk: { ...last, hasEnded: true } }
}

/**
 * Returns true during the pause after a handover for any reason but a priority. The server must not
 * ask for the leadership then, because it could not hand over again before the pause ends.
 */
export const isResting = (history: History, nowMs: number): boolean =>
  Object.entries(history).some(([tag, { atMs, pauseMs }]) => tag !== "Priority" && nowMs < atMs + pauseMs)
