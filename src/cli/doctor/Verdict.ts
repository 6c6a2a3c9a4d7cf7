/**
 * Judges measurements and recommends changes: the thresholds of `titan doctor`. Most of them derive
 * from the election timeout, because a slow machine or network causes elections.
 * `docs/how-to/monitor.md` lists them in a table.
 */
import * as ClusterHealth from "../../services/status/ClusterHealth.ts"
import * as LimitProblems from "../../services/status/LimitProblems.ts"
import { stalledText } from "../../services/status/Readiness.ts"
import type { ServerStatus } from "../../services/status/ServerStatus.ts"
import * as Symptoms from "../../services/status/Symptoms.ts"
import { byteSize, listed } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"
import * as Availability from "../cluster/Availability.ts"
import * as Overview from "../cluster/StatusTable.ts"
import type { Survey } from "../cluster/Survey.ts"

export interface Finding {
  readonly check: string
  readonly verdict: "ok" | "warn" | "fail"
  readonly found: string
  /** The remedy; missing if the verdict is "ok". */
  readonly advice?: string
}

/**
 * Compares a value for which higher is worse with its thresholds: a warning from `warn`, a failure
 * from `fail`.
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
  /** etcd recommends the same limit for disks. */
  fsyncMsWarn: 10,
  stalledMsFail: 10_000,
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

/** Returns the finding for a disk test that has failed with this message of the system. */
export const fsyncFailed = (directory: string, problem: string): Finding => ({
  check: "fsync",
  verdict: "fail",
  found: `cannot write in ${directory}: ${problem}`,
  advice: /EACCES|EPERM/.test(problem)
    ? "run this as the server's user, or give another --data-dir"
    : /ENOSPC|EDQUOT/.test(problem)
    ? "free some space, or use a larger disk"
    : /EROFS|ENOTDIR/.test(problem)
    ? "give a writable directory as --data-dir"
    : "the disk is too slow or faulty: look into the system's log, and use a local SSD without other load"
})

/**
 * Checks the free space. `snapshotBytes` is the size of the latest snapshot; the disk may
 * temporarily need room for two more.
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
    "a server with a full disk accepts no writes: free some space, or use a larger disk"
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
  const troubles = Availability.find(survey).map(({ advice, text }) => `${text}: ${advice}`)
  const isLed = survey.leader !== undefined && ClusterHealth.failuresTolerated(survey) >= 0
  if (isLed && ill.length === 0 && troubles.length === 0) return { check, verdict: "ok", found }
  const advice = [
    ...troubles,
    ...(ClusterHealth.areWritesOutOfRoom(survey) ? ["nothing can be written until the full disks have room"] : [])
  ].join(". ") || "repair what these servers report; their logs have the details"
  return { check, verdict: isLed ? "warn" : "fail", found, advice }
}

/** Checks for stalled state machines. Returns `undefined` if all state machines are working. */
export const stateMachines = (statuses: ReadonlyArray<ServerStatus>): Finding | undefined => {
  const all = Overview.stalledServers(statuses)
  return all.length === 0 ? undefined : judged(
    "state machine",
    all.map(({ id, stalled }) => `${id}: ${stalledText(stalled)}`).join("; "),
    { value: Math.max(...all.map(({ stalled }) => stalled.ms)), warn: 0, fail: thresholds.stalledMsFail },
    Overview.stalledAdvice
  )
}

/** Checks for refused sessions. Returns `undefined` if no server has refused any. */
export const sessions = (statuses: ReadonlyArray<ServerStatus>): Finding | undefined => {
  const refusing = statuses.flatMap(({ id, sessionsRefused = 0 }) =>
    sessionsRefused === 0 ? [] : [`${id} ${sessionsRefused}`]
  )
  return refusing.length === 0 ? undefined : {
    check: "sessions",
    verdict: "warn",
    found: `refused since the server started, because all --sessions were in use: ${listed(refusing)}`,
    advice: "raise --sessions on every server, or let programs share a client"
  }
}

/** Returns a finding for each problem, or a single `ok`. */
const toFindings = (
  check: string,
  problems: ReadonlyArray<LimitProblems.Problem>,
  ok: string
): ReadonlyArray<Finding> =>
  problems.length === 0
    ? [{ check, verdict: "ok", found: ok }]
    : problems.map(({ advice, isReached, text }) => ({
      check,
      verdict: isReached ? "fail" : "warn",
      found: text,
      advice
    }))

