/**
 * The settings of a server, each described once. The flags of `titan serve`, its variables and
 * settings files, the checks of `Server.layer` and docs/reference/settings.md come from this table.
 */
import * as Raft from "../../domain/Settings.ts"
import { databaseDefaults, statementBytes, statementMsLongest } from "../../features/sql/model/Limits.ts"
import * as ConnectionLimits from "../../layers/http/ConnectionLimits.ts"
import { valueBytesMax, valueBytesMaxDefault } from "../../layers/kv/model/Limits.ts"
import { defaults as nodeDefaults } from "../../services/node/NodeOptions.ts"
import { defaultOf } from "../../services/options/MemoryLimits.ts"
import * as BackupSettings from "./BackupSettings.ts"
import * as TuningSettings from "./TuningSettings.ts"

/**
 * The type of a setting's value. An array lists the allowed words, and its first is the default.
 */
export type Type =
  | "text"
  | "number"
  | "size"
  | "switch"
  | "list"
  | "file"
  | "directory"
  | readonly [string, ...ReadonlyArray<string>]

export interface Setting {
  /** The flag of `titan serve`, without its dashes. */
  readonly flag: string
  /** The plural of a flag that may be repeated. Variables and settings files use this name. */
  readonly plural?: string
  /**
   * The name of the option of `Server.layer`, if it differs from the setting's key in this table.
   */
  readonly option?: string
  readonly type: Type
  readonly default?: string | number | boolean
  /** Describes a default that isn't a fixed value. */
  readonly otherwise?: string
  /** The range of a number. The settings of Raft are checked by `Settings.make` instead. */
  readonly min?: number
  readonly max?: number
  readonly meaning: string
}

type Group = Readonly<Record<string, Setting>>

const cluster = {
  id: { flag: "id", type: "text", meaning: "Id of this server, such as n1" },
  listen: {
    flag: "listen",
    type: "text",
    otherwise: "the host and port of this server's own URL",
    meaning: "HOST:PORT to listen on"
  },
  peers: {
    flag: "peer",
    plural: "peers",
    type: "list",
    meaning: "ID=URL of a server; repeat it for every server of a new cluster, including this one"
  },
  directory: {
    flag: "data-dir",
    type: "directory",
    default: "./titan-data",
    meaning:
      "Data directory of the server, best as an absolute path; only a start without any arguments creates the default"
  },
  join: {
    flag: "join",
    type: "list",
    meaning: "URL of a server of the cluster to join, instead of --peer; may be repeated"
  },
  learner: {
    flag: "learner",
    type: "switch",
    default: false,
    meaning: "With --join: stay a learner, which gets the log but never votes"
  },
  cluster: {
    flag: "cluster",
    type: "text",
    default: "titan",
    meaning: "Name of the cluster; a new cluster's id is derived from this name and the peers"
  },
  acceptReplay: {
    flag: "accept-replay",
    type: "switch",
    default: false,
    meaning:
      "Start from a restored archive even if its commands now give other results, which may undo acknowledged ones"
  },
  holdUpgrades: {
    flag: "hold-upgrades",
    type: "switch",
    default: false,
    meaning:
      "Keep the cluster at its feature levels and versions of machines, so that a deployment can be rolled back; one server with it is enough"
  },
  keepVoters: {
    flag: "keep-voters",
    type: "number",
    default: Raft.defaults.keepVoters,
    meaning:
      "Number of voters to keep, at least 3, or 0 for off: further servers wait as spares, and take the place of a silent voter. Give the same to every server; see docs/operations/change.md#keep-the-number-of-voters"
  },
  replaceAfter: {
    flag: "replace-after",
    type: "text",
    default: `${Raft.defaults.replaceAfterMs / 60_000}min`,
    meaning:
      "With --keep-voters: time of silence after which the leader replaces a voter or removes a learner, such as 90s, 15min or 1h"
  }
} as const satisfies Group

