/**
 * Finds trouble in servers that work, such as wrong clocks, slow disks and frequent elections,
 * for `titan status`, `titan doctor` and the dashboard. The windows and thresholds are those of
 * `ops/prometheus/alerts.yaml`.
 */
import { duration, listed } from "../text/Wording.ts"
import type { Problem } from "./LimitProblems.ts"
import type { ServerStatus } from "./ServerStatus.ts"

/** The events that a server counts for its status, and for how many minutes. */
export const windowMinutes = {
  leaderChanges: 15,
  logWrites: 5,
  slowLogWrites: 5,
  eventLoopBlocks: 10,
  longPauses: 10,
  snapshotsFailed: 15,
  outcomesUnknown: 5,
  overloaded: 5,
  connectionsRefused: 5
} as const

export type Counted = keyof typeof windowMinutes

export const thresholds = {
  clockMsWarn: 1000,
  clockMsFail: 60_000,
  /** A write to the log is slow if it takes longer. */
  slowWriteMs: 100,
  unappliedEntries: 10_000
} as const

export interface Symptom extends Problem {
  /** The name of the check in `titan doctor`. */
  readonly check: string
  /** The servers that have it. */
  readonly ids: ReadonlyArray<string>
}

export const clockAdvice =
  "scheduled jobs, delayed jobs and sessions follow the leader's clock: synchronize the clocks of all machines with NTP"

/** Example: "n1 is 2 h ahead of n2". */
export const describeOffset = (id: string, aheadMs: number, others: string): string =>
  `${id} is ${duration(Math.abs(aheadMs))} ${aheadMs > 0 ? "ahead of" : "behind"} ${others}`

const largest = (of: ReadonlyMap<string, number>): number => Math.max(...Array.from(of.values(), Math.abs))

/** Names the server that differs from the most others, because its clock is probably wrong. */
const clocks = (statuses: ReadonlyArray<ServerStatus>): ReadonlyArray<Symptom> => {
  const offsets = new Map<string, Map<string, number>>()
  const add = (id: string, other: string, ms: number) => offsets.set(id, new Map(offsets.get(id)).set(other, ms))
  for (const { id, peers = [] } of statuses) {
    for (const { clockAheadMs = 0, id: peer } of peers) {
      if (Math.abs(clockAheadMs) < thresholds.clockMsWarn) continue
      add(peer, id, clockAheadMs)
      add(id, peer, -clockAheadMs)
    }
  }
  const [worst] = [...offsets].toSorted(([, a], [, b]) => largest(b) - largest(a)).toSorted(([, a], [, b]) =>
    b.size - a.size
  )
  if (worst === undefined) return []
  const [id, of] = worst
  const aheadMs = [...of.values()].find((ms) => Math.abs(ms) === largest(of)) ?? 0
  const others = [...of].filter(([, ms]) => Math.abs(ms - aheadMs) < thresholds.clockMsWarn).map(([other]) => other)
  return [{
    check: "clocks",
    // Either of two clocks may be the wrong one.
    ids: of.size === 1 ? [id, ...others] : [id],
    text: `the clocks differ: ${describeOffset(id, aheadMs, listed(others.toSorted()))}`,
    advice: clockAdvice,
    isReached: [...offsets.values()].some((one) => largest(one) >= thresholds.clockMsFail)
  }]
}

/** Tells the operator what to do with the copy of the server `id`. */
export const copyAdvice = (id: string): string =>
  "stop the copy and delete its data directory. To use its machine for another server, give that a new id, an empty " +
  `directory and --join. To move ${id}, stop it before you copy its directory`

/** Finds the members whose copy one of the servers has met lately. */
const copies = (statuses: ReadonlyArray<ServerStatus>): ReadonlyArray<Symptom> => {
  const met = statuses.flatMap(({ peers = [] }) => peers.flatMap(({ copy, id }) => copy ? [{ id, ...copy }] : []))
  const latest = new Map(met.toSorted((a, b) => b.ageMs - a.ageMs).map((one) => [one.id, one]))
  return Array.from(latest.values(), ({ ageMs, id, originalUrl, url }) => ({
    check: "copies",
    ids: [id],
    text: `two processes ran as ${id} from copies of one data directory ${duration(ageMs)} ago, the original at ` +
      `${originalUrl} and a copy ${url === null ? "elsewhere" : `at ${url}`}, and one was refused`,
    advice: copyAdvice(id),
    isReached: false
  }))
}

/** The time that a backup may take before it counts as late, if its interval is shorter. */
const savingMs = 60_000

/** Finds the servers whose automatic backups fail, or have not been saved for two intervals. */
const backups = (statuses: ReadonlyArray<ServerStatus>): ReadonlyArray<Symptom> =>
  statuses.flatMap(({ backups, id }) => {
    if (backups === undefined) return []
    const { ageMs, everyMs, failures, problem, sizeBytes } = backups
    if (failures === 0 && ageMs <= everyMs + Math.max(everyMs, savingMs)) return []
    const latest = sizeBytes === undefined
      ? `it has saved none since its start ${duration(ageMs)} ago`
      : `its latest is ${duration(ageMs)} old`
    const text = failures === 0
      ? `the automatic backups of ${id} are late, and ${latest}`
      : `the automatic backups of ${id} fail (${problem}), and ${latest}`
    const advice = failures === 0
      ? "a backup waits for a leader. If the server has one, check whether the file system of --backup-dir hangs"
      : "check that --backup-dir is mounted, has room, and lets the server's user create and delete files. The server tries again by itself"
    return [{ check: "backups", ids: [id], text, advice, isReached: false }]
  })

