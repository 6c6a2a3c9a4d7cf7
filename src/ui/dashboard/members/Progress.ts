/** Describes how much of the cluster's data a member has. */
import * as ClusterHealth from "../../../server/health/ClusterHealth.ts"
import { describeFate } from "../../../server/health/SilentMembers.ts"
import type { Member, ServerStatus } from "../../../services/status/ServerStatus.ts"

export interface Progress {
  readonly text: string
  /**
   * The fraction of the data that the member has, from 0 to 1. It is set only while the member
   * catches up.
   */
  readonly share: number | undefined
  /** True if the leader has heard from the member since its election. */
  readonly hasAnswered: boolean
}

/**
 * Returns the fraction of the leader's log that a follower has. While the leader sends it a
 * snapshot, returns the fraction of that snapshot instead.
 */
const shareOf = (leader: ServerStatus, id: string): number => {
  const sending = leader.sending.find(({ to }) => to === id)
  if (sending !== undefined) return sending.offset / Math.max(1, sending.sizeBytes)
  const matchIndex = leader.followers.find((one) => one.id === id)?.matchIndex ?? 0
  const first = leader.prevLogIndex
  return Math.max(0, matchIndex - first) / Math.max(1, leader.lastLogIndex - first)
}

const fateOf = (leader: ServerStatus, id: string): string => {
  const member = leader.keptVoters?.silent?.find((one) => one.id === id)
  return member === undefined ? "" : `; ${describeFate(leader, member).text}`
}

export const progressOf = (
  { id, role }: Member,
  { leaderStatus: leader, silent }: {
    readonly leaderStatus: ServerStatus | undefined
    readonly silent: ReadonlySet<string>
  }
): Progress => {
  const hasAnswered = leader === undefined || ClusterHealth.contactAgeMs(leader, id) !== undefined
  const state = (text: string, share?: number): Progress => ({ text, share, hasAnswered })
  if (leader === undefined) return state(silent.has(id) ? "does not answer" : "runs")
  const reason = leader.peers?.find((peer) => peer.id === id && peer.problem === "Unwanted")?.reason
  if (typeof reason === "string") return state(`cannot join: ${reason}`)
  if (silent.has(id)) return state(`does not answer${fateOf(leader, id)}`)
  if (!hasAnswered) return state(`runs${fateOf(leader, id)}`)
  const behind = ClusterHealth.behind(leader, id) ?? 0
  const isSent = leader.sending.some(({ to }) => to === id)
  // A spare is a member that waits to replace a voter, and has the role "joining" until then. Use
  // the leader's report of whether it has caught up, because under load `behind` is rarely 0.
  const isReady = leader.keptVoters?.ready?.includes(id) === true
  if (isSent || (role === "joining" && behind > 0 && !isReady)) {
    const share = shareOf(leader, id)
    return state(`has ${Math.floor(100 * share)} % of the data`, share)
  }
  if (!ClusterHealth.isStoring(leader, id) && behind <= 1000) return state("keeps entries waiting")
  return state(behind > 1000 ? `${behind.toLocaleString("en")} entries behind` : "up to date")
}
