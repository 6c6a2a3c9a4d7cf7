/**
 * The status that a server reports to operators and clients by `GET /v1/status`, the RPC `Status`
 * and `titan status`.
 */
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"
import * as Configuration from "../../domain/Configuration.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import type { Status } from "./NodeStatus.ts"
import * as Readiness from "./Readiness.ts"
import { pickRequired, pickShared, Receiving, requiredFields, sharedFields } from "./SharedFields.ts"

/** The version of this package. A test compares it with package.json. */
export const version = "0.8.0"

/**
 * Returns the base URL of a server, such as `http://127.0.0.1:7101`, or `undefined` if it isn't
 * known.
 *
 * @category models
 * @since 0.1.0
 */
export type UrlOf = (id: NodeId) => string | undefined

/** A member of the configuration in force. `url` is null if this server doesn't know it. */
export const Member = Schema.Struct({
  id: Schema.String,
  url: Schema.NullOr(Schema.String),
  role: Schema.Literals(["voter", "joining", "learner", "leaving"]).annotate({
    description:
      "joining: a learner that becomes a voter once it has caught up; with --keep-voters, it waits as a spare while the cluster has all its voters. leaving: still a voter until a joint change of several members is complete."
  })
})
export type Member = typeof Member.Type

/** This server's connection to another member. `problem` and `reason` are null while it works. */
const Peer = Schema.Struct({
  id: Schema.String,
  problem: Schema.NullOr(Schema.Literals(["ConnectionRefused", "Silent", "Unwanted", "NoAddress", "Unreachable"])),
  reason: Schema.NullOr(Schema.String),
  /** The cause of a refusal: SameClusterId, StillJoining, or a word that a later version adds. */
  diagnosis: Schema.optionalKey(Schema.String),
  /** Milliseconds since the member was last reachable: 0 while it is, null if it never was. */
  contactAgeMs: Schema.NullOr(Schema.Int),
  /** The round trip in milliseconds; null if it hasn't been measured. */
  roundTripMs: Schema.NullOr(Schema.Finite),
  /**
   * A lower bound on how far the member's clock differs from this server's, in milliseconds. It is
   * positive if the member's clock is ahead.
   */
  clockAheadMs: Schema.optionalKey(Schema.Finite),
  /** The member's version of Titan; absent if it isn't connected. */
  version: Schema.optionalKey(Schema.String),
  /**
   * Present if two processes have lately run as this member, from copies of one data directory.
   * `url` is the address of the copy; null if the copy reports the original's address.
   */
  copy: Schema.optionalKey(
    Schema.Struct({ originalUrl: Schema.String, url: Schema.NullOr(Schema.String), ageMs: Schema.Int })
  )
})

/**
 * Fields that were added in later releases, so older servers leave them out. The node's `Status`
 * doesn't have them, or has them in another form.
 */
const addedFields = {
  /** The reason why this server isn't ready (`/readyz`); null if it is. */
  notReady: Schema.optionalKey(Schema.NullOr(Schema.String)),
  /** The name of the check that `notReady` describes, as in `/readyz?verbose`. */
  failedCheck: Schema.optionalKey(Schema.String),
  /** The time without a known leader, in milliseconds; null while the server knows a leader. */
  leaderlessMs: Schema.optionalKey(Schema.NullOr(Schema.Int)),
  peers: Schema.optionalKey(Schema.Array(Peer)),
  electionTimeoutMsMin: Schema.optionalKey(Schema.Int),
  electionTimeoutMsMax: Schema.optionalKey(Schema.Int),
  /** The wall clock of the server's host, in milliseconds since 1970. */
  timeMs: Schema.optionalKey(Schema.Int),
  /**
   * The work at which the state machine has stalled, and for how many milliseconds; null if it
   * hasn't. `work` is Apply, Query, Copy, or a word that a later version adds.
   */
  stalled: Schema.optionalKey(
    Schema.NullOr(Schema.Struct({ work: Schema.String, from: Schema.Int, to: Schema.Int, ms: Schema.Int }))
  ),
  /** The feature levels that this server and the members it is connected to support. */
  supportedLevels: Schema.optionalKey(Schema.Record(Schema.String, Schema.Int)),
  /**
   * Like `supportedLevels`, but for Titan's own feature level. That level is separate
   * (`titanLevel`) if a user's state machine runs without the key-value store.
   */
  supportedTitanLevels: Schema.optionalKey(Schema.Record(Schema.String, Schema.Int)),
  /** The certificates in use and when they expire, in milliseconds since 1970. */
  certificates: Schema.optionalKey(Schema.Array(Schema.Struct({ name: Schema.String, validUntilMs: Schema.Finite })))
}

/**
 * The status that a server reports to operators and clients.
 *
 * @category schemas
 * @since 0.1.0
 */