const access = {
  etcdListen: {
    flag: "etcd-listen",
    type: "text",
    otherwise: "none",
    meaning: "HOST:PORT on which clients of etcd can use this server, such as 127.0.0.1:2379"
  },
  allowedHosts: {
    flag: "allowed-host",
    plural: "allowed-hosts",
    type: "list",
    meaning:
      "Another host name that clients use for this server, such as the name of a load balancer; may be repeated. Without tokens and TLS, the server refuses unknown names"
  },
  forwardAll: {
    flag: "forward-all",
    type: "switch",
    default: false,
    meaning:
      "Forward HTTP requests without a token to the leader too, instead of redirecting them, for clients that reach only one address"
  },
  certificate: {
    flag: "tls-cert",
    option: "tls.certificate",
    type: "file",
    meaning:
      "PEM file with this server's certificate, which must contain its id as a DNS name; reloaded when it changes"
  },
  key: {
    flag: "tls-key",
    option: "tls.key",
    type: "file",
    meaning: "PEM file with the key of the certificate, mode 0600"
  },
  ca: {
    flag: "tls-ca",
    option: "tls.ca",
    type: "file",
    meaning: "PEM file with the CAs of the cluster's servers; servers with certificates of other CAs are refused"
  },
  tokens: {
    flag: "tokens",
    type: "file",
    meaning:
      "File with the hashes of the tokens that clients may use, one line for each, as printed by titan token new; reloaded when it changes. Required with TLS on an address that other machines can reach"
  },
  allowPlaintext: {
    flag: "allow-plaintext-from-anywhere",
    type: "switch",
    default: false,
    meaning:
      "Listen on an address that other machines can reach, even without TLS: anyone on the network path can then read and change everything, and anyone who reaches the port can pass " +
      "for a server of the cluster"
  }
} as const satisfies Group

const sql = {
  databases: {
    flag: "database",
    plural: "databases",
    type: "list",
    meaning:
      "NAME of a SQL database, or NAME=DIR with the directory of its migrations; repeat it for each database, and give the same names to every server"
  },
  databaseExtensions: {
    flag: "database-extension",
    plural: "database-extensions",
    type: "list",
    meaning:
      "PATH of a SQLite extension that every SQL database loads; may be repeated, and every server needs the same extensions"
  },
  databaseBytesMax: {
    flag: "database-bytes-max",
    type: "size",
    default: databaseDefaults.bytesMax,
    min: 1,
    meaning: "Maximum size of each SQL database; the leader refuses writes that may need more room"
  },
  statementBytesMax: {
    flag: "statement-bytes-max",
    type: "size",
    default: statementBytes.max,
    min: statementBytes.min,
    max: statementBytes.max,
    meaning: "Maximum size of a SQL statement or batch with its values, and of its result"
  },
  statementMsMax: {
    flag: "statement-ms-max",
    type: "number",
    default: databaseDefaults.statementMsMax,
    min: 1,
    max: statementMsLongest,
    meaning: "Maximum time of a SQL statement or batch"
  },
  transactionIdleMs: {
    flag: "transaction-idle-ms",
    type: "number",
    default: databaseDefaults.transactionIdleMs,
    min: 1,
    max: statementMsLongest,
    meaning: "Time without a statement after which a SQL transaction loses the write lock"
  },
  recordsChanges: {
    flag: "record-changes",
    type: "switch",
    default: true,
    meaning: "Record the changed rows of SQL databases; with --no-record-changes, writes are faster, and watches fail"
  }
} as const satisfies Group

const limits = {
  valueBytesMax: {
    flag: "value-bytes-max",
    type: "size",
    default: valueBytesMaxDefault,
    min: 1,
    max: valueBytesMax,
    meaning: "Maximum size of a value in bytes"
  },
  connectionsMax: {
    flag: "connections-max",
    type: "number",
    default: ConnectionLimits.defaults.clientsMax,
    min: 1,
    meaning: "Maximum number of client connections, not counting other servers"
  },
  waitingRequestsMax: {
    flag: "waiting-requests-max",
    type: "number",
    default: defaultOf("waitingRequests"),
    min: 1,
    meaning: "Maximum number of unanswered requests, for all clients together; the default is lower with little memory"
  },
  waitingBytesMax: {
    flag: "waiting-bytes-max",
    type: "size",
    default: defaultOf("waitingBytes"),
    min: 1,
    meaning: "Maximum bytes of unanswered commands and queries, for all clients together"
  },
  subscriptionsMax: {
    flag: "subscriptions-max",
    type: "number",
    otherwise: "one for each 48 kB of the heap, up to 50,000",
    min: 1,
    meaning: "Maximum number of watches and other subscriptions on this server"
  },
  backlogBytesMax: {
    flag: "backlog-bytes-max",
    type: "size",
    default: nodeDefaults.backlogBytesMax,
    min: 1,
    meaning: "Maximum bytes of events that a consumer may be behind before the leader refuses its machine's commands"
  },
  ignoreMemory: {
    flag: "ignore-memory",
    type: "switch",
    default: false,
    meaning: "Accept commands even when memory is nearly full; give it to every server, which may then crash"
  },
  storeBytesMax: {
    flag: "store-bytes-max",
    type: "size",
    otherwise: "5/8 of the heap, or less in a small container",
    min: 1,
    meaning:
      "Maximum memory for keys, values and history together; the leader refuses writes that need more room than is left"
  },
  historyBytesMax: {
    flag: "history-bytes-max",
    type: "size",
    otherwise: "67108864, but at most a quarter of --store-bytes-max",
    min: 1,
    meaning:
      "Maximum memory for the history, with which clients read earlier revisions and resume watches; at the limit, the oldest changes are deleted"
  },
  quotas: {
    flag: "quota",
    plural: "quotas",
    type: "list",
    meaning:
      "PART=SIZE, such as shop/=100MiB or queue:emails=1GiB: the leader refuses writes that would make the keys and values of this part larger; may be repeated"
  },
  membersMax: {
    flag: "members-max",
    type: "number",
    default: Raft.defaults.membersMax,
    meaning: "Maximum number of members, including learners"
  },
  sessionsMax: {
    flag: "sessions",
    type: "number",
    default: Raft.defaults.sessionsMax,
    meaning: "Maximum number of sessions; opening another one expires the least recently used"
  },
  sessionTimeoutMs: {
    flag: "session-timeout-ms",
    type: "number",
    default: Raft.defaults.sessionTimeoutMs,
    meaning: "Expire a session after this time without use"
  }
} as const satisfies Group

