/** One judge of a cluster's health: the same problem has the same words everywhere. */
import { assert, describe, it } from "@effect/vitest"
import * as Yaml from "effect/encoding/Yaml"
import * as Result from "effect/Result"
import * as StatusTable from "../../src/cli/cluster/StatusTable.ts"
import * as Verdict from "../../src/cli/doctor/Verdict.ts"
import { judge } from "../../src/server/health/Judge.ts"
import * as Limits from "../../src/server/health/LimitAdvice.ts"
import { type Name, type Problem, problems, windowMinutes } from "../../src/server/health/Problems.ts"
import type { ClusterView } from "../../src/server/ui/Protocol.ts"
import type { SilentMember } from "../../src/services/status/KeptVoters.ts"
import type { ServerStatus } from "../../src/services/status/ServerStatus.ts"
import { explanations } from "../../src/ui/dashboard/overview/Help.ts"
import { findProblems } from "../../src/ui/dashboard/overview/Problems.ts"
import { blocked, down, leaderless, peer, surveyOf, timeMs, up, view } from "../ui/overview/views.ts"
import { assertNone, files, read } from "./tree.ts"

const table: Readonly<Record<Name, Problem>> = problems
const names = Object.keys(table) as ReadonlyArray<Name>

const withLeader = (fields: Partial<ServerStatus>) => view([up("n1", fields), up("n2"), up("n3")])
const withThird = (third: ClusterView["servers"][number]) => view([up("n1"), up("n2"), third])
const recently = (recent: Record<string, number>) => withLeader({ recent })
const stall = (ms: number) => withLeader({ stalled: { work: "Apply", from: 5, to: 5, ms } })
const store = (used: number) => withLeader({ limits: [{ name: "store-bytes", used, max: 100 }] })
const expiring = (ms: number) => withLeader({ certificates: [{ name: "server", validUntilMs: timeMs + ms }] })
const seeing = (fields: Parameters<typeof peer>[1]) => withLeader({ peers: [peer("n3", fields)] })
const consuming = (backlogBytes: number, failures = 1, isMissing = false) => {
  const mail = { name: "mail", position: 7, backlog: 2, backlogBytes, backlogBytesMax: 100, failures, error: "down" }
  return withLeader({ ownMachines: [{ machine: "shop", entries: 9, consumers: [{ ...mail, isMissing }] }] })
}
const keeping = (member: SilentMember) =>
  view([up("n1", { keptVoters: { count: 3, replaceAfterMs: 300_000, silent: [member] } }), up("n2"), down("n3", 9000)])

