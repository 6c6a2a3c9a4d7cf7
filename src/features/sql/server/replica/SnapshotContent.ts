/**
 * Writes and reads a SQL database in a Raft snapshot, from feature level 4 on. `Files.ts` has the
 * earlier format.
 *
 * The content is a sequence of *pieces*. It begins with the *state*: the ledger (the database's
 * version and page checksums), and the history of changed rows that watches read. The committed
 * pages follow, and then the *staged* pages, which belong to an unfinished transaction. A starting
 * server that can keep its SQLite file reads only the state.
 *
 * ```
 * content = format u8 · (length u32 · Piece)…     the state, then `Pages` in order, then those that are staged
 * ```
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { toBuffer } from "../../../../layers/wire/Buffers.ts"
import { bytes, count, flag, type Format, struct, type TypeOf, union } from "../../../../layers/wire/Encoding.ts"
import { Output } from "../../../../layers/wire/MessageBytes.ts"
import { Incoming } from "../../../../services/snapshot-content/ContentFrames.ts"
import { Reuse, Substitute } from "../../../../services/snapshot-content/SharedPages.ts"
import { codecOf, version } from "../../model/Messages.ts"
import { pageBytes } from "../../pages/ChangedPages.ts"
import type { Block, ChangeHistory } from "../../pages/ChangeHistory.ts"
import { PageLedger } from "../../pages/PageLedger.ts"
import type { Captured, SliceName } from "../../pages/PageVersions.ts"
import { Uint32List } from "../../pages/Uint32List.ts"
import type { Slice } from "./ReplicaFile.ts"

const format = 2

/** The format that adds `Recent` pieces. They occur only from feature level 5 on. */
const formatWithRecent = 3

/** The format that adds `CompressedChanges` pieces. They occur only from feature level 6 on. */
const formatWithCompression = 4

export const hasPages = (given: number | undefined): boolean =>
  given === format || given === formatWithRecent || given === formatWithCompression

const formatOf = (ledger: PageLedger, blocks: ReadonlyArray<Block>): number => {
  if (blocks.some(({ plainLength }) => plainLength !== undefined)) return formatWithCompression
  return ledger.recent.end === 0 ? format : formatWithRecent
}

const key: Format<bigint> = {
  write: (out, value) => {
    out.number(Number(value >> 12n))
    out.number(Number(value & 4095n))
  },
  read: (input) => (BigInt(input.number()) << 12n) + BigInt(input.number())
}

const piece = union({
  Ledger: struct(
    {
      version,
      revision: count,
      size: count,
      freePages: count,
      stamp: struct({ index: count, term: count, sum: count }),
      isShared: flag
    },
    { staged: struct({ version, index: count }) }
  ),
  /**
   * A part of one of the ledger's lists of numbers, such as the checksums. `list` is its index in
   * `listsOf`. Each number takes four bytes, in little-endian order.
   */
  Numbers: struct({ list: count, bytes }),
  StagedChanges: struct({ bytes }),
  Changes: struct({ key, previous: key, bytes }),
  /** Ends the state. */
  LastChange: struct({ key }),
  Pages: struct({ bytes }),
  /** A part of `PageLedger.recent`, the bytes to which compressed rows in the log refer. */
  Recent: struct({ bytes }),
  /**
   * `padding` fills the piece up to the size of a page, because a later snapshot can't reuse a
   * shorter piece.
   */
  CompressedChanges: struct({ key, previous: key, plainLength: count, bytes, padding: bytes })
})
type Piece = TypeOf<typeof piece>

const pieces = codecOf(format, piece)

/**
 * Encodes a piece with its length in front. It leaves room for the length before it encodes, so
 * that pages are copied only once.
 */
const framed = (one: Piece): Uint8Array => {
  const out = new Output()
  for (const byte of [0, 0, 0, 0, format]) out.byte(byte)
  piece.write(out, one)
  const frame = toBuffer(out.done())
  frame.writeUInt32BE(frame.length - 4)
  return frame
}

const listsOf = ({ checksums, staged }: PageLedger): ReadonlyArray<Uint32List> =>
  staged === undefined ? [checksums] : [checksums, staged.pages, staged.checksums]

const numbersPerPiece = 16 << 10
const recentPerPiece = 64 << 10