const timing = {
  electionTimeoutMs: {
    flag: "election-timeout-ms",
    type: "text",
    default: `${Raft.defaults.electionTimeoutMsMin}-${Raft.defaults.electionTimeoutMsMax}`,
    meaning: "Range MIN-MAX of the random time without a leader after which a server starts an election"
  },
  electionGraceMsMax: {
    flag: "election-grace-ms",
    type: "number",
    default: Raft.defaults.electionGraceMsMax,
    meaning: "The most that a server adds to the election timeout while it observes delays; 0 keeps the timeout fixed"
  },
  leaderPriority: {
    flag: "leader-priority",
    type: "number",
    default: Raft.defaults.leaderPriority,
    meaning: "Priority of this server as a leader; leadership moves to the healthy voter with the highest one"
  },
  heartbeatIntervalMs: {
    flag: "heartbeat-ms",
    type: "number",
    default: Raft.defaults.heartbeatIntervalMs,
    meaning: "How often an idle leader sends heartbeats"
  },
  leaseReads: {
    flag: "lease-reads",
    type: "switch",
    default: Raft.defaults.leaseReads,
    meaning:
      "Let the leader answer reads with lease consistency by itself while its lease lasts; relies on clocks, see docs/guarantees.md#lease-reads"
  },
  clockDriftPercentMax: {
    flag: "clock-drift-percent",
    type: "number",
    default: Raft.defaults.clockDriftPercentMax,
    meaning: "Maximum drift between the clocks of two servers; leases are shorter by this percentage"
  }
} as const satisfies Group

/**
 * All settings, by their names in the code. A setting of Raft has the same name here as in
 * `Raft.Settings`.
 */
export const settings = {
  ...cluster,
  ...access,
  ...BackupSettings.settings,
  ...sql,
  ...limits,
  ...timing,
  ...TuningSettings.settings
}

/** The sections of `--help` and of the reference, by their titles. */
export const groups: Readonly<Record<string, Group>> = {
  "Cluster": cluster,
  "Access and security": access,
  "Backups": BackupSettings.settings,
  "SQL databases": sql,
  "Limits": limits,
  "Elections and clocks": timing,
  "Tuning of replication": TuningSettings.settings
}

export type Key = keyof typeof settings

type ValueOf<T extends Type> = T extends "number" | "size" ? number
  : T extends "switch" ? boolean
  : T extends "list" ? ReadonlyArray<string>
  : T extends ReadonlyArray<infer Word> ? Word
  : string

/** The values of the settings. Those that are absent have their defaults. */
export type Values = { readonly [K in Key]?: ValueOf<(typeof settings)[K]["type"]> | undefined }

type WithDefault = { [K in Key]: (typeof settings)[K] extends { readonly default: unknown } ? K : never }[Key]

/** The values of all settings. Only those without a fixed default may be absent. */
export type Complete = Values & { readonly [K in WithDefault]: NonNullable<Values[K]> }

export const keys = Object.keys(settings) as ReadonlyArray<Key>

/** Returns only the settings that have a value. Drops properties that aren't settings. */
export const givenIn = (values: Values): Values =>
  Object.fromEntries(keys.flatMap((key) => values[key] === undefined ? [] : [[key, values[key]]]))

export const describe = (key: Key): Setting => settings[key]

const defaults = Object.fromEntries(keys.map((key) => [key, describe(key).default]))

/** Returns the values with all fixed defaults. */
export const complete = (values: Values): Complete => ({ ...defaults, ...givenIn(values) }) as Complete
