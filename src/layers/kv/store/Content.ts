/**
 * The formats of the key-value store's snapshots.
 *
 * ```
 * content  = "tkv" · 1 · lastRevision u48 · count u48 · record1 × count                      (big-endian)
 *          | "tkv" · 2 · lastRevision u48 · count u48 · level u8 · compactedRevision u48
 *            · leases u48 · changes u48 · lease × leases · record2 × count · change × changes
 *          | "tkv" · 3 · as in format 2 up to the number of changes · length u16 · timeline · lease × leases · …
 *          | "tkv" · 4 · as in format 2 up to the number of changes · deletions + 1 u48 · length u16 · timeline
 *            · lease × leases · record2 × count · change × changes · deletion × deletions
 *          | "tkv" · 5 · as in format 4, with an owner after each lease
 * owner    = length u8 · the name of a limited token, or nothing
 * deletion = length u16 · key
 * record1  = length u16 · key · length u32 · value · revision u48 · version u48
 * record2  = length u16 · key · length u32 · stored value                                    `StoredValue.ts`
 * lease    = id u56 · ttlMs u48 · revision u48
 * change   = revision u48 · isDeleted u8 · length u16 · key · length u32 · previous stored value
 * timeline = revision u48 · previousRevision u48 · timeMs u48 · id (16 characters) · clusterId, UTF-8
 * ```
 *
 * In a record, the `length u32` counts all remaining bytes of the record. Equal stores produce
 * identical snapshots. The timeline (`Timeline.ts`) has the length 0 if none has begun.
 *
 * Servers write format 4 at every feature level, and format 5 while at least one lease has an
 * owner. Both have the keys that were deleted at `compactedRevision`. The header has their number
 * plus 1, because 0 means that they are unknown. Formats 1 to 3 are only read. Format 1 orders
 * records by the UTF-16 code units of their keys, and the others by the bytes of their keys.
 *
 * In a change, the previous value has the length 0 if the key did not exist before. The new value
 * is not written, because it is the previous value of the key's next change, or else is in the
 * key's record. The counts reveal truncated content. The storage layer detects changed bits.
 *
 * Writing and reading yield after each piece of about 64 KiB, which is a millisecond of work. So a
 * server that takes or installs a snapshot still answers heartbeats, even if the other end of the
 * stream never waits. With `Effect.yieldNow`, timers and sockets get their turn after a few pieces
 * at most.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import type { LogIndex } from "../../../domain/Entry.ts"
import { ChunkReader } from "../../../support/ChunkReader.ts"
import { reusedMemory, toBuffer } from "../../wire/Buffers.ts"
import type { Timeline } from "../full-path/Messages.ts"
import * as ByteKeys from "./ByteKeys.ts"
import type { ByteKey } from "./ChangeLog.ts"
import { pieceBytes, Pieces } from "./ContentPieces.ts"
import type { GrantsView } from "./Grants.ts"
import type { View } from "./History.ts"
import { ValueMemory } from "./memory/ValueMemory.ts"
import type { Grant } from "./Replica.ts"
import * as StoredValue from "./StoredValue.ts"

/** The first bytes of every snapshot of the store. */
export const magic = "tkv"

/** An immutable state of the store. */
export interface State {
  readonly lastRevision: LogIndex
  readonly count: number
  /**
   * The keys and values, sorted by the bytes of the keys. The iterator may reuse the same
   * array for every pair.
   */
  readonly entries: Iterable<readonly [key: ByteKey, stored: StoredValue.StoredValue]>
  readonly level: number
  readonly compactedRevision: LogIndex
  readonly compactedDeletions?: ReadonlyArray<ByteKey> | undefined
  readonly leases: GrantsView
  readonly history: View
  readonly timeline?: Timeline | undefined
}

/**
 * Writes changes from position `from` on until a piece is full, and returns the next position. This
 * loop is a function of its own because V8 runs it much faster outside of a generator.
 */
const fillPiece = (pieces: Pieces, history: View, from: number): number => {
  let position = from
  while (position < history.endPosition && !pieces.hasFull) {
    const change = history.at(position++)
    if (change === undefined) continue
    const { current, key, previous, revision } = change
    pieces.uint(revision, 6)
    pieces.uint(current === undefined ? 1 : 0, 1)
    pieces.uint(key.length, 2)
    pieces.latin1(key)
    if (previous === undefined) pieces.uint(0, 4)
    else writeStored(pieces, previous)
  }
  return position
}

function* writeChanges(pieces: Pieces, history: View): Generator<Uint8Array, void> {
  for (let position = history.firstPosition; position < history.endPosition;) {
    position = fillPiece(pieces, history, position)
    yield* pieces.takeFull()
  }
}

