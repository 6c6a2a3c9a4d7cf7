/**
 * A segment: one file of the write-ahead log, `<sequence of its first record, 15 digits>.wal`.
 *
 * ```
 * segment = header, 4096 bytes · records · zeros up to its size                         (integers are big-endian)
 * header  = magic "TITANWAL" · version u32 · CRC u32 of the header's other bytes, up to the closing
 *         · size of the file u48 · first sequence u48 · mark 8 bytes
 *         · length u16, cluster id · length u16, node id · length u16, disk id (UTF-8) · zeros
 *         · closing, the last 512 bytes
 * closing = zeros, or: mark 8 bytes · first sequence of the next segment u48 · CRC u32 of the closing's other bytes · zeros
 * ```
 *
 * Segments have version 3 until an entry raises the cluster's feature level, and version 4 from
 * then on. Releases of Titan without feature levels then refuse the directory instead of misreading
 * it. The version of a segment changes in place, before that entry is written (`allowLevels`).
 * Nothing else differs between the two versions.
 *
 * Version 5 is version 4 with another field in the header's last 6 bytes before the closing: the
 * index, u48, to which the log must skip ahead after `titan recover` has made a new cluster from it
 * (`LostQuorum.ts`). Older releases must refuse this version, because they would continue the log
 * at indices that the lost servers may have used. Only the last segment's field is used, and only
 * while the log still begins before that index. Segments that are created after the log has skipped
 * ahead to that index have version 4 again.
 *
 * Version 6 is like version 5, but its entries may open client sessions that have an owner (the
 * token that opened them). The field that version 5 adds is 0 unless the log still has to skip
 * ahead after a recovery. The version changes in place before the first such entry. Later segments
 * keep it.
 *
 * Version 2 is the same as 3, but without a closing: the CRC covers the zeros in its place. Version
 * 2 segments can be read and written to, but are never closed.
 *
 * The disk id is created with the first segment of a directory, and copied into all later ones. A
 * server that finds another disk id under a peer's name knows that the peer has lost its first
 * directory.
 *
 * The file is filled with zeros to its full size before it gets a record. Later writes then change
 * no metadata, which halves the cost of a sync. Magic, version and CRC are at the same offsets in
 * every version, so that an unknown version can be told from damage.
 *
 * The first record of each segment repeats the hard state, the configuration and the start of the
 * log, and names the last entry before it. A segment therefore needs the earlier ones only for
 * their entries. Once a snapshot covers all entries of a segment, the whole file is deleted: the
 * oldest first, each deletion durable before the next one, and only after the first record of the
 * next segment is durable. So the first remaining segment need not be the first one ever created.
 * Its first record says where the earlier log ended, and with that recovery checks that nothing in
 * the deleted segments is needed.
 *
 * A segment is created in these steps: write a file `<n>.tmp` full of zeros and sync it; when it is
 * needed, write its header and sync; rename it and sync the directory; *close* the segment before
 * it (write that segment's closing) and sync; write records. A crash can therefore leave:
 *
 * - a `.tmp` file with any contents, which is never used, and which the next start deletes;
 * - a `.wal` file with a complete header and at most one unsynced record, which `Record.ts`
 *   describes;
 * - before a `.wal` file without records, a segment that is not closed, or not completely. The next
 *   start closes it before it writes anything else.
 *
 * Any other header, and a file size that differs from the header, is damage. And **a closed segment
 * always has a next one**: if that is missing, somebody deleted it, with its acknowledged data. The
 * closing is part of the header and so already has its place on disk. Writing it doesn't enlarge
 * the file, and takes no room from records.
 */
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import { randomBytes } from "node:crypto"
import * as Path from "node:path"
import { crc32 } from "node:zlib"
import type { LogIndex } from "../../../domain/Entry.ts"
import { type Identity, StorageError } from "../../../services/Storage.ts"
import { headerChecksum } from "../HeaderChecksum.ts"
import type { WhileFull } from "./DiskSpace.ts"
import * as File from "./File.ts"
import { markBytes } from "./Record.ts"

export const headerBytes = 4096
const magic = "TITANWAL"
const version = 3
const versionWithLevels = 4
const versionWithMove = 5
const versionWithOwners = 6
const versionWithoutClosing = 2
/**
 * The offset of the *closing*: the part of the header that says that a next segment exists. It has
 * its own sector, so that it is written completely or not at all, and not together with anything
 * else.
 */
export const closingAt = headerBytes - 512
const movesToAt = closingAt - 6
/**
 * The maximum size of a segment file, 1.5 GiB. It limits the memory that is allocated to read one.
 */