function* piecesOf(ledger: PageLedger): Generator<Piece> {
  const { freePages, isShared, revision, size, staged, stamp } = ledger
  yield {
    _tag: "Ledger",
    version: ledger.version,
    revision,
    size,
    freePages,
    stamp,
    isShared,
    ...(staged && { staged })
  }
  for (const [list, numbers] of listsOf(ledger).entries()) {
    for (let first = 0; first < numbers.length; first += numbersPerPiece) {
      const out = Buffer.alloc(4 * Math.min(numbersPerPiece, numbers.length - first))
      for (let at = 0; at < out.length; at += 4) out.writeUInt32LE(numbers.get(first + at / 4), at)
      yield { _tag: "Numbers", list, bytes: out }
    }
  }
  for (const one of staged?.changes ?? []) yield { _tag: "StagedChanges", bytes: one }
  const { kept } = ledger.recent
  for (let at = 0; at < kept.length; at += recentPerPiece) {
    yield { _tag: "Recent", bytes: kept.subarray(at, at + recentPerPiece) }
  }
}

const frameOfBlock = ({ key, plainLength, previous }: Block, stored: Uint8Array): Uint8Array => {
  if (plainLength === undefined) return framed({ _tag: "Changes", key, previous, bytes: stored })
  const padded = (length: number): Uint8Array =>
    framed({ _tag: "CompressedChanges", key, previous, plainLength, bytes: stored, padding: new Uint8Array(length) })
  const bare = padded(0)
  const missing = pageBytes - bare.length
  // Pad one byte less if the padding is long, because from 128 bytes on its encoded length takes a
  // second byte.
  return missing <= 0 ? bare : padded(missing > 128 ? missing - 1 : missing)
}

function* stateOf(ledger: PageLedger, blocks: ReadonlyArray<Block>, last: bigint, reuse: Reuse): Generator<Uint8Array> {
  for (const one of piecesOf(ledger)) yield framed(one)
  for (const block of blocks) {
    const standIn = reuse.standIn(block)
    const stored = standIn === undefined ? block.read() : undefined
    if (standIn !== undefined) yield standIn
    if (stored === undefined) continue
    yield reuse.named(frameOfBlock(block, stored), block)
  }
  yield framed({ _tag: "LastChange", key: last })
}

const pieceOf = Effect.fnUntraced(function*({ read, readSome }: Slice, { earlier, name }: SliceName) {
  const reuse = yield* Reuse
  const same = reuse.standIn(name)
  if (same !== undefined) return same
  if (earlier !== undefined && readSome !== undefined) {
    const similar = reuse.standIn(earlier.name)
    const positions = earlier.changed
    if (similar !== undefined) return reuse.named(similar, name, { positions, pages: yield* readSome(positions) })
  }
  return reuse.named(framed({ _tag: "Pages", bytes: yield* read }), name)
})

/**
 * Returns the pieces that contain the pages. `names` identifies the pages that the snapshot storage
 * has already, which are not read again. Without `names`, all pages are read.
 */
export const pagesOf = (slices: Stream.Stream<Slice>, names: Captured | undefined): Stream.Stream<Uint8Array> =>
  Stream.mapEffect(slices, (slice) => {
    const known = slice.isStaged ? names?.staged(slice.position) : names?.committed(slice.position)
    return pieceOf(slice, known ?? { name: {} })
  })

/**
 * Returns the content of a snapshot, with the history as it is at this call. `ledger` must not
 * change any more. `pages` is from `pagesOf`.
 */
export const write = (
  ledger: PageLedger,
  history: ChangeHistory,
  pages: Stream.Stream<Uint8Array>
): Stream.Stream<Uint8Array> => {
  const blocks = history.blocksAfter(-1n)
  const { last } = history
  const state = Effect.map(
    Reuse,
    (reuse) => Stream.fromIterable(stateOf(ledger, blocks, last, reuse), { chunkSize: 4 })
  )
  const head = Uint8Array.of(formatOf(ledger, blocks))
  return Stream.succeed(head).pipe(Stream.concat(Stream.unwrap(state)), Stream.concat(pages))
}

/**
 * Returns a frame of zeros to use in place of a damaged piece of the history. The reader can
 * recognize it, because no real piece begins with a zero.
 */
const lostFrame = (length: number): Uint8Array => {
  const frame = Buffer.alloc(length)
  frame.writeUInt32BE(length - 4)
  return frame
}

/**
 * Returns true if the ledger's essential pieces have all been read, so that the piece after `last`
 * can belong to the history of changes. The history serves only watches, so a damaged piece there
 * can be skipped.
 */
