/**
 * The fields that a node's `Status` and the `ServerStatus` have in the same form. A new field needs
 * a line in `sharedFields`, and a part of the node that reports it (`NodePart.report`).
 *
 * Some fields are hidden from a caller with a *limited token*, an access token with limited rights.
 * The *archive* is the directory or URL to which servers upload snapshots and log entries.
 */
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"
import { KeptVoters } from "./KeptVoters.ts"
import { MachineStatus } from "./MachineStatus.ts"
import { OwnMachine } from "./OwnMachine.ts"
import { StateComparison } from "./StateComparison.ts"
import { UnfitState } from "./UnfitState.ts"
import { VersionStatus } from "./VersionStatus.ts"

/** A part of the state that counts against a limit, such as `queue:emails` or `machine:orders`. */
const LimitPart = Schema.Struct({
  name: Schema.String,
  bytes: Schema.Finite,
  /** The name of the largest component of this part, such as a queue within the store. */
  mostly: Schema.optionalKey(Schema.String),
  /**
   * Present for a state machine: true if it has the option `shrinks`, which marks the commands that
   * are accepted even when memory is full.
   */
  hasShrinks: Schema.optionalKey(Schema.Boolean),
  /** The number of a machine's idempotency keys, if it has some. */
  keys: Schema.optionalKey(Schema.Finite),
  /** The percentage of the free heap that a function `state` would need to convert this machine. */
  conversionPercent: Schema.optionalKey(Schema.Finite)
})
export type LimitPart = typeof LimitPart.Type

const Limit = Schema.Struct({
  /** The name of the setting without `-max`, such as `store-bytes`. */
  name: Schema.String,
  used: Schema.Finite,
  max: Schema.Finite,
  /**
   * True if requests are refused although `used` is below `max`, because they need more room than
   * is left.
   */
  isReached: Schema.optionalKey(Schema.Boolean),
  /** The parts of the state that count against the limit, the largest first. */
  parts: Schema.optionalKey(Schema.Array(LimitPart)),
  /** For the limit on memory: the server whose memory determines `max`. */
  server: Schema.optionalKey(Schema.String),
  /**
   * True if `max` follows from the memory of `server`'s container or host, and not from the size of
   * its heap.
   */
  isOfContainer: Schema.optionalKey(Schema.Boolean),
  /**
   * For the limit on memory: the names of the background tasks that were stopped because memory ran
   * short, and have not succeeded since.
   */
  stopped: Schema.optionalKey(Schema.Array(Schema.String))
})
export type Limit = typeof Limit.Type

/** The state of a server's automatic backups. */
const Backups = Schema.Struct({
  everyMs: Schema.Finite,
  /** The age of the latest backup, or the uptime of a server without a backup. */
  ageMs: Schema.Finite,
  sizeBytes: Schema.optionalKey(Schema.Int),
  /** The number of failures since the last success. */
  failures: Schema.Int,
  /** The cause of the latest of these failures. */
  problem: Schema.optionalKey(Schema.String)
})
export type Backups = typeof Backups.Type

/** The state of a server's uploads to the archive. */
const Archiving = Schema.Struct({
  /** The directory or URL of the archive. */
  location: Schema.optionalKey(Schema.String),
  /**
   * The retention of the archive (`--archive-keep`). If servers differ, the shortest one applies.
   */
  keepMs: Schema.optionalKey(Schema.Finite),
  /** The latest revision that the archive can restore, as far as this server knows. */
  index: Schema.optionalKey(Schema.Int),
  /**
   * The age of the oldest committed entry that the archive can't restore. A follower subtracts two
   * minutes, to give its leader time to upload the entry.
   */
  lagMs: Schema.Finite,
  /** The number of failures since the last success. */
  failures: Schema.Int,
  /** The cause of the latest of these failures. */
  problem: Schema.optionalKey(Schema.String),
  /** The time since this server began its latest successful listing of the archive's files. */
  listAgeMs: Schema.optionalKey(Schema.Finite),
  /**
   * The latest snapshot that this server sees in the archive. `knownMs` is the time since the
   * server learned of that snapshot.
   */
  snapshot: Schema.optionalKey(Schema.Struct({ index: Schema.Int, timeMs: Schema.Finite, knownMs: Schema.Finite })),
  /**
   * The time since this server started a new sequence of entries in the archive. It does so if its
   * log doesn't continue the archived entries.
   */
  forkAgeMs: Schema.optionalKey(Schema.Finite),
  /**
   * The latest range of entries that the archive lacks, and that this server could no longer
   * upload.
   */
  gap: Schema.optionalKey(Schema.Struct({ afterIndex: Schema.Int, ageMs: Schema.Finite }))
})
export type Archiving = typeof Archiving.Type & { readonly location: string }

