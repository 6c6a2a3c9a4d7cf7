/**
 * The binary format of a snapshot, which is the same in memory, in files and in messages.
 *
 * ```
 * snapshot = head · content · trailer                                                  (integers are big-endian)
 * head     = magic "TITANSNP" · version u32 · CRC u32 of the head's other bytes · length u32 · JSON of `Head`, UTF-8
 * content  = what the state machine wrote
 * trailer  = length of the content u48 · CRC u32 of every byte before this one
 * ```
 *
 * The version is 1 until the cluster has raised its feature level, and 2 from then on. Both have
 * the same layout. Version 2 keeps older releases of Titan from loading state that they may not
 * understand. Version 3 marks a *shared* snapshot, whose SQL database pages are in a separate file
 * that other snapshots use too. It exists only on a server's disk
 * (`storage/pages/SharedSnapshot.ts`).
 *
 * The length of the content is in the trailer, because it is known only at the end. Magic, version,
 * CRC and length of the head are at the same offsets in every version, so that an unknown version
 * can be told from damage. The JSON may get more optional fields; older releases ignore them.
 *
 * The last four bytes are a checksum of all others, so an incomplete or changed file is never
 * accepted as a snapshot. Encoding and checking work piece by piece, and keep none of the content
 * in memory.
 */
import * as Schema from "effect/Schema"
import { Buffer } from "node:buffer"
import { crc32 } from "node:zlib"
import { type Configuration, isSame } from "../../domain/Configuration.ts"
import type { Entry, EntryId } from "../../domain/Entry.ts"
import type { Raised } from "../../domain/Levels.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import type { Snapshot } from "../../domain/Snapshot.ts"
import { look, type Plan, skip } from "../../support/CuttingPlan.ts"
import { toBuffer } from "./Buffers.ts"
import { ConfigurationData, fromData, problem as configurationProblem, toData } from "./ConfigurationCodec.ts"
import { joining } from "./Crc32.ts"

const magic = "TITANSNP"
const versionWithoutLevel = 1
/** The latest version of a complete snapshot that this program reads. */
export const version = 2
/** The version of a snapshot file that shares its SQL database pages with other snapshots. */
export const sharedVersion = 3
const fixedBytes = 20
/**
 * The limit for the JSON in a head, which no real snapshot reaches. It bounds the memory that is
 * used for a file that may not be a snapshot at all.
 */
const jsonBytesMax = 1 << 20
export const headBytesMax = fixedBytes + jsonBytesMax
const crcBytes = 4
export const trailerBytes = 6 + crcBytes

/** The description of a snapshot in its first bytes. */
export interface Head {
  readonly clusterId: string
  /** The server whose state machine wrote it. */
  readonly takenBy: NodeId
  readonly last: EntryId
  readonly configuration: Configuration
  /** The feature level in force at `last`; absent if it is 0. */
  readonly level?: Raised
}

const Count = Schema.Int.check(Schema.isGreaterThanOrEqualTo(0))
const HeadJson = Schema.fromJsonString(Schema.Struct({
  clusterId: Schema.String,
  takenBy: Schema.String,
  last: Schema.Struct({ term: Count, index: Count }),
  configuration: ConfigurationData,
  level: Schema.optionalKey(Schema.Struct({ level: Count, index: Count }))
}))
const encodeJson = Schema.encodeSync(HeadJson)
const decodeJson = Schema.decodeUnknownSync(HeadJson)

const headCrc = (head: Buffer): number => crc32(head.subarray(16), crc32(head.subarray(0, 12)))

/**
 * Picks the fields of a head that describe the state. The argument may be a whole `Snapshot`, whose
 * size is then left out.
 */
export const described = (
  { configuration, last, level }: Pick<Snapshot, "last" | "configuration" | "level">
): Pick<Snapshot, "last" | "configuration" | "level"> => ({
  last,
  configuration,
  ...(level === undefined ? {} : { level })
})

const encodeHead = ({ clusterId, takenBy, ...of }: Head): Buffer => {
  const { configuration, ...rest } = described(of)
  const json = Buffer.from(encodeJson({ clusterId, takenBy, ...rest, configuration: toData(configuration) }))
  const head = Buffer.alloc(fixedBytes + json.length)
  head.write(magic, 0, "latin1")
  head.writeUInt32BE(of.level === undefined ? versionWithoutLevel : version, 8)
  head.writeUInt32BE(json.length, 16)
  json.copy(head, fixedBytes)
  head.writeUInt32BE(headCrc(head), 12)
  return head
}

