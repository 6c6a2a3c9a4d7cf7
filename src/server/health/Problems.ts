/**
 * The problems that a cluster can have, with their thresholds and messages. `Judge.ts` finds them,
 * and `titan status`, `titan doctor` and the dashboard show them. `test/tidy/health.test.ts`
 * compares `ops/prometheus/alerts.yaml` with this table.
 *
 * Some problems don't show in any server's status. The tool that can see them reports them itself:
 *
 * - `titan doctor` measures its own machine, and reads the delays of event loops from `/metrics`.
 * - The dashboard notices that it has lost its server, and forecasts the size of the store.
 * - Prometheus notices failed scrapes, and has the metrics of queues, scheduled jobs and locks.
 */
import { slowWriteMs } from "../../domain/DiskWaits.ts"
import { faults } from "../../services/errors/CertificateProblems.ts"
import { copyAdvice } from "../../services/text/CopiedServers.ts"
import { listed } from "../../services/text/Wording.ts"
import * as BackupProblems from "./BackupProblems.ts"
import * as ChangeProblems from "./ChangeProblems.ts"
import * as ConsumerProblems from "./ConsumerProblems.ts"
import { lagEntriesWarn } from "./FollowerLag.ts"
import * as NewServerProblems from "./NewServerProblems.ts"
import * as RefusalProblems from "./RefusalProblems.ts"
import * as ReplacementProblems from "./ReplacementProblems.ts"
import * as UnfitProblems from "./UnfitProblems.ts"
import * as VersionProblems from "./VersionProblems.ts"

export interface Problem {
  /**
   * The severity "fail" makes `titan doctor` exit with code 1. So use "warn" for any problem that a
   * normal step of an upgrade can cause.
   */
  readonly severity: "warn" | "fail"
  /** The name of the check in `titan doctor`. */
  readonly check: string
  /** The topic in the dashboard's help, which in turn names a page of the documentation. */
  readonly topic: string
  readonly threshold?: number
  /**
   * The message. The function `finding` replaces placeholders such as `{servers}`, here and in
   * `advice`.
   */
  readonly text: string
  readonly advice: string
  /**
   * The names of the Prometheus alerts for this problem. There are none if the metrics can't show
   * the problem, or if it needs no action.
   */
  readonly alerts?: ReadonlyArray<string>
  /**
   * True if only a CLI command can report this problem, because it is about that command's flags.
   * The dashboard never shows it.
   */
  readonly isOfCommand?: true
}

/**
 * A server's status has counts of recent events, such as changes of leader. This table says how
 * many minutes each count covers.
 */
export const windowMinutes = {
  leaderChanges: 15,
  logWrites: 5,
  slowLogWrites: 5,
  eventLoopBlocks: 10,
  longPauses: 10,
  snapshotsFailed: 15,
  outcomesUnknown: 5,
  overloaded: 5,
  connectionsRefused: 5,
  sessionsRefused: 15
} as const

export type Counted = keyof typeof windowMinutes

const lately = (name: Counted): string => `in the last ${windowMinutes[name]} minutes`

const warn = <const Topic>(check: string, topic: Topic) => ({ severity: "warn", check, topic }) as const
const fail = <const Topic>(check: string, topic: Topic) => ({ severity: "fail", check, topic }) as const

const checkNetwork = "check the network and the addresses between them; their logs have the errors"
const restoreMajority =
  "a majority of the voters must run and reach each other. Only if no new servers have replaced the others, and those are lost for good, use titan recover (docs/operations/recover.md#lost-quorum)"
const freeSpace = "free some space, or use a larger disk; no restart is needed"
const silent = "{servers} {have} not answered{for}{outlook}"
const stalled = {
  text: "the state machine of {servers} has stalled while {work}",
  advice:
    "find out what apply or the query is waiting for. A restart doesn't help, because it applies the same entries again; a query ends when its caller gives up"
}
const clocks = {
  text: "the clocks differ: {servers} is {time} {ahead} {others}",
  advice:
    "scheduled jobs, delayed jobs and sessions follow the leader's clock: synchronize the clocks of all machines with NTP"
}
const distrust = ({ advice, text }: Pick<Problem, "advice" | "text">) => ({
  text: `the certificate of {servers} ${text}`,
  advice
})
/** The message for any limit. `LimitAdvice.ts` has each limit's threshold, name and advice. */
const limit = { text: "{usage} on {servers}", advice: "{advice}" }

