/**
 * Encodes messages, entries, configurations and snapshots for your own `Storage` or `Transport`.
 *
 * Every format carries its version, and later releases read the earlier versions. Only snapshots
 * have a checksum. Decoded values share their memory with the bytes, so don't overwrite bytes that
 * you have decoded.
 *
 * **Example** (Encoding and decoding a message)
 *
 * ```ts
 * import { Result } from "effect"
 * import { Codecs } from "titan-raft"
 *
 * const bytes = Codecs.message.encode({ _tag: "TimeoutNow", term: 8 })
 *
 * Result.getOrThrow(Codecs.message.decode(bytes)).term // => 8
 * ```
 *
 * @since 0.3.0
 */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { type Configuration, isSame, unknown } from "../../domain/Configuration.ts"
import * as ErrorIdentity from "../../services/errors/ErrorIdentity.ts"
import type { Entry, Identity, Snapshot } from "../../services/Storage.ts"
import type { PeerMessage } from "../../services/Transport.ts"
import { countBytes, toBuffer } from "./Buffers.ts"
import * as ConfigurationCodec from "./ConfigurationCodec.ts"
import * as EntryCodec from "./EntryCodec.ts"
import * as MessageCodec from "./MessageCodec.ts"
import * as MessageFrame from "./MessageFrame.ts"
import * as SnapshotFormat from "./SnapshotFormat.ts"

/**
 * The bytes are invalid ("Corrupt"), or have the format of a later release ("Unsupported").
 * `StorageError` has the same two reasons.
 *
 * @category errors
 * @since 0.3.0
 */
export class DecodeError extends Schema.TaggedError<DecodeError>()("DecodeError", {
  reason: Schema.Literals(["Corrupt", "Unsupported"]),
  message: Schema.String
}) {}

ErrorIdentity.share({ DecodeError })

/**
 * Converts values to bytes and back.
 *
 * @category models
 * @since 0.3.0
 */
export interface Codec<A> {
  /** Returns bytes with a buffer of their own, which the caller may transfer to a worker. */
  readonly encode: (value: A) => Uint8Array<ArrayBuffer>
  readonly decode: (bytes: Uint8Array) => Result.Result<A, DecodeError>
}

const corrupt = (name: string, problem: string): Result.Result<never, DecodeError> =>
  Result.fail(new DecodeError({ reason: "Corrupt", message: `the ${name} is invalid: ${problem}` }))

const unsupported = (name: string, found: number): Result.Result<never, DecodeError> =>
  Result.fail(
    new DecodeError({
      reason: "Unsupported",
      message: `the ${name} has format version ${found}, which this program can't read; upgrade titan-raft`
    })
  )

/** The first byte of an encoded message, entry or configuration. */
const version = 1

/** Makes a codec. `decode` returns a value, or the problem as text. */
const versioned = <A extends object>(
  name: string,
  encode: (value: A) => ReadonlyArray<Uint8Array>,
  decode: (bytes: Uint8Array) => A | string
): Codec<A> => ({
  encode: (value) => {
    const pieces = encode(value)
    const bytes = new Uint8Array(1 + countBytes(pieces))
    bytes[0] = version
    let at = 1
    for (const piece of pieces) {
      bytes.set(piece, at)
      at += piece.length
    }
    return bytes
  },
  decode: (bytes) => {
    const found = bytes[0] ?? 0
    if (found === 0) return corrupt(name, "it does not begin with a version")
    if (found > version) return unsupported(name, found)
    try {
      const value = decode(new Uint8Array(bytes.buffer, bytes.byteOffset + 1, bytes.length - 1))
      return typeof value === "string" ? corrupt(name, value) : Result.succeed(value)
    } catch (error) {
      if (error instanceof EntryCodec.BlockError || Schema.isSchemaError(error)) return corrupt(name, error.message)
      throw error
    }
  }
})

const single = <A>(values: ReadonlyArray<A>): A | string =>
  values.length === 1 && values[0] !== undefined ? values[0] : `it holds ${values.length} values instead of one`

/**
 * The codec of a message between servers. A transport drops a message that it can't decode.
 *
 * @category schemas
 * @since 0.3.0
 */
export const message: Codec<PeerMessage> = versioned<PeerMessage>(
  "message",
  (value) => MessageFrame.pieces([value]),
  (bytes) => {
    const frame = MessageFrame.decode(bytes)
    const wire = "problem" in frame ? frame.problem : single(frame)
    if (typeof wire === "string") return wire
    const decoded = MessageCodec.fromWire(wire)
    return "problem" in decoded ? decoded.problem : decoded.message
  }
)

/**
 * The codec of a log entry, with its term and index.
 *
 * @category schemas
 * @since 0.3.0
 */
export const entry: Codec<Entry> = versioned<Entry>(
  "entry",
  (value) => EntryCodec.encodeInPieces([value]),
  (bytes) => single(EntryCodec.decodeEntries(bytes))
)

/**
 * The codec of a configuration, including the empty configuration of a server that waits to be
 * added to a cluster.
 *
 * @category schemas
 * @since 0.3.0
 */
