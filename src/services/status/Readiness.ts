/**
 * Decides whether a server is alive and ready, and explains why not, for `/livez`, `/readyz` and
 * `titan status`.
 *
 * A server is **alive** unless a restart would help. A missing leader, a full disk or a lost
 * majority therefore never count. A server is **ready** if it can serve or redirect clients. An
 * election usually ends in moments, and every server goes through it at the same time. If an
 * election made servers unready, a load balancer would have none left. So a missing leader counts
 * only after `electionsMax` of the longest election timeouts, plus the extra time (*grace*) that
 * servers add to their timeouts after delays.
 */
import * as Configuration from "../../domain/Configuration.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import { levelMin, levelMinAdvice } from "../../support/Features.ts"
import { removedText } from "../text/RemovedServers.ts"
import { duration, listed } from "../text/Wording.ts"
import type { ContactProblem } from "../Transport.ts"
import { hasLasted } from "./LeaderlessClock.ts"
import { isStoreFull, whenStoreFull } from "./Limit.ts"
import { databasesIn } from "./MachineStatus.ts"
import type { Stall, Status } from "./NodeStatus.ts"
import { adviceFor, disputedText, divergedText } from "./StateComparison.ts"

export interface Check {
  readonly name: string
  readonly isOk: boolean
  /** The result, or the problem if the check failed. */
  readonly text: string
}

/** An ordinary election ends within this many times the longest election timeout. */
export const electionsMax = 5

const inWords: Readonly<Record<ContactProblem, string>> = {
  ConnectionRefused: "refused the connection",
  Silent: "did not answer",
  Unwanted: "refused this server",
  NoAddress: "has no known address",
  Unreachable: "could not be reached"
}

/**
 * Example: "1 of 3 voters reachable, n2 and n3 refused the connection". The server itself counts.
 * `nameOf` returns how to name a server.
 */
export const describeReachability = (
  { configuration: { outgoing, voters }, id, peers }: Status,
  nameOf: (id: NodeId) => string = (id) => id
): string => {
  const counted = [...new Set([...voters, ...outgoing])]
  const lost = new Map<ContactProblem, Array<NodeId>>()
  for (const { id: peer, problem } of peers) {
    if (problem === undefined || !counted.includes(peer)) continue
    lost.set(problem, [...lost.get(problem) ?? [], peer])
  }
  const isLost = (one: NodeId): boolean => one !== id && [...lost.values()].some((peers) => peers.includes(one))
  const found = counted.filter((one) => !isLost(one)).length
  const voting = counted.length === 1 ? "voter" : "voters"
  return [
    `${found} of ${counted.length} ${voting} reachable`,
    ...Array.from(lost, ([problem, peers]) => `${listed(peers.map(nameOf))} ${inWords[problem]}`)
  ].join(", ")
}

const check = (name: string, problem: string | undefined, text: string): Check => ({
  name,
  isOk: problem === undefined,
  text: problem ?? text
})

const stalledWork: Readonly<Record<string, string>> = {
  Query: "answering a query",
  Copy: "copying its state for a snapshot"
}

/**
 * A `Stall` as another server reports it. `work` is any string, because a later release may add
 * kinds of work.
 */
type ReportedStall = Omit<Stall, "work"> & { readonly work: string }

/** Example: "applying entries 5 to 7 for 3.2 s". */
export const describeStalledWork = ({ from, ms, to, work }: ReportedStall): string => {
  const entries = from === to ? `entry ${from}` : `entries ${from} to ${to}`
  return `${work === "Apply" ? `applying ${entries}` : stalledWork[work] ?? "busy"} for ${duration(ms)}`
}

export const stalledText = (stall: ReportedStall): string =>
  `the state machine has stalled: ${describeStalledWork(stall)}`

/**
 * Checks for a stalled state machine. A follower stays ready, because it can still redirect clients
 * to the leader. A server that leads or knows no leader is not ready once the stall has lasted
 * longer than an election.
 */