export const sizeBytesMax = 0x60000000
const nameBytesMax = 1024
const fillBytes = 1 << 20

/** The contents of a segment's header. */
export interface Header {
  readonly identity: Identity
  readonly firstSequence: number
  readonly sizeBytes: number
  readonly mark: Buffer
  /** True if the header has room for a closing (see `closingAt`), as in all versions after 2. */
  readonly isClosable: boolean
  /** True from version 4 on, whose entries may raise the feature level. */
  readonly hasLevels: boolean
  /** True in version 6, whose entries may open sessions that have owners. */
  readonly hasOwners: boolean
  /**
   * The first index of a recovered cluster, to which the log must skip ahead (`Recovered.movesTo`).
   * It is 0 before version 5.
   */
  readonly movesTo: LogIndex
}

/** A segment that is open for writing. */
export interface Segment {
  readonly path: string
  readonly fd: File.SynchronousFd
  readonly header: Header
}

/** A file full of zeros that will become a segment. */
export interface Blank {
  readonly path: string
  readonly fd: File.SynchronousFd
  readonly sizeBytes: number
}

/**
 * The subdirectory in which `Restore.ts` prepares its files. If it exists and the directory has no
 * segment, a restore is unfinished.
 */
export const restoringName = "restoring"

export const isSegmentName = (name: string): boolean => /^\d{15}\.wal$/.test(name)
const isBlankName = (name: string): boolean => /^\d+\.tmp$/.test(name)

const segmentPath = (directory: string, firstSequence: number): string =>
  Path.join(directory, `${String(firstSequence).padStart(15, "0")}.wal`)

/**
 * Lists the segments in a directory, oldest first, and the blanks: `.tmp` files that were prepared
 * to become segments, but not used.
 */
export const list = (directory: string) =>
  Effect.map(File.list(directory), (names) => ({
    segments: names.filter(isSegmentName).map((name) => Path.join(directory, name)),
    blanks: names.filter(isBlankName).map((name) => Path.join(directory, name))
  }))

const damaged = (path: string, problem: string): StorageError => corrupt(path, 0, problem)

/** The error for data that was durable, but has been damaged since. */
export const corrupt = (path: string, at: number, problem: string): StorageError =>
  new StorageError({
    reason: "Corrupt",
    path,
    problem,
    message: `${path} is damaged at byte ${at}: ${problem}. ${advice}`
  })

/** The error for a closed segment, at `path`, whose next segment is missing. */
export const missingAfter = (path: string, next: number): StorageError => {
  const missing = segmentPath(Path.dirname(path), next)
  return new StorageError({
    reason: "Corrupt",
    path: missing,
    message: `${missing} is missing: ${path} says that it follows, and its data may have been acknowledged. ${advice}`
  })
}

const advice = "Nothing was changed. Starting with only a part of the log could lose acknowledged data. "
  + "If you have a copy of this directory that is not older than the server's last stop, "
  + "restore it; otherwise leave this server stopped, and never start it under its id with an empty directory: "
  + "a majority of the other servers continues without it"

const encodeHeader = (
  { firstSequence, hasLevels, hasOwners, identity, mark, movesTo, sizeBytes }: Omit<Header, "isClosable">
): Buffer => {
  const bytes = Buffer.alloc(headerBytes)
  bytes.write(magic, 0, "latin1")
  const withoutOwners = movesTo > 0 ? versionWithMove : hasLevels ? versionWithLevels : version
  bytes.writeUInt32BE(hasOwners ? versionWithOwners : withoutOwners, 8)
  bytes.writeUIntBE(sizeBytes, 16, 6)
  bytes.writeUIntBE(firstSequence, 22, 6)
  mark.copy(bytes, 28)
  let at = 28 + markBytes
  for (const name of [identity.clusterId, identity.nodeId, identity.diskId]) {
    const length = bytes.write(name, at + 2, "utf8")
    bytes.writeUInt16BE(length, at)
    at += 2 + length
  }
  bytes.writeUIntBE(movesTo, movesToAt, 6)
  bytes.writeUInt32BE(headerChecksum(bytes, closingAt), 12)
  return bytes
}

/** Returns why these ids don't fit into a header, or `undefined` if they do. */
export const identityProblem = ({ clusterId, nodeId }: Omit<Identity, "diskId">): string | undefined =>
  [clusterId, nodeId].every((name) => name.length > 0 && Buffer.byteLength(name) <= nameBytesMax)
    ? undefined
    : `cluster id and node id must have 1 to ${nameBytesMax} bytes`

