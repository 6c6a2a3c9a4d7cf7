/**
 * The protocol with which two servers of a cluster connect. `RpcConnection.ts` (the caller) and
 * `RaftHttp.ts` (the called server) share it. It is Effect RPC over a WebSocket at `path`, with one
 * connection per direction and SchemaBinary frames.
 *
 * ```
 * caller                                        called
 *   Hello { protocolVersion, clusterId, from, to, url, diskId, processId, disks, standing, level } →
 *                              ← { token, diskId, processId, disks, isMember, standing, voters, level, machines, version, etcdUrl }  or  Refused { reason }
 *   Deliver { token, messages } →
 *   Deliver { token, messages } →     ← (nothing)  or  Refused { reason: "UnknownToken" }
 * ```
 *
 * Each side reports the id of its own disk (its data directory), and the disk id that it remembers
 * for every other server, including the other side. So if either side remembers the other with a
 * different disk, both learn of it. The called server also reports whether it counts the caller
 * among the members. It accepts the caller even if not, because its own configuration may be out of
 * date (rule V4 in `docs/PROOF.md`). The called server's standing (`MemberState`) and its voters
 * tell a new server which cluster exists already (`ClusterChoice.ts`).
 *
 * Every version must be able to read `Hello`, so only optional fields may be added to it.
 * Everything else may change together with `protocolVersion`.
 */
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as Schema from "effect/Schema"
import * as WebSocketRoute from "../../http/WebSocketRoute.ts"

export const protocolVersion = 3

export { peerPath as path } from "../../http/RpcPaths.ts"

/**
 * The relation of a server to a cluster. `New`: its log is empty, and it does not know its cluster
 * yet. `Waiting`: a member has to add it. `Member`: it belongs to a cluster. Messages carry this
 * state in the field `standing`, and a server refuses a peer that omits it.
 */
export const MemberState = Schema.Literals(["New", "Waiting", "Member"])
export type MemberState = typeof MemberState.Type

/**
 * A server refuses to talk to another one. `message` explains why, with the values of both sides.
 */
export class Refused extends Schema.TaggedError<Refused>()("Refused", {
  reason: Schema.Literals([
    "ProtocolVersion",
    "ClusterId",
    "Target",
    "Self",
    "Certificate",
    "Malformed",
    "CallerDisk",
    "CalledDisk",
    "NotRemembered",
    "UnknownToken",
    "NotAdded",
    // Used only locally, and never sent.
    "Level"
  ]),
  message: Schema.String,
  /** A `Diagnosis`, or a word that a later version adds. */
  diagnosis: Schema.optionalKey(Schema.String),
  /**
   * Present if the two cluster ids differ: the called server's cluster id, its standing
   * (`MemberState`), and whether it counts the caller among its members.
   */
  clusterId: Schema.optionalKey(Schema.String),
  standing: Schema.optionalKey(MemberState),
  isMember: Schema.optionalKey(Schema.Boolean),
  /** Present if the cluster ids differ: the members of the called server's cluster, as `ID=URL`. */
  servers: Schema.optionalKey(Schema.Array(Schema.String)),
  /**
   * Present if another process runs with the same disk id as the caller, or if the caller's disk
   * lacks entries that it once acknowledged. True if the caller's data directory is the copy, and
   * false if it is the original.
   */
  isCopy: Schema.optionalKey(Schema.Boolean),
  /**
   * Present if the caller is refused because the called server knows its id with another disk: the
   * log index from which the id has belonged to that other disk.
   */
  since: Schema.optionalKey(Schema.Int),
  /** True if the called server is the leader. It is set only in a refusal of the caller's disk. */
  isLeader: Schema.optionalKey(Schema.Boolean)
}) {}

const Disks = Schema.Array(Schema.Tuple([Schema.String, Schema.String]))

/**
 * Pairs of a server id and the log index since which that server has had its present disk
 * (`DiskReports.ts`). The list may include the sender itself.
 */
const Since = Schema.Array(Schema.Tuple([Schema.String, Schema.Int]))

/** The answer to an accepted caller. */
export const Welcome = Schema.Struct({
  /** The disk of the called server. */
  diskId: Schema.optionalKey(Schema.String),
  disks: Schema.optionalKey(Disks),
  since: Schema.optionalKey(Since),
  /**
   * The called server's commit index, if its log shows that the caller is not a member
   * (`Removal.ts`).
   */
  absentAt: Schema.optionalKey(Schema.Int),
  /** Absent if the called server knows no configuration yet. */
  isMember: Schema.optionalKey(Schema.Boolean),
  standing: Schema.optionalKey(MemberState),
  /**
   * The voters according to the called server. A new server reports the voters that it was started
   * with.
   */
  voters: Schema.optionalKey(Schema.Array(Schema.String)),
  /** The feature level that the called server supports; 0 if absent. */
  level: Schema.optionalKey(Schema.Int),
  /** The named state machines of the called server, and the highest feature level of each. */
  machines: Schema.optionalKey(Schema.Record(Schema.String, Schema.Int)),
  /** The version of the called server's program. */
  version: Schema.optionalKey(Schema.String),
  /** The URL at which the called server serves clients of etcd, if it does. */
  etcdUrl: Schema.optionalKey(Schema.String),
  /**
   * Always true: the called server can reassemble a large message that is sent in fragments
   * (`wire/Fragments.ts`). A server refuses a peer that omits it.
   */
  joinsFragments: Schema.optionalKey(Schema.Boolean),
  /** A random id that the called process made at its start, to tell it from a copy of itself. */
  processId: Schema.optionalKey(Schema.String)
})
export type Welcome = typeof Welcome.Type

/**
 * Introduces the caller. The answer has a token, which the caller sends with every `Deliver`. A
 * later `Hello` from the same server invalidates the token.
 */
export class Hello extends Rpc.make("Hello", {
  payload: {
    protocolVersion: Schema.Int,
    clusterId: Schema.String,
    from: Schema.String,
    to: Schema.String,
    /** The address of the caller. */
    url: Schema.optionalKey(Schema.String),
    /** The disk of the caller. */
    diskId: Schema.optionalKey(Schema.String),
    /** The disk id that the caller remembers for each server. */
    disks: Schema.optionalKey(Disks),
    since: Schema.optionalKey(Since),
    /** True if the caller leads. */
    isLeader: Schema.optionalKey(Schema.Boolean),
    /** Says whether the caller is new, waits to be added, or is a member. */
    standing: Schema.optionalKey(MemberState),
    /** The feature level that the caller supports; 0 if absent. */
    level: Schema.optionalKey(Schema.Int),
    /** A random id that the calling process made at its start, to tell it from a copy of itself. */
    processId: Schema.optionalKey(Schema.String)
  },
  success: Schema.Struct({
    token: Schema.String,
    /** Always true. A caller of 0.7.0 uses the RPC `Time` only if it sees this field. */
    hasTime: Schema.optionalKey(Schema.Boolean),
    ...Welcome.fields
  }),
  error: Refused
}) {}

/** Messages in the order in which they were sent, as one frame of `MessageFrame.ts`. */
export class Deliver extends Rpc.make("Deliver", {
  payload: { token: Schema.String, messages: Schema.Uint8Array },
  error: Refused
}) {}

/** Returns the wall clock of the called server, in milliseconds since 1970. */
export class Time extends Rpc.make("Time", { success: Schema.Finite }) {}

export const PeerRpcs = RpcGroup.make(Hello, Deliver, Time)

export type Greeting = typeof Hello.payloadSchema.Type

export const layerSerialization = RpcSerialization.layerSchemaBinary({ maxFrameSize: WebSocketRoute.frameBytesMax })