const machine = ({ electionTimeoutMsMax, id, leaderId, stalled }: Status): Check => {
  if (stalled === undefined) return check("machine", undefined, "works")
  const isLost = (leaderId === undefined || leaderId === id) && stalled.ms >= electionsMax * electionTimeoutMsMax
  const text = stalledText(stalled)
  return check("machine", isLost ? text : undefined, text)
}

/** Example: "no leader for 3.2 s: 1 of 3 voters reachable, n2 and n3 refused the connection". */
export const describeLeaderless = (status: Status, nameOf?: (id: NodeId) => string): string =>
  `no leader for ${duration(status.leaderless?.forMs ?? 0)}: ${describeReachability(status, nameOf)}`

/**
 * Returns advice for a server that its peers refuse, or "". The advice mentions that the server may
 * have been removed while it was down, because peers of earlier versions refuse a removed server
 * without saying why.
 */
export const refusalAdvice = ({ id, lastLogIndex, lowLevel, peers }: Status): string => {
  if (!peers.some(({ problem }) => problem === "Unwanted")) return ""
  if (lowLevel?.isOldData === true) {
    return `. Its log has the reason. Its data is below feature level ${levelMin}, so the others may run an older release. ${levelMinAdvice}`
  }
  // A server without entries has never been a member, so it can't have been removed.
  return lastLogIndex === 0
    ? ". The lines \"a peer refused this server\" in its log have the reason. All servers of a new cluster need the same list of peers, and each its own id from that list"
    : `. Its log has the reason. It may have been removed: run titan member list on another server. If ${id} is not listed, stop it, and start a server with a new id, an empty data directory and --join`
}

/** Returns the other members to which this server has no connection. */
const absentMembers = ({ configuration, peers }: Status): ReadonlyArray<NodeId> =>
  peers.filter(({ id, problem }) => problem !== undefined && Configuration.isMember(configuration, id))
    .map(({ id }) => id)

/** Returns advice for a server without entries that waits for other servers, or "". */
export const foundingAdvice = (status: Status): string => {
  const absent = status.lastLogIndex === 0 ? absentMembers(status) : []
  return absent.length === 0 ? "" : `. A new cluster needs every server of its list, and waits for ${listed(absent)}`
}

const leader = (status: Status): Check => {
  const { electionTimeoutMsMax, id, leaderId, leaderless, role, term } = status
  if (status.removedBy !== undefined) return check("leader", "no leader contacts a server that was removed", "")
  if (leaderId !== undefined) {
    return check("leader", undefined, `${leaderId === id ? "this server" : leaderId} leads in term ${term}`)
  }
  const found = describeLeaderless(status)
  if (leaderless?.wasLed === true && !hasLasted(leaderless, electionsMax, electionTimeoutMsMax)) {
    return check("leader", undefined, `an election is under way; ${found}`)
  }
  const advice = foundingAdvice(status) + refusalAdvice(status)
  return check("leader", `${found}; ${id} is a ${role.toLowerCase()} in term ${term}${advice}`, "")
}

/**
 * Fails if a member of a new cluster has left before the first feature level was committed. The
 * others can elect a leader, but it waits for that member.
 */
const founding = (status: Status): ReadonlyArray<Check> => {
  const absent = status.isFounding === true ? absentMembers(status) : []
  if (absent.length === 0) return []
  const problem = `this new cluster needs all its members once, and waits for ${listed(absent)}. ` +
    "Start each of them, or remove it with titan member remove"
  return [check("founding", problem, "")]
}

export const describeLowLevel = ({ holders, isOldData, outdated }: NonNullable<Status["lowLevel"]>): string => {
  const problem = `this release takes no requests until the cluster uses feature level ${levelMin}`
  if (outdated.length > 0) return `${problem}, which ${listed(outdated)} can't run. ${levelMinAdvice}`
  if (!isOldData) return "this server takes no requests until it has applied the entry with the cluster's feature level"
  return holders.length === 0
    ? `${problem}. A leader of this release raises the level at once. ${levelMinAdvice}`
    : `${problem}, but upgrades are held. Take a backup with titan snapshot save FILE --consistency stale, ` +
      `and restart ${listed(holders)} without --hold-upgrades (holdUpgrades). ` +
      "Releases before 0.7.0 can't open the data after that"
}

