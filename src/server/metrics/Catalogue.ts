/**
 * All metrics in the order of the output, each with its name, its help text and its source. A test
 * compares them with the table in `docs/reference/metrics.md`.
 */
import type { Traffic } from "../../services/observation/Measures.ts"
import type { Status } from "../../services/RaftNode.ts"
import { statesLimitName } from "../../services/status/Limit.ts"
import { ready } from "../../services/status/Readiness.ts"
import { version } from "../../services/status/ServerStatus.ts"
import { measureLag } from "../health/FollowerLag.ts"
import * as ArchiveMetrics from "./ArchiveMetrics.ts"
import * as BackupMetrics from "./BackupMetrics.ts"
import * as DatabaseMetrics from "./DatabaseMetrics.ts"
import * as DeliveryMetrics from "./DeliveryMetrics.ts"
import { failuresTolerated } from "./FailuresTolerated.ts"
import { counter, each, gauge, histogram, type Metric, type Seen } from "./Metric.ts"
import * as ProcessMetrics from "./ProcessMetrics.ts"
import type { Family } from "./PrometheusText.ts"
import * as ReplacementMetrics from "./ReplacementMetrics.ts"
import * as StateMetrics from "./StateMetrics.ts"
import * as WorkloadMetrics from "./WorkloadMetrics.ts"

type Read = Metric["read"]

const ofFollowers =
  (value: (follower: Status["followers"][number], status: Status) => number | undefined): Read => ({ status }) =>
    status.followers.flatMap((follower) => {
      const known = value(follower, status)
      return known === undefined ? [] : [{ labels: { peer: follower.id }, value: known }]
    })

const ofPeers = (value: (traffic: Traffic) => number): Read => ({ measures }) =>
  measures.traffic.map((traffic) => ({ labels: { peer: traffic.peer }, value: value(traffic) }))

const ofSending = (value: (sending: Status["sending"][number]) => number): Read => ({ status }) =>
  status.sending.map((sending) => ({ labels: { peer: sending.to }, value: value(sending) }))

const seconds = (ms: number | undefined): number | undefined => ms === undefined ? undefined : ms / 1000

const roles = ["Follower", "PreCandidate", "Candidate", "Leader"] as const

const raft: ReadonlyArray<Metric> = [
  gauge(
    "titan_build_info",
    "1, with the versions of Titan and Node and the names of this server and its cluster",
    ({ status }) => [{
      labels: { version, node_version: process.version, node: status.id, cluster: status.clusterId },
      value: 1
    }],
    "version",
    "node_version",
    "node",
    "cluster"
  ),
  gauge(
    "titan_peer_info",
    "1, with the version of another server that this one is connected to; unknown if it sends none",
    ({ status }) =>
      status.peers.flatMap(({ id, problem, version = "unknown" }) =>
        problem === undefined ? [{ labels: { peer: id, version }, value: 1 }] : []
      ),
    "peer",
    "version"
  ),
  gauge(
    "titan_peer_clock_offset_seconds",
    "How far the clock of another server is ahead of this one's, less the round trip; negative if it is behind",
    ({ status }) =>
      status.peers.flatMap(({ clockAheadMs, id }) =>
        clockAheadMs === undefined ? [] : [{ labels: { peer: id }, value: clockAheadMs / 1000 }]
      ),
    "peer"
  ),
  gauge(
    "titan_peer_copy_refused",
    "1 for 15 minutes after this server has met two processes with copies of another server's data directory",
    ({ status }) => status.peers.flatMap(({ copy, id }) => copy ? [{ labels: { peer: id }, value: 1 }] : []),
    "peer"
  ),
  gauge(
    "titan_raft_role",
    "1 for the role that this server has: follower, precandidate, candidate or leader",
    ({ status }) =>
      roles.map((role) => ({ labels: { role: role.toLowerCase() }, value: Number(status.role === role) })),
    "role"
  ),
  gauge("titan_raft_term", "The current term", ({ status }) => status.term),
  gauge(
    "titan_raft_has_leader",
    "1 if this server knows the leader",
    ({ status }) => Number(status.leaderId !== undefined)
  ),
  counter(
    "titan_raft_leader_changes_total",
    "How often this server saw a new leader, or the same one in a later term",
    ({ measures }) => measures.counts.leaderChanges
  ),
  counter(
    "titan_raft_unplanned_leader_changes_total",
    "How often this server saw the leader change without a transfer",
    ({ measures }) => measures.counts.unplannedLeaderChanges
  ),
  counter(
    "titan_raft_elections_total",
    "How often this server stood for election",
    ({ measures }) => measures.counts.elections
  ),
  gauge(
    "titan_raft_election_grace_seconds",
    "The time that this server adds to its election timeout, because it has observed delays",
    ({ status }) => seconds(status.electionGraceMs ?? 0)
  ),
  gauge(
    "titan_raft_leader_contact_seconds",
    "How long ago this server heard from the leader; on the leader: from a majority",
    ({ measures }) => seconds(measures.leaderContactAgeMs)
  ),
  gauge("titan_raft_commit_index", "The last log index known to be committed", ({ status }) => status.commitIndex),
  gauge(
    "titan_raft_applied_index",
    "The last log index that the state machine has applied",
    ({ status }) => status.lastApplied
  ),
  gauge(
    "titan_state_machine_stalled_seconds",
    "How long the state machine has been stalled at the same commands or query; 0 if it is not stalled",
    ({ status }) => seconds(status.stalled?.ms) ?? 0
  ),
  ...StateMetrics.all,
  ...DeliveryMetrics.all,
  gauge(
    "titan_raft_commit_stalled_seconds",
    "How long the leader has committed nothing although entries wait; 0 until that counts as a stall",
    ({ status }) => seconds(status.commitStalledMs) ?? 0
  ),
  gauge("titan_ready", "1 if `/readyz` answers 200", ({ status }) => Number(ready(status).every(({ isOk }) => isOk))),
  gauge("titan_raft_last_log_index", "The last index of this server's log", ({ status }) => status.lastLogIndex),
  gauge(
    "titan_feature_level",
    "Titan's feature level in force, also if a state machine that runs alone counts its own levels",
    ({ status }) => status.titanLevel ?? status.level
  ),
  gauge("titan_raft_feature_level", "The feature level in force", ({ status }) => status.level),
  gauge(
    "titan_raft_feature_level_supported",
    "The highest feature level that this server supports",
    ({ status }) => status.supportedLevels?.get(status.id)
  ),
  gauge(
    "titan_raft_members",
    "Members of the cluster, by whether they vote: voter or learner",
    ({ status: { configuration } }) =>
      each("kind", { voter: configuration.voters.length, learner: configuration.learners.length }),
    "kind"
  ),
  gauge(
    "titan_raft_failures_tolerated",
    "On the leader: how many more voters may fail before the cluster stops. A voter counts as failed if it has been silent for 3 seconds, stores no entries, or is cut off from another voter",
    failuresTolerated
  ),
  gauge(
    "titan_raft_peer_lag_entries",
    "On the leader: how many entries of its log another member does not have yet",
    ofFollowers(measureLag),
    "peer"
  ),
  gauge(
    "titan_raft_peer_last_contact_seconds",
    "On the leader: how long ago another member last answered",
    ofFollowers(({ contactAgeMs }) => seconds(contactAgeMs)),
    "peer"
  ),
  ...ReplacementMetrics.all
]