export const configuration: Codec<Configuration> = versioned<Configuration>(
  "configuration",
  (value) => [ConfigurationCodec.encode(value)],
  (bytes) => {
    const data = ConfigurationCodec.decode(toBuffer(bytes))
    const value = ConfigurationCodec.fromData(data)
    return isSame(value, unknown) ? value : ConfigurationCodec.problem(data) ?? value
  }
)

/**
 * Encodes a snapshot in the format that servers send to each other. `of` and `content` are the
 * arguments that `Storage.saveSnapshot` receives. The caller may keep the pieces of the resulting
 * stream, because they are not overwritten later. Their total length is the snapshot's `sizeBytes`.
 *
 * **Example** (Encoding a snapshot)
 *
 * ```ts
 * import { Stream } from "effect"
 * import { Codecs, Configuration } from "titan-raft"
 *
 * const of = { last: { term: 1, index: 9 }, configuration: Configuration.ofVoters(["n1"]) }
 * const pieces = Codecs.encodeSnapshot({ clusterId: "shop", nodeId: "n1" }, of, Stream.make(Uint8Array.of(7)))
 * ```
 *
 * @category snapshots
 * @since 0.3.0
 */
export const encodeSnapshot = (
  owner: Omit<Identity, "diskId">,
  of: Omit<Snapshot, "sizeBytes">,
  content: Stream.Stream<Uint8Array>
): Stream.Stream<Uint8Array> =>
  Stream.suspend(() => {
    const encoder = SnapshotFormat.encoder({ ...of, clusterId: owner.clusterId, takenBy: owner.nodeId })
    const added = Stream.map(Stream.filter(content, ({ length }) => length > 0), (piece): Uint8Array => {
      encoder.add(piece)
      return new Uint8Array(piece)
    })
    return Stream.make(encoder.head).pipe(Stream.concat(added), Stream.concat(Stream.sync(encoder.trailer)))
  })

const whole = (checked: SnapshotFormat.Checked): Result.Result<CheckedSnapshot, DecodeError> => {
  if (checked._tag === "Unsupported") return unsupported("snapshot", checked.version)
  if (checked._tag === "Damaged") return corrupt("snapshot", checked.problem)
  const { contentAt, contentBytes, snapshot } = checked
  return Result.succeed({ snapshot, contentAt, contentBytes })
}

/**
 * Verifies an encoded snapshot that is in memory, and returns its description and content.
 *
 * **Example** (Reading the last index of a snapshot)
 *
 * ```ts
 * import { Result } from "effect"
 * import { Codecs } from "titan-raft"
 *
 * const lastIndex = (bytes: Uint8Array) => Result.map(Codecs.decodeSnapshot(bytes), ({ snapshot }) => snapshot.last.index)
 * ```
 *
 * @category snapshots
 * @since 0.3.0
 */
export const decodeSnapshot = (
  bytes: Uint8Array
): Result.Result<{ readonly snapshot: Snapshot; readonly content: Uint8Array }, DecodeError> => {
  const checker = SnapshotFormat.checker(bytes.length)
  checker.add(bytes)
  return Result.map(whole(checker.end()), ({ contentAt, contentBytes, snapshot }) => ({
    snapshot,
    content: bytes.subarray(contentAt, contentAt + contentBytes)
  }))
}

/**
 * An intact snapshot, and the position of the content in its bytes.
 *
 * @category models
 * @since 0.3.0
 */
export interface CheckedSnapshot {
  readonly snapshot: Snapshot
  readonly contentAt: number
  readonly contentBytes: number
}

/**
 * Verifies an encoded snapshot piece by piece, without keeping it in memory.
 *
 * @category models
 * @since 0.3.0
 */
export interface SnapshotChecker {
  readonly add: (piece: Uint8Array) => void
  readonly end: () => Result.Result<CheckedSnapshot, DecodeError>
}

/**
 * Creates a checker for a received snapshot, with which you can implement `SnapshotWriter.finish`.
 * It verifies the snapshot's size, checksum, cluster, last entry and configuration.
 *
 * **Example** (Verifying received pieces)
 *
 * ```ts
 * import { Codecs, type Storage } from "titan-raft"
 *
 * const verify = (announced: Storage.Snapshot, pieces: ReadonlyArray<Uint8Array>) => {
 *   const checker = Codecs.snapshotChecker("shop", announced)
 *   for (const piece of pieces) checker.add(piece)
 *   return checker.end()
 * }
 * ```
 *
 * @category snapshots
 * @since 0.3.0
 */
export const snapshotChecker = (clusterId: string, expected: Snapshot): SnapshotChecker => {
  const checker = SnapshotFormat.checker(expected.sizeBytes)
  return {
    add: (piece) => piece.length === 0 ? undefined : checker.add(piece),
    end: () => {
      const checked = checker.end()
      const problem = checked._tag === "Whole" ? SnapshotFormat.mismatch(checked, expected, clusterId) : undefined
      return problem === undefined ? whole(checked) : corrupt("snapshot", problem)
    }
  }
}
