/**
 * Reads the answers of a cluster's servers: which are up, how far they lag, and how many may fail.
 */
import { majority } from "../../domain/Quorum.ts"
import type { Explanation } from "../../services/errors/Obstacle.ts"
import { isStoreFull, whenStoreFull } from "../../services/status/Limit.ts"
import { stalledText } from "../../services/status/Readiness.ts"
import type { Member, ServerStatus } from "../../services/status/ServerStatus.ts"
import { measureLag } from "./FollowerLag.ts"
import { findPairs } from "./RefusedPairs.ts"
import * as Tolerance from "./Tolerance.ts"

/** One server of the cluster, with its status or the reason why it didn't answer. */
export interface Found {
  /** The server's id. It is `undefined` for a URL that doesn't answer and belongs to no member. */
  readonly id: string | undefined
  /** The URL at which the server has answered, or at which it was expected to answer. */
  readonly url: string | undefined
  /** `undefined` if the server isn't a known member of the cluster. */
  readonly member: Member["role"] | undefined
  readonly answer: { readonly status: ServerStatus } | Explanation
}

export interface ClusterAnswers {
  readonly servers: ReadonlyArray<Found>
  /** The status of the leader, if it answers. */
  readonly leader: ServerStatus | undefined
  /**
   * For a dashboard, the id of the server that serves it and has collected these answers. Absent if
   * a CLI command has collected them.
   */
  readonly viewedFrom?: string
}

/**
 * Returns how many entries of the leader's log a member lacks, or `undefined` if the leader doesn't
 * know.
 */
export const behind = (status: ServerStatus, id: string): number | undefined => {
  if (status.id === id) return 0
  const follower = status.followers.find((one) => one.id === id)
  return follower === undefined ? undefined : measureLag(follower, status)
}

/** Returns the milliseconds since a member last answered the leader; 0 for the leader itself. */
export const contactAgeMs = (status: ServerStatus, id: string): number | undefined =>
  status.id === id ? 0 : status.followers.find((one) => one.id === id)?.contactAgeMs ?? undefined

export const answeredStatus = ({ answer }: Found): ServerStatus | undefined =>
  "status" in answer ? answer.status : undefined

export const answeredStatuses = ({ servers }: ClusterAnswers): ReadonlyArray<ServerStatus> =>
  servers.flatMap((one) => answeredStatus(one) ?? [])

/**
 * Returns true if a server has learned that the cluster removed it while it was away. Its view of
 * the cluster is then outdated.
 */
export const isRemoved = (status: ServerStatus | undefined): boolean => status?.removedBy !== undefined

/**
 * Returns the statuses of the servers that have answered. Leaves out removed servers, whose ids may
 * belong to other servers by now.
 */
export const currentStatuses = (answers: ClusterAnswers): ReadonlyArray<ServerStatus> =>
  answeredStatuses(answers).filter((status) => !isRemoved(status))

/** Returns true if a server still waits for the leader of a term that began with a transfer. */
export const isTransferring = (answers: ClusterAnswers): boolean => {
  const statuses = currentStatuses(answers)
  const term = Math.max(...statuses.map((status) => status.term))
  return statuses.some((status) => status.term === term && status.transfer === "Pending")
}

/** Returns how many entries of the leader's log a server lacks. */
export const memberLag = ({ leader }: ClusterAnswers, { id }: Found): number | undefined =>
  leader === undefined || id === undefined ? undefined : behind(leader, id)

/**
 * Returns the milliseconds since the leader last heard from a server or, without a leader, since
 * any other server did.
 */
export const findContactAge = ({ leader, servers }: ClusterAnswers, { id }: Found): number | undefined => {
  if (id === undefined) return undefined
  if (leader !== undefined) return leader.id === id ? undefined : contactAgeMs(leader, id)
  const ages = servers.flatMap((one) =>
    (answeredStatus(one)?.peers ?? []).flatMap((peer) =>
      peer.id === id && peer.contactAgeMs !== null ? [peer.contactAgeMs] : []
    )
  )
  return ages.length === 0 ? undefined : Math.min(...ages)
}

/** Returns "ok" or a short description of a problem that concerns only this server. */
export const describeOwnHealth = ({ answer }: Found): string => {
  if ("reason" in answer) return `does not answer: ${answer.reason}`
  const { disk, notReady, stalled } = answer.status
  if (typeof notReady === "string") return notReady
  if (disk === "full") return "disk full: accepts no more data while it leads"
  return stalled === undefined || stalled === null ? "ok" : stalledText(stalled)
}

/** Like `describeOwnHealth`, but also reports a full store, which concerns all servers. */
export const describeHealth = (found: Found): string => {
  const own = describeOwnHealth(found)
  return own === "ok" && isStoreFull(answeredStatus(found)?.limits)
    ? `store full: ${whenStoreFull}`
    : own
}

