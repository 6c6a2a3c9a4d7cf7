/**
 * Makes the rows that `titan doctor` prints, from the problems that the servers' statuses show and
 * from the command's measurements. Most thresholds here derive from the election timeout, because a
 * slow machine or network causes elections. `docs/operations/watch.md#check-for-problems` lists the
 * thresholds in a table.
 */
import * as ArchiveProgress from "../../server/health/ArchiveProgress.ts"
import * as ClusterHealth from "../../server/health/ClusterHealth.ts"
import { clockOffset, judge, slowestRoundTrip } from "../../server/health/Judge.ts"
import * as Problems from "../../server/health/Problems.ts"
import { describeKeeping } from "../../server/health/SilentMembers.ts"
import { byteSize, listed } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"
import type { Survey } from "../cluster/Survey.ts"

export interface Finding {
  readonly check: string
  readonly verdict: "ok" | "warn" | "fail"
  readonly found: string
  /** The remedy; missing if the verdict is "ok". */
  readonly advice?: string
}

/**
 * Judges a value for which higher is worse. The verdict is "fail" if `value` reaches `fail`, "warn"
 * if it reaches only `warn`, and otherwise "ok".
 */
const judged = (
  check: string,
  found: string,
  { fail, value, warn }: { readonly value: number; readonly warn: number; readonly fail: number },
  advice: string
): Finding => {
  const verdict = value >= fail ? "fail" : value >= warn ? "warn" : "ok"
  return verdict === "ok" ? { check, verdict, found } : { check, verdict, found, advice }
}

export const thresholds = {
  /**
   * The duration of a synced write that causes a warning, in milliseconds. etcd recommends the same
   * limit for its disks.
   */
  fsyncMsWarn: 10,
  /** The round-trip time that causes a warning, as a fraction of the election timeout. */
  roundTripWarn: 0.1,
  freeBytesWarn: 1 << 30,
  freeBytesFail: 128 << 20,
  openFilesWarn: 12_384,
  openFilesFail: 1024
}

/** Example: "0.4 ms", "12 ms". */
const ms = (value: number): string => `${value < 10 ? Number(value.toFixed(1)) : Math.round(value)} ms`

export interface Fsync {
  readonly directory: string
  /** The duration of each synced write, in milliseconds. */
  readonly tookMs: ReadonlyArray<number>
}

/** Returns the given percentile of `values`. */
export const percentile = (values: ReadonlyArray<number>, percent: number): number =>
  values.toSorted((a, b) => a - b)[Math.max(0, Math.ceil(values.length * percent / 100) - 1)] ?? 0

export const fsync = ({ directory, tookMs }: Fsync, electionMs: number): Finding => {
  const p99 = percentile(tookMs, 99)
  return judged(
    "fsync",
    `99 % of ${tookMs.length} small writes in ${directory} took at most ${ms(p99)}`,
    { value: p99, warn: thresholds.fsyncMsWarn, fail: electionMs },
    "every write and every vote waits for this: use a local SSD without other load"
  )
}

export interface DiskFailure {
  readonly message: string
  /** The code of the failed system call, such as `ENOSPC`. */
  readonly code?: unknown
}

/** Returns the advice for the code of a system call that has failed. */
const diskAdvice = (code: unknown): string => {
  if (code === "EACCES" || code === "EPERM") return "run this as the server's user, or give another --data-dir"
  if (code === "ENOSPC" || code === "EDQUOT") return "free some space, or use a larger disk"
  if (code === "EROFS" || code === "ENOTDIR") return "give a writable directory as --data-dir"
  return "the disk is too slow or faulty: look into the system's log, and use a local SSD without other load"
}

/** Returns the finding for a failed disk test. */
export const fsyncFailed = (directory: string, { code, message }: DiskFailure): Finding => ({
  check: "fsync",
  verdict: "fail",
  found: `cannot write in ${directory}: ${message}`,
  advice: diskAdvice(code)
})

/**
 * Checks the free space. `snapshotBytes` estimates the room that the next snapshot takes. The disk
 * may temporarily need room for two such snapshots.
 */
export const space = (directory: string, freeBytes: number, snapshotBytes: number): Finding =>
  judged(
    "disk space",
    `${byteSize(freeBytes)} free in ${directory}`,
    {
      value: 2 * snapshotBytes - freeBytes,
      warn: -thresholds.freeBytesWarn,
      fail: -thresholds.freeBytesFail
    },
    "a server with a full disk accepts no more data: delete data, free some space, or use a larger disk"
  )

export interface Delay {
  readonly of: string
  readonly delayMs: number
}

/** Checks the delays of event loops. The worst one decides. */
export const loops = (check: string, delays: ReadonlyArray<Delay>, electionMs: number): Finding =>
  judged(
    check,
    `99 % of timers ran at most ${listed(delays.map(({ delayMs, of }) => `${ms(delayMs)} late on ${of}`))}`,
    { value: Math.max(...delays.map(({ delayMs }) => delayMs)), warn: electionMs / 4, fail: electionMs },
    "a leader that is late gets replaced: give the machine more processor time, shorten long steps of work, or raise --election-timeout-ms"
  )

export const openFiles = (max: number | undefined): Finding =>
  judged(
    "open files",
    max === undefined ? "the system has no limit" : `a process may open ${max}`,
    {
      value: -(max ?? Infinity),
      warn: 1 - thresholds.openFilesWarn,
      fail: 1 - thresholds.openFilesFail
    },
    `servers accept fewer clients than --connections-max: set ulimit -n, or LimitNOFILE of systemd, to ${thresholds.openFilesWarn}`
  )

