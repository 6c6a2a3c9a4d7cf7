/**
 * A record of the write-ahead log: the data that one `persist` makes durable, all or nothing.
 *
 * ```
 * record        = header · body · zeros up to a multiple of 8 bytes                     (integers are big-endian)
 * header        = mark 8 bytes · sequence u48 · parts u16 · body length u32 · CRC of body u32 · CRC of header u32
 * body          = [hard state] [configuration] [start] [block]   those whose bit is set in parts: 1, 2, 8, 4
 * hard state    = term u48 · length u16 (0xffff: no vote) · votedFor, UTF-8
 * configuration = length u32 · JSON of `ConfigurationCodec.ts`   in force where the log begins
 * start         = kind u8 (0 keeps the log, 1 resets it) · prev: term u48, index u48 · last: term u48, index u48
 * block         = what `EntryCodec.ts` made, unchanged, up to the end of the body
 * ```
 *
 * `mark` is eight random bytes. All records of a segment have the same mark, and no other segment
 * has it, so zeros, a copy of another segment, and values from clients are never mistaken for a
 * record. `sequence` numbers the records of all segments: 1, 2, 3, … A `block` holds entries. If
 * the log already has an entry at the block's first index, the log is truncated there before the
 * block is appended. A record without parts marks a clean stop: it only proves that everything
 * before it is durable.
 *
 * A `start` part moves the beginning of the log to just after `prev`, because a snapshot covers
 * everything up to there. `last` is where the log before this record ends. Kind 0 keeps the entries
 * after `prev`, and kind 1 drops the whole log. The record's own entries are appended after that. A
 * record with a `start` always has a configuration too, which replaces those of earlier records.
 *
 * ## A torn tail, and damage
 *
 * A record is written only after the record before it was synced, and nothing is written after a
 * failed write or sync. It follows that:
 *
 * **A header of record n + 1 anywhere on disk proves that record n was durable.**
 *
 * After a crash, an unsynced record can be any mixture of its own sectors and the zeros that were
 * there before. Later sectors may be there without earlier ones. If record n is expected but not
 * complete, recovery searches the rest of the segment for a valid header with the mark and a higher
 * sequence, and looks for later segments, which are created only once n is durable. There are three
 * cases:
 *
 * - A later header or segment exists. Record n was durable, so this is damage, and starting would
 *   forget acknowledged data. The server refuses to start.
 * - Nothing later exists, but the bytes are neither a mixture of the record's sectors and zeros,
 *   nor the beginning of a record that a short write has left. All of record n was written, it may
 *   have been acknowledged, and its bytes changed later. The server refuses to start (`isTorn`).
 * - Otherwise, record n is a torn tail and was never acknowledged. Recovery overwrites it with
 *   zeros and syncs before it writes anything there, so that none of its bytes can later look like
 *   a record. A crash in between leaves another torn tail.
 *
 * This method can misjudge the very last record, except after a clean stop, which appends a record
 * without parts. Damage that replaces one of the last record's sectors, or its end, with zeros
 * looks like a torn tail. So does any other damage to a record that has a sector of zeros, or whose
 * last byte is zero. The method also assumes that after a power loss, a sector has either its old
 * or its new bytes and never others, because the end of one record and the beginning of the next
 * may share a sector.
 */
import * as Schema from "effect/Schema"
import { Buffer } from "node:buffer"
import { crc32 } from "node:zlib"
import type { HardState } from "../../../domain/Command.ts"
import { type Configuration, isSame, unknown } from "../../../domain/Configuration.ts"
import type { Entry, EntryId } from "../../../domain/Entry.ts"
import { countBytes } from "../../wire/Buffers.ts"
import * as ConfigurationCodec from "../../wire/ConfigurationCodec.ts"
import * as EntryCodec from "../../wire/EntryCodec.ts"

export const markBytes = 8
const headerBytes = 28
const alignment = 8
/** The maximum size of a record's body: 1 GiB. Larger ones are neither written nor read. */
const bodyBytesMax = 0x40000000

const partHardState = 1
const partConfiguration = 2
const partBlock = 4
const partStart = 8

const startBytes = 25

const noVote = 0xffff

