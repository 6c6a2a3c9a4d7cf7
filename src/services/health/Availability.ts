/**
 * Finds out why a cluster has no leader and why servers don't answer. The same silence has several
 * causes, and each has its own remedy.
 */
import { majority } from "../../domain/Quorum.ts"
import { faults } from "../CertificateProblems.ts"
import {
  answeredStatus,
  answeredStatuses,
  type ClusterAnswers,
  countUp,
  failuresTolerated,
  findConfiguration,
  findContactAge,
  type Found,
  isUp
} from "../status/ClusterHealth.ts"
import type { ServerStatus } from "../status/ServerStatus.ts"
import { listed, wholeDuration } from "../text/Wording.ts"
import { type Finding, finding, type Name, type Problem, problems } from "./Problems.ts"

/** Reasons for a missing answer that the asker itself gives. */
export const reasons = {
  noUrl: "its URL is unknown",
  noTls: "not asked, because its URL has no TLS",
  otherServer: "another server,",
  pending: "has not answered yet"
} as const

/** Returns true if a server runs but refuses this client, or if this client doesn't trust it. */
export const isRefusal = (reason: string): boolean =>
  /valid token|token with the role|refuses clients|TLS|certificate/.test(reason)

const reasonOf = ({ answer }: Found): string | undefined => "reason" in answer ? answer.reason : undefined

const forTime = (ms: number): string => ms >= 1000 ? ` for ${wholeDuration(ms)}` : ""

/** Returns the failed connections between servers that both run. */
const findBroken = (statuses: ReadonlyArray<ServerStatus>): ReadonlyArray<string> =>
  statuses.flatMap(({ id, peers = [] }) => {
    const lost = peers.filter((peer) => peer.problem !== null && statuses.some((status) => status.id === peer.id))
    return lost.length === 0 ? [] : [`${id} cannot reach ${listed(lost.map((peer) => peer.id))}`]
  })

export const leadership = (answers: ClusterAnswers): ReadonlyArray<Finding> => {
  const statuses = answeredStatuses(answers)
  if (statuses.length === 0 || answers.servers.some((one) => reasonOf(one) === reasons.pending)) return []
  const all = findConfiguration(answers).configuration.voters.length
  if (all === 0) return [finding("notAdded", [])]
  // A majority of the members counts, because one that is cut off lost its leader much earlier.
  const times = answers.servers.flatMap((one) => one.member === undefined ? [] : answeredStatus(one) ?? [])
    .flatMap(({ leaderlessMs }) => leaderlessMs ?? []).toSorted((a, b) => b - a)
  const forMs = times[majority(all) - 1] ?? times[0] ?? 0
  const values = { all, up: countUp(answers), needed: majority(all), for: forTime(forMs) }
  if (failuresTolerated(answers) < 0) {
    return [finding(answers.leader === undefined ? "noMajority" : "leaderWithoutMajority", [], values)]
  }
  if (answers.leader !== undefined) return []
  const term = Math.max(...statuses.map((status) => status.term))
  const follower = statuses.find((status) => status.term === term && status.leader !== null)
  if (follower?.leader) return [finding("leaderOutOfReach", [follower.id], { leader: follower.leader.id })]
  if (forMs < problems.noLeader.threshold) return [finding("election", [], values)]
  const broken = findBroken(statuses)
  const detail = broken.length > 0 ? `; ${listed(broken)}` : `, although ${values.up} of ${all} servers run`
  return [finding("noLeader", [], { ...values, detail })]
}

/** The first cause that fits counts. */
const causes: ReadonlyArray<readonly [Name, (reason: string, found: Found, answers: ClusterAnswers) => boolean]> = [
  ["notAsked", (reason) => reason === reasons.noTls || reason === reasons.noUrl],
  ["otherServer", (reason) => reason.startsWith(reasons.otherServer)],
  ["expired", (reason) => faults.expired.pattern.test(reason)],
  ["early", (reason) => faults.early.pattern.test(reason)],
  ["otherHost", (reason) => faults.otherHost.pattern.test(reason)],
  ["otherCa", (reason) => reason.includes("not from a CA that is trusted")],
  ["withoutTls", (reason) => reason.includes("does not speak TLS")],
  ["refused", isRefusal],
  // These may be servers that `titan recover` has replaced, which must not start again.
  ["unknownEndpoint", (_, { member }, { leader }) => leader !== undefined && member === undefined],
  ["outOfReach", (_, found, answers) => isUp(answers, found)],
  ["hangs", (reason) => /within \d+ ms|timeout|ETIMEDOUT|^does not answer$/i.test(reason)],
  ["down", () => true]
]

const causeOf = (answers: ClusterAnswers, found: Found): Name | undefined => {
  const reason = reasonOf(found)
  if (reason === undefined) return found.member !== undefined && !isUp(answers, found) ? "cutOff" : undefined
  const isCommand = answers.viewedFrom === undefined
  // The dashboard goes on listing a server that was removed.
  if (reason === reasons.pending || (!isCommand && found.member === undefined)) return undefined
  return causes.find(([name, fits]) => {
    const problem: Problem = problems[name]
    return (isCommand || !problem.isOfCommand) && fits(reason, found, answers)
  })?.[0]
}

/** A new leader has no contact with a server that was down at its election; the peers know it. */
const silentMs = (answers: ClusterAnswers, found: Found): number =>
  findContactAge(answers, found) ?? findContactAge({ ...answers, leader: undefined }, found) ?? 0

const describeOutlook = (answers: ClusterAnswers, silent: ReadonlyArray<Found>): string => {
  const left = failuresTolerated(answers)
  if (left < 0) return ""
  const hasVote = silent.some(({ member }) => member === "voter" || member === "leaving")
  if (!hasVote) return answers.leader === undefined ? "" : "; writes go on"
  return left === 0 ? "; one more failure stops writes" : `; ${left} more may fail before writes stop`
}

/** Finds the servers that don't answer the asker or the leader. */
export const silence = (answers: ClusterAnswers): ReadonlyArray<Finding> =>
  [...new Set(answers.servers.flatMap((one) => causeOf(answers, one) ?? []))].map((name) => {
    const silent = answers.servers.filter((one) => causeOf(answers, one) === name)
    return finding(name, silent.map(({ id, url }) => id ?? url ?? "-"), {
      for: forTime(Math.min(...silent.map((one) => silentMs(answers, one)))),
      outlook: describeOutlook(answers, silent),
      leader: answers.leader?.id ?? ""
    })
  })