/** A cluster for each problem. */
const clusters: Readonly<Record<Name, ClusterView>> = {
  notAdded: view([{ ...leaderless("n1"), member: null }], null),
  notBegun: view([up("n1", { leader: null, term: 0, lastLogIndex: 0 }), down("n2", null)], null),
  noMajority: view([leaderless("n1"), down("n2", 9000), down("n3", 9000)], null),
  leaderWithoutMajority: view([up("n1"), down("n2", 9000), down("n3", 9000)]),
  leaderOutOfReach: view([down("n1", 0), up("n2", { leader: { id: "n1", url: null } }), leaderless("n3")], null),
  election: view([up("n1", { leader: null, leaderlessMs: 2999 })], null),
  noLeader: view([up("n1", { leader: null, leaderlessMs: 3000 })], null),
  commitsStalled: withLeader({ commitStalledMs: 5000 }),
  catchingUp: withThird(up("n3", { notReady: "n3 is catching up with the log", failedCheck: "log" })),
  diskFull: withThird(up("n3", { disk: "full" })),
  diskFullBehind: withThird(up("n3", { disk: "full", failedCheck: "log" })),
  disksStopWrites: withLeader({ disk: "full" }),
  notAsked: withThird(blocked("n3", "NotAsked")),
  otherServer: withThird(blocked("n3", "OtherServer")),
  expired: withThird(blocked("n3", "Expired")),
  early: withThird(blocked("n3", "NotYetValid")),
  otherHost: withThird(blocked("n3", "OtherHost")),
  otherCa: withThird(blocked("n3", "OtherCa")),
  withoutTls: withThird(blocked("n3", "WithoutTls")),
  oldRelease: withThird(blocked("n3", "OldRelease")),
  refused: withThird(blocked("n3", "Refused")),
  unknownEndpoint: withThird({ ...down("n3", 9000), member: null }),
  outOfReach: withThird(down("n3", 0)),
  hangs: withThird(blocked("n3", "Timeout")),
  down: withThird(down("n3", 9000)),
  forgotten: view([
    up("n1", { followers: [{ id: "n3", progress: "Probe", matchIndex: 0, contactAgeMs: 9000, hasForgotten: true }] }),
    up("n2"),
    { ...up("n3"), silentMs: 9000 }
  ]),
  cutOff: withThird({ ...up("n3"), silentMs: 9000 }),
  refuseEachOther: seeing({ problem: "Unwanted", reason: "n1 knows n3 with another disk" }),
  cutBetween: withLeader({ cuts: [{ id: "n2", peer: "n3" }] }),
  removed: withThird({ ...up("n3", { removedBy: "n1" }), member: null }),
  notStoring: withLeader({ notStoring: [{ id: "n3", ms: 2000 }] }),
  oldLeader: withThird(up("n3", { role: "Leader" })),
  notReady: withLeader({ notReady: "n1 is loading its state" }),
  clusters: withLeader({ clusterId: "other" }),
  stalled: stall(9999),
  stalledLong: stall(10_000),
  diverged: withLeader({ comparison: { index: 9, diverged: [{ machine: "seats", index: 7 }], disputed: [] } }),
  disputed: withLeader({ comparison: { index: 9, diverged: [], disputed: [{ machine: "seats", index: 9 }] } }),
  limitNear: store(80),
  limitReached: store(100),
  databaseMissing: withLeader({ machines: [{ name: "sql.shop", bytes: 0, revision: 0 }] }),
  databaseStuck: withLeader({ machines: [{ name: "sql.shop", bytes: 0, revision: 0, writeProblem: "disk is full" }] }),
  sessionsRefused: recently({ sessionsRefused: 12 }),
  certificateExpires: expiring(1),
  certificateExpired: expiring(0),
  copied: seeing({ copy: { originalUrl: "http://n3", url: null, ageMs: 5000 } }),
  clocksDiffer: seeing({ clockAheadMs: 1000 }),
  clocksFarApart: seeing({ clockAheadMs: -60_000 }),
  backupFails: withLeader({ backups: { everyMs: 1000, ageMs: 0, failures: 1, problem: "no room" } }),
  backupLate: withLeader({ backups: { everyMs: 60_000, ageMs: 120_001, failures: 0 } }),
  archiveFails: withLeader({ archive: { location: "/a", lagMs: 0, failures: 1, problem: "no room" } }),
  archiveLags: withLeader({ archive: { location: "/a", lagMs: 60_001, failures: 0 } }),
  archiveGap: withLeader({ archive: { location: "/a", lagMs: 0, failures: 0, gap: { afterIndex: 7, ageMs: 0 } } }),
  archiveUnshared: view([
    up("n1", { archive: { lagMs: 0, failures: 0, snapshot: { index: 7, timeMs, knownMs: 60_000 } } }),
    up("n2", { archive: { lagMs: 0, failures: 0, listAgeMs: 0 } }),
    up("n3", { archive: { lagMs: 0, failures: 0 } })
  ]),
  archiveForked: withLeader({ archive: { location: "/a", lagMs: 0, failures: 0, forkAgeMs: 0 } }),
  archivesDiffer: withLeader({ archive: { location: "/a", lagMs: 0, failures: 0 } }),
  consumerFails: consuming(1, 5),
  consumerHangs: consuming(1, 0),
  consumerWaits: withLeader({
    ownMachines: [{
      machine: "shop",
      entries: 9,
      consumers: [{ name: "mail", position: 7, backlog: 2, backlogBytes: 1, backlogBytesMax: 100 }],
      waitingConsumers: [{ name: "mail", reason: "it needs a switch" }]
    }]
  }),
  consumerNotBegun: withLeader({
    ownMachines: [{ machine: "shop", entries: 9, waitingConsumers: [{ name: "mail", reason: "it needs a level" }] }]
  }),
  consumerMissing: consuming(1, 1, true),
  consumerBehind: consuming(26),
  consumerFull: consuming(100),
  elections: recently({ leaderChanges: 5 }),
  slowDisk: recently({ logWrites: 200, slowLogWrites: 3 }),
  pauses: recently({ longPauses: 3 }),
  unapplied: withLeader({ commitIndex: 10_101 }),
  stateUnfit: withLeader({ unfitStates: [{ machine: "fees", problem: "Expected an integer", isStorable: true }] }),
  switchWaits: withLeader({ machineVersions: [{ running: 1, oldest: 1, newest: 2, needed: 1, waitsFor: ["n2"] }] }),
  beginningWaits: withLeader({ machineVersions: [{ running: 1, oldest: 2, newest: 2, needed: 1, waitsFor: ["n2"] }] }),
  versionUnnumbered: withLeader({
    machineVersions: [{ running: 2, oldest: 1, newest: 2, unnumbered: 2, needed: 2, waitsFor: [] }]
  }),
  switchFailed: withLeader({
    machineVersions: [{ running: 1, oldest: 1, newest: 2, needed: 1, waitsFor: [], failure: "no such account" }]
  }),
  conversionTight: withLeader({
    limits: [{
      name: "state-memory-bytes",
      used: 1,
      max: 2,
      parts: [{ name: "machine", bytes: 1, conversionPercent: 80 }]
    }]
  }),
  stateUnstorable: withLeader({ unfitStates: [{ problem: "no snapshot can hold a function", isStorable: false }] }),
  snapshotFailed: recently({ snapshotsFailed: 1 }),
  joinWaits: withLeader({ waitingJoins: [{ id: "n4", reason: "it needs a fresh snapshot" }] }),
  outcomesUnknown: recently({ outcomesUnknown: 31 }),
  overloaded: recently({ overloaded: 301 }),
  connectionsRefused: recently({ connectionsRefused: 1 }),
  behind: withLeader({ lastLogIndex: 10_100 }),
  slowNetwork: seeing({ roundTripMs: 75 }),
  timeouts: withLeader({ electionTimeoutMsMax: 500 }),
  versions: withLeader({ version: "0.1.0" }),
  level: withLeader({ level: 1, supportedLevels: { n1: 2, n2: 2, n3: 1 } }),
  upgradesHeld: withLeader({ upgradesHeldBy: ["n2"] }),
  replacementDue: keeping({ id: "n3", leftMs: 240_000, spare: "n4" }),
  noSpare: keeping({ id: "n3", leftMs: 0 }),
  keptVotersDiffer: withLeader({ keptVoters: { count: 3, replaceAfterMs: 300_000 } }),
  jointChange: withThird({ ...up("n3"), member: "leaving" })
}