const requests: ReadonlyArray<Metric> = [
  histogram(
    "titan_proposal_duration_seconds",
    "Duration of successful commands, from the call until they were committed and applied",
    ({ measures }) => measures.counts.proposalSeconds
  ),
  gauge("titan_requests_waiting", "Requests that wait for an answer", ({ measures }) => measures.waiting.requests),
  gauge(
    "titan_requests_waiting_bytes",
    "Size of the commands and queries of waiting requests",
    ({ measures }) => measures.waiting.bytes
  ),
  counter(
    "titan_requests_refused_total",
    "Requests that were refused and not applied, by the error's name; `StoreFull` is a `DiskFull` because the store has no room for the write, and `QuotaFull` because a quota has none; `Forbidden` counts requests for data beyond the rights of a limited token",
    ({ measures }) => each("reason", measures.counts.refused),
    "reason"
  ),
  counter(
    "titan_requests_unknown_total",
    "Writes and changes whose outcome was reported as unknown",
    ({ measures }) => measures.counts.unknown
  ),
  counter(
    "titan_reads_unconfirmed_total",
    "Reads that failed because the leader was not confirmed in time",
    ({ measures }) => measures.counts.unconfirmedReads
  ),
  gauge("titan_sessions", "Open sessions", ({ measures }) => measures.sessions),
  counter(
    "titan_sessions_refused_total",
    "Sessions that were not opened because `--sessions` others were in use",
    ({ measures }) => measures.counts.sessionsRefused
  ),
  gauge("titan_subscriptions", "Open subscriptions", ({ measures }) => measures.subscriptions.open),
  counter(
    "titan_subscription_messages_total",
    "Messages that subscriptions have delivered",
    ({ measures }) => measures.subscriptions.messages
  )
]

