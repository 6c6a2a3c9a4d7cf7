/** This server and the caller, as the services of the etcd v3 protocol see them. */
import type * as Effect from "effect/Effect"
import { createHash } from "node:crypto"
import type { NodeId } from "../../domain/NodeId.ts"
import type { Grant, Tokens } from "../../layers/http/Tokens.ts"
import type { StoreAccess } from "../../layers/kv/client/StoreAccess.ts"
import type { StoreAnswer } from "../../layers/kv/full-path/Messages.ts"
import type { Keys } from "../../layers/kv/full-path/Operations.ts"
import type { GuardedNode } from "../../layers/teams/GuardedNode.ts"
import type { RaftClient } from "../../services/RaftClient.ts"
import type { RaftNode, Role } from "../../services/RaftNode.ts"
import type { UrlOf } from "../../services/status/ServerStatus.ts"
import type { EtcdError } from "./Errors.ts"
import type { ResponseHeader } from "./Messages.ts"
import type { Given, TypeOf } from "./Protobuf.ts"
import type { Places } from "./WaitingCalls.ts"

export type Header = Given<TypeOf<typeof ResponseHeader>>

export type Description = Extract<StoreAnswer, { readonly _tag: "Description" }>

/** The permission that a caller needs. A plain `Role` means that role for all data. */
export type Need = Role | {
  readonly role: Role
  /**
   * Applies to a limited token, which has rights to only a part of the data. With "some", the role
   * for any part is enough. With "all", the token needs the role for all data.
   */
  readonly scope: "some" | "all"
  /**
   * The error for a limited token that is refused. It is a parameter because etcd's services use
   * different texts for it.
   */
  readonly refusal: () => EtcdError
}

/** This server. */
export interface Here {
  readonly node: RaftNode["Service"]
  readonly urlOf: UrlOf
  /** The URL at which clients of etcd reach this server. */
  readonly url: string | undefined
  readonly tokens: Tokens | undefined
  /** Returns the header of a response. `revision` is the store's revision to report in it. */
  readonly header: (revision: number) => Header
  /** Returns the highest revision that this server has sent in any response. */
  readonly told: () => number
  /**
   * Waits until this server has caught up with a leader at least once since it started. Fails if
   * that takes too long (`LocalState.untilCaughtUp`).
   */
  readonly caughtUp: Effect.Effect<void, EtcdError>
  /**
   * Waits until this server has applied all acknowledged writes. If no leader confirms that in
   * time, it succeeds anyway.
   */
  readonly catchUp: Effect.Effect<void>
  /** Reads the size and the last revision of this server's store. This needs no permission. */
  readonly described: Effect.Effect<Description, EtcdError>
  /** Counts the calls that wait for a lock or an election. */
  readonly places: Places
}

/** One call. It reaches the data only with the permissions of its caller. */
export interface Call extends Omit<Here, "node"> {
  /**
   * The rights of the caller's token. `undefined` on a server without tokens, and for a caller that
   * has sent no token.
   */
  readonly grant: Grant | undefined
  /** This server's Raft node, limited to the caller's permissions. Its `status` needs none. */
  readonly node: Omit<GuardedNode, "status"> & Pick<Here["node"], "status">
  /**
   * Returns the node without permission checks. Fails unless the caller has the role for all data.
   */
  readonly unguarded: (needed: Role) => Effect.Effect<Here["node"], EtcdError>
  /**
   * Returns true if the caller may read all these keys. etcd refuses a range that is only partly
   * visible, whereas `GuardedNode` would just leave out the hidden keys.
   */
  readonly mayRead: (keys: Keys) => boolean
  /** Sends commands and queries to the leader, with the caller's permissions. */
  readonly store: StoreAccess
  readonly client: RaftClient["Service"]
  /**
   * The revision of the store's last change, for the header of a response that has no revision of
   * its own.
   */
  readonly revision: Effect.Effect<number, EtcdError>
  /** Fails if the caller does not have the permission. */
  readonly require: (needed: Need) => Effect.Effect<void, EtcdError>
  /**
   * Fails once this server has had no leader for several election timeouts. It is present only if
   * the caller has sent the header `hasleader: true`, which asks the server to end the caller's
   * streams in that case (`RequireLeader.ts`).
   */
  readonly lostLeader?: Effect.Effect<never, EtcdError>
}

const hashId = (text: string): bigint => createHash("sha256").update(text).digest().readBigUInt64BE() || 1n

/** Returns the member id that etcd clients see for a server: a 64-bit hash of its id. */
export const memberId = (id: NodeId): bigint => hashId(`member ${id}`)

/**
 * Returns the 64-bit cluster id that etcd clients see. Titan's id usually has 16 hexadecimal
 * digits, and is then read as that number. Any other id is hashed.
 */
export const clusterNumber = (clusterId: string): bigint =>
  /^[0-9a-f]{16}$/.test(clusterId) ? BigInt(`0x${clusterId}`) : hashId(`cluster ${clusterId}`)