const isInHistory = (last: Piece["_tag"] | undefined, { checksums, size, staged }: PageLedger): boolean => {
  if (last === "Changes" || last === "CompressedChanges") return true
  if (last !== "Numbers") return last === "StagedChanges" || last === "Recent"
  if (staged === undefined) return checksums.length > size
  return staged.pages.length > 0 && staged.checksums.length === staged.pages.length
}

const take = (
  ledger: PageLedger,
  history: ChangeHistory | undefined,
  one: Exclude<Piece, { readonly _tag: "Pages" }>
): void => {
  switch (one._tag) {
    case "Ledger": {
      const { _tag, staged, ...rest } = one
      const parts = staged && { ...staged, pages: new Uint32List(), checksums: new Uint32List(), changes: [] }
      Object.assign(ledger, rest, { checksums: new Uint32List(), staged: parts })
      return history?.clear(0n)
    }
    case "Numbers": {
      const numbers = listsOf(ledger)[one.list]
      const stored = Buffer.from(one.bytes)
      for (let at = 0; at < stored.length; at += 4) numbers?.push(stored.readUInt32LE(at))
      return
    }
    case "StagedChanges":
      return void ledger.staged?.changes.push(new Uint8Array(one.bytes))
    case "Recent":
      return ledger.recent.add(one.bytes)
    case "Changes":
      return history?.addBlock({ key: one.key, previous: one.previous }, one.bytes)
    case "CompressedChanges":
      return history?.addBlock({ key: one.key, previous: one.previous, plainLength: one.plainLength }, one.bytes)
    case "LastChange":
      if (history?.last !== one.key) history?.clear(one.key)
  }
}

/**
 * Reads a snapshot's state, and its pages too if `onPages` is given. It skips damaged pieces of the
 * history. Watches notice the gap, because each block names its predecessor, and packed changes
 * have a checksum.
 */
const readInto = <E>(
  content: Stream.Stream<Uint8Array, E>,
  ledger: PageLedger,
  history: ChangeHistory | undefined,
  onPages?: (pages: Uint8Array) => Effect.Effect<void>
): Effect.Effect<void, E> =>
  Effect.scoped(Effect.gen(function*() {
    const incoming = new Incoming<E>(yield* Stream.toPull(content))
    // Skip the byte with the number of the format.
    yield* incoming.take(1)
    let last: Piece["_tag"] | undefined
    for (;;) {
      const substitute = isInHistory(last, ledger) ? lostFrame : undefined
      if ((yield* Effect.provideService(incoming.peek(1), Substitute, substitute)).length === 0) return
      const frame = yield* incoming.frame
      if (frame[0] === 0 && substitute !== undefined) {
        // Skip a damaged piece. It may have held changes of the unfinished transaction, so add an
        // empty piece, which marks that transaction's changes as incomplete.
        ledger.staged?.changes.push(new Uint8Array())
        continue
      }
      // A copy, because the frame may be the storage's own memory.
      const one = pieces.decode(Buffer.from(frame))
      last = one._tag
      if (one._tag === "Pages") yield* onPages?.(one.bytes) ?? Effect.void
      else take(ledger, history, one)
      if (last === "LastChange" && onPages === undefined) return
    }
  }))

/** Reads the state into `history` and the ledger that it returns, and leaves the pages unread. */
export const readState = <E>(
  content: Stream.Stream<Uint8Array, E>,
  history: ChangeHistory
): Effect.Effect<PageLedger, E> => {
  const ledger = new PageLedger()
  return Effect.as(readInto(content, ledger, history), ledger)
}

/** Reads the state into `ledger`, and then passes the pages to `onPages`. */
export const readAll = <E>(
  content: Stream.Stream<Uint8Array, E>,
  ledger: PageLedger,
  onPages: (pages: Uint8Array) => Effect.Effect<void>
): Effect.Effect<void, E> => readInto(content, ledger, undefined, onPages)

/**
 * Looks at the first byte of `content`, which is the number of its format. Then calls `read` with
 * that number and the whole content, including that byte.
 */
export const byFormat = <E>(
  content: Stream.Stream<Uint8Array, E>,
  read: (format: number | undefined, content: Stream.Stream<Uint8Array, E>) => Effect.Effect<void, E>
): Effect.Effect<void, E> =>
  Effect.scoped(Effect.gen(function*() {
    const incoming = new Incoming<E>(yield* Stream.toPull(content))
    const [found] = yield* incoming.peek(1)
    if (found === undefined) throw new Error("a database of the snapshot is empty")
    yield* read(found, incoming.rest)
  }))