const count = ({ recent }: ServerStatus, name: Counted): number => recent?.[name] ?? 0

const lately = (name: Counted): string => `in the last ${windowMinutes[name]} minutes`

interface Rule {
  readonly check: string
  readonly value: (status: ServerStatus) => number
  /** A server has the symptom if its value is higher. */
  readonly max: number
  /** True if all servers count the same events, so that none is worse than another. */
  readonly isShared?: true
  /** Gets the servers with the highest value, and that value. */
  readonly text: (ids: string, value: number) => string
  readonly advice: (statuses: ReadonlyArray<ServerStatus>) => string
}

const electionAdvice = (statuses: ReadonlyArray<ServerStatus>): string => {
  const blocked = statuses.filter((status) => count(status, "eventLoopBlocks") > 0).map(({ id }) => id)
  const cause = blocked.length > 0
    ? `the event loop of ${listed(blocked)} was blocked, and needs more processor time or shorter steps of work`
    : "look for crashes, lost connections and slow disks in the logs"
  return `writes wait during each election. Unless restarts or titan transfer-leader explain the changes, ${cause}; a higher --election-timeout-ms on all servers tolerates longer pauses`
}

const rules: ReadonlyArray<Rule> = [
  {
    check: "elections",
    value: (status) => count(status, "leaderChanges"),
    max: 4,
    isShared: true,
    text: (_, times) => `the leader has changed ${times} times ${lately("leaderChanges")}`,
    advice: electionAdvice
  },
  {
    check: "slow disks",
    // One or two slow writes of a quiet server are chance.
    value: (status) => {
      const slow = count(status, "slowLogWrites")
      return slow < 3 ? 0 : 100 * slow / Math.max(slow, count(status, "logWrites"))
    },
    max: 1,
    text: (ids, percent) =>
      `the disk of ${ids} is slow: ${Math.round(percent)} % of the writes ${
        lately("slowLogWrites")
      } took more than ${thresholds.slowWriteMs} ms`,
    advice: () =>
      "every write waits for a majority of the disks: use a local SSD without other load. A machine without spare processor time has the same effect"
  },
  {
    check: "pauses",
    value: (status) => count(status, "longPauses"),
    max: 2,
    text: (ids, times) =>
      `the event loop of ${ids} was blocked for longer than a second, ${times} times ${lately("longPauses")}`,
    advice: () =>
      "the server answers nothing meanwhile: give it more processor time, or shorten long steps of work in its process. Its log has the times"
  },
  {
    check: "applying",
    value: ({ commitIndex, lastApplied, prevLogIndex, stalled }) =>
      // A stalled state machine and a lost state have reports of their own.
      stalled || lastApplied < prevLogIndex ? 0 : commitIndex - lastApplied,
    max: thresholds.unappliedEntries,
    text: (ids, entries) => `the state machine of ${ids} is ${entries} entries behind its log`,
    advice: () => "this passes after a start or a burst of writes; if it lasts, make apply faster, or write less"
  },
  {
    check: "snapshots",
    value: (status) => count(status, "snapshotsFailed"),
    max: 0,
    text: (ids) => `a snapshot of ${ids} has failed ${lately("snapshotsFailed")}`,
    advice: () =>
      "the log grows until one succeeds, and the server tries again by itself: its log says whether the disk lacks room or the state can't be encoded"
  },
  {
    check: "unknown outcomes",
    value: (status) => count(status, "outcomesUnknown"),
    max: 30,
    text: (ids, writes) => `${writes} writes to ${ids} had an unknown outcome ${lately("outcomesUnknown")}`,
    advice: () => "look for elections, a missing majority or slow disks at that time. Clients in a session retry safely"
  },
  {
    check: "overload",
    value: (status) => count(status, "overloaded"),
    max: 300,
    text: (ids, requests) => `${ids} refused ${requests} requests ${lately("overloaded")}, because too many waited`,
    advice: () => "find out what delays them, such as a slow disk or a missing majority, or slow the clients down"
  },
  {
    check: "connections",
    value: (status) => count(status, "connectionsRefused"),
    max: 0,
    text: (ids) => `${ids} refused connections ${lately("connectionsRefused")}, because too many were open`,
    advice: () => "let clients share connections, or raise --connections-max and the limit of open files"
  }
]

/** Returns the symptoms of all servers. Servers of earlier versions count no events. */
export const find = (statuses: ReadonlyArray<ServerStatus>): ReadonlyArray<Symptom> => [
  ...copies(statuses),
  ...clocks(statuses),
  ...backups(statuses),
  ...rules.flatMap(({ advice, check, isShared, max, text, value }) => {
    const found = statuses.filter((status) => value(status) > max)
    if (found.length === 0) return []
    const ids = found.map(({ id }) => id)
    const worst = Math.max(...found.map(value))
    const milder = found.filter((one) => !isShared && text("", value(one)) !== text("", worst)).map(({ id }) => id)
    const said = text(listed(ids.filter((id) => !milder.includes(id))), worst)
    const others = milder.length === 0 ? "" : ` (fewer on ${listed(milder)})`
    return [{ check, ids, text: said + others, advice: advice(statuses), isReached: false }]
  })
]