/** Checks the limits of all servers and their certificates. Earlier versions report neither. */
export const limits = (statuses: ReadonlyArray<ServerStatus>): ReadonlyArray<Finding> => {
  const areKnown = statuses.some(({ limits = [] }) => limits.length > 0)
  const haveCertificates = statuses.some(({ certificates = [] }) => certificates.length > 0)
  return [
    ...(areKnown ? toFindings("limits", LimitProblems.limits(statuses), "no server is near a limit") : []),
    ...(haveCertificates
      ? toFindings("certificates", LimitProblems.certificates(statuses), "none expires within 30 days")
      : [])
  ]
}

/** Checks how far the other members are behind the leader. */
export const lag = (leader: ServerStatus, blocked: ReadonlyArray<string> = []): ReadonlyArray<Finding> =>
  toFindings("replication", LimitProblems.lag(leader, blocked), "no member is far behind the leader")

/**
 * Returns the symptoms that `titan status` shows too. `measured` is this machine's comparison of
 * the clocks, which also covers servers of earlier versions. The worse of both comparisons counts.
 */
export const symptoms = (statuses: ReadonlyArray<ServerStatus>, measured: Finding): ReadonlyArray<Finding> => {
  const all = Symptoms.find(statuses).flatMap((symptom) => toFindings(symptom.check, [symptom], ""))
  const reported = all.find(({ check }) => check === measured.check)
  const isWorse = reported === undefined || (measured.verdict === "fail" && reported.verdict !== "fail")
  return [isWorse ? measured : reported, ...all.filter((one) => one !== reported)]
}

/**
 * Compares the versions of the servers with each other and with `here`, the version of this
 * program.
 */
export const versions = (statuses: ReadonlyArray<ServerStatus>, here: string): Finding => {
  const check = "versions"
  const differing = ClusterHealth.describeDifferences(statuses, ({ version }) => version)
  if (differing !== "") {
    return {
      check,
      verdict: "warn",
      found: differing,
      advice: "complete the upgrade, one server after the other (docs/how-to/upgrade.md)"
    }
  }
  const [first] = statuses
  return first === undefined || first.version === here
    ? { check, verdict: "ok", found: `${here} everywhere` }
    : {
      check,
      verdict: "warn",
      found: `the servers run ${first.version}, but this program is ${here}`,
      advice: "use the version of titan that the servers run"
    }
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
  return judged(
    "clocks",
    apartMs < 1
      ? "no measurable difference"
      : `${latest.id} is at least ${ms(apartMs)} ahead of ${earliest.id}`,
    { value: apartMs, warn: Symptoms.thresholds.clockMsWarn, fail: Symptoms.thresholds.clockMsFail },
    Symptoms.clockAdvice
  )
}

/**
 * Checks the round trips from the leader to the other servers, because only the leader measures all
 * of them continuously.
 */
export const roundTrips = ({ id, peers = [] }: ServerStatus, electionMs: number): Finding | undefined => {
  const [slowest] = peers.flatMap(({ id: to, problem, roundTripMs }) =>
    problem !== null || roundTripMs === null ? [] : [{ to, tookMs: roundTripMs }]
  ).toSorted((one, other) => other.tookMs - one.tookMs)
  if (slowest === undefined) return undefined
  const { to, tookMs } = slowest
  const wantedMs = 10 * Math.ceil(tookMs)
  return judged(
    "round trips",
    `${ms(tookMs)} from the leader ${id} to ${to}, which is the slowest; elections start after ${electionMs} ms`,
    { value: tookMs, warn: electionMs / 10, fail: electionMs / 2 },
    `set --election-timeout-ms to at least ${wantedMs}-${2 * wantedMs} on all servers, or find the cause of the delay`
  )
}

/**
 * Checks that all servers have the same election timeout. Different ones cause needless elections
 * and break the assumptions of leases.
 */
export const timeouts = (statuses: ReadonlyArray<ServerStatus>): Finding | undefined => {
  const known = statuses.filter(({ electionTimeoutMsMin }) => electionTimeoutMsMin !== undefined)
  const found = ClusterHealth.describeDifferences(
    known,
    ({ electionTimeoutMsMax, electionTimeoutMsMin }) => `${electionTimeoutMsMin}-${electionTimeoutMsMax} ms`
  )
  return found === ""
    ? undefined
    : { check: "timeouts", verdict: "warn", found, advice: "give all servers the same --election-timeout-ms" }
}