/** A new beginning of the log. */
export interface Start {
  readonly prev: EntryId
  /** The last entry of the log before this record. */
  readonly last: EntryId
  /** True if the entries after `prev` stay. */
  readonly keepsLog: boolean
}

/** The contents of a record. `undefined` parts and an empty `entries` change nothing. */
export interface Parts {
  readonly hardState: HardState | undefined
  readonly configuration: Configuration | undefined
  readonly start: Start | undefined
  readonly entries: ReadonlyArray<Entry>
}

/** A record that is encoded except for its mark and sequence, which depend on its segment. */
export interface Unplaced {
  readonly parts: number
  readonly hardState: HardState | undefined
  readonly votedFor: Buffer | undefined
  readonly configuration: Buffer | undefined
  readonly start: Start | undefined
  /** The encoded entries (the record's block), in consecutive pieces. */
  readonly block: ReadonlyArray<Uint8Array>
  readonly bodyBytes: number
  /** The size of the record in its segment, in bytes. */
  readonly bytes: number
}

/**
 * Encodes the parts, so that their size is known before a segment is chosen. Returns `undefined` if
 * they are too large for a record.
 */
export const make = ({ configuration, entries, hardState, start }: Parts): Unplaced | undefined => {
  const votedFor = hardState?.votedFor === undefined ? undefined : Buffer.from(hardState.votedFor)
  const json = configuration === undefined ? undefined : ConfigurationCodec.encode(configuration)
  const block = entries.length === 0 ? [] : EntryCodec.encodeInPieces(entries)
  const bodyBytes = (hardState === undefined ? 0 : 8 + (votedFor?.length ?? 0))
    + (json === undefined ? 0 : 4 + json.length)
    + (start === undefined ? 0 : startBytes)
    + countBytes(block)
  if (bodyBytes > bodyBytesMax || (votedFor?.length ?? 0) >= noVote) return undefined
  return {
    parts: (hardState === undefined ? 0 : partHardState)
      | (json === undefined ? 0 : partConfiguration)
      | (start === undefined ? 0 : partStart)
      | (block.length === 0 ? 0 : partBlock),
    hardState,
    votedFor,
    configuration: json,
    start,
    block,
    bodyBytes,
    bytes: align(headerBytes + bodyBytes)
  }
}

const align = (bytes: number): number => Math.ceil(bytes / alignment) * alignment

const encodeStart = ({ keepsLog, last, prev }: Start, bytes: Buffer, at: number): void => {
  bytes[at] = keepsLog ? 0 : 1
  bytes.writeUIntBE(prev.term, at + 1, 6)
  bytes.writeUIntBE(prev.index, at + 7, 6)
  bytes.writeUIntBE(last.term, at + 13, 6)
  bytes.writeUIntBE(last.index, at + 19, 6)
}

/** Writes the parts before the block into `bytes`, and returns where the block begins. */
const encodeParts = (record: Unplaced, bytes: Buffer): number => {
  let at = headerBytes
  if (record.hardState !== undefined) {
    bytes.writeUIntBE(record.hardState.term, at, 6)
    bytes.writeUInt16BE(record.votedFor?.length ?? noVote, at + 6)
    if (record.votedFor !== undefined) bytes.set(record.votedFor, at + 8)
    at += 8 + (record.votedFor?.length ?? 0)
  }
  if (record.configuration !== undefined) {
    bytes.writeUInt32BE(record.configuration.length, at)
    bytes.set(record.configuration, at + 4)
    at += 4 + record.configuration.length
  }
  if (record.start !== undefined) {
    encodeStart(record.start, bytes, at)
    at += startBytes
  }
  return at
}

const encodeHeader = (record: Unplaced, mark: Uint8Array, sequence: number, bodyCrc: number, bytes: Buffer): void => {
  bytes.set(mark, 0)
  bytes.writeUIntBE(sequence, 8, 6)
  bytes.writeUInt16BE(record.parts, 14)
  bytes.writeUInt32BE(record.bodyBytes, 16)
  bytes.writeUInt32BE(bodyCrc, 20)
  bytes.writeUInt32BE(crc32(bytes.subarray(0, 24)), 24)
}