const disk: ReadonlyArray<Metric> = [
  histogram(
    "titan_wal_fsync_duration_seconds",
    "Time until writes to the log were durable",
    ({ measures }) => measures.writes?.seconds
  ),
  histogram("titan_wal_write_bytes", "Size of the writes to the log", ({ measures }) => measures.writes?.bytes),
  gauge(
    "titan_disk_full",
    "1 if the disk is full: this server accepts no more data while it leads",
    ({ status }) => Number(status.disk === "full")
  ),
  gauge(
    "titan_snapshot_index",
    "The last log index that the latest snapshot includes",
    ({ status }) => status.snapshot.last.index
  ),
  gauge(
    "titan_snapshot_size_bytes",
    "The size of the latest snapshot, with the pages that it shares with earlier ones",
    ({ status }) => status.snapshot.sizeBytes
  ),
  histogram(
    "titan_snapshot_duration_seconds",
    "Time to take a snapshot",
    ({ measures }) => measures.counts.snapshotSeconds
  ),
  counter(
    "titan_snapshot_failed_total",
    "Snapshots that failed because the disk was full, or because the state machine could not write its state",
    ({ measures }) => measures.counts.snapshotsFailed
  ),
  gauge(
    "titan_snapshot_sending_bytes",
    "How much of a snapshot that this server is sending has arrived at another server",
    ofSending(({ offset }) => offset),
    "peer"
  ),
  gauge(
    "titan_snapshot_sending_size_bytes",
    "Total size of the snapshot that this server is sending to another server",
    ofSending(({ sizeBytes }) => sizeBytes),
    "peer"
  ),
  counter(
    "titan_snapshot_sent_total",
    "Snapshots that other servers have received from this one",
    ({ measures }) => measures.counts.snapshotsSent
  ),
  counter(
    "titan_snapshot_received_total",
    "Snapshots that this server has received completely from a leader",
    ({ measures }) => measures.counts.snapshotsReceived
  )
]

const limits: ReadonlyArray<Metric> = [
  gauge(
    "titan_state_memory_bytes",
    "The size of the store, and of each state machine in its latest snapshot",
    ({ status }) =>
      (status.limits?.find(({ name }) => name === statesLimitName)?.parts ?? []).map(({ bytes, name }) => ({
        labels: { state: name },
        value: bytes
      })),
    "state"
  ),
  gauge(
    "titan_limit_used",
    "How much of a limit is in use. Names ending with -bytes are in bytes",
    ({ status }) => (status.limits ?? []).map(({ name, used }) => ({ labels: { limit: name }, value: used })),
    "limit"
  ),
  gauge(
    "titan_limit_max",
    "The limit, with the same names",
    ({ status }) => (status.limits ?? []).map(({ max, name }) => ({ labels: { limit: name }, value: max })),
    "limit"
  ),
  gauge(
    "titan_certificate_expiry_timestamp_seconds",
    "When a certificate expires, in seconds since 1970: that of this server (server), and that of its CA (ca)",
    ({ status }) =>
      (status.certificates ?? []).map(({ name, validUntilMs }) => ({
        labels: { certificate: name },
        value: validUntilMs / 1000
      })),
    "certificate"
  )
]

const network: ReadonlyArray<Metric> = [
  gauge(
    "titan_rpc_connected",
    "1 if this server is connected to another server",
    ofPeers(({ isConnected }) => Number(isConnected)),
    "peer"
  ),
  counter(
    "titan_rpc_reconnections_total",
    "How often this server has reconnected to another server",
    ofPeers(({ connections }) => Math.max(0, connections - 1)),
    "peer"
  ),
  counter(
    "titan_rpc_sent_messages_total",
    "Raft messages sent to another server",
    ofPeers((peer) => peer.sentMessages),
    "peer"
  ),
  counter(
    "titan_rpc_sent_bytes_total",
    "Bytes of Raft messages sent to another server",
    ofPeers((peer) => peer.sentBytes),
    "peer"
  ),
  counter(
    "titan_rpc_received_messages_total",
    "Raft messages received from another server",
    ofPeers((peer) => peer.receivedMessages),
    "peer"
  ),
  counter(
    "titan_rpc_received_bytes_total",
    "Bytes of Raft messages received from another server",
    ofPeers((peer) => peer.receivedBytes),
    "peer"
  ),
  gauge(
    "titan_connections",
    "Open connections of clients, of other servers (peer), and of clients beyond their limit (surplus)",
    ({ connections }) => {
      if (connections === undefined) return undefined
      const { client, peer, surplus } = connections()
      return each("kind", { client, peer, surplus })
    },
    "kind"
  ),
  counter(
    "titan_connections_refused_total",
    "Connections refused because clients had reached their limit",
    ({ connections }) => connections?.().refused
  ),
  counter(
    "titan_connections_cut_total",
    "Connections closed because their clients did not read the answers",
    ({ connections }) => connections?.().cut
  )
]

export const catalogue: ReadonlyArray<Metric> = [
  ...raft,
  ...requests,
  ...limits,
  ...disk,
  ...BackupMetrics.all,
  ...ArchiveMetrics.all,
  ...DatabaseMetrics.all,
  ...network,
  ...WorkloadMetrics.workload,
  ...ProcessMetrics.processes
]

export const read = (seen: Seen): ReadonlyArray<Family> =>
  catalogue.map(({ help, name, read, type }) => {
    const value = read(seen)
    return { name, type, help, samples: typeof value === "number" ? [{ value }] : value ?? [] }
  })
