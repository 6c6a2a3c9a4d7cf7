/**
 * Explains why a cluster has no leader and why servers don't answer, for `titan status` and
 * `titan doctor`. The same silence has several causes, and each has its own remedy.
 */
import {
  answeredStatus,
  type ClusterAnswers,
  failuresTolerated,
  findConfiguration,
  type Found,
  isUp
} from "../../services/status/ClusterHealth.ts"
import type { ServerStatus } from "../../services/status/ServerStatus.ts"
import { listed } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"

export interface Trouble {
  readonly text: string
  readonly advice: string
}

/** Reasons for a missing answer that the survey itself gives. */
export const reasons = {
  noUrl: "its URL is unknown",
  noTls: "not asked, because its URL has no TLS",
  otherServer: "another server,"
} as const

/** Returns the failed connections between servers that both run. */
const findBroken = (statuses: ReadonlyArray<ServerStatus>): ReadonlyArray<string> =>
  statuses.flatMap(({ id, peers = [] }) => {
    const lost = peers.filter((peer) => peer.problem !== null && statuses.some((status) => status.id === peer.id))
    return lost.length === 0 ? [] : [`${id} cannot reach ${listed(lost.map((peer) => peer.id))}`]
  })

const networkAdvice = "check the network and the addresses between them; their logs have the errors"

const leaderTroubles = (answers: ClusterAnswers, statuses: ReadonlyArray<ServerStatus>): ReadonlyArray<Trouble> => {
  if (answers.leader !== undefined || statuses.length === 0) return []
  const text = "no leader answers"
  if (findConfiguration(answers).configuration.voters.length === 0) {
    return [{ text, advice: "add this server to its cluster with titan member add, or start it with --join" }]
  }
  if (failuresTolerated(answers) < 0) {
    const advice =
      "a majority of the voters must run and reach each other. Only if the others are lost for good, use titan recover (docs/how-to/lost-quorum.md)"
    return [{ text, advice }]
  }
  const follower = statuses.toSorted((a, b) => b.term - a.term).find(({ leader }) => leader !== null)
  if (follower !== undefined) {
    return [{
      text: `${text} this client, but ${follower.id} follows ${follower.leader?.id}`,
      advice: "the cluster may work; clients must be able to reach the URL of the leader"
    }]
  }
  const broken = findBroken(statuses)
  return [
    broken.length > 0 ? { text: `${text}, and ${listed(broken)}`, advice: networkAdvice } : {
      text: `${text}, although a majority runs`,
      advice:
        "an election takes a moment, and a new cluster first waits for all voters. If this lasts, the logs say why, such as round trips or disks that are too slow for --election-timeout-ms"
    }
  ]
}

interface Cause {
  readonly is: (reason: string, found: Found, answers: ClusterAnswers) => boolean
  readonly text: (names: string) => string
  readonly advice: string
}

/** The first cause that fits counts. */
const causes: ReadonlyArray<Cause> = [
  {
    is: (reason) => reason === reasons.noTls || reason === reasons.noUrl,
    text: (names) => `${names} could not be asked`,
    advice: "give the URL with --endpoint"
  },
  {
    is: (reason) => reason.startsWith(reasons.otherServer),
    text: (names) => `another server answers in the place of ${names}`,
    advice: "give each server a URL of its own, which no load balancer shares, and check the ids of the servers"
  },
  {
    is: Client.isRefusal,
    text: (names) => `${names} refused this client`,
    advice: "check --token-file, --ca and the URL"
  },
  {
    // These may be servers that `titan recover` has replaced, which must not start again.
    is: (_, { member }, { leader }) => leader !== undefined && member === undefined,
    text: (names) => `no answer from ${names}, and no member of the cluster has this URL`,
    advice: "correct --endpoint or TITAN_ENDPOINTS"
  },
  {
    is: (_, found, answers) => isUp(answers, found),
    text: (names) => `no answer from ${names}, which other servers reach`,
    advice: "check the way from this machine, or raise --timeout-ms if it is slow"
  },
  {
    is: (reason) => /within \d+ ms|timeout|ETIMEDOUT/i.test(reason),
    text: (names) => `no answer in time from ${names}`,
    advice:
      "look for a machine that is off or overloaded, a process that hangs, or a firewall; raise --timeout-ms if the link is slow"
  },
  {
    is: () => true,
    text: (names) => `no answer from ${names}`,
    advice: "start the servers that are down, and check that this machine can reach them"
  }
]

const unanswered = (answers: ClusterAnswers): ReadonlyArray<Trouble> => {
  const causeOf = (found: Found) => {
    const { answer } = found
    return "reason" in answer ? causes.find(({ is }) => is(answer.reason, found, answers)) : undefined
  }
  return causes.flatMap((cause) => {
    const names = answers.servers.filter((one) => causeOf(one) === cause).map(({ id, url }) => id ?? url ?? "-")
    return names.length === 0 ? [] : [{ text: cause.text(listed(names)), advice: cause.advice }]
  })
}

/** Finds members that answer this client, but not the leader. */
const cutOff = (answers: ClusterAnswers): ReadonlyArray<Trouble> => {
  const ids = answers.servers.flatMap((one) =>
    one.member !== undefined && !isUp(answers, one) ? answeredStatus(one)?.id ?? [] : []
  )
  return ids.length === 0 || answers.leader === undefined ? [] : [{
    text: `the leader ${answers.leader.id} does not hear from ${listed(ids)}, which this client reaches`,
    advice: `if this lasts, ${networkAdvice}`
  }]
}

export const find = (answers: ClusterAnswers): ReadonlyArray<Trouble> => [
  ...leaderTroubles(answers, answers.servers.flatMap((one) => answeredStatus(one) ?? [])),
  ...unanswered(answers),
  ...cutOff(answers)
]
