/**
 * Finds the problems of a cluster, and describes each in a sentence for readers who don't know
 * Raft. The header shows the most serious one.
 */
import { majority } from "../../../domain/Quorum.ts"
import type { ClusterView, ServerView } from "../../../layers/ui/Protocol.ts"
import * as ClusterHealth from "../../../services/status/ClusterHealth.ts"
import { lagEntriesWarn } from "../../../services/status/FollowerLag.ts"
import * as LimitProblems from "../../../services/status/LimitProblems.ts"
import * as Symptoms from "../../../services/status/Symptoms.ts"
import { duration, listed, wholeDuration } from "../../../services/text/Wording.ts"
import { answering, toAnswers, toFound } from "./Answers.ts"
import { isTopic, type Topic } from "./Help.ts"
import { count } from "./Numbers.ts"

export interface Problem {
  /** `fail`: writes are refused or may be refused at any moment, or jobs run at wrong times. */
  readonly level: "fail" | "warn"
  readonly text: string
  readonly topic: Topic
  /** The remedy for this very problem, if the topic's page is more general. */
  readonly advice?: string
}

const capitalized = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1)

const idsOf = (servers: ReadonlyArray<{ readonly id: string }>): string => listed(servers.map(({ id }) => id))

/**
 * Returns how many more servers may fail. A new leader hasn't heard from all others yet, so the
 * servers that answer this page count until it has.
 */
export const mayFail = (view: ClusterView): number => {
  const answers = toAnswers(view)
  const up = new Set(answering(view).map(({ id }) => id))
  const isNew = answers.leader?.followers.some(({ contactAgeMs, id }) => contactAgeMs === null && up.has(id)) === true
  return ClusterHealth.failuresTolerated(isNew ? { ...answers, leader: undefined } : answers)
}

/** Returns the voters of the configuration in force, and how many of them answer. */
export const countVoters = (view: ClusterView): { readonly up: number; readonly all: number } => {
  const { configuration: { voters } } = ClusterHealth.findConfiguration(toAnswers(view))
  return { all: voters.length, up: answering(view).filter(({ id }) => voters.includes(id)).length }
}

/** Returns true until the first request to a server has succeeded or failed. */
const isPending = ({ problem, status }: ServerView): boolean => problem === null && status === null

/** Returns true while the server of this page has only just begun to ask the others. */
export const isIncomplete = ({ servers }: ClusterView): boolean => servers.some(isPending)

/** Returns the time since a server last answered, or `undefined` if it never has. */
const silence = (view: ClusterView, server: ServerView): number | undefined => {
  const { leader } = toAnswers(view)
  const byLeader = leader === undefined ? undefined : ClusterHealth.contactAgeMs(leader, server.id)
  return server.problem === null ? byLeader : server.silentMs ?? byLeader
}

const isSilent = (view: ClusterView, server: ServerView): boolean => {
  if (server.member === null || isPending(server)) return false
  if (server.problem !== null) return true
  const answers = toAnswers(view)
  return answers.leader !== undefined && silence(view, server) !== undefined
    && !ClusterHealth.isUp(answers, toFound(server))
}

/** Returns the members that don't answer this page's server or the leader. */
export const silentServers = (view: ClusterView): ReadonlyArray<ServerView> =>
  view.servers.filter((server) => isSilent(view, server))

/** Example: "n3 has not answered for 12 s". */
const describeSilence = (view: ClusterView, servers: ReadonlyArray<ServerView>): string => {
  const times = servers.flatMap((server) => silence(view, server) ?? [])
  const [have, since] = [servers.length === 1 ? "has" : "have", Math.min(...times)]
  return times.length < servers.length
    ? `${idsOf(servers)} ${have} not answered yet`
    : `${idsOf(servers)} ${have} not answered for ${wholeDuration(since)}`
}

/** An election usually ends sooner. */
const electionMs = 3000

const findNoLeader = (view: ClusterView): ReadonlyArray<Problem> => {
  const left = mayFail(view)
  const { all, up } = countVoters(view)
  const isLed = toAnswers(view).leader !== undefined
  if (all === 0 || (left >= 0 && view.leader !== null)) return []
  const needed = `${majority(all)} of ${all} servers run`
  if (left < 0 && isLed) {
    const text = `Only ${up} of ${all} servers can take part: nothing can be written until ${needed}`
    return [{ level: "fail", text, topic: "lost-quorum" }]
  }
  const sinceMs = Math.max(0, ...answering(view).map(({ leaderlessMs }) => leaderlessMs ?? 0))
  const since = `No leader for ${duration(sinceMs)}`
  if (left < 0) {
    return [{ level: "fail", text: `${since}: nothing can be written until ${needed}`, topic: "lost-quorum" }]
  }
  return sinceMs < electionMs
    ? [{ level: "warn", text: `${since}: the servers choose a new one, and writes wait`, topic: "no-leader" }]
    : [{
      level: "fail",
      text: `${since}, although ${up} of ${all} servers run: nothing can be written until they reach each other`,
      topic: "no-leader"
    }]
}

const findSilent = (view: ClusterView): ReadonlyArray<Problem> => {
  const silent = silentServers(view)
  const left = mayFail(view)
  if (silent.length === 0) return []
  const hasVote = silent.some(({ member }) => member === "voter" || member === "leaving")
  const follows = !hasVote
    ? "; writes go on"
    : left > 0
    ? `; ${left} more may fail before writes stop`
    : left === 0
    ? "; one more failure stops writes"
    : ""
  const answers = toAnswers(view)
  const running = silent.filter((server) => server.problem === null || ClusterHealth.isUp(answers, toFound(server)))
  const advice = `Check the network to ${idsOf(running)}: some servers get answers from there, and others don't.`
  return [{
    level: "warn",
    text: `${describeSilence(view, silent)}${follows}`,
    topic: left < 0 ? "lost-quorum" : "server-down",
    ...(running.length === 0 ? {} : { advice })
  }]
}