const level = ({ lowLevel }: Status): ReadonlyArray<Check> =>
  lowLevel === undefined ? [] : [check("level", describeLowLevel(lowLevel), "")]

/** A leader contacts only members, so a new server that knows a leader has been added. */
const describeJoining = ({ id, leaderId, receiving }: Status): string => {
  if (receiving !== undefined) return `${id} was added, and is receiving its first snapshot from ${receiving.from}`
  return leaderId === undefined
    ? `${id} is waiting to be added to its cluster`
    : `${id} was added, and is waiting for its first snapshot from ${leaderId}`
}

const membership = (status: Status): Check => {
  const { configuration, id, removedBy } = status
  const problem = Configuration.isUnknown(configuration)
    ? describeJoining(status)
    : Configuration.isMember(configuration, id) && removedBy === undefined
    ? undefined
    : removedText(id)
  return check("member", problem, `${id} is a ${Configuration.isVoter(configuration, id) ? "voter" : "learner"}`)
}

const state = ({ id, isRecovering, lastApplied, leaderId, prevLogIndex, snapshot }: Status): Check =>
  check(
    "state",
    isRecovering === true
      ? `${id} was recovered, and takes no requests until it has applied its log and saved the result`
      : lastApplied < prevLogIndex
      ? leaderId === id || snapshot.last.index >= prevLogIndex
        ? `${id} is loading its state`
        : `${id} has lost its state and is waiting for a snapshot from the leader`
      : undefined,
    `applied up to index ${lastApplied}`
  )

/**
 * Builds a check that passes despite `problem` while the disk has no room for the log. The full
 * disk is then the cause, and a full disk must not make a server unready (see `disk`).
 */
const unlessFull = (status: Status, name: string, problem: string | undefined, text: string): Check =>
  check(name, status.disk === "full" && status.hasDiskReserve !== true ? undefined : problem, problem ?? text)

export const describeCommitStall = (ms: number): string =>
  `the leader has committed nothing for ${duration(ms)}, although entries wait`

const commits = (status: Status): Check => {
  const { commitIndex, commitStalledMs } = status
  const problem = commitStalledMs === undefined ? undefined : describeCommitStall(commitStalledMs)
  return unlessFull(status, "commits", problem, `committed up to index ${commitIndex}`)
}

const describeDisk = ({ disk, diskHungMs }: Status): string => {
  if (disk === "full") return "; its disk is full"
  return diskHungMs === undefined ? "" : `; its disk has not finished a write for ${duration(diskHungMs)}`
}

const snapshots = (status: Status): ReadonlyArray<Check> => {
  const problem = `${status.id} takes no writes, because its log is full and its snapshots fail; see its log`
  return status.isLogStuck === true ? [unlessFull(status, "snapshots", problem, "")] : []
}

/**
 * Fails while the server is catching up. It does so even with a full disk, because other servers
 * have the entries that this one lacks.
 */
const log = (status: Status): Check => {
  const { catchingUp, id, lastApplied, receiving } = status
  const isReceiving = receiving !== undefined && receiving.index > lastApplied
  if (catchingUp === undefined && !isReceiving) return check("log", undefined, "not catching up")
  const entries = catchingUp?.entries ?? 0
  const left = entries === 0 ? "" : `, and has ${entries} ${entries === 1 ? "entry" : "entries"} left to apply`
  const source = isReceiving ? `a snapshot from ${receiving.from}` : `the log${left}`
  return check("log", `${id} is catching up with ${source}${describeDisk(status)}`, "")
}

