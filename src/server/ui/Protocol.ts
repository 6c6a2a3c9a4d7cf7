/**
 * The messages that a server sends to the dashboard at `/ui/cluster`, as server-sent events.
 *
 * If the request has a token, the first message is `access`, with the token's permissions. `view`
 * has the state of the cluster, and comes several times a second. `timeline` comes once, after the
 * first view, with all recent events of the cluster. `events` brings later ones.
 */
import type { Description } from "../../layers/kv/KeyValueClient.ts"
import type { Obstacle } from "../../services/errors/Obstacle.ts"
import type { Role } from "../../services/errors/RaftErrors.ts"
import type { ServerEvent } from "../../services/status/ServerEvent.ts"
import type { Member, ServerStatus } from "../../services/status/ServerStatus.ts"

/**
 * The keys and databases that a token may read, or may write, if its rights cover only some data.
 */
export interface Reach {
  /**
   * Prefixes of keys, with one character for each byte. They include the prefixes under which the
   * token's queues and locks are stored.
   */
  readonly prefixes: ReadonlyArray<string>
  readonly databases: ReadonlyArray<{ readonly name: string; readonly isPrefix: boolean }>
}

export interface Limits {
  /** The name of the token. */
  readonly name: string
  /** The rights as the tokens file spells them. */
  readonly rights: ReadonlyArray<string>
  readonly read: Reach
  readonly write: Reach
}

export interface TokenAccess {
  readonly role: Role
  /** Absent if the token's role applies to all data. */
  readonly limits?: Limits
}

/** One server of the cluster, as another one sees it. */
export interface ServerView {
  readonly id: string
  readonly url: string | null
  /** Its role in the configuration, or null for a server that has been removed. */
  readonly member: Member["role"] | null
  /** The last status that it reported, or null if it has never answered. */
  readonly status: ServerStatus | null
  /** Why it doesn't answer, or null while it does. */
  readonly problem: string | null
  /** The kind of the problem, if it is known. */
  readonly obstacle?: Obstacle
  /**
   * Milliseconds since the server last answered a poll or had Raft contact with the observing
   * server. It is 0 while the server answers polls, and null if neither has happened yet.
   */
  readonly silentMs: number | null
}

/** The size and the limit of the key-value store. */
export interface StoreView
  extends Pick<Description, "revision" | "compactedRevision" | "keys" | "leases" | "bytes" | "historyBytes">
{
  /** The limit of `bytes`. Null for a store without a limit. */
  readonly bytesMax: number | null
}

export interface MachineRate {
  /**
   * The name of the state machine. Absent if the machine runs alone, without the key-value store.
   */
  readonly machine?: string | undefined
  readonly writesPerSecond: number
}

export interface ClusterView {
  readonly clusterId: string
  /** The server that has collected this view. */
  readonly viewedFrom: string
  /** The wall clock of that server, in milliseconds since 1970. */
  readonly timeMs: number
  /** The leader of the latest term that a reachable server knows. */
  readonly leader: string | null
  readonly servers: ReadonlyArray<ServerView>
  /** Committed entries per second, or null without a leader. */
  readonly writesPerSecond: number | null
  /** The mean time that the leader took to answer recent commands, or null if there were none. */
  readonly commitMs: number | null
  /**
   * The write rate of each state machine that the user's program defines. Absent until the rates
   * have been measured.
   */
  readonly machineRates?: ReadonlyArray<MachineRate>
  /** Null if the servers run without the key-value store, or if no leader answers. */
  readonly store: StoreView | null
}

/**
 * An event in the recent past of the cluster. It replaces an earlier event with the same `id`, for
 * example when a candidate becomes the leader.
 */
export type ClusterEvent = ServerEvent