/** Writes the record into the first `record.bytes` of `into`, and returns that part. */
export const encode = (record: Unplaced, mark: Uint8Array, sequence: number, into: Buffer): Buffer => {
  const bytes = into.subarray(0, record.bytes)
  let at = encodeParts(record, bytes)
  for (const piece of record.block) {
    bytes.set(piece, at)
    at += piece.length
  }
  bytes.fill(0, at)
  encodeHeader(record, mark, sequence, crc32(bytes.subarray(headerBytes, at)), bytes)
  return bytes
}

/** Returns the record in consecutive pieces. The encoded entries are not copied. */
export const encodeInPieces = (record: Unplaced, mark: Uint8Array, sequence: number): ReadonlyArray<Uint8Array> => {
  const blockBytes = countBytes(record.block)
  const head = Buffer.allocUnsafeSlow(headerBytes + record.bodyBytes - blockBytes)
  encodeParts(record, head)
  const bodyCrc = record.block.reduce((crc, piece) => crc32(piece, crc), crc32(head.subarray(headerBytes)))
  encodeHeader(record, mark, sequence, bodyCrc, head)
  const padding = Buffer.alloc(record.bytes - headerBytes - record.bodyBytes)
  return [head, ...record.block, padding]
}

/** The result of decoding at a position where a record may begin. */
export type Found =
  | { readonly _tag: "Whole"; readonly sequence: number; readonly parts: Parts; readonly end: number }
  /**
   * The CRC is correct, but the content is something that this version never writes. No crash can
   * cause this.
   */
  | { readonly _tag: "Nonsense"; readonly problem: string }
  /** There is no record, or only a part of one. */
  | { readonly _tag: "Broken"; readonly problem: string }

const broken = (problem: string): Found => ({ _tag: "Broken", problem })
const nonsense = (problem: string): Found => ({ _tag: "Nonsense", problem })

const isHeader = (segment: Buffer, at: number, mark: Uint8Array): boolean =>
  at + headerBytes <= segment.length
  && segment.subarray(at, at + markBytes).equals(mark)
  && crc32(segment.subarray(at, at + 24)) === segment.readUInt32BE(at + 24)

/**
 * Decodes the record at byte `at` of a segment. The result owns its bytes, so the segment's buffer
 * can be released.
 */
export const decode = (segment: Buffer, at: number, mark: Uint8Array): Found => {
  if (!isHeader(segment, at, mark)) return broken("no record begins here")
  const sequence = segment.readUIntBE(at + 8, 6)
  const length = segment.readUInt32BE(at + 16)
  if (length > bodyBytesMax) return nonsense(`record ${sequence} claims a body of ${length} bytes`)
  const end = at + align(headerBytes + length)
  if (end > segment.length) {
    return nonsense(`record ${sequence} claims to end at byte ${end}, after the end of its file`)
  }
  const body = segment.subarray(at + headerBytes, at + headerBytes + length)
  if (crc32(body) !== segment.readUInt32BE(at + 20)) {
    return broken(`the body of record ${sequence} does not match its CRC`)
  }
  if (segment.subarray(at + headerBytes + length, end).some((byte) => byte !== 0)) {
    return broken(`the padding of record ${sequence} is not zero`)
  }
  try {
    return { _tag: "Whole", sequence, parts: decodeBody(body, segment.readUInt16BE(at + 14)), end }
  } catch (error) {
    const isKnown = error instanceof EntryCodec.BlockError || error instanceof RangeError || Schema.isSchemaError(error)
    if (!isKnown) throw error
    return nonsense(`record ${sequence} is intact but makes no sense (${error.message})`)
  }
}

