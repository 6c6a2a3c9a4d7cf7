/**
 * Finds out why a cluster has no leader and why servers don't answer. A server can be silent for
 * several reasons, such as a crash or an expired certificate, and each needs different advice.
 */
import { majority } from "../../domain/Quorum.ts"
import { type Explanation, isRefusal, type Obstacle } from "../../services/errors/Obstacle.ts"
import type { ServerStatus } from "../../services/status/ServerStatus.ts"
import { listed, wholeDuration } from "../../services/text/Wording.ts"
import {
  answeredStatus,
  answeredStatuses,
  type ClusterAnswers,
  countUp,
  currentStatuses,
  failuresTolerated,
  findConfiguration,
  findContactAge,
  findFaults,
  findNotStoring,
  type Found,
  isRemoved,
  isTransferring,
  isUp
} from "./ClusterHealth.ts"
import { type Finding, finding, type Name, type Problem, problems } from "./Problems.ts"
import { findRefusing } from "./RefusedPairs.ts"
import { separatedAmong } from "./Tolerance.ts"

const failureOf = ({ answer }: Found): Explanation | undefined => "reason" in answer ? answer : undefined

const hasVote = ({ member }: Found): boolean => member === "voter" || member === "leaving"

const forTime = (ms: number): string => ms >= 1000 ? ` for ${wholeDuration(ms)}` : ""

/** Describes the failed connections between running servers, such as "n1 cannot reach n2". */
const findBroken = (statuses: ReadonlyArray<ServerStatus>): ReadonlyArray<string> =>
  statuses.flatMap(({ id, peers = [] }) => {
    const lost = peers.filter((peer) => peer.problem !== null && statuses.some((status) => status.id === peer.id))
    return lost.length === 0 ? [] : [`${id} cannot reach ${listed(lost.map((peer) => peer.id))}`]
  })

/** Returns true if the servers that answer are new, so that a majority isn't enough to begin. */
export const isNew = (answers: ClusterAnswers): boolean =>
  answers.leader === undefined && currentStatuses(answers).every(({ lastLogIndex, term }) => lastLogIndex + term === 0)

/** Returns the voters that answer neither the caller nor any other server. */
const findAbsent = (answers: ClusterAnswers): ReadonlyArray<string> =>
  findConfiguration(answers).configuration.voters.filter((voter) =>
    !currentStatuses(answers).some(({ id, peers = [] }) =>
      id === voter || peers.some((peer) => peer.id === voter && (peer.problem === null || peer.problem === "Unwanted"))
    )
  )

export const leadership = (answers: ClusterAnswers): ReadonlyArray<Finding> => {
  const statuses = currentStatuses(answers)
  if (statuses.length === 0 || answers.servers.some((one) => failureOf(one)?.obstacle === "Pending")) return []
  const all = findConfiguration(answers).configuration.voters.length
  // A leader contacts only members, so a new server that knows a leader has been added. It isn't
  // ready until it has its first snapshot, and that has a finding of its own.
  if (all === 0) return statuses.some(({ leader }) => leader !== null) ? [] : [finding("notAdded", [])]
  // Use the time for which a majority has had no leader, because a single member that is cut off
  // may have lost its leader much earlier.
  const times = answers.servers.flatMap((one) => one.member === undefined ? [] : answeredStatus(one) ?? [])
    .flatMap(({ leaderlessMs }) => leaderlessMs ?? []).toSorted((a, b) => b - a)
  const forMs = times[majority(all) - 1] ?? times[0] ?? 0
  const values = { all, up: countUp(answers), needed: majority(all), for: forTime(forMs) }
  const awaited = isNew(answers) ? findAbsent(answers) : []
  if (awaited.length > 0) return [finding("notBegun", awaited, values)]
  // A voter that runs but doesn't store entries is a failed one to `failuresTolerated`. Count such
  // voters as up here, or the operator could be told to recover a cluster whose servers still run.
  // `notStoring` reports them separately.
  if (failuresTolerated(answers) + findNotStoring(answers).filter(hasVote).length < 0) {
    return [finding(answers.leader === undefined ? "noMajority" : "leaderWithoutMajority", [], values)]
  }
  if (answers.leader !== undefined) return []
  const term = Math.max(...statuses.map((status) => status.term))
  const follower = statuses.find((status) => status.term === term && status.leader !== null)
  if (follower?.leader) {
    const leader = follower.leader.id
    // Servers answer at different moments, so the leader's status may predate its election.
    const isJustElected = statuses.some((one) => one.id === leader && (one.term < term || one.role === "Candidate"))
    return isJustElected ? [] : [finding("leaderOutOfReach", [follower.id], { leader })]
  }
  if (forMs < problems.noLeader.threshold) return isTransferring(answers) ? [] : [finding("election", [], values)]
  const broken = findBroken(statuses)
  const detail = broken.length > 0 ? `; ${listed(broken)}` : `, although ${values.up} of ${all} servers run`
  return [finding("noLeader", [], { ...values, detail })]
}

const is = (wanted: Obstacle) => ({ obstacle }: Explanation): boolean => obstacle === wanted

/** The possible causes of a server's silence. The first one that matches is reported. */
const causes: ReadonlyArray<readonly [Name, (failure: Explanation, found: Found, answers: ClusterAnswers) => boolean]> =
  [
    ["notAsked", is("NotAsked")],
    ["otherServer", is("OtherServer")],
    ["expired", is("Expired")],
    ["early", is("NotYetValid")],
    ["otherHost", is("OtherHost")],
    ["otherCa", is("OtherCa")],
    ["withoutTls", is("WithoutTls")],
    ["oldRelease", is("OldRelease")],
    ["refused", isRefusal],
    // The URL that the CLI command has asked belongs to no member. It may be that of a server which
    // `titan recover` has replaced. Reporting it as down would invite the operator to start that
    // server again.
    ["unknownEndpoint", (_, { member }, { leader }) => leader !== undefined && member === undefined],
    ["outOfReach", (_, found, answers) => isUp(answers, found)],
    ["hangs", is("Timeout")],
    ["down", () => true]
  ]