/**
 * A voter counts as down after it has been silent for this many of the longest election timeouts.
 */
const silentMax = 2

/**
 * Returns true if the leader has heard from the server `found` lately. If the leader's status is
 * missing, `found` is up if it has answered itself, or if a server that knows a leader is connected
 * to it.
 */
export const isUp = ({ leader, servers }: ClusterAnswers, found: Found): boolean => {
  if (leader === undefined || found.id === undefined) {
    return answeredStatus(found) !== undefined || servers.some((one) => {
      const { leader: known = null, peers = [] } = answeredStatus(one) ?? {}
      return known !== null && peers.some(({ id, problem }) => id === found.id && problem === null)
    })
  }
  const ageMs = contactAgeMs(leader, found.id)
  if (ageMs !== undefined) {
    return ageMs < silentMax * (leader.electionTimeoutMsMax ?? 1000) + (leader.electionGraceMs ?? 0)
  }
  // A new leader hasn't heard from all members yet. Such a member is up if it answers and the
  // leader's connection to it has no problem.
  const isCut = leader.peers?.some(({ id, problem }) => id === found.id && problem !== null) === true
  return answeredStatus(found) !== undefined && !isCut
}

/** Returns false if the leader reports that the member `id` takes too long to store entries. */
export const isStoring = (leader: Pick<ServerStatus, "notStoring"> | undefined, id: string | undefined): boolean =>
  leader?.notStoring?.some((one) => one.id === id) !== true

/**
 * Returns the members that answer the leader and have free disk space, but don't store its entries.
 */
export const findNotStoring = (answers: ClusterAnswers): ReadonlyArray<Found> =>
  answers.servers.filter((one) => isUp(answers, one) && !isFull(one) && !isStoring(answers.leader, one.id))

/**
 * Returns true if a server can count toward a majority. The leader normally reports which servers
 * don't store entries, but the leader may not answer. So a server is also ruled out if its own
 * status shows a full disk and a log that is behind.
 */
const takesPart = (answers: ClusterAnswers, one: Found): boolean =>
  isUp(answers, one) && isStoring(answers.leader, one.id) && !isRemoved(answeredStatus(one)) &&
  !(isFull(one) && answeredStatus(one)?.failedCheck === "log")

/** Returns how many voters are up, and can store entries. */
export const countUp = (answers: ClusterAnswers): number => {
  const { voters } = findConfiguration(answers).configuration
  return answers.servers.filter((one) => voters.includes(one.id ?? "") && takesPart(answers, one)).length
}

/** Returns the faults that lower the number of voters that may fail. */
export const findFaults = (answers: ClusterAnswers): Tolerance.Faults => {
  const { outgoing, voters } = findConfiguration(answers).configuration
  const up = answers.servers.flatMap((one) => takesPart(answers, one) ? one.id ?? [] : [])
  return {
    failed: [...new Set([...voters, ...outgoing])].filter((id) => !up.includes(id)),
    withoutMemory: answers.leader?.withoutMemory ?? [],
    separated: findPairs(currentStatuses(answers), up)
  }
}

/**
 * Returns how many more voters may fail. A negative number says how many are missing for a quorum.
 */
export const failuresTolerated = (answers: ClusterAnswers): number =>
  Tolerance.mayFail(findConfiguration(answers).configuration, findFaults(answers))

const isFull = (one: Found): boolean => answeredStatus(one)?.disk === "full"

/**
 * Returns true if full disks stop writes: the leader's disk is full, or a majority of the voters is
 * up but no majority has free disk space.
 */
export const areWritesOutOfRoom = (answers: ClusterAnswers): boolean => {
  const { voters } = findConfiguration(answers).configuration
  const up = answers.servers.filter((one) => voters.includes(one.id ?? "") && isUp(answers, one))
  const needed = majority(voters.length)
  return answers.leader?.disk === "full" || (up.length >= needed && up.filter((one) => !isFull(one)).length < needed)
}

/**
 * Returns the members that lag for a known reason, not because they are slow: they are down, or
 * their disks are full.
 */
export const findBlocked = (answers: ClusterAnswers): ReadonlyArray<string> =>
  answers.servers.flatMap((one) => isUp(answers, one) && !isFull(one) ? [] : one.id ?? [])

const nobody: Pick<ServerStatus, "configuration"> = {
  configuration: { voters: [], learners: [], joining: [], outgoing: [] }
}

/**
 * Returns the status whose configuration counts: the leader's or, without one, the status
 * with the latest configuration.
 */
export const decidingStatus = (
  statuses: ReadonlyArray<ServerStatus>,
  leader?: ServerStatus
): ServerStatus | undefined => leader ?? statuses.toSorted((a, b) => b.configurationIndex - a.configurationIndex)[0]

export const findConfiguration = (answers: ClusterAnswers): Pick<ServerStatus, "configuration"> =>
  decidingStatus(currentStatuses(answers), answers.leader) ?? nobody
