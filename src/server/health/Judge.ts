/**
 * Finds the problems of a cluster from the statuses that its servers report. `Problems.ts` has the
 * thresholds and the messages. A field that a status lacks is never reported as a problem.
 */
import { partLimitedBy } from "../../layers/teams/QuotaLimits.ts"
import { isReached, usedShare, withParts } from "../../services/status/Limit.ts"
import { databasesIn } from "../../services/status/MachineStatus.ts"
import { describeStalledWork } from "../../services/status/Readiness.ts"
import type { ServerStatus } from "../../services/status/ServerStatus.ts"
import { adviceFor, describeDifference } from "../../services/status/StateComparison.ts"
import { counted, duration, listed } from "../../services/text/Wording.ts"
import { findUnshared } from "./ArchiveProgress.ts"
import * as Availability from "./Availability.ts"
import * as ClusterHealth from "./ClusterHealth.ts"
import { troubledConsumers } from "./ConsumerHealth.ts"
import { exactDuration } from "./FlagValues.ts"
import { measureLag } from "./FollowerLag.ts"
import * as Limits from "./LimitAdvice.ts"
import { largeStates, pendingSwitches, unnumberedVersions } from "./PendingSwitches.ts"
import { type Counted, type Finding, finding, type Name, type Problem, problems } from "./Problems.ts"
import { describeKeptVoters, silentMembers, withKeepingAdvice } from "./SilentMembers.ts"
import { unfitStates } from "./UnfitStates.ts"

type Answers = ClusterHealth.ClusterAnswers
type Statuses = ReadonlyArray<ServerStatus>
type Findings = ReadonlyArray<Finding>

const idsOf = (servers: ReadonlyArray<{ readonly id: string }>): ReadonlyArray<string> => servers.map(({ id }) => id)

/** Returns a finding, unless no server has the problem. */
const ifAny: (...args: Parameters<typeof finding>) => Findings = (name, ids, values) =>
  ids.length === 0 ? [] : [finding(name, ids, values)]

const oldLeaders = (answers: Answers, { clusterId, id, term, transfer }: ServerStatus): Findings => {
  // Servers answer at different moments, so a former leader may have answered before its transfer.
  const hasHandedOver = (one: ServerStatus): boolean =>
    transfer !== undefined && answers.servers.some((found) => found.id === one.id && ClusterHealth.isUp(answers, found))
  const old = ClusterHealth.currentStatuses(answers).filter((one) =>
    one.role === "Leader" && one.term < term && one.clusterId === clusterId && !hasHandedOver(one)
  )
  return ifAny("oldLeader", idsOf(old), { leader: id })
}

/**
 * Finds out whether the leader has stopped committing entries. Reads the followers' reports too,
 * because the leader may not answer.
 */
const stalledCommits = (statuses: Statuses): Findings => {
  const stalled = statuses.filter(({ commitStalledMs }) => commitStalledMs !== undefined)
  const ms = Math.max(0, ...stalled.map(({ commitStalledMs = 0 }) => commitStalledMs))
  return ifAny("commitsStalled", idsOf(stalled), { time: duration(ms) })
}

const suspicionOf = ({ comparison }: ServerStatus): string | undefined => comparison?.suspicion

const differingStates = (name: "diverged" | "disputed", statuses: Statuses): Findings => {
  const of = ({ comparison }: ServerStatus): ReadonlyArray<string> => comparison?.[name].map(describeDifference) ?? []
  return [...new Set(statuses.map(suspicionOf))].flatMap((suspicion) => {
    const alike = statuses.filter((status) => suspicionOf(status) === suspicion)
    return [...new Set(alike.flatMap(of))].map((difference) =>
      finding(name, idsOf(alike.filter((status) => of(status).includes(difference))), {
        difference,
        advice: adviceFor(name, suspicion)
      })
    )
  })
}

/**
 * Returns true for a follower with a full disk that is also behind. Deleting data doesn't help it,
 * because deletes reach it through the log, and it has no room to catch up.
 */
const isFullAndBehind = ({ disk, failedCheck, role }: ServerStatus): boolean =>
  disk === "full" && role !== "Leader" && (failedCheck === "log" || failedCheck === "state")

const fullDisks = (answers: Answers, statuses: Statuses): Findings => {
  const full = statuses.filter(({ disk }) => disk === "full")
  return [
    ...ClusterHealth.areWritesOutOfRoom(answers)
      ? ifAny("disksStopWrites", idsOf(full))
      : ifAny("diskFull", idsOf(full.filter((status) => !isFullAndBehind(status)))),
    ...ifAny("diskFullBehind", idsOf(full.filter(isFullAndBehind)))
  ]
}