export function* skipHead(): Plan<"Plain"> {
  yield skip(toBuffer(yield look(fixedBytes)).readUInt32BE(16))
}

/**
 * Returns the first 16 bytes of a head with the version set to `sharedVersion` and the CRC updated.
 * Writing them over the start of a file marks it as shared. `begun` must contain the whole head.
 */
export const asShared = (begun: Buffer): Uint8Array => {
  if (begun.length < fixedBytes) return new Uint8Array()
  const head = Buffer.from(begun.subarray(0, fixedBytes + begun.readUInt32BE(16)))
  head.writeUInt32BE(sharedVersion, 8)
  head.writeUInt32BE(headCrc(head), 12)
  return head.subarray(0, 16)
}

/** Returns true if the file that begins with these bytes is a shared snapshot (version 3). */
export const isShared = (begun: Buffer): boolean => begun.length >= 12 && begun.readUInt32BE(8) === sharedVersion

/** Encodes the trailer. `crc` is the CRC of all bytes before it. */
export const trailerOf = (contentBytes: number, crc: number): Uint8Array => {
  const trailer = Buffer.alloc(trailerBytes)
  trailer.writeUIntBE(contentBytes, 0, 6)
  trailer.writeUInt32BE(crc32(trailer.subarray(0, 6), crc), 6)
  return trailer
}

/** Creates the head and the trailer around the content of one snapshot. */
export interface Encoder {
  /** The encoded head, which the caller writes before the content. */
  readonly head: Uint8Array
  /** Adds the next bytes of the content to the checksum. */
  readonly add: (content: Uint8Array) => void
  /** Like `add`, for content of which only the length and the CRC are known. */
  readonly skip: (length: number, crc: number) => void
  /** Returns the bytes that follow the content, once all of it was added. */
  readonly trailer: () => Uint8Array
}

export const encoder = (of: Head): Encoder => {
  const head = encodeHead(of)
  let crc = crc32(head)
  let contentBytes = 0
  return {
    head,
    add: (content) => {
      crc = crc32(content, crc)
      contentBytes += content.length
    },
    skip: (length, skipped) => {
      crc = joining(length)(crc, skipped)
      contentBytes += length
    },
    trailer: () => trailerOf(contentBytes, crc)
  }
}

/** The result of checking the bytes of a snapshot. */
export type Checked =
  | {
    readonly _tag: "Whole"
    readonly head: Head
    readonly snapshot: Snapshot
    /** The offset of the content. */
    readonly contentAt: number
    readonly contentBytes: number
  }
  /** Not a complete, intact snapshot. `problem` describes the damage, which is near byte `at`. */
  | { readonly _tag: "Damaged"; readonly at: number; readonly problem: string }
  /** Written by a later version of the program. */
  | { readonly _tag: "Unsupported"; readonly version: number }

type Opening =
  | { readonly _tag: "Head"; readonly head: Head; readonly bytes: number }
  | Exclude<
    Checked,
    { readonly _tag: "Whole" }
  >

const damaged = (at: number, problem: string) => ({ _tag: "Damaged", at, problem }) as const

/** Decodes the head at the beginning of `bytes`. Returns `undefined` if more bytes are needed. */
export const decodeHead = (bytes: Buffer, versionMax: number = version): Opening | undefined => {
  if (bytes.length < fixedBytes) return undefined
  if (bytes.toString("latin1", 0, 8) !== magic) return damaged(0, "it does not begin like a snapshot")
  const end = fixedBytes + bytes.readUInt32BE(16)
  if (end > headBytesMax) return damaged(16, `its head claims ${end} bytes`)
  if (bytes.length < end) return undefined
  const head = bytes.subarray(0, end)
  if (head.readUInt32BE(12) !== headCrc(head)) return damaged(0, "its head does not match its CRC")
  const found = head.readUInt32BE(8)
  if (found < versionWithoutLevel || found > versionMax) return { _tag: "Unsupported", version: found }
  try {
    const json = decodeJson(head.toString("utf8", fixedBytes))
    const problem = configurationProblem(json.configuration)
    return problem === undefined
      ? { _tag: "Head", head: { ...json, configuration: fromData(json.configuration) }, bytes: end }
      : damaged(fixedBytes, `its head is intact but its configuration is invalid: ${problem}`)
  } catch (error) {
    if (!Schema.isSchemaError(error)) throw error
    return damaged(fixedBytes, `its head is intact but makes no sense (${error.message})`)
  }
}