/** A snapshot in transfer: its last index, and how many of its `sizeBytes` have arrived. */
const transfer = { index: Schema.Int, offset: Schema.Int, sizeBytes: Schema.Int }
export const Receiving = Schema.Struct({ from: Schema.String, ...transfer })
export type Receiving = typeof Receiving.Type
export type Sending = Always["sending"][number]

/** Servers of every version send these fields. */
export const requiredFields = {
  id: Schema.String,
  clusterId: Schema.String,
  role: Schema.Literals(["Follower", "PreCandidate", "Candidate", "Leader"]),
  term: Schema.Int,
  commitIndex: Schema.Int,
  lastApplied: Schema.Int,
  lastLogIndex: Schema.Int,
  /** The last entry before the log. The snapshot covers it and all earlier ones. */
  prevLogIndex: Schema.Int,
  /** The log index of the configuration; 0 for the one that the cluster began with. */
  configurationIndex: Schema.Int,
  /**
   * If "full", a leader refuses writes that add data. If the disk has no room for the log either
   * (no `Status.hasDiskReserve`), a leader refuses all writes, and any server stops storing entries
   * once its current log file is full.
   */
  disk: Schema.Literals(["ok", "full"]),
  /** The snapshots that are being sent to followers. */
  sending: Schema.Array(Schema.Struct({ to: Schema.String, ...transfer }))
}