const ownTrouble = (status: ServerStatus, isLed: boolean): Findings => {
  const { failedCheck, id, leaderlessMs, notReady, stalled } = status
  const work = stalled ? describeStalledWork(stalled) : undefined
  const isLong = (stalled?.ms ?? 0) >= problems.stalledLong.threshold
  const stall = work === undefined ? [] : [finding(isLong ? "stalledLong" : "stalled", [id], { work })]
  // Don't report a server as not ready if another finding already names the cause: a stall, a
  // diverged state, a full disk, a failing database or a missing leader.
  if (failedCheck === "comparison" || isFullAndBehind(status)) return stall
  if (failedCheck === "commits" || (failedCheck === "databases" && stuckDatabases(status).length > 0)) return stall
  if (!notReady || (work !== undefined && notReady.endsWith(work)) || (!isLed && typeof leaderlessMs === "number")) {
    return stall
  }
  const name = ["log", "databases", "trial"].includes(failedCheck ?? "") ? "catchingUp" : "notReady"
  return [finding(name, [id], { reason: notReady.startsWith(id) ? notReady : `${id}: ${notReady}` }), ...stall]
}

/** Returns a finding for each limit that is nearly or fully reached, with the affected servers. */
const limits = (statuses: Statuses): Findings => {
  const near = statuses.flatMap(({ id, limits = [] }) => limits.filter(Limits.isNear).map((limit) => ({ id, limit })))
  const behind = idsOf(statuses.filter(isFullAndBehind))
  return [...new Set(near.map(({ limit }) => limit.name))].flatMap((name) => {
    const found = near.filter(({ limit }) => limit.name === name)
    const all = found.map(({ limit }) => limit)
    // Prefer a server that reports the limit as reached. Only the leader refuses writes, so a
    // follower may use just as much without reporting that.
    const worst = all.find(isReached) ??
      all.reduce((a, b) => usedShare(b) > usedShare(a) ? b : a)
    // A full quota is only a warning, because it stops writes to just one part of the key-value
    // store, such as one queue. Its purpose is to protect the rest of the cluster.
    const isFailure = isReached(worst) && partLimitedBy(worst) === undefined
    return finding(isFailure ? "limitReached" : "limitNear", idsOf(found), {
      usage: Limits.describe(worst),
      advice: name === "disk-bytes" && found.every(({ id }) => behind.includes(id))
        ? problems.diskFullBehind.advice
        : withParts(Limits.findKind(worst).advice((setting) => Limits.flags[setting]), worst.parts)
    })
  })
}

const stuckDatabases = (status: ServerStatus): Findings =>
  databasesIn(status).flatMap(({ name, writeProblem }) =>
    writeProblem === undefined
      ? []
      : finding("databaseStuck", [status.id], { database: name, detail: ` (${writeProblem})` })
  )

const missingDatabases = (statuses: Statuses): Findings =>
  [...new Set(statuses.flatMap(databasesIn).map(({ name }) => name))].flatMap((database) => {
    const without = statuses.filter((status) => databasesIn(status).every(({ name }) => name !== database))
    return ifAny("databaseMissing", idsOf(without), { database })
  })

/** Maps a certificate's name in `ServerStatus` to the word that messages use for it. */
const certificateNames: Readonly<Record<string, string>> = { server: "certificate", ca: "CA" }

/**
 * Finds certificates that have expired or soon will, by the server's own clock (`timeMs`). Every
 * version that reports certificates also reports that time.
 */
const certificates = ({ certificates = [], id, timeMs = 0 }: ServerStatus): Findings =>
  certificates.flatMap(({ name, validUntilMs }) => {
    const days = Math.floor((validUntilMs - timeMs) / 86_400_000)
    if (days >= problems.certificateExpires.threshold) return []
    return finding(validUntilMs <= timeMs ? "certificateExpired" : "certificateExpires", [id], {
      certificate: certificateNames[name] ?? name,
      time: counted(days, "day"),
      how: name === "ca"
        ? "all servers and clients must trust the new CA before any certificate is replaced (docs/operations/deploy.md#renew)"
        : "the server reads the new file by itself, but a pod of Kubernetes needs a restart"
    })
  })

/** Finds the members that have recently run twice, from copies of one data directory. */
const copies = (statuses: Statuses): Findings => {
  const met = statuses.flatMap(({ peers = [] }) => peers.flatMap(({ copy, id }) => copy ? [{ id, ...copy }] : []))
  const latest = new Map(met.toSorted((a, b) => b.ageMs - a.ageMs).map((one) => [one.id, one]))
  return Array.from(latest.values(), ({ ageMs, id, originalUrl, url }) => {
    const copy = url === null ? "elsewhere" : `at ${url}`
    const detail = ` ${duration(ageMs)} ago, the original at ${originalUrl} and a copy ${copy}`
    return finding("copied", [id], { detail })
  })
}