export const ServerStatus = Schema.Struct({
  ...requiredFields,
  /** The leader that this server knows; `url` is null if the server doesn't know its URL. */
  leader: Schema.NullOr(Schema.Struct({ id: Schema.String, url: Schema.NullOr(Schema.String) })),
  /** The last index that the latest snapshot covers (0 without one), and the snapshot's size. */
  snapshotIndex: Schema.Int,
  snapshotBytes: Schema.Int,
  /** The configuration in force, whether it is committed or not. */
  configuration: Schema.Struct({
    voters: Schema.Array(Schema.String),
    learners: Schema.Array(Schema.String),
    joining: Schema.Array(Schema.String),
    outgoing: Schema.Array(Schema.String)
  }),
  members: Schema.Array(Member),
  /**
   * On a leader: the progress of every other member, and the milliseconds since it last answered;
   * null if it hasn't in this term.
   */
  followers: Schema.Array(Schema.Struct({
    id: Schema.String,
    progress: Schema.Literals(["Probe", "Replicate", "Snapshot"]),
    matchIndex: Schema.Int,
    hasForgotten: Schema.optionalKey(Schema.Boolean),
    contactAgeMs: Schema.NullOr(Schema.Int)
  })),
  /** On a leader: the target of a leadership transfer. */
  transferringTo: Schema.NullOr(Schema.String),
  /** The snapshot that is being received from the leader. */
  receiving: Schema.NullOr(Receiving),
  version: Schema.String,
  ...addedFields,
  ...sharedFields
})

/**
 * The values of the schema {@link ServerStatus}.
 *
 * @category models
 * @since 0.1.0
 */
export type ServerStatus = typeof ServerStatus.Type

const memberRole = ({ joining, learners, voters }: Configuration.Configuration, id: NodeId): Member["role"] => {
  if (voters.includes(id)) return "voter"
  if (joining.includes(id)) return "joining"
  return learners.includes(id) ? "learner" : "leaving"
}

export const listMembers = (configuration: Configuration.Configuration, urlOf: UrlOf): ReadonlyArray<Member> =>
  Configuration.members(configuration).map((id) => ({
    id,
    url: urlOf(id) ?? configuration.addresses.get(id) ?? null,
    role: memberRole(configuration, id)
  }))

const rounded = (ms: number | undefined): number | null => ms === undefined ? null : Math.round(ms)

const readiness = (status: Status): Pick<ServerStatus, "failedCheck" | "notReady"> => {
  const failed = Readiness.ready(status).find(({ isOk }) => !isOk)
  return failed === undefined ? { notReady: null } : { notReady: failed.text, failedCheck: failed.name }
}

const convertAddedFields = (status: Status): Partial<ServerStatus> => ({
  ...readiness(status),
  leaderlessMs: rounded(status.leaderless?.forMs),
  peers: status.peers.map(({ ageMs, copy, clockAheadMs, diagnosis, id, problem, reason, roundTripMs, version }) => ({
    id,
    problem: problem ?? null,
    reason: reason ?? null,
    ...(diagnosis === undefined ? {} : { diagnosis }),
    contactAgeMs: rounded(ageMs),
    roundTripMs: roundTripMs === undefined ? null : Number(roundTripMs.toFixed(2)),
    ...(clockAheadMs === undefined ? {} : { clockAheadMs }),
    ...(copy === undefined ? {} : { copy: { ...copy, url: copy.url ?? null, ageMs: Math.round(copy.ageMs) } }),
    ...(version === undefined ? {} : { version })
  })),
  electionTimeoutMsMin: status.electionTimeoutMsMin,
  electionTimeoutMsMax: status.electionTimeoutMsMax,
  electionGraceMs: status.electionGraceMs ?? 0,
  timeMs: status.timeMs,
  stalled: status.stalled === undefined ? null : { ...status.stalled, ms: Math.round(status.stalled.ms) },
  sessionsRefused: status.sessionsRefused ?? 0,
  level: status.level ?? 0,
  supportedLevels: Object.fromEntries(status.supportedLevels ?? []),
  ...(status.titanLevel !== undefined && {
    supportedTitanLevels: Object.fromEntries(status.supportedTitanLevels ?? [])
  }),
  ...(status.certificates === undefined ? {} : { certificates: status.certificates })
})

/** Converts the `Status` of a node. Example: `report(yield* node.status, (id) => urls[id])`. */
export const report = (status: Status, urlOf: UrlOf): ServerStatus => {
  const { configuration } = status
  return {
    ...pickRequired(status),
    leader: status.leaderId === undefined ? null : { id: status.leaderId, url: urlOf(status.leaderId) ?? null },
    snapshotIndex: status.snapshot.last.index,
    snapshotBytes: status.snapshot.sizeBytes,
    configuration: Struct.pick(configuration, ["voters", "learners", "joining", "outgoing"]),
    members: listMembers(configuration, urlOf),
    followers: status.followers.map(({ contactAgeMs, ...known }) => ({ ...known, contactAgeMs: contactAgeMs ?? null })),
    transferringTo: status.transferringTo ?? null,
    receiving: status.receiving ?? null,
    version,
    ...convertAddedFields(status),
    ...pickShared(status)
  }
}