const findFull = (view: ClusterView): ReadonlyArray<Problem> => {
  const full = answering(view).filter(({ disk }) => disk === "full")
  if (full.length === 0) return []
  const stops = ClusterHealth.areWritesOutOfRoom(toAnswers(view))
  const follows = stops ? "nothing can be written until there is room" : "it can't take over from the leader"
  return [{
    level: stops ? "fail" : "warn",
    text: `The disk of ${idsOf(full)} is full: ${follows}`,
    topic: "disk-full"
  }]
}

const findStaleLeaders = (view: ClusterView): ReadonlyArray<Problem> => {
  const stale = answering(view).filter(({ id, role }) => role === "Leader" && id !== view.leader)
  return stale.length === 0 || view.leader === null ? [] : [{
    level: "warn",
    text: `${idsOf(stale)} still acts as leader, but ${view.leader} has replaced it: writes to ${idsOf(stale)} fail`,
    topic: "old-leader"
  }]
}

/** Finds servers with a problem of their own, such as a stalled state machine. */
const findIll = (view: ClusterView): ReadonlyArray<Problem> =>
  answering(view).flatMap((status) => {
    const isLeaderless = view.leader === null && typeof status.leaderlessMs === "number"
    if (status.disk === "full" || isLeaderless) return []
    const health = ClusterHealth.describeOwnHealth({
      id: status.id,
      url: undefined,
      member: undefined,
      answer: { status }
    })
    if (health === "ok") return []
    const text = health.startsWith(status.id) ? health : `${status.id}: ${health}`
    return [{ level: status.id === view.leader ? "fail" : "warn", text, topic: "not-ready" }]
  })

const findLag = (view: ClusterView): ReadonlyArray<Problem> => {
  const answers = toAnswers(view)
  // These can't catch up, and have a problem of their own that says why.
  const blocked = ClusterHealth.findBlocked(answers)
  const far = answers.servers.flatMap((found) => {
    const entries = blocked.includes(found.id ?? "") ? 0 : ClusterHealth.memberLag(answers, found) ?? 0
    return entries < lagEntriesWarn ? [] : [`${found.id} is ${count(entries)} writes behind`]
  })
  return far.length === 0 ? [] : [{ level: "warn", text: `${listed(far)}, and catches up by itself`, topic: "behind" }]
}

const fromLimits = (problems: ReadonlyArray<LimitProblems.Problem>, topic: Topic): ReadonlyArray<Problem> =>
  problems.map(({ advice, isReached, text }) => ({
    level: isReached ? "fail" : "warn",
    text: capitalized(text),
    topic,
    advice: `${capitalized(advice)}.`
  }))

const findDifferences = (view: ClusterView): ReadonlyArray<Problem> => {
  const statuses = answering(view)
  const clusters = ClusterHealth.describeDifferences(statuses, ({ clusterId }) => clusterId)
  const versions = ClusterHealth.describeDifferences(statuses, ({ version }) => version)
  return [
    ...(clusters === ""
      ? []
      : [{ level: "fail", text: `These are servers of different clusters: ${clusters}`, topic: "clusters" }] as const),
    ...(versions === ""
      ? []
      : [{ level: "warn", text: `The servers run different versions: ${versions}`, topic: "versions" }] as const)
  ]
}

/** Returns all problems, the most serious one first. */
export const findProblems = (view: ClusterView): ReadonlyArray<Problem> => {
  const statuses = answering(view)
  return [
    ...(isIncomplete(view) ? [] : findNoLeader(view)),
    ...findFull(view),
    ...findSilent(view),
    ...findStaleLeaders(view),
    ...findIll(view),
    ...fromLimits(LimitProblems.limits(statuses), "limits"),
    ...fromLimits(LimitProblems.certificates(statuses), "certificates"),
    ...Symptoms.find(statuses).flatMap((one) => fromLimits([one], isTopic(one.check) ? one.check : "strain")),
    ...findLag(view),
    ...findDifferences(view)
  ].toSorted((a, b) => Number(b.level === "fail") - Number(a.level === "fail"))
}

/**
 * Returns the topic whose help fits now. An open help page may have been about a single server
 * before others failed too.
 */
export const presentTopic = (view: ClusterView, topic: Topic): Topic =>
  (topic === "server-down" || topic === "no-leader") && findProblems(view).some((one) => one.topic === "lost-quorum")
    ? "lost-quorum"
    : topic

/**
 * The age from which on a view is old. Servers send several views a second, but may be busy while
 * the connection lasts.
 */
const ageMsMax = { connected: 3000, lost: 1000 }

/** Returns the problem of a page that has lost its server. */
export const findLostServer = (
  { viewedFrom }: ClusterView,
  ageMs: number,
  connection: keyof typeof ageMsMax
): Problem | undefined =>
  ageMs < ageMsMax[connection] ? undefined : {
    level: "fail",
    text: `${viewedFrom}, which sends this page, has not answered for ${wholeDuration(ageMs)}: you see its last report`,
    topic: "page-lost"
  }

/** Describes a cluster without problems. */
export const describeHealthy = (view: ClusterView): string => {
  const { all } = countVoters(view)
  const left = mayFail(view)
  if (isIncomplete(view)) return "Asking the servers for their state"
  if (all === 0) return "This server waits to be added to a cluster"
  if (all === 1) return "The only server works; if it fails, reads and writes stop"
  return left === 0
    ? `${all === 2 ? "Both" : `All ${all}`} servers work; if one fails, writes stop`
    : `All ${all} servers work; if ${left === 1 ? "one fails" : `${left} fail`}, the others go on and nothing is lost`
}