/** Decodes the three ids after the mark. Returns `undefined` if they exceed the header. */
const decodeIdentity = (bytes: Buffer): Identity | undefined => {
  const names: Array<string> = []
  for (let at = 28 + markBytes; names.length < 3;) {
    const end = at + 2 + (at + 2 <= closingAt ? bytes.readUInt16BE(at) : closingAt)
    if (end > closingAt) return undefined
    names.push(bytes.toString("utf8", at + 2, end))
    at = end
  }
  const [clusterId = "", nodeId = "", diskId = ""] = names
  return { clusterId, nodeId, diskId }
}

export const decodeHeader = Effect.fnUntraced(function*(path: string, bytes: Buffer, sizeBytes: number) {
  if (bytes.length < headerBytes) return yield* damaged(path, `its ${bytes.length} bytes are too few for a header`)
  if (bytes.toString("latin1", 0, 8) !== magic) return yield* damaged(path, "it does not begin like a segment")
  const found = bytes.readUInt32BE(8)
  // The bytes that the CRC covers depend on the version. For an unknown version, try both ranges.
  const isClosable = found >= version && found <= versionWithOwners
  const ends = found === versionWithoutClosing
    ? [headerBytes]
    : isClosable
    ? [closingAt]
    : [closingAt, headerBytes]
  if (!ends.some((end) => bytes.readUInt32BE(12) === headerChecksum(bytes, end))) {
    return yield* damaged(path, "the header does not match its CRC")
  }
  if (!isClosable && found !== versionWithoutClosing) {
    const problem =
      `${path} has format version ${found}; this program reads versions ${versionWithoutClosing} to ${versionWithOwners}`
    return yield* new StorageError({
      reason: "Unsupported",
      path,
      problem,
      message:
        `${problem}. Nothing was changed. Start this server with a program that reads that version, such as the one that wrote it`
    })
  }
  const stated = bytes.readUIntBE(16, 6)
  if (stated !== sizeBytes) return yield* damaged(path, `it has ${sizeBytes} bytes and was made with ${stated}`)
  if (stated > sizeBytesMax) return yield* damaged(path, `its ${sizeBytes} bytes are more than a segment may have`)
  const firstSequence = bytes.readUIntBE(22, 6)
  if (path !== segmentPath(Path.dirname(path), firstSequence)) {
    return yield* damaged(path, `its first record is number ${firstSequence}, which does not match its name`)
  }
  const identity = decodeIdentity(bytes)
  if (identity === undefined) return yield* damaged(path, "the ids in its header are too long")
  const mark = Buffer.from(bytes.subarray(28, 28 + markBytes))
  const hasLevels = found >= versionWithLevels
  const hasOwners = found >= versionWithOwners
  const movesTo = found >= versionWithMove ? bytes.readUIntBE(movesToAt, 6) : 0
  return { identity, firstSequence, sizeBytes, mark, isClosable, hasLevels, hasOwners, movesTo } satisfies Header
})

/** Reads and checks the header of the segment at `path`. */
export const readHeader = (path: string): Effect.Effect<Header, StorageError> =>
  Effect.acquireUseRelease(
    File.open(path, "r"),
    (fd) =>
      Effect.flatMap(
        File.read(fd, path, headerBytes),
        (bytes) => Effect.flatMap(File.fileSize(fd, path), (size) => decodeHeader(path, bytes, size))
      ),
    File.close
  )

/** Reads all bytes of a segment with a valid header. */
export const readAll = (path: string, header: Header): Effect.Effect<Buffer, StorageError> =>
  Effect.acquireUseRelease(File.open(path, "r"), (fd) => File.read(fd, path, header.sizeBytes), File.close)

/** Deletes a blank that will not be used. */
export const discard = (blank: Blank): Effect.Effect<void> =>
  Effect.andThen(
    File.close(blank.fd),
    Effect.catch(
      File.unlink(blank.path),
      (error) => Effect.logDebug(`could not delete an unused blank segment: ${error.message}`)
    )
  )

/**
 * Creates the file `<name>.tmp` and fills it with zeros, in small pieces so that other I/O is not
 * delayed, and syncs it. `name` is a number.
 */
export const makeBlank = (directory: string, name: number, sizeBytes: number): Effect.Effect<Blank, StorageError> => {
  const path = Path.join(directory, `${name}.tmp`)
  return Effect.acquireUseRelease(
    Effect.map(File.openSynchronous(path, "new"), (fd): Blank => ({ path, fd, sizeBytes })),
    Effect.fnUntraced(function*(blank) {
      const zeros = Buffer.alloc(Math.min(fillBytes, sizeBytes))
      for (let at = 0; at < sizeBytes; at += zeros.length) {
        yield* File.writeDurably(blank.fd, path, zeros.subarray(0, Math.min(zeros.length, sizeBytes - at)), at)
      }
      yield* File.sync(blank.fd, path)
      return blank
    }),
    (blank, exit) => exit._tag === "Success" ? Effect.void : discard(blank)
  )
}