/** Checks the bytes of a snapshot, piece by piece in order. */
export interface Checker {
  readonly add: (bytes: Uint8Array) => void
  /** Like `add`, for content of which only the length and the CRC are known. */
  readonly skip: (length: number, crc: number) => void
  /** Returns the result for all bytes that were added. */
  readonly end: () => Checked
}

/** Creates a checker for a snapshot of `sizeBytes`. */
export const checker = (sizeBytes: number, versionMax: number = version): Checker => {
  const crcAt = sizeBytes - crcBytes
  const trailerAt = sizeBytes - trailerBytes
  const trailer = Buffer.alloc(trailerBytes)
  let crc = 0
  let at = 0
  let early: Buffer = Buffer.alloc(0)
  let opening: Opening | undefined

  const add = (bytes: Uint8Array): void => {
    if (opening === undefined) {
      early = Buffer.concat([early, bytes])
      opening = decodeHead(early, versionMax)
      if (opening !== undefined) early = Buffer.alloc(0)
    }
    if (at < crcAt) crc = crc32(bytes.subarray(0, crcAt - at), crc)
    if (at < sizeBytes && at + bytes.length > trailerAt) {
      const from = Math.max(0, trailerAt - at)
      trailer.set(bytes.subarray(from, sizeBytes - at), Math.max(0, at - trailerAt))
    }
    at += bytes.length
  }

  const skip = (length: number, skipped: number): void => {
    crc = joining(length)(crc, skipped)
    at += length
  }

  const end = (): Checked => {
    if (opening !== undefined && opening._tag !== "Head") return opening
    if (at !== sizeBytes) return damaged(Math.min(at, sizeBytes), `it has ${at} bytes, but should have ${sizeBytes}`)
    if (opening === undefined) return damaged(at, `its ${at} bytes are too few for its head`)
    const contentBytes = trailerAt - opening.bytes
    if (contentBytes < 0) return damaged(at, `its ${at} bytes are too few for its trailer`)
    if (trailer.readUInt32BE(6) !== crc) return damaged(crcAt, "its bytes do not match the CRC at its end")
    if (trailer.readUIntBE(0, 6) !== contentBytes) {
      return damaged(
        trailerAt,
        `it has ${contentBytes} bytes of content, but its trailer says ${trailer.readUIntBE(0, 6)}`
      )
    }
    const { bytes: contentAt, head } = opening
    const snapshot: Snapshot = { ...described(head), sizeBytes }
    return { _tag: "Whole", head, snapshot, contentAt, contentBytes }
  }

  return { add, skip, end }
}

const name = ({ index, term }: EntryId): string => `index ${index} of term ${term}`

/**
 * Compares a received snapshot with the description that the leader has sent (`announced`), and
 * with this server's `clusterId`. Returns a description of the difference, or `undefined` if they
 * match.
 */
export const mismatch = (checked: Checked, announced: Snapshot, clusterId: string): string | undefined => {
  if (checked._tag === "Unsupported") {
    return `it has format version ${checked.version}; this program reads up to ${version}`
  }
  if (checked._tag === "Damaged") return `it is damaged at byte ${checked.at}: ${checked.problem}`
  const { configuration, last } = checked.snapshot
  if (checked.head.clusterId !== clusterId) {
    return `it belongs to cluster ${checked.head.clusterId}, but this server belongs to cluster ${clusterId}`
  }
  if (last.index !== announced.last.index || last.term !== announced.last.term) {
    return `it ends at ${name(last)}, not at ${name(announced.last)} as announced`
  }
  return isSame(configuration, announced.configuration) ? undefined : "its configuration differs from the announced one"
}

/**
 * Returns true if a log with `entries` after `prev` contains `last`, the last entry of a snapshot.
 * The log can lack that entry if the server crashed after it installed the snapshot and before it
 * reset its log. The log then ends too early or has another entry there, and the snapshot replaces
 * the whole log.
 */
export const logContains = (last: EntryId, prev: EntryId, entries: ReadonlyArray<Entry>): boolean =>
  (last.index === prev.index ? prev : entries[last.index - prev.index - 1])?.term === last.term