describe("titan status, titan doctor and the dashboard", () => {
  it.each(names)("have the same words for %s", (name) => {
    const survey = surveyOf(clusters[name])
    const found = judge(survey).find((one) => one.name === name)
    assert.isDefined(found)
    const { advice, check, severity, text, topic } = found
    assert.notMatch(text + advice, /[{}]|undefined/)
    assert.include(StatusTable.text(survey).split("\n"), `${text}: ${advice}`)

    const rows = [Verdict.servers(survey, true), ...Verdict.cluster(survey, "0.7.0", Verdict.clocks([]))]
    const row = rows.find((one) => one.check === check && `${one.found}: ${one.advice}`.includes(`${text}: ${advice}`))
    assert.strictEqual(row?.verdict, survey.leader === undefined ? "fail" : severity)

    const shown = findProblems(clusters[name]).find((one) => one.text.toLowerCase() === text.toLowerCase())
    if (table[name].isOfCommand) return assert.isUndefined(shown)
    assert.deepStrictEqual([shown?.level, shown?.advice?.toLowerCase()], [severity, `${advice.toLowerCase()}.`])
    assert.include(files, explanations[topic].page.replace(/#.*/, ""))
  })
})

interface Rule {
  readonly alert: string
  readonly expr: string
  readonly labels: { readonly severity: string }
  readonly annotations: { readonly summary: string }
}

const { groups } = Result.getOrThrow(Yaml.parse(read("ops/prometheus/alerts.yaml"))) as {
  readonly groups: ReadonlyArray<{ readonly name: string; readonly rules: ReadonlyArray<Rule> }>
}
const rules = groups.find(({ name }) => name === "titan")?.rules ?? []
const alerts = names.flatMap((name) => (table[name].alerts ?? []).map((alert) => [alert, name] as const))

/** The limits that have alerts of their own. "sessions" stands for all others. */
const limitOf: Readonly<Record<string, string>> = {
  TitanLimitNear: "sessions",
  TitanStoreFillsUp: "store-bytes",
  TitanStoreFull: "store-bytes",
  TitanDatabaseFillsUp: "sql.{name}-bytes",
  TitanDatabaseFull: "sql.{name}-bytes",
  TitanQuotaFillsUp: "quota:{part}-bytes",
  TitanDiskFillsUp: "disk-bytes",
  TitanHeapRunsOut: "heap-bytes",
  TitanFilesRunOut: "open-files"
}
const kindOf = (alert: string) => Limits.findKind({ name: limitOf[alert] ?? "", used: 0, max: 1 })

/** The part of each rule's expression that has the threshold and the window of the table. */
const conditions: Readonly<Partial<Record<Name, (threshold: number, alert: string) => string>>> = {
  // Prometheus scrapes too rarely to see the end of an election, so the rule waits with `for`.
  noLeader: () => "== 0",
  stalledLong: (ms) => `> ${ms / 1000}`,
  limitNear: (_, alert) => `> ${kindOf(alert).warnFrom}`,
  certificateExpires: (days, alert) => `< ${Math.min(days, alert.endsWith("Now") ? 2 : 14)} * 86400`,
  clocksDiffer: (ms) => `>= ${ms / 1000} < ${problems.clocksFarApart.threshold / 1000}`,
  clocksFarApart: (ms) => `>= ${ms / 1000}`,
  backupLate: (intervals) => `> ${intervals} * titan_backup_interval_seconds`,
  archiveLags: (ms) => `> ${ms / 1000}`,
  archiveGap: (ms) => `< ${ms / 1000}`,
  consumerFails: (times) => `>= ${times}`,
  consumerBehind: (share) => `> ${share} < ${problems.consumerFull.threshold}`,
  consumerFull: (share) => `>= ${share}`,
  elections: (times) => `[${windowMinutes.leaderChanges}m])) > ${times}`,
  slowDisk: (percent) => `histogram_quantile(${1 - percent / 100},`,
  pauses: (times) => `[${windowMinutes.longPauses}m])) > ${times}`,
  unapplied: (entries) => `> ${entries}`,
  snapshotFailed: () => `[${windowMinutes.snapshotsFailed}m]) > 0`,
  outcomesUnknown: (writes) => `[${windowMinutes.outcomesUnknown}m]) > ${writes}`,
  overloaded: (requests) => `[${windowMinutes.overloaded}m])) > ${requests}`,
  connectionsRefused: () => `[${windowMinutes.connectionsRefused}m]) > 0`,
  behind: (entries) => `>= ${entries}`
}

/** These page an operator before `titan doctor` fails, because an outage is one step away. */
const earlyPages = new Set([
  "TitanNoFailureTolerated",
  "TitanDiskFull",
  "TitanHeapRunsOut",
  "TitanCertificateExpiresNow"
])

describe("the alert rules about servers", () => {
  it("belong to a problem, unless only Prometheus has their facts", () => {
    const ofScrapes = ["TitanServerDown", "TitanAllServersDown", "TitanClusterDown"]
    assert.sameMembers(rules.map(({ alert }) => alert), [...alerts.map(([alert]) => alert), ...ofScrapes])
  })

  it.each(alerts)("%s has the words, the threshold and the severity of %s", (alert, name) => {
    const { annotations, expr, labels } = rules.find((rule) => rule.alert === alert) ?? assert.fail("no such rule")
    const { severity, text, threshold } = table[name]
    const usage = `${alert === "TitanLimitNear" ? "the limit {name}" : kindOf(alert).of} is {share}full`
    const words = text.replace("{usage}", usage).replaceAll(/[.()]/g, "\\$&").replaceAll(/\{\w+\}/g, ".*")
    // A summary may choose between words, as in "{{ if … }}expires in …{{ else }}has expired".
    assert.match(annotations.summary.replaceAll(/\{\{ if [^}]*\}\}/g, ""), new RegExp(`^${words}`, "i"))
    const condition = conditions[name]?.(threshold ?? 0, alert)
    if (condition === undefined) assert.isUndefined(threshold)
    else assert.include(`${expr} `, condition.endsWith(",") ? condition : `${condition} `)
    assert.strictEqual(labels.severity, severity === "fail" || earlyPages.has(alert) ? "critical" : "warning")
  })
})

it("the manual lists every check", () => {
  const manual = read("docs/operations/watch.md")
  assertNone(names.filter((name) => !manual.includes(`\n| ${table[name].check} |`)))
})