export const sharedFields = {
  /** The feature level in force, whether it is committed or not. */
  level: Schema.optionalKey(Schema.Int),
  /** The milliseconds that this server adds to its election timeout, because it has seen delays. */
  electionGraceMs: Schema.optionalKey(Schema.Int),
  /**
   * The number of sessions that this server has refused since it started, because all were in use.
   */
  sessionsRefused: Schema.optionalKey(Schema.Int),
  /**
   * The bytes of database pages that the next snapshot is expected to share on the disk with the
   * latest snapshot, if there are any.
   */
  sharedBytes: Schema.optionalKey(Schema.Int),
  /**
   * The milliseconds for which the leader has committed nothing although entries wait. Present from
   * 5 seconds on, or from 10 of the longest election timeouts if that is longer.
   */
  commitStalledMs: Schema.optionalKey(Schema.Int),
  /**
   * On a leader: the servers that haven't stored waiting entries for `ms`, and so don't help to
   * commit them. It may name the leader itself, and is absent if all servers store entries.
   */
  notStoring: Schema.optionalKey(Schema.Array(Schema.Struct({ id: Schema.String, ms: Schema.Int }))),
  /**
   * On a leader: the joining servers that wait for a fresh snapshot, which the leader has failed to
   * take. `reason` gives the cause and its remedy.
   */
  waitingJoins: Schema.optionalKey(Schema.Array(Schema.Struct({ id: Schema.String, reason: Schema.String }))),
  /**
   * The states of your own machines that did not fit their schemas when they were last checked. A
   * token with limited rights sees none.
   */
  unfitStates: Schema.optionalKey(Schema.Array(UnfitState)),
  /**
   * Your own state machines, with their versions and sizes. A limited token sees those that it may
   * read.
   */
  ownMachines: Schema.optionalKey(Schema.Array(OwnMachine)),
  /**
   * The versions of your own machines, for those of which the program has a version after the
   * first. A limited token sees none.
   */
  machineVersions: Schema.optionalKey(Schema.Array(VersionStatus)),
  /** The latest comparison of this server's state with those of the others, since its start. */
  comparison: Schema.optionalKey(StateComparison),
  /** True while a restarted server is not ready because it waits for its first comparison. */
  awaitsComparison: Schema.optionalKey(Schema.Boolean),
  /**
   * The commands that this server has answered since it started, and the sum of their times from
   * the call to the result, in seconds. The difference between two readings gives the mean time of
   * a command in that period.
   */
  answered: Schema.optionalKey(Schema.Struct({ commands: Schema.Int, seconds: Schema.Finite })),
  /**
   * Present if the current term began with a leadership transfer. It is `Pending` until this server
   * knows the new leader.
   */
  transfer: Schema.optionalKey(Schema.Literals(["Pending", "Done"])),
  /** The id of the server's latest event (`GET /v1/events`). */
  lastEvent: Schema.optionalKey(Schema.String),
  /**
   * Counts of recent events, each within its window (`Problems.windowMinutes`), such as
   * `leaderChanges`, the unplanned changes of the leader in 15 minutes.
   */
  recent: Schema.optionalKey(Schema.Record(Schema.String, Schema.Finite)),
  /** The automatic backups of this server, if it saves any. */
  backups: Schema.optionalKey(Backups),
  /**
   * This server's uploads, if it has an archive. A limited token sees no `location`. It also gets
   * only a generic text as the `problem`, both here and in `backups`.
   */
  archive: Schema.optionalKey(Archiving),
  /**
   * Titan's own feature level. Present if a user's machine runs without the key-value store,
   * because `level` is then the feature level of that machine.
   */
  titanLevel: Schema.optionalKey(Schema.Int),
  /** This server's setting `leaderPriority`, unless it is 0. */
  leaderPriority: Schema.optionalKey(Schema.Int),
  /**
   * Present with the setting `keepVoters`. A leader also lists the members that are ready to become
   * voters, and those that don't answer.
   */
  keptVoters: Schema.optionalKey(KeptVoters),
  /**
   * The members whose setting `holdUpgrades` keeps the cluster at its current feature levels and
   * machine versions, if there are any.
   */
  upgradesHeldBy: Schema.optionalKey(Schema.Array(Schema.String)),
  /** The limits of this server, and how much of each is in use. */
  limits: Schema.optionalKey(Schema.Array(Limit)),
  /**
   * The id of the cluster's current timeline (`StateMachine.Timelines`), if there is one. A
   * timeline is an unbroken history of the cluster's data. Every creation, restore and recovery of
   * a cluster begins a new one.
   */
  timeline: Schema.optionalKey(Schema.String),
  /**
   * The last characters of each member's disk id. Clients use them to recognize this cluster, and a
   * cluster that was recovered from one of its disks.
   */
  diskMarks: Schema.optionalKey(Schema.Array(Schema.String)),
  /**
   * On a leader: the refused connections that followers have reported. The member `peer` refuses
   * the connection of the follower `id`.
   */
  refusals: Schema.optionalKey(Schema.Array(Schema.Struct({ id: Schema.String, peer: Schema.String }))),
  /**
   * On a leader: the lasting cuts that followers have reported. The follower `id` can't reach the
   * member `peer`, although both answer the leader.
   */
  cuts: Schema.optionalKey(Schema.Array(Schema.Struct({ id: Schema.String, peer: Schema.String }))),
  /** The server that has told this one that it was removed from the cluster while it was away. */
  removedBy: Schema.optionalKey(Schema.String),
  /** The voters whose memory is too full for the state to grow, if there are any. */
  withoutMemory: Schema.optionalKey(Schema.Array(Schema.String)),
  /** The state machines beside the store that report their status, such as SQL databases. */
  machines: Schema.optionalKey(Schema.Array(MachineStatus))
}

type Always = Schema.Struct.Type<typeof requiredFields>
type Sent = Schema.Struct.Type<typeof sharedFields>
type OrUndefined<Fields> = { [Name in keyof Fields]: Fields[Name] | undefined }

/**
 * Released versions of `Status` allow an explicit `undefined` in these fields. The type must keep
 * allowing it, so that existing programs still compile.
 */
type Loose = "comparison" | "machines" | "timeline" | "unfitStates"

export interface SharedFields extends Always, Omit<Sent, Loose>, OrUndefined<Pick<Sent, Loose>> {}

export const pickRequired = (status: Always): Always => Struct.pick(status, Struct.keys(requiredFields))

const names = Object.keys(sharedFields) as ReadonlyArray<keyof Sent>
const omittedIfEmpty = new Set<keyof Sent>(["machines", "machineVersions", "ownMachines", "unfitStates"])

/** Returns the shared fields that have a value. */
export const pickShared = (status: Partial<SharedFields>): Sent =>
  Object.fromEntries(names.flatMap((name) => {
    const value = status[name]
    const isEmpty = omittedIfEmpty.has(name) && Array.isArray(value) && value.length === 0
    return value === undefined || isEmpty ? [] : [[name, value]]
  }))