const writeStored = (pieces: Pieces, { at, length, page }: StoredValue.StoredValue): void => {
  pieces.uint(length, 4)
  pieces.copy(page.bytes, at, at + length)
}

const idBytes = 16
/** The bytes of a timeline before the id of its cluster. */
const timelineHeadBytes = 18 + idBytes

const writeTimeline = (pieces: Pieces, timeline: Timeline | undefined): void => {
  if (timeline === undefined) return pieces.uint(0, 2)
  const clusterId = Buffer.from(timeline.clusterId, "utf8")
  pieces.uint(timelineHeadBytes + clusterId.length, 2)
  for (const number of [timeline.revision, timeline.previousRevision, timeline.timeMs]) pieces.uint(number, 6)
  pieces.latin1(timeline.id)
  pieces.bytes(clusterId)
}

const readTimeline = (bytes: Buffer, at: number, end: number): Timeline | undefined =>
  at === end ? undefined : {
    revision: bytes.readUIntBE(at, 6),
    previousRevision: bytes.readUIntBE(at + 6, 6),
    timeMs: bytes.readUIntBE(at + 12, 6),
    id: bytes.toString("latin1", at + 18, at + timelineHeadBytes),
    clusterId: bytes.toString("utf8", at + timelineHeadBytes, end)
  }

function* piecesOf(state: State): Generator<Uint8Array, void> {
  const { compactedDeletions: deletions, compactedRevision, count, entries, history, lastRevision, leases } = state
  const pieces = new Pieces()
  pieces.latin1(magic)
  pieces.uint(leases.hasOwners ? 5 : 4, 1)
  pieces.uint(lastRevision, 6)
  pieces.uint(count, 6)
  pieces.uint(state.level, 1)
  pieces.uint(compactedRevision, 6)
  pieces.uint(leases.count, 6)
  pieces.uint(history.endPosition - history.firstPosition, 6)
  pieces.uint(deletions === undefined ? 0 : deletions.length + 1, 6)
  writeTimeline(pieces, state.timeline)
  for (const [lease, { owner = "", revision, ttlMs }] of leases.entries) {
    pieces.uint(Math.floor(lease / 2 ** 48), 1)
    pieces.uint(lease % 2 ** 48, 6)
    pieces.uint(ttlMs, 6)
    pieces.uint(revision, 6)
    if (leases.hasOwners) {
      pieces.uint(owner.length, 1)
      pieces.latin1(owner)
    }
    yield* pieces.takeFull()
  }
  for (const [key, stored] of entries) {
    pieces.uint(key.length, 2)
    pieces.latin1(key)
    writeStored(pieces, stored)
    if (pieces.hasFull) yield* pieces.takeFull()
  }
  yield* writeChanges(pieces, history)
  for (const key of deletions ?? []) {
    pieces.uint(key.length, 2)
    pieces.latin1(key)
    if (pieces.hasFull) yield* pieces.takeFull()
  }
  yield pieces.end()
}

/**
 * Returns the snapshot as a stream. It can run only once, because it consumes the iterators of
 * `state`.
 */
export const write = (state: State): Stream.Stream<Uint8Array> =>
  Stream.unfold(piecesOf(state), (pieces) =>
    Effect.map(Effect.yieldNow, () => {
      const { done, value } = pieces.next()
      return done === true ? undefined : [value, pieces] as const
    }))

/**
 * The overhead of reading one record, expressed as the number of bytes that take equally long to
 * read. The reader adds it to each record's size when it decides whether to yield.
 */
const recordCostBytes = 100

const unreadable = (problem: string): Error =>
  new Error(`the snapshot cannot be restored into the key-value store: ${problem}`)

export interface Header {
  readonly lastRevision: LogIndex
  readonly count: number
  /** The feature level of the snapshot. It is 0 for format 1, which doesn't store one. */
  readonly level: number
  readonly compactedRevision: LogIndex
  readonly leases: number
  readonly changes: number
  /** The number of keys that were deleted at `compactedRevision`, if they are known. */
  readonly deletions?: number
  readonly timeline: Timeline | undefined
}

/** Receives the records of a snapshot in the order in which they are read. */
export interface Receiver {
  /** The memory for the values. */
  readonly values?: ValueMemory
  readonly onLease?: (lease: number, grant: Grant) => void
  readonly onRecord: (key: ByteKey, stored: StoredValue.StoredValue) => void
  readonly onDeletion?: (key: ByteKey) => void
  readonly onChange?: (
    revision: LogIndex,
    isDeleted: boolean,
    key: ByteKey,
    previous: StoredValue.StoredValue | undefined
  ) => void
}

