/**
 * The encoding of changed rows, for watches. A database keeps its recent changes in a *history*, as
 * a sequence of *chunks* with increasing keys. A *revision* is the log index of the command that
 * made a change. A *gap* marks changes that were not recorded.
 *
 * ```
 * rows = (kind u8 · the values before, unless it is an insert · those after, unless a delete)…
 * ```
 */
import { bytes, count, list, struct, text, type TypeOf, union } from "../../../layers/wire/Encoding.ts"
import { answerBytesMax, historyBytesMax } from "./Limits.ts"
import { codecOf } from "./Messages.ts"

/** The kinds of changes, by their byte. */
export const kinds = ["insert", "update", "delete"] as const

/** The rows that changed at one revision. Empty `rows` stand for a gap. */
const run = struct({ revision: count, rows: bytes })
export type Run = TypeOf<typeof run>

/**
 * Consecutive changes of one table, during which its columns stay the same. If several transactions
 * share a revision, a section without runs marks the end of one transaction.
 */
const section = struct({ table: text, columns: list(text), runs: list(run) })
export type Section = TypeOf<typeof section>

const format = 1

export const chunks = codecOf(format, list(section))

const event = union({
  Started: struct({ clusterId: text }),
  /**
   * With these sections, the watch has all changes up to the revision `reached`. They may also
   * contain changes from before the watch's first revision.
   */
  Changed: struct({ reached: count, sections: list(section) }),
  Compacted: struct({ revision: count })
})
export type WatchEvent = TypeOf<typeof event>

export const events = codecOf(format, event)

/**
 * Returns the key of the last chunk of a revision in the history. A large revision has several
 * chunks, and its earlier ones get the keys just below this one. Its first chunk can also have
 * changes of earlier revisions.
 */
export const keyOf = (revision: number): bigint => (BigInt(revision + 1) << 12n) - 1n

/** Returns the last revision whose changes are all in the chunks up to `key`. */
export const reachedBy = (key: bigint): number => Number((key + 1n) >> 12n) - 1

/** The name of a table, and the columns that it had when a change was recorded. */
export interface Shape {
  readonly table: string
  readonly columns: ReadonlyArray<string>
}

/** The changes of one command to one table, or a part of them. */
export interface Recorded {
  readonly shape: Shape
  readonly rows: Uint8Array
  /** True for an entry without rows that only marks the end of a transaction in a group. */
  readonly isEnd?: boolean
}

export const noRows = new Uint8Array()

/**
 * Collects the changes of a group of transactions that share one command. Once they exceed the size
 * of the history, further changes are recorded as gaps, without their rows.
 */
export class GroupChanges {
  readonly all: Array<Recorded> = []
  #bytes = 0

  add(transaction: ReadonlyArray<Recorded>): void {
    for (const { rows, shape } of transaction) {
      this.#bytes += rows.length
      this.all.push({ shape, rows: this.#bytes > historyBytesMax ? noRows : rows })
    }
    for (const table of new Set(transaction.map(({ shape }) => shape.table))) {
      this.all.push({ shape: { table, columns: [] }, rows: noRows, isEnd: true })
    }
  }
}

export interface Chunk {
  readonly key: bigint
  readonly previous: bigint
  readonly sections: ReadonlyArray<Section>
}

/** The changes of a transaction travel in pieces of about this size. */
const pieceBytes = 128 << 10

/**
 * `sectionBytesMax` limits one recorded change, including the names of its table and columns.
 * `totalBytesMax` limits all changes of a transaction. Larger changes would not fit into the
 * history.
 */
const sectionBytesMax = answerBytesMax - 2 * pieceBytes
const totalBytesMax = 2 * historyBytesMax

/**
 * Returns the size of a change, including the names of its table and columns. Pass 3 as
 * `bytesPerCharacter` for an upper bound, because a character takes up to three bytes.
 */
const namedSize = ({ rows, shape }: Recorded, bytesPerCharacter = 1): number =>
  rows.length + bytesPerCharacter * shape.columns.reduce((sum, name) => sum + name.length, shape.table.length)

/**
 * Replaces the changes by one gap for each table if they are too large for the history. That can
 * happen although the rows are within their limits, because each change repeats the names of its
 * table and columns.
 */
const withinLimits = (recorded: ReadonlyArray<Recorded>): ReadonlyArray<Recorded> => {
  const total = recorded.reduce((sum, one) => sum + namedSize(one), 0)
  if (total < pieceBytes) return recorded
  if (total <= totalBytesMax && recorded.every((one) => namedSize(one, 3) <= sectionBytesMax)) return recorded
  const tables = new Set(recorded.map(({ shape }) => shape.table))
  return Array.from(tables, (table) => ({ shape: { table, columns: [] }, rows: noRows }))
}

/**
 * Encodes the changes of a transaction in pieces, in the format `chunks`. The changes carry the
 * revision 0, because the real one is known only when the command is applied.
 */
export const toPieces = (recorded: ReadonlyArray<Recorded>): ReadonlyArray<Uint8Array> => {
  const pieces: Array<Array<Section>> = []
  let size = pieceBytes
  for (const { isEnd, rows, shape } of withinLimits(recorded)) {
    if (size >= pieceBytes) {
      pieces.push([])
      size = 0
    }
    pieces.at(-1)?.push({ ...shape, runs: isEnd === true ? [] : [{ revision: 0, rows }] })
    size += namedSize({ rows, shape })
  }
  return pieces.map(chunks.encode)
}