export const problems = {
  ...NewServerProblems.problems,
  noMajority: {
    ...fail("servers", "lost-quorum"),
    text: "no leader{for}, and nothing can be written until {needed} of {all} servers run",
    advice: restoreMajority
  },
  leaderWithoutMajority: {
    ...fail("servers", "lost-quorum"),
    text: "only {up} of {all} servers can take part, and nothing can be written until {needed} do",
    advice: restoreMajority
  },
  leaderOutOfReach: {
    ...warn("servers", "no-leader"),
    text: "no leader answers, but {servers} follows {leader}",
    advice: "the cluster may work; clients must be able to reach the URL of the leader"
  },
  election: {
    ...warn("servers", "no-leader"),
    text: "no leader{for}; the servers choose one, and writes wait",
    advice: "an election takes a moment, and a new cluster first waits for all voters"
  },
  noLeader: {
    ...fail("servers", "no-leader"),
    // In milliseconds. An election usually ends sooner.
    threshold: 3000,
    text: "no leader{for}, and nothing can be written{detail}",
    advice:
      "check the network and the addresses between the servers. Their logs say why they elect none, such as round trips or disks that are too slow for --election-timeout-ms. A new cluster first waits for all voters",
    alerts: ["TitanNoLeader"]
  },
  commitsStalled: {
    ...fail("commits", "commits"),
    text: "the leader has committed nothing for {time}, although entries wait",
    advice:
      "a majority hears the leader, but doesn't store its entries. Look in the logs of all servers for full or slow disks and for dropped messages, and check that the network passes large packets",
    alerts: ["TitanCommitsStalled"]
  },
  diskFull: {
    ...warn("servers", "disk-full"),
    text: "the disk of {servers} is full, and it takes no more data while it leads",
    advice: `delete data, ${freeSpace}`,
    alerts: ["TitanDiskFull"]
  },
  diskFullBehind: {
    ...warn("servers", "disk-full"),
    text: "the disk of {servers} is full, and it is behind the others",
    advice: `${freeSpace}. Deletes don't help a server that has no room to apply them`
  },
  disksStopWrites: {
    ...fail("servers", "disk-full"),
    text: "the disk of {servers} is full, and no data can be added until there is room",
    advice: `delete data if deletes still work, ${freeSpace}`
  },
  notAsked: {
    ...warn("servers", "server-down"),
    text: "{servers} could not be asked",
    advice: "give the URL with --endpoint",
    isOfCommand: true
  },
  otherServer: {
    ...warn("servers", "server-down"),
    text: "another server answers in the place of {servers}",
    advice: "give each server a URL of its own, which no load balancer shares, and check the ids of the servers"
  },
  expired: { ...fail("servers", "certificates"), ...distrust(faults.expired) },
  early: { ...warn("servers", "certificates"), ...distrust(faults.early) },
  otherHost: { ...warn("servers", "certificates"), ...distrust(faults.otherHost) },
  otherCa: {
    ...warn("servers", "certificates"),
    text: "the certificate of {servers} is not from a trusted CA",
    advice: "give the file of its CA to commands with --ca and to servers with --tls-ca, or replace the certificate"
  },
  withoutTls: {
    ...warn("servers", "certificates"),
    text: "{servers} {have} no TLS at a URL with https://",
    advice: "use http:// in the URL, or start the server with --tls-cert, --tls-key and --tls-ca"
  },
  oldRelease: {
    ...warn("servers", "server-down"),
    text: "the release of {servers} is too old for this program",
    advice: "upgrade the servers (docs/operations/change.md#upgrade), or use the client of their release",
    isOfCommand: true
  },
  refused: {
    ...warn("servers", "server-down"),
    text: "{servers} refused this client",
    advice: "check --token-file, --ca and the URL",
    isOfCommand: true
  },
  unknownEndpoint: {
    ...warn("servers", "server-down"),
    text: "no answer from {servers}, and no member of the cluster has this URL",
    advice: "correct --endpoint or TITAN_ENDPOINTS",
    isOfCommand: true
  },
  outOfReach: {
    ...warn("servers", "server-down"),
    text: "{servers} {have} not answered, although other servers get answers",
    advice: "check the network to {servers}; if it is slow, commands need a higher --timeout-ms"
  },
  hangs: {
    ...warn("servers", "server-down"),
    text: silent,
    advice:
      "look for a machine that is off or overloaded, a process that hangs, or a firewall; if the link is slow, commands need a higher --timeout-ms"
  },
  down: {
    ...warn("servers", "server-down"),
    text: silent,
    advice: "start the servers that are down, and check the network to them",
    alerts: ["TitanNoFailureTolerated"]
  },
  cutOff: {
    ...warn("servers", "server-down"),
    text: "{servers} {have} not answered the leader {leader}{for}{outlook}",
    advice: `if this lasts, ${checkNetwork}`
  },
  forgotten: {
    ...warn("servers", "server-down"),
    text: "{servers} {have} forgotten acknowledged entries, and may not come back{outlook}",
    advice: "start a server with a new id and --join, and then run titan member replace {old} NEW=URL"
  },
  ...RefusalProblems.problems,
  notStoring: {
    ...warn("servers", "behind"),
    text: "{servers} {have} kept entries waiting{for}{outlook}",
    advice: "stop no other server. Unless it is catching up, check its disk and its network, or replace it"
  },
  oldLeader: {
    ...warn("servers", "old-leader"),
    text: "{servers} still acts as leader, but {leader} has replaced it, and writes to {servers} fail",
    advice: `if this lasts, ${checkNetwork}`
  },
  notReady: {
    ...warn("servers", "not-ready"),
    text: "{reason}",
    advice: "the log of {servers} has the details",
    alerts: ["TitanNotReady"]
  },
  catchingUp: {
    ...warn("servers", "behind"),
    text: "{reason}",
    advice: "wait before you stop another server. If it makes no progress, check its disk and its network"
  },
  clusters: {
    ...warn("servers", "clusters"),
    text: "these are servers of different clusters: {values}",
    advice: "check the addresses and the data directory of each server; their logs say what to do"
  },
  stalled: { ...warn("state machine", "not-ready"), ...stalled },
  stalledLong: {
    ...fail("state machine", "not-ready"),
    ...stalled,
    threshold: 10_000,
    alerts: ["TitanStateMachineStalled"]
  },
  diverged: {
    ...fail("state machine", "not-ready"),
    text: "the state of {servers} differs from the majority in {difference}",
    advice: "{advice}",
    alerts: ["TitanStateDiverged"]
  },
  disputed: {
    ...fail("state machine", "not-ready"),
    text: "the state of {servers} differs from other servers in {difference}, and no majority agrees",
    advice: "{advice}",
    alerts: ["TitanStatesDisputed"]
  },
  limitNear: {
    ...warn("limits", "limits"),
    ...limit,
    alerts: [
      "TitanLimitNear",
      "TitanStoreFillsUp",
      "TitanDiskFillsUp",
      "TitanHeapRunsOut",
      "TitanFilesRunOut",
      "TitanDatabaseFillsUp",
      "TitanQuotaFillsUp"
    ]
  },
  limitReached: { ...fail("limits", "limits"), ...limit, alerts: ["TitanStoreFull", "TitanDatabaseFull"] },
  databaseStuck: {
    ...fail("database files", "database-files"),
    text: "{servers} cannot use its file of the database {database}{detail}",
    advice:
      "check the disk, its free space and the memory. The server rebuilds a damaged file by itself, and its reads of this database wait or fail meanwhile",
    alerts: ["TitanDatabaseStuck"]
  },
  databaseMissing: {
    ...warn("databases", "versions"),
    text: "the database {database} is missing on {servers}, so it takes no writes",
    advice: "start every server with --database {database}, or with {database} in the option databases"
  },
  sessionsRefused: {
    ...warn("sessions", "limits"),
    text: `{servers} refused {value} sessions ${lately("sessionsRefused")}, because all --sessions were in use`,
    advice: "raise --sessions on every server, or let programs share a client"
  },
  certificateExpires: {
    ...warn("certificates", "certificates"),
    // The problem is reported from this many days before the expiry, when the server's log begins
    // to warn too. Prometheus alerts later, to let automatic renewals happen first.
    threshold: 30,
    text: "the {certificate} of {servers} expires in {time}",
    advice: "renew it: {how}",
    alerts: ["TitanCertificateExpires", "TitanCertificateExpiresNow"]
  },
  certificateExpired: {
    ...fail("certificates", "certificates"),
    text: "the {certificate} of {servers} has expired",
    advice: "renew it: {how}"
  },
  copied: {
    ...warn("copies", "copies"),
    text: "two processes ran as {servers} from copies of one data directory{detail}, and one was refused",
    advice: copyAdvice("{servers}"),
    alerts: ["TitanServerCopied"]
  },
  clocksDiffer: { ...warn("clocks", "clocks"), ...clocks, threshold: 1000, alerts: ["TitanClocksDiffer"] },
  clocksFarApart: { ...fail("clocks", "clocks"), ...clocks, threshold: 60_000, alerts: ["TitanClocksFarApart"] },
  ...BackupProblems.problems,
  ...ConsumerProblems.problems,
  elections: {
    ...warn("elections", "strain"),
    threshold: 4,
    text: `the leader has changed {value} times ${lately("leaderChanges")}`,
    advice:
      "writes wait during each election. Transfers of the leadership are not counted; {cause}; a higher --election-timeout-ms on all servers tolerates longer pauses",
    alerts: ["TitanLeaderChangesOften"]
  },
  slowDisk: {
    ...warn("slow disks", "strain"),
    threshold: 1,
    text: `the disk of {servers} is slow: {value} % of the writes ${
      lately("slowLogWrites")
    } took more than ${slowWriteMs} ms`,
    advice:
      "every write waits for a majority of the disks: use a local SSD without other load. A machine without spare processor time has the same effect",
    alerts: ["TitanDiskSlow"]
  },
  pauses: {
    ...warn("pauses", "strain"),
    threshold: 2,
    text: `the event loop of {servers} was blocked for longer than a second, {value} times ${lately("longPauses")}`,
    advice:
      "the server answers nothing meanwhile: give it more processor time, or shorten long steps of work in its process. Its log has the times",
    alerts: ["TitanEventLoopBlocked"]
  },
  unapplied: {
    ...warn("applying", "strain"),
    threshold: 10_000,
    text: "the state machine of {servers} is {value} entries behind its log",
    advice: "this passes after a start or a burst of writes; if it lasts, make apply faster, or write less",
    alerts: ["TitanApplyLags"]
  },
  ...UnfitProblems.problems,
  snapshotFailed: {
    ...warn("snapshots", "strain"),
    text: `a snapshot of {servers} has failed ${lately("snapshotsFailed")}`,
    advice: "the log grows until one succeeds, and the server tries again by itself: its log names the cause",
    alerts: ["TitanSnapshotsFail"]
  },
  outcomesUnknown: {
    ...warn("unknown outcomes", "strain"),
    threshold: 30,
    text: `{value} writes to {servers} had an unknown outcome ${lately("outcomesUnknown")}`,
    advice: "look for elections, a missing majority or slow disks at that time. Clients in a session retry safely",
    alerts: ["TitanOutcomesUnknown"]
  },
  overloaded: {
    ...warn("overload", "strain"),
    threshold: 300,
    text: `{servers} refused {value} requests ${lately("overloaded")}, because too many waited`,
    advice: "find out what delays them, such as a slow disk or a missing majority, or slow the clients down",
    alerts: ["TitanOverloaded"]
  },
  connectionsRefused: {
    ...warn("connections", "strain"),
    text: `{servers} refused connections ${lately("connectionsRefused")}, because too many were open`,
    advice: "let clients share connections, or raise --connections-max and the limit of open files",
    alerts: ["TitanConnectionsRefused"]
  },
  behind: {
    ...warn("replication", "behind"),
    threshold: lagEntriesWarn,
    text: "{servers} is {value} entries behind the leader",
    advice: "it catches up {when}; if the number stays high, its disk or network is too slow",
    alerts: ["TitanFollowerLags"]
  },
  slowNetwork: {
    ...fail("round trips", "strain"),
    // The round trip as a share of the shortest election timeout. `titan doctor` always shows the
    // round trip, and warns at a lower value.
    threshold: 0.5,
    text: "a round trip from the leader {leader} to {servers} takes {value} ms, and elections start after {timeout} ms",
    advice: "set --election-timeout-ms to at least {wanted} on all servers, or find the cause of the delay"
  },
  timeouts: {
    ...warn("timeouts", "no-leader"),
    text: "the election timeouts differ: {values}",
    advice: "give all servers the same --election-timeout-ms"
  },
  versions: {
    ...warn("versions", "versions"),
    text: "the versions differ: {values}",
    advice: "complete the upgrade, one server after the other (docs/operations/change.md#upgrade)",
    alerts: ["TitanVersionsDiffer"]
  },
  level: {
    ...warn("versions", "versions"),
    text: "feature level {level} is in force; level {highest} follows once {servers} {have} been upgraded",
    advice: "complete the upgrade, one server after the other (docs/operations/change.md#upgrade)"
  },
  ...VersionProblems.problems,
  ...ReplacementProblems.problems,
  ...ChangeProblems.problems
} as const satisfies Record<string, Problem>

export type Name = keyof typeof problems

/** A problem that was found on the servers `ids`, with its text and advice filled in. */
export interface Finding extends Pick<Problem, "severity" | "check" | "text" | "advice"> {
  readonly name: Name
  readonly topic: (typeof problems)[Name]["topic"]
  readonly ids: ReadonlyArray<string>
}

/**
 * Builds a finding by filling in the placeholders of a problem's text and advice. `{servers}` and
 * `{have}` ("has" or "have") come from `ids`, and the others from `values`.
 */
export const finding = (
  name: Name,
  ids: ReadonlyArray<string>,
  values: Readonly<Record<string, string | number>> = {}
): Finding => {
  const { advice, check, severity, text, topic } = problems[name]
  const all: typeof values = { servers: listed(ids), have: ids.length === 1 ? "has" : "have", ...values }
  const fill = (words: string): string => words.replaceAll(/\{(\w+)\}/g, (braces, key) => String(all[key] ?? braces))
  return { name, severity, check, topic, ids, text: fill(text), advice: fill(advice) }
}