/** Describes a clock that is `aheadMs` ahead of the clocks of `others`. */
export const clockOffset = (id: string, aheadMs: number, others: string): Finding =>
  finding(Math.abs(aheadMs) >= problems.clocksFarApart.threshold ? "clocksFarApart" : "clocksDiffer", [id], {
    time: duration(Math.abs(aheadMs)),
    ahead: aheadMs > 0 ? "ahead of" : "behind",
    others
  })

const largest = (of: ReadonlyMap<string, number>): number => Math.max(...Array.from(of.values(), Math.abs))

const isFar = (of: ReadonlyMap<string, number>): boolean => largest(of) >= problems.clocksFarApart.threshold

/**
 * Finds clocks that differ. It names the server whose clock differs from the largest number of
 * other servers, because that clock is probably the wrong one.
 */
const clocks = (statuses: Statuses): Findings => {
  const { threshold } = problems.clocksDiffer
  const offsets = new Map<string, Map<string, number>>()
  const add = (id: string, other: string, ms: number) => offsets.set(id, new Map(offsets.get(id)).set(other, ms))
  for (const { id, peers = [] } of statuses) {
    for (const { clockAheadMs = 0, id: peer } of peers) {
      if (Math.abs(clockAheadMs) < threshold) continue
      add(peer, id, clockAheadMs)
      add(id, peer, -clockAheadMs)
    }
  }
  const [worst] = [...offsets].toSorted(([, a], [, b]) =>
    Number(isFar(b)) - Number(isFar(a)) || b.size - a.size || largest(b) - largest(a)
  )
  if (worst === undefined) return []
  const [id, of] = worst
  const aheadMs = [...of.values()].find((ms) => Math.abs(ms) === largest(of)) ?? 0
  const others = [...of].filter(([, ms]) => Math.abs(ms - aheadMs) < threshold).map(([other]) => other)
  // With only two clocks involved, either may be the wrong one, so name both servers.
  return [{ ...clockOffset(id, aheadMs, listed(others.toSorted())), ids: of.size === 1 ? [id, ...others] : [id] }]
}

/**
 * The time allowed for saving a backup. However short the interval between backups, a backup is
 * late only once it is overdue by more than this.
 */
const savingMs = 60_000

const backups = ({ backups, id }: ServerStatus): Findings => {
  if (backups === undefined) return []
  const { ageMs, everyMs, failures, problem, sizeBytes } = backups
  const latest = sizeBytes === undefined
    ? `it has saved none since its start ${duration(ageMs)} ago`
    : `its latest is ${duration(ageMs)} old`
  if (failures > 0) return [finding("backupFails", [id], { detail: ` (${problem}), and ${latest}` })]
  const isLate = ageMs > Math.max(problems.backupLate.threshold * everyMs, everyMs + savingMs)
  return isLate ? [finding("backupLate", [id], { latest })] : []
}

const uploads = ({ archive, id }: ServerStatus): Findings => {
  if (archive === undefined) return []
  const { failures, lagMs, problem } = archive
  const isLate = lagMs > problems.archiveLags.threshold
  const time = duration(lagMs)
  if (failures === 0) return isLate ? [finding("archiveLags", [id], { time })] : []
  return [finding("archiveFails", [id], { detail: `${isLate ? `, and are ${time} behind` : ""} (${problem})` })]
}

const archiveForks = (statuses: Statuses): Findings =>
  statuses.flatMap(({ archive, id }) => {
    const ageMs = archive?.forkAgeMs ?? Infinity
    return ageMs < problems.archiveForked.threshold ? [finding("archiveForked", [id], { time: duration(ageMs) })] : []
  })

/** Returns one finding for each gap in the archive, even if several servers have found it. */
const archiveGaps = (statuses: Statuses): Findings => {
  const gaps = statuses.flatMap(({ archive, id }) => archive?.gap ? [{ id, ...archive.gap }] : [])
    .filter(({ ageMs }) => ageMs < problems.archiveGap.threshold)
  return [...new Set(gaps.map(({ afterIndex }) => afterIndex))].map((index) => {
    const same = gaps.filter(({ afterIndex }) => afterIndex === index)
    const time = duration(Math.max(...same.map(({ ageMs }) => ageMs)))
    return finding("archiveGap", idsOf(same), {
      detail: index === 0 ? " at its beginning" : ` after revision ${index}`,
      time
    })
  })
}