/** Checks the SQL databases. The text has no names or errors, because `/readyz` needs no token. */
const databases = (status: Status): ReadonlyArray<Check> => {
  const states = databasesIn(status).map(({ unavailable }) => unavailable)
  const loading = states.includes("Loading") ? `${status.id} is checking or building the file of a database` : undefined
  const problem = states.includes("Failing") ? `${status.id} cannot use a database` : loading
  return states.length === 0 ? [] : [unlessFull(status, "databases", problem, "available")]
}

/**
 * Checks that the state agrees with the other servers'. The text doesn't name the machine, because
 * `/readyz` needs no token.
 */
const comparison = (status: Status): ReadonlyArray<Check> => {
  const { disputed = [], diverged = [], suspicion } = status.comparison ?? {}
  const problems = [
    ...diverged.map(({ index }) => `${divergedText} at index ${index}; ${adviceFor("diverged", suspicion)}`),
    // With a member down, there may be no majority that shows whose state is right. If the
    // difference has followed this server's restart, its program probably has a changed handler.
    // The server then counts as not ready even without a majority, which stops the rolling
    // deployment.
    ...suspicion === "OwnProgram" && disputed.length > 0 ? [`${disputedText}; ${adviceFor("disputed", suspicion)}`] : []
  ]
  return problems.slice(0, 1).map((problem) => check("comparison", problem, ""))
}

/**
 * Keeps a restarted server unready until it has compared its state with the other servers'. A
 * difference may mean that its new program has a changed handler. That must be found before the
 * server is ready, because a rolling deployment then goes on to the next server.
 */
const trial = ({ awaitsComparison, id }: Status): ReadonlyArray<Check> =>
  awaitsComparison === true ? [check("trial", `${id} is comparing its state with the other servers`, "")] : []

/**
 * Fails if the server has stopped because its disk or state machine has failed. It then accepts
 * nothing until a restart.
 */
const node = ({ id, isStopped }: Status): Check =>
  check(
    "node",
    isStopped ? `${id} has stopped because its disk or its state machine failed; see its log` : undefined,
    "runs"
  )

/** A full disk is reported but never fails the check, because the server still answers reads. */
const disk = (status: Status): Check =>
  check(
    "disk",
    undefined,
    status.disk === "full" ? "full: this server accepts no more data while it leads" : "has room"
  )

/** A full store is reported but never fails the check, because reads and deletes still work. */
const store = ({ limits }: Status): ReadonlyArray<Check> =>
  limits?.some(({ name }) => name === "store-bytes") === true
    ? [
      check(
        "store",
        undefined,
        isStoreFull(limits) ? `full: the cluster ${whenStoreFull}` : "has room"
      )
    ]
    : []

export const alive = (status: Status): ReadonlyArray<Check> => [node(status)]

/** Returns the checks in the order of importance: the first failed one explains later ones. */
export const ready = (status: Status): ReadonlyArray<Check> => [
  node(status),
  membership(status),
  state(status),
  ...comparison(status),
  machine(status),
  leader(status),
  ...founding(status),
  ...snapshots(status),
  commits(status),
  log(status),
  ...level(status),
  ...databases(status),
  ...trial(status),
  disk(status),
  ...store(status)
]

/** Returns the text of the first failed check. Example: `firstFailure(ready(status))`. */
export const firstFailure = (checks: ReadonlyArray<Check>): string | undefined => checks.find(({ isOk }) => !isOk)?.text

/**
 * Formats a line for each check and a summary, like the verbose health endpoints of Kubernetes.
 * `name` is the name of the endpoint, such as "readyz".
 */
export const verbose = (name: string, checks: ReadonlyArray<Check>): string =>
  [
    ...checks.map(({ isOk, name: of, text }) => `[${isOk ? "+" : "-"}]${of} ${isOk ? "ok" : "failed"}: ${text}`),
    `${name} check ${firstFailure(checks) === undefined ? "passed" : "failed"}`,
    ""
  ].join("\n")