/** Checks that all expected servers answer and that one of them leads. */
export const servers = (survey: Survey, areNamed: boolean): Finding => {
  const check = "servers"
  const all = survey.servers
  const up = all.filter(({ answer }) => "status" in answer).length
  if (up === 0 && !areNamed && survey.endpoints.every(Client.isAbsent)) {
    const advice = "name one with --endpoint to check a cluster"
    return { check, verdict: "warn", found: "no server answers on this machine", advice }
  }
  const ill = all.filter((one) => ClusterHealth.describeOwnHealth(one) !== "ok")
  const found = [
    `${up} of ${all.length} ${all.length === 1 ? "answers" : "answer"}`,
    ...ill.map((one) => `${one.id ?? one.url}: ${ClusterHealth.describeOwnHealth(one)}`)
  ].join("; ")
  const troubles = judge(survey).filter((problem) => problem.check === check)
  // Having no leader fails the check, even during a short election, because scripts run
  // `titan doctor` to wait for a leader.
  const hasFailed = survey.leader === undefined || troubles.some(({ severity }) => severity === "fail")
  if (!hasFailed && ill.length === 0 && troubles.length === 0) return { check, verdict: "ok", found }
  const advice = troubles.map(({ advice, text }) => `${text}: ${advice}`).join(". ") ||
    (ill.length === 0
      ? "the leader is changing; try again in a moment"
      : "repair what these servers report; their logs have the details")
  return { check, verdict: hasFailed ? "fail" : "warn", found, advice }
}

const toRow = ({ advice, check, severity, text }: Problems.Finding): Finding => ({
  check,
  verdict: severity,
  found: text,
  advice
})

const ok = (check: string, found: string): Finding => ({ check, verdict: "ok", found })

/** Compares the version of all servers with `here`, the version of this program. */
const ownVersion = (theirs: string, here: string): Finding =>
  theirs === here ? ok("versions", `${here} everywhere`) : {
    check: "versions",
    verdict: "warn",
    found: `the servers run ${theirs}, but this program is ${here}`,
    advice: "use the version of titan that the servers run"
  }

const roundTrips = (survey: Survey): ReadonlyArray<Finding> => {
  const trip = slowestRoundTrip(survey)
  if (trip === undefined) return []
  const limits = { value: trip.share, warn: thresholds.roundTripWarn, fail: Problems.problems.slowNetwork.threshold }
  return [judged(trip.check, trip.text, limits, trip.advice)]
}

/**
 * Returns a row for each problem of the cluster, except those that the function `servers` reports.
 * A check without such a problem gets a row with its result, such as "no server is near a limit".
 * `here` is the version of this program.
 *
 * Clocks are compared twice: by the servers themselves, and by this machine, whose result is
 * `measured`. The worse result is shown.
 */
export const cluster = (survey: Survey, here: string, measured: Finding): ReadonlyArray<Finding> => {
  const statuses = ClusterHealth.answeredStatuses(survey)
  const rows = judge(survey).filter(({ check }) => check !== "servers").map(toRow).map((row) =>
    row.check === measured.check && row.verdict === "warn" && measured.verdict === "fail" ? measured : row
  )
  const usual = [
    ...(statuses.some(({ limits }) => limits?.length) ? [ok("limits", "no server is near a limit")] : []),
    ...(statuses.some(({ certificates }) => certificates?.length)
      ? [ok("certificates", `none expires within ${Problems.problems.certificateExpires.threshold} days`)]
      : []),
    ...ArchiveProgress.measure(statuses).map((one) => ok("archive", ArchiveProgress.describe(one))),
    ...describeKeeping(survey.leader).map((line) => ok("members", line)),
    ownVersion(statuses[0]?.version ?? here, here),
    measured,
    ...(survey.leader === undefined ? [] : [ok("replication", "no member is far behind the leader")]),
    ...roundTrips(survey)
  ]
  return [...rows, ...usual.filter(({ check }) => !rows.some((row) => row.check === check))]
}

/** The difference between a server's wall clock and this machine's, plus or minus `errorMs`. */
export interface ClockOffset {
  readonly id: string
  readonly aheadMs: number
  readonly errorMs: number
}

/**
 * Compares all clocks with each other, including this machine's. Differences that network delays
 * may explain don't count.
 */
export const clocks = (offsets: ReadonlyArray<ClockOffset>): Finding => {
  const all = [...offsets, { id: "this machine", aheadMs: 0, errorMs: 0 }]
  const latest = all.reduce((a, b) => b.aheadMs - b.errorMs > a.aheadMs - a.errorMs ? b : a)
  const earliest = all.reduce((a, b) => b.aheadMs + b.errorMs < a.aheadMs + a.errorMs ? b : a)
  const apartMs = Math.max(0, latest.aheadMs - latest.errorMs - earliest.aheadMs - earliest.errorMs)
  if (apartMs >= Problems.problems.clocksDiffer.threshold) return toRow(clockOffset(latest.id, apartMs, earliest.id))
  return ok(
    "clocks",
    apartMs < 1 ? "no measurable difference" : `${latest.id} is at least ${ms(apartMs)} ahead of ${earliest.id}`
  )
}