/** The size of the fixed header, by format. In formats 3 to 5, the timeline follows it. */
const headerBytes = { 1: 16, 2: 35, 3: 37, 4: 43, 5: 43 } as const
const leaseBytes = 19
/** The bytes after the value in a record of format 1. */
const revisionsBytes = 12

/** Several records of one kind. */
interface Section {
  readonly name: string
  readonly count: number
  /**
   * Reads one record and returns its size, or returns `undefined` if it has not arrived completely.
   */
  readonly read: () => number | undefined
}

class Reader {
  readonly #incoming = new ChunkReader(reusedMemory())
  readonly #receiver: Receiver
  readonly #values: ValueMemory
  #header: Header | undefined
  #sections: ReadonlyArray<Section> = []
  #section = 0
  /** The number of records that were read in this section. */
  #records = 0
  #lastKey = ""
  #lastRevision = 0
  #lastLease = 0
  #spentBytes = 0

  constructor(receiver: Receiver) {
    this.#receiver = receiver
    this.#values = receiver.values ?? new ValueMemory()
  }

  push(piece: Uint8Array): void {
    this.#incoming.push(toBuffer(piece))
  }

  /**
   * Reads the available records. Returns true if it should yield before it goes on, and false if it
   * needs more bytes.
   */
  read(): boolean {
    if (this.#header === undefined && !this.#readHeader()) return false
    for (let section = this.#current(); section !== undefined; section = this.#current()) {
      const bytes = section.read()
      if (bytes === undefined) return false
      this.#incoming.advance(bytes)
      this.#records++
      this.#spentBytes += bytes + recordCostBytes
      if (this.#spentBytes < pieceBytes) continue
      this.#spentBytes = 0
      return true
    }
    return false
  }

  /** Returns the first section that still has records to read, or `undefined` if all are read. */
  #current(): Section | undefined {
    for (;;) {
      const section = this.#sections[this.#section]
      if (section === undefined || this.#records < section.count) return section
      this.#section++
      this.#records = 0
    }
  }

  #readHeader(): boolean {
    let at = this.#incoming.at(magic.length)
    if (at === undefined) return false
    if (this.#incoming.bytes.toString("latin1", at, at + magic.length) !== magic) {
      throw unreadable("another state machine wrote it")
    }
    at = this.#incoming.at(headerBytes[1])
    if (at === undefined) return false
    const format = this.#incoming.bytes[at + magic.length]
    if (format !== 1 && format !== 2 && format !== 3 && format !== 4 && format !== 5) {
      throw unreadable(`it has format ${format}, and this version of Titan reads formats 1 to 5`)
    }
    at = this.#incoming.at(headerBytes[format])
    if (at === undefined) return false
    const length = headerBytes[format]
      + (format >= 3 ? this.#incoming.bytes.readUInt16BE(at + headerBytes[format] - 2) : 0)
    at = this.#incoming.at(length)
    if (at === undefined) return false
    const { bytes } = this.#incoming
    const u48 = (offset: number): number =>
      format === 1 && offset >= headerBytes[1] ? 0 : bytes.readUIntBE(at + offset, 6)
    this.#header = {
      lastRevision: u48(4),
      count: u48(10),
      level: format === 1 ? 0 : bytes.readUInt8(at + 16),
      compactedRevision: u48(17),
      leases: u48(23),
      changes: u48(29),
      ...(format >= 4 && u48(35) > 0 ? { deletions: u48(35) - 1 } : {}),
      timeline: readTimeline(bytes, at + headerBytes[format], at + length)
    }
    this.#incoming.advance(length)
    const { changes, count, deletions = 0, leases } = this.#header
    this.#sections = [
      { name: "lease", count: leases, read: () => this.#readLease(format === 5) },
      { name: "record", count, read: format === 1 ? this.#readRecord1 : this.#readRecord2 },
      { name: "change", count: changes, read: this.#readChange },
      { name: "deletion", count: deletions, read: this.#readDeletion }
    ]
    return true
  }

  #outOfOrder(): never {
    throw unreadable(`its ${this.#sections[this.#section]?.name} ${this.#records + 1} is out of order`)
  }

  #readLease(hasOwner: boolean): number | undefined {
    const ownerAt = hasOwner ? leaseBytes + 1 : leaseBytes
    let at = this.#incoming.at(ownerAt)
    if (at === undefined) return undefined
    const length = hasOwner ? ownerAt + this.#incoming.bytes.readUInt8(at + leaseBytes) : leaseBytes
    at = this.#incoming.at(length)
    if (at === undefined) return undefined
    const { bytes } = this.#incoming
    const lease = bytes.readUInt8(at) * 2 ** 48 + bytes.readUIntBE(at + 1, 6)
    if (lease <= this.#lastLease) this.#outOfOrder()
    this.#lastLease = lease
    const grant = { ttlMs: bytes.readUIntBE(at + 7, 6), revision: bytes.readUIntBE(at + 13, 6) }
    const owner = bytes.toString("latin1", at + ownerAt, at + length)
    this.#receiver.onLease?.(lease, owner === "" ? grant : { ...grant, owner })
    return length
  }

  /**
   * Finds the next key record or change in the incoming bytes. Returns its position, its key and
   * the bounds of the bytes after its `length u32`, or `undefined` if it has not arrived
   * completely. `headBytes` is the number of bytes before the length of the key.
   */
  #locate(headBytes: number) {
    const incoming = this.#incoming
    let at = incoming.at(headBytes + 2)
    if (at === undefined) return undefined
    const keyEnd = headBytes + 2 + incoming.bytes.readUInt16BE(at + headBytes)
    at = incoming.at(keyEnd + 4)
    if (at === undefined) return undefined
    const length = keyEnd + 4 + incoming.bytes.readUInt32BE(at + keyEnd)
    at = incoming.at(length)
    if (at === undefined) return undefined
    const { bytes } = incoming
    // `toString` copies the bytes, so the key does not keep the whole incoming buffer in memory.
    const key = bytes.toString("latin1", at + headBytes + 2, at + keyEnd)
    return { bytes, at, key, from: at + keyEnd + 4, to: at + length, length }
  }

  readonly #readRecord1 = (): number | undefined => {
    const found = this.#locate(0)
    if (found === undefined) return undefined
    const { bytes, from, key, length, to } = found
    const isInOrder = key > this.#lastKey || (ByteKeys.toText(key) ?? "") > (ByteKeys.toText(this.#lastKey) ?? "")
    if (!isInOrder) this.#outOfOrder()
    this.#lastKey = key
    const end = to - revisionsBytes
    const revision = bytes.readUIntBE(end, 6)
    const meta = { revision, version: bytes.readUIntBE(end + 6, 6), createRevision: revision, lease: 0 }
    this.#receiver.onRecord(key, this.#values.make(bytes.subarray(from, end), meta))
    return length
  }

  readonly #readRecord2 = (): number | undefined => {
    const found = this.#locate(0)
    if (found === undefined) return undefined
    const { bytes, from, key, length, to } = found
    if (key <= this.#lastKey) this.#outOfOrder()
    this.#lastKey = key
    this.#receiver.onRecord(key, this.#values.copy(bytes.subarray(from, to)))
    return length
  }

  readonly #readChange = (): number | undefined => {
    const found = this.#locate(7)
    if (found === undefined) return undefined
    const { at, bytes, from, key, length, to } = found
    const revision = bytes.readUIntBE(at, 6)
    if (revision < this.#lastRevision) this.#outOfOrder()
    this.#lastRevision = revision
    const previous = from === to ? undefined : this.#values.copy(bytes.subarray(from, to))
    this.#receiver.onChange?.(revision, bytes[at + 6] === 1, key, previous)
    return length
  }

  readonly #readDeletion = (): number | undefined => {
    let at = this.#incoming.at(2)
    if (at === undefined) return undefined
    const length = 2 + this.#incoming.bytes.readUInt16BE(at)
    at = this.#incoming.at(length)
    if (at === undefined) return undefined
    this.#receiver.onDeletion?.(this.#incoming.bytes.toString("latin1", at + 2, at + length))
    return length
  }

  /** Checks that the content is complete. */
  end(): Header {
    const section = this.#current()
    if (this.#header === undefined) throw unreadable(`it ends after ${this.#incoming.left} bytes, within its header`)
    if (section !== undefined) {
      throw unreadable(`it ends after ${section.name} ${this.#records} of ${section.count}`)
    }
    if (this.#incoming.left > 0) throw unreadable(`${this.#incoming.left} bytes follow its last record`)
    return this.#header
  }
}

/**
 * Reads a snapshot, and passes its content to `receiver`. Dies if the bytes are in none of the
 * formats.
 */
export const read = <E>(content: Stream.Stream<Uint8Array, E>, receiver: Receiver): Effect.Effect<Header, E> =>
  Effect.suspend(() => {
    const reader = new Reader(receiver)
    const readAll: Effect.Effect<void> = Effect.suspend(() =>
      reader.read() ? Effect.andThen(Effect.yieldNow, readAll) : Effect.void
    )
    return Stream.runForEach(content, (piece) => {
      reader.push(piece)
      return readAll
    }).pipe(Effect.map(() => reader.end()))
  })