const decodeBody = (body: Buffer, parts: number): Parts => {
  let at = 0
  let hardState: HardState | undefined
  let configuration: Configuration | undefined
  let start: Start | undefined
  if (parts > (partHardState | partConfiguration | partBlock | partStart)) {
    throw new RangeError(`unknown parts ${parts}`)
  }
  if ((parts & partHardState) !== 0) {
    const length = body.readUInt16BE(6)
    const end = length === noVote ? 8 : 8 + length
    if (end > body.length) throw new RangeError("the vote is longer than the record")
    hardState = { term: body.readUIntBE(0, 6), votedFor: length === noVote ? undefined : body.toString("utf8", 8, end) }
    at = end
  }
  if ((parts & partConfiguration) !== 0) {
    const end = at + 4 + body.readUInt32BE(at)
    if (end > body.length) throw new RangeError("the configuration is longer than the record")
    configuration = decodeConfiguration(body.subarray(at + 4, end))
    at = end
  }
  if ((parts & partStart) !== 0) {
    if (configuration === undefined) throw new RangeError("it has a start without a configuration")
    start = decodeStart(body, at)
    at += startBytes
  }
  if ((parts & partBlock) === 0 && at !== body.length) {
    throw new RangeError(`${body.length - at} bytes follow its parts`)
  }
  // Copy the block, because decoded entries are views, and a view of the segment would keep all of
  // it in memory.
  const entries = (parts & partBlock) === 0 ? [] : EntryCodec.decodeEntries(Uint8Array.prototype.slice.call(body, at))
  return { hardState, configuration, start, entries }
}

/**
 * Decodes a configuration. It may be empty, because a server that waits to be added to a cluster
 * has an empty one.
 */
const decodeConfiguration = (json: Buffer): Configuration => {
  const data = ConfigurationCodec.decode(json)
  const configuration = ConfigurationCodec.fromData(data)
  if (isSame(configuration, unknown)) return configuration
  const problem = ConfigurationCodec.problem(data)
  if (problem !== undefined) throw new RangeError(`its configuration is invalid: ${problem}`)
  return configuration
}

const decodeStart = (body: Buffer, at: number): Start => {
  if (at + startBytes > body.length) throw new RangeError("the start is longer than the record")
  const kind = body.readUInt8(at)
  if (kind > 1) throw new RangeError(`unknown kind of start ${kind}`)
  return {
    keepsLog: kind === 0,
    prev: { term: body.readUIntBE(at + 1, 6), index: body.readUIntBE(at + 7, 6) },
    last: { term: body.readUIntBE(at + 13, 6), index: body.readUIntBE(at + 19, 6) }
  }
}

/** The unit that a disk writes completely or not at all, in bytes. */
const sectorBytes = 512

const isZero = (segment: Buffer, from: number, to: number): boolean =>
  !segment.subarray(from, to).some((byte) => byte !== 0)

/**
 * Returns true if all bytes of some sector between `from` and `to` are zero, so that it may not
 * have been written.
 */
const lacksSector = (segment: Buffer, from: number, to: number): boolean => {
  for (let at = from; at < to;) {
    const end = Math.min(to, (Math.floor(at / sectorBytes) + 1) * sectorBytes)
    if (isZero(segment, at, end)) return true
    at = end
  }
  return false
}

/**
 * Returns true if the invalid record at byte `at` looks like an interrupted write: some of its
 * sectors, or its end, are still zeros. `end` is the offset after the segment's last nonzero byte.
 */
export const isTorn = (segment: Buffer, at: number, end: number, mark: Uint8Array): boolean => {
  const bodyAt = at + headerBytes
  if (end < bodyAt) {
    const sectorEnd = (Math.floor(at / sectorBytes) + 1) * sectorBytes
    return end <= at || (sectorEnd < bodyAt && isZero(segment, at, sectorEnd)) ||
      segment.subarray(at, Math.min(end, at + markBytes)).equals(mark.subarray(0, end - at))
  }
  if (lacksSector(segment, at, bodyAt)) return true
  if (!isHeader(segment, at, mark)) return false
  const bodyEnd = bodyAt + segment.readUInt32BE(at + 16)
  return end < bodyEnd || (end <= at + align(bodyEnd - at) && lacksSector(segment, bodyAt, bodyEnd))
}

/**
 * Searches from offset `from` for a valid record header with a higher sequence than `sequence`.
 * Returns the header's offset, or -1.
 */
export const findLater = (segment: Buffer, from: number, mark: Uint8Array, sequence: number): number => {
  for (let at = segment.indexOf(mark, from); at !== -1; at = segment.indexOf(mark, at + 1)) {
    if (isHeader(segment, at, mark) && segment.readUIntBE(at + 8, 6) > sequence) return at
  }
  return -1
}