const unsharedArchives = (statuses: Statuses): Findings =>
  findUnshared(statuses).map(({ archive, id }) => {
    const reach = archive?.index === undefined ? "nothing" : `up to revision ${archive.index}`
    return finding("archiveUnshared", [id], { detail: `, and can restore ${reach}` })
  })

const describeKeep = ({ archive }: ServerStatus): string => `--archive-keep ${exactDuration(archive?.keepMs ?? 0)}`

/**
 * Finds servers whose archive settings differ. A status omits the archive's location if the
 * caller's token has rights to only some of the data. In that case, this compares only whether each
 * server has an archive, and not the locations.
 */
const archives = (statuses: Statuses): Findings => {
  const isHidden = statuses.some(({ archive }) => archive !== undefined && archive.location === undefined)
  const places = differences("archivesDiffer", statuses, ({ archive }) => {
    if (archive === undefined) return "none"
    return isHidden ? "an archive" : archive.location ?? ""
  })
  const keeping = statuses.filter(({ archive }) => archive?.keepMs !== undefined)
  return [...places, ...differences("archivesDiffer", keeping, describeKeep)]
}

const count = (name: Counted) => ({ recent }: ServerStatus): number => recent?.[name] ?? 0

/**
 * Pairs each problem with a function that measures it in a server's status. A server has the
 * problem if that value is above the problem's threshold, which is 0 by default.
 */
const measures: ReadonlyArray<readonly [Name, (status: ServerStatus) => number]> = [
  ["elections", count("leaderChanges")],
  // Ignore fewer than three slow writes. On a server with few writes, one or two slow ones would
  // already be a high percentage.
  ["slowDisk", (status) => {
    const slow = count("slowLogWrites")(status)
    return slow < 3 ? 0 : 100 * slow / Math.max(slow, count("logWrites")(status))
  }],
  ["pauses", count("longPauses")],
  // Skip a state machine that has stalled, or whose state is older than the start of the log. Other
  // findings report both cases.
  ["unapplied", (one) => one.stalled || one.lastApplied < one.prevLogIndex ? 0 : one.commitIndex - one.lastApplied],
  ["snapshotFailed", count("snapshotsFailed")],
  ["outcomesUnknown", count("outcomesUnknown")],
  ["overloaded", count("overloaded")],
  ["connectionsRefused", count("connectionsRefused")],
  ["sessionsRefused", count("sessionsRefused")]
]

/**
 * Returns a finding for each of the `measures` that is too high on some server. The text states the
 * highest value and the servers that have it. Other affected servers are named without a value.
 */
const measured = (statuses: Statuses): Findings => {
  const blocked = idsOf(statuses.filter((status) => count("eventLoopBlocks")(status) > 0))
  const cause = blocked.length > 0
    ? `the event loop of ${listed(blocked)} was blocked, and needs more processor time or shorter steps of work`
    : "look for crashes, lost connections and slow disks in the logs"
  return measures.flatMap(([name, valueOf]) => {
    const { text, threshold = 0 }: Problem = problems[name]
    const found = statuses.filter((status) => valueOf(status) > threshold)
    if (found.length === 0) return []
    const value = Math.round(Math.max(...found.map(valueOf)))
    const claimsFigure = text.includes("{servers}") && text.includes("{value}")
    const milder = found.filter((one) => claimsFigure && Math.round(valueOf(one)) < value)
    const worst = finding(name, idsOf(found.filter((one) => !milder.includes(one))), { value, cause })
    const others = milder.length === 0 ? "" : ` (fewer on ${listed(idsOf(milder))})`
    return [{ ...worst, ids: idsOf(found), text: worst.text + others }]
  })
}

const lag = (answers: Answers, leader: ServerStatus): Findings =>
  leader.followers.flatMap((follower) => {
    const value = measureLag(follower, leader) ?? 0
    if (value < problems.behind.threshold) return []
    const isBlocked = ClusterHealth.findBlocked(answers).includes(follower.id)
    const when = isBlocked ? "once it answers the leader and has room on its disk" : "by itself"
    return finding("behind", [follower.id], { value, when })
  })

/**
 * Returns a finding for the slowest round trip between the leader and another server. It uses the
 * leader's numbers, because only the leader measures all its round trips continuously. `share` is
 * the round trip divided by the shortest election timeout.
 */
