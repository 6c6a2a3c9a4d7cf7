/** Prepares the problems of a cluster for the page. The header shows the most serious one. */
import * as ClusterHealth from "../../../server/health/ClusterHealth.ts"
import { judge } from "../../../server/health/Judge.ts"
import type { ClusterView, ServerView } from "../../../server/ui/Protocol.ts"
import { wholeDuration } from "../../../services/text/Wording.ts"
import { toAnswers } from "./Answers.ts"
import type { Topic } from "./Help.ts"

export interface Problem {
  /** `fail`: writes are refused or may be refused at any moment, or jobs run at wrong times. */
  readonly level: "fail" | "warn"
  readonly text: string
  readonly topic: Topic
  readonly advice?: string
}

const capitalized = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1)

/** Returns how many more servers may fail. */
export const mayFail = (view: ClusterView): number => ClusterHealth.failuresTolerated(toAnswers(view))

/** Returns true while the leadership is being handed to another server. */
export const isTransferring = (view: ClusterView): boolean => ClusterHealth.isTransferring(toAnswers(view))

/** Returns the number of voters in the configuration in force. */
export const countVoters = (view: ClusterView): number =>
  ClusterHealth.findConfiguration(toAnswers(view)).configuration.voters.length

/** Returns true if this page's server has no result yet from polling the given server. */
const isPending = ({ problem, status }: ServerView): boolean => problem === null && status === null

/** Returns true while some server has neither answered a poll nor failed to answer one. */
export const isIncomplete = ({ servers }: ClusterView): boolean => servers.some(isPending)

/** Returns the members that don't answer this page's server or the leader. */
export const silentServers = (view: ClusterView): ReadonlyArray<ServerView> => {
  const silent = new Set(judge(toAnswers(view)).flatMap(({ ids, topic }) => topic === "server-down" ? ids : []))
  return view.servers.filter(({ id }) => silent.has(id))
}

/** Returns all problems as sentences, the most serious one first. */
export const findProblems = (view: ClusterView): ReadonlyArray<Problem> =>
  judge(toAnswers(view)).map(({ advice, ids, severity, text, topic }) => ({
    level: severity,
    // Capitalize the sentence, unless it begins with the id of a server.
    text: ids.includes(text.split(/[ ,:]/)[0] ?? "") ? text : capitalized(text),
    topic: presentTopic(view, topic),
    advice: `${capitalized(advice)}.`
  }))

/**
 * Returns the help topic to show for `topic`. While the cluster has no quorum, "lost-quorum"
 * replaces both "server-down" and "no-leader".
 */
export const presentTopic = (view: ClusterView, topic: Topic): Topic =>
  (topic === "server-down" || topic === "no-leader") &&
    judge(toAnswers(view)).some((one) => one.topic === "lost-quorum")
    ? "lost-quorum"
    : topic

/**
 * The age at which the last view of the cluster counts as outdated, in milliseconds. Servers send
 * several views a second. The limit is higher while the connection is still open, because the
 * server may then only be busy.
 */
const ageMsMax = { connected: 3000, lost: 1000 }

/** Returns the problem to show if this page has lost its connection to the server. */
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
  const all = countVoters(view)
  const left = mayFail(view)
  if (isIncomplete(view)) return "Asking the servers for their state"
  if (all === 1) return "The only server works; if it fails, reads and writes stop"
  return left === 0
    ? `${all === 2 ? "Both" : `All ${all}`} servers work; if one fails, writes stop`
    : `All ${all} servers work; if ${left === 1 ? "one fails" : `${left} fail`}, the others go on and nothing is lost`
}
