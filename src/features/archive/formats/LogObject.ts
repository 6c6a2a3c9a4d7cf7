/**
 * The format of committed entries in an archive.
 *
 * ```
 * object = magic "TITANARC" · version u8 · count u32 · mark × count · (length u32 · block)… · CRC u32 of all other bytes
 * mark   = index u48 · timeMs u48 · isLate u8                                               (big-endian)
 * ```
 *
 * A block is a batch of entries, encoded as in the Raft log (`wire/EntryCodec.ts`). A mark records
 * the wall-clock time by which a range of entries was written (`uploading/Marks.ts`).
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { crc32 } from "node:zlib"
import type { Entry, LogIndex } from "../../../domain/Entry.ts"
import * as EntryCodec from "../../../layers/wire/EntryCodec.ts"
import { messageOf } from "../../../support/Properties.ts"
import { type Archive, ArchiveError } from "../Archive.ts"
import * as Objects from "../Objects.ts"
import * as ObjectNames from "./ObjectNames.ts"
import * as Proof from "./Proof.ts"

/** The entries after the previous mark, up to `index`, were written by `timeMs`. */
export interface Mark {
  readonly index: LogIndex
  readonly timeMs: number
  /**
   * True if the entries may be much older than `timeMs`, because their leader recorded no times.
   */
  readonly isLate?: true
}

export interface Content {
  /**
   * Ordered by index. The last mark is that of the last entry. The times need not ascend, because a
   * clock may have jumped.
   */
  readonly marks: ReadonlyArray<Mark>
  /** Contiguous entries, in batches that are not empty. */
  readonly batches: ReadonlyArray<ReadonlyArray<Entry>>
  /**
   * The running hash of all entries before the first one (`Proof.ts`). It is stored in the object's
   * name.
   */
  readonly start?: Pick<Proof.Point, "chain" | "hash"> | undefined
}

const endingBy = (mark: Mark, last: LogIndex): Mark => ({ ...mark, index: Math.min(mark.index, last) })

/** Leaves out the entries after `last`. */
export const upTo = ({ batches, marks, start }: Content, last: LogIndex): Content => ({
  start,
  marks: marks.filter((_, i) => (marks[i - 1]?.index ?? 0) < last)
    .map((mark) => endingBy(mark, last)),
  batches: batches.map((batch) => batch.filter(({ index }) => index <= last)).filter(({ length }) => length > 0)
})

const magic = "TITANARC"
const version = 1
const headBytes = 13
const markBytes = 13
const crcBytes = 4

const u32 = (value: number): Buffer => {
  const bytes = Buffer.alloc(4)
  bytes.writeUInt32BE(value)
  return bytes
}

const encodeHead = (marks: ReadonlyArray<Mark>): Buffer => {
  const head = Buffer.alloc(headBytes + markBytes * marks.length)
  head.write(magic, "latin1")
  head.writeUInt8(version, 8)
  head.writeUInt32BE(marks.length, 9)
  for (const [i, { index, isLate, timeMs }] of marks.entries()) {
    head.writeUIntBE(index, headBytes + markBytes * i, 6)
    head.writeUIntBE(timeMs, headBytes + markBytes * i + 6, 6)
    head.writeUInt8(isLate ? 1 : 0, headBytes + markBytes * i + 12)
  }
  return head
}

const describe = ({ batches, marks, start }: Content, merges: number): ObjectNames.LogDescription => {
  const first = batches[0]?.[0]
  const last = batches.at(-1)?.at(-1)
  if (first === undefined || last === undefined || marks.at(-1)?.index !== last.index) {
    throw new RangeError("a log in the archive needs entries, and a mark for the last one")
  }
  return {
    first: first.index,
    last: last.index,
    earliestMs: marks.reduce((lowest, { timeMs }) => Math.min(lowest, timeMs), Infinity),
    latestMs: marks.reduce((highest, { timeMs }) => Math.max(highest, timeMs), 0),
    merges,
    lastCrc: Proof.crcOf(last),
    ...(start &&
      { proof: { chain: start.chain, before: start.hash, after: Proof.add(start.hash, Proof.sum(batches)) } })
  }
}

/**
 * Stores the entries as one object. Yields between batches, so that encoding doesn't block the
 * server.
 */
export const put = Effect.fnUntraced(function*(
  archive: Archive["Service"],
  history: string,
  content: Content,
  merges = 0
): Effect.fn.Return<ObjectNames.LogPart, ArchiveError> {
  const description = describe(content, merges)
  const pieces: Array<Uint8Array> = []
  let crc = 0
  let sizeBytes = 0
  const add = (piece: Uint8Array): void => {
    pieces.push(piece)
    crc = crc32(piece, crc)
    sizeBytes += piece.length
  }
  add(encodeHead(content.marks))
  for (const batch of content.batches) {
    const block = EntryCodec.encodeInPieces(batch)
    add(u32(block.reduce((sum, { length }) => sum + length, 0)))
    block.forEach(add)
    yield* Effect.yieldNow
  }
  add(u32(crc))
  const name = ObjectNames.ofLog(history, description)
  yield* archive.put(name, sizeBytes, Stream.fromIterable(pieces))
  return { ...description, name, sizeBytes }
})

/** Decodes a log object. Returns a description of the problem if the bytes are invalid. */
const decode = (bytes: Buffer, proof: Proof.Proof | undefined): Content | string => {
  const end = bytes.length - crcBytes
  if (end < headBytes || bytes.toString("latin1", 0, 8) !== magic) return "it does not begin like a log"
  if (bytes.readUInt32BE(end) !== crc32(bytes.subarray(0, end))) return "its bytes do not match the CRC at its end"
  if (bytes[8] !== version) return `it has format ${bytes[8]}, so use the version of Titan that wrote it`
  const marks: Array<Mark> = []
  let at = headBytes
  for (let left = bytes.readUInt32BE(9); left > 0; left--, at += markBytes) {
    const mark = { index: bytes.readUIntBE(at, 6), timeMs: bytes.readUIntBE(at + 6, 6) }
    marks.push(bytes[at + 12] === 1 ? { ...mark, isLate: true } : mark)
  }
  const batches: Array<ReadonlyArray<Entry>> = []
  while (at < end) {
    const blockEnd = at + 4 + bytes.readUInt32BE(at)
    batches.push(EntryCodec.decodeEntries(bytes.subarray(at + 4, blockEnd)))
    at = blockEnd
  }
  return { marks, batches, ...(proof && { start: { chain: proof.chain, hash: proof.before } }) }
}

const matches = (content: Content, part: ObjectNames.LogPart): boolean =>
  part.name.endsWith(ObjectNames.ofLog("", describe(content, part.merges)))

/** Reads an object, and verifies it against its checksum and its name. */
export const get = Effect.fnUntraced(function*(
  archive: Archive["Service"],
  part: ObjectNames.LogPart
): Effect.fn.Return<Content, ArchiveError> {
  const bytes = Buffer.concat(yield* Stream.runCollect(archive.get(part.name)))
  const damaged = (problem: string): ArchiveError =>
    new ArchiveError({ reason: "Damaged", message: `${Objects.locate(archive, part.name)} is damaged: ${problem}` })
  const content = yield* Effect.try({
    try: () => {
      const decoded = decode(bytes, part.proof)
      return typeof decoded === "string" || matches(decoded, part) ? decoded : "its entries do not match its name"
    },
    catch: (error) => damaged(messageOf(error))
  })
  return typeof content === "string" ? yield* damaged(content) : content
})