/**
 * Turns a blank into the segment that starts with record `firstSequence`. Returns once it is
 * durable under its name.
 */
export const open = Effect.fnUntraced(function*(
  blank: Blank,
  { firstSequence, hasLevels = false, hasOwners = false, identity, movesTo = 0 }: {
    readonly identity: Identity
    readonly firstSequence: number
    readonly hasLevels?: boolean
    readonly hasOwners?: boolean
    readonly movesTo?: LogIndex
  },
  /** Handles a full disk. By default, the operation fails. */
  whileFull: WhileFull = (attempt) => attempt
) {
  const directory = Path.dirname(blank.path)
  const path = segmentPath(directory, firstSequence)
  const header: Header = {
    identity,
    firstSequence,
    sizeBytes: blank.sizeBytes,
    mark: randomBytes(markBytes),
    isClosable: true,
    hasLevels,
    hasOwners,
    movesTo
  }
  yield* whileFull(File.writeDurably(blank.fd, blank.path, encodeHeader(header), 0))
  yield* whileFull(File.rename(blank.path, path))
  yield* File.syncDirectory(directory)
  return { path, fd: blank.fd, header } satisfies Segment
})

/**
 * The number of bytes at the start of a header that are rewritten when its version changes. They
 * lie in one sector.
 */
export const versionEnd = 16

/**
 * Gives a segment version 4, durably. Call this before an entry that raises the feature level is
 * written to it. With `hasOwners`, the version becomes 6.
 */
export const allowLevels = (
  { fd, header, path }: Segment,
  hasOwners: boolean
): Effect.Effect<Segment, StorageError> => {
  const next: Header = { ...header, isClosable: true, hasLevels: true, hasOwners }
  return Effect.as(
    File.writeDurably(fd, path, encodeHeader(next).subarray(0, versionEnd), 0),
    { path, fd, header: next }
  )
}

/**
 * Records durably in the log's last segment that the log must skip ahead to `movesTo`, which gives
 * the segment version 5. Call this only while the log is not open and its directory is still being
 * prepared, because a crash during this write can damage the header.
 */
export const awaitMove = (path: string, header: Header, movesTo: LogIndex): Effect.Effect<void, StorageError> =>
  Effect.acquireUseRelease(
    File.openSynchronous(path, "existing"),
    (fd) => File.writeDurably(fd, path, encodeHeader({ ...header, movesTo }).subarray(0, closingAt), 0),
    File.close
  )

const encodeClosing = (mark: Buffer, next: number): Buffer => {
  const bytes = Buffer.alloc(markBytes + 10)
  mark.copy(bytes)
  bytes.writeUIntBE(next, markBytes, 6)
  bytes.writeUInt32BE(crc32(bytes.subarray(0, markBytes + 6)), markBytes + 6)
  return bytes
}

/**
 * Marks a segment, durably, as followed by the one that begins with record `next`. Call this only
 * once the next segment is durable under its name, and before anything is written to it.
 */
export const close = ({ fd, header, path }: Segment, next: number): Effect.Effect<void, StorageError> =>
  header.isClosable ? File.writeDurably(fd, path, encodeClosing(header.mark, next), closingAt) : Effect.void

/**
 * The state of a segment's closing (see `closingAt`). "Torn" means that it was only partly written.
 */
export type Closing = "None" | "Whole" | "Torn"

/** Checks whether a segment, given all its bytes, has a closing that names `next`. */
export const readClosing = Effect.fnUntraced(function*(path: string, { mark }: Header, bytes: Buffer, next: number) {
  const found = bytes.subarray(closingAt, headerBytes)
  const whole = Buffer.alloc(found.length)
  encodeClosing(mark, next).copy(whole)
  if (found.equals(whole)) return "Whole" satisfies Closing
  const end = found.findLastIndex((byte) => byte !== 0) + 1
  if (end === 0) return "None" satisfies Closing
  if (found.subarray(0, end).equals(whole.subarray(0, end))) return "Torn" satisfies Closing
  return yield* corrupt(
    path,
    closingAt,
    `it does not name the file that begins with record ${next} as the next one`
  )
})

/** The error for a segment that is not closed although the next one has records. */
export const notClosed = (path: string): StorageError =>
  corrupt(path, closingAt, "it does not name a next file, but the next file has records")

/** Returns the smallest size of a segment, in bytes, that holds a record of `recordBytes`. */
export const sizeFor = (recordBytes: number): number => headerBytes + recordBytes