const causeOf = (answers: ClusterAnswers, found: Found): Name | undefined => {
  if (isRemoved(answeredStatus(found))) return undefined
  if (answers.leader?.followers.some(({ hasForgotten, id }) => hasForgotten && id === found.id)) return "forgotten"
  const failure = failureOf(found)
  if (failure === undefined) return found.member !== undefined && !isUp(answers, found) ? "cutOff" : undefined
  const isCommand = answers.viewedFrom === undefined
  // The dashboard goes on listing a server that was removed, so don't report its silence there.
  if (failure.obstacle === "Pending" || (!isCommand && found.member === undefined)) return undefined
  return causes.find(([name, fits]) => {
    const problem: Problem = problems[name]
    return (isCommand || !problem.isOfCommand) && fits(failure, found, answers)
  })?.[0]
}

/**
 * Returns how long a server has been silent. A new leader has never heard from a server that was
 * down at its election, so the other servers' last contact is used then.
 */
const silentMs = (answers: ClusterAnswers, found: Found): number =>
  findContactAge(answers, found) ?? findContactAge({ ...answers, leader: undefined }, found) ?? 0

const describeOutlook = (answers: ClusterAnswers, silent: ReadonlyArray<Found>): string => {
  const left = failuresTolerated(answers)
  if (left < 0 || isNew(answers)) return ""
  if (!silent.some(hasVote)) return answers.leader === undefined ? "" : "; writes go on"
  return left === 0 ? "; one more failure stops writes" : `; ${left} more may fail before writes stop`
}

/** Finds the voters that answer the leader, but don't store its entries. */
export const notStoring = (answers: ClusterAnswers): ReadonlyArray<Finding> => {
  const found = findNotStoring(answers).filter(hasVote)
  const waits = answers.leader?.notStoring?.filter(({ id }) => found.some((one) => one.id === id)) ?? []
  if (waits.length === 0) return []
  const values = { for: forTime(Math.min(...waits.map(({ ms }) => ms))), outlook: describeOutlook(answers, found) }
  return [finding("notStoring", waits.map(({ id }) => id), values)]
}

/** Finds the servers that have returned after the cluster has removed them. */
export const removals = (answers: ClusterAnswers): ReadonlyArray<Finding> =>
  answeredStatuses(answers).filter(isRemoved).map(({ id }) => finding("removed", [id]))

/**
 * Finds the members that run and refuse each other. A server that is still joining doesn't count,
 * because members that lack the entry which adds it refuse it for a moment.
 */
export const refusals = (answers: ClusterAnswers): ReadonlyArray<Finding> => {
  const statuses = currentStatuses(answers)
  const running = answers.servers.filter((one) =>
    one.member !== undefined && one.member !== "joining" && (answeredStatus(one) !== undefined || isUp(answers, one))
  )
  const pairs = findRefusing(statuses, running.flatMap(({ id }) => id ?? []))
  if (pairs.length === 0) return []
  const [reason] = pairs.flatMap((pair) =>
    statuses.filter(({ id }) => pair.includes(id)).flatMap(({ peers = [] }) =>
      peers.flatMap(({ id, problem, reason }) => problem === "Unwanted" && pair.includes(id) ? reason ?? [] : [])
    )
  )
  const ids = [...new Set(pairs.flat())]
  return [finding("refuseEachOther", ids, {
    pairs: pairs.map(([a, b], i) => i === 0 ? `${a} and ${b} refuse each other` : `so do ${a} and ${b}`).join(", and "),
    outlook: describeOutlook(answers, running.filter(({ id }) => ids.includes(id ?? ""))),
    reason: reason ?? "see their logs"
  })]
}

/** Finds the voters that both answer the leader, but are separated by the network. */
export const cuts = (answers: ClusterAnswers): ReadonlyArray<Finding> => {
  const pairs = separatedAmong(findConfiguration(answers).configuration.voters, findFaults(answers))
    .filter((pair) => findRefusing(currentStatuses(answers), pair).length === 0)
  const calls =
    answers.leader?.cuts?.filter(({ id, peer }) => pairs.some((pair) => pair.includes(id) && pair.includes(peer))) ?? []
  if (calls.length === 0) return []
  const ids = [...new Set(pairs.flat())]
  return [finding("cutBetween", ids, {
    cuts: listed(calls.map(({ id, peer }) => `${id} cannot reach ${peer}`)),
    outlook: describeOutlook(answers, answers.servers.filter(({ id }) => ids.includes(id ?? "")))
  })]
}

/**
 * Finds the servers that don't answer the leader, or the CLI command or dashboard that has asked
 * for their status.
 */
export const silence = (answers: ClusterAnswers): ReadonlyArray<Finding> =>
  [...new Set(answers.servers.flatMap((one) => causeOf(answers, one) ?? []))].map((name) => {
    const silent = answers.servers.filter((one) => causeOf(answers, one) === name)
    return finding(name, silent.map(({ id, url }) => id ?? url ?? "-"), {
      for: forTime(Math.min(...silent.map((one) => silentMs(answers, one)))),
      outlook: describeOutlook(answers, silent),
      old: silent[0]?.id ?? "OLD",
      leader: answers.leader?.id ?? ""
    })
  })