export const slowestRoundTrip = (answers: Answers): (Finding & { readonly share: number }) | undefined => {
  const { id: leader = "", peers = [] } = answers.leader ?? {}
  const timeout = Math.min(...ClusterHealth.answeredStatuses(answers).flatMap((one) => one.electionTimeoutMsMin ?? []))
  const [slowest] = peers.flatMap(({ id, problem, roundTripMs: ms }) =>
    problem !== null || ms === null ? [] : { id, ms }
  )
    .toSorted((a, b) => b.ms - a.ms)
  if (slowest === undefined) return undefined
  const wantedMs = 10 * Math.ceil(slowest.ms)
  const values = { leader, timeout, value: Number(slowest.ms.toFixed(1)), wanted: `${wantedMs}-${2 * wantedMs}` }
  return { ...finding("slowNetwork", [slowest.id], values), share: slowest.ms / timeout }
}

/**
 * Reports a value that should be the same on all servers, but isn't. Example: "0.1.0 (n1 and n2),
 * 0.2.0 (n3)".
 */
const differences = (name: Name, statuses: Statuses, of: (status: ServerStatus) => string): Findings => {
  const values = [...new Set(statuses.map(of))].map((value) =>
    `${value} (${listed(idsOf(statuses.filter((status) => of(status) === value)))})`
  )
  return values.length < 2 ? [] : [finding(name, idsOf(statuses), { values: values.join(", ") })]
}

/**
 * Finds the members whose older program keeps the cluster from raising its feature level, and so
 * from using new commands.
 */
const pendingLevel = (suffix: string, level = 0, supportedLevels: ServerStatus["supportedLevels"] = {}): Findings => {
  const highest = Math.max(level, ...Object.values(supportedLevels))
  const earlier = Object.entries(supportedLevels).filter(([, supported]) => supported < highest).map(([id]) => id)
  return highest === level ? [] : ifAny("level", earlier, { level: `${level}${suffix}`, highest })
}

const level = (leader: ServerStatus): Findings => [
  ...ifAny("upgradesHeld", leader.upgradesHeldBy ?? []),
  ...pendingLevel("", leader.level, leader.supportedLevels),
  ...pendingLevel(" of Titan", leader.titanLevel, leader.supportedTitanLevels)
]

/** Returns all problems of a cluster, the most serious one first. */
export const judge = (answers: Answers): Findings => {
  const { leader, servers } = answers
  const statuses = ClusterHealth.currentStatuses(answers)
  const timed = statuses.filter(({ electionTimeoutMsMin }) => electionTimeoutMsMin !== undefined)
  const members = statuses.filter(({ id }) => servers.some((one) => one.id === id && one.member !== undefined))
  const trip = slowestRoundTrip(answers)
  return [
    ...Availability.removals(answers),
    ...Availability.leadership(answers),
    ...fullDisks(answers, statuses),
    ...stalledCommits(statuses),
    ...differences("clusters", statuses, ({ clusterId }) => clusterId),
    ...Availability.refusals(answers),
    ...Availability.cuts(answers),
    ...Availability.silence(answers).map((found) => withKeepingAdvice(answers, found)),
    ...silentMembers(answers),
    ...Availability.notStoring(answers),
    ...(leader === undefined ? [] : oldLeaders(answers, leader)),
    ...differingStates("diverged", statuses),
    ...differingStates("disputed", statuses),
    ...unfitStates(statuses),
    ...pendingSwitches(statuses, leader?.id),
    ...unnumberedVersions(statuses),
    ...statuses.flatMap(stuckDatabases),
    ...statuses.flatMap((status) => ownTrouble(status, leader !== undefined)),
    ...missingDatabases(statuses),
    ...limits(statuses),
    ...largeStates(statuses),
    ...troubledConsumers(answers),
    ...statuses.flatMap(certificates),
    ...copies(statuses),
    ...clocks(statuses),
    ...statuses.flatMap(backups),
    ...statuses.flatMap(uploads),
    ...archiveGaps(statuses),
    ...archiveForks(statuses),
    ...archives(statuses),
    ...unsharedArchives(statuses),
    ...measured(statuses),
    ...(leader?.waitingJoins ?? []).map(({ id, reason }) => finding("joinWaits", [id], { reason })),
    ...(leader === undefined ? [] : lag(answers, leader)),
    ...(trip !== undefined && trip.share >= problems.slowNetwork.threshold ? [trip] : []),
    ...differences("timeouts", timed, (one) => `${one.electionTimeoutMsMin}-${one.electionTimeoutMsMax} ms`),
    ...differences("keptVotersDiffer", members, describeKeptVoters),
    ...differences("versions", statuses, ({ version }) => version),
    ...(leader === undefined ? [] : level(leader)),
    ...ifAny("jointChange", servers.flatMap(({ id, member }) => member === "leaving" ? id ?? [] : []))
  ].toSorted((a, b) => Number(b.severity === "fail") - Number(a.severity === "fail"))
}
