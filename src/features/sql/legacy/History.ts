/**
 * Stores the recent changes of rows, which watches read, in a table of the database itself. So they
 * survive restarts and are part of snapshots. All servers have the same changes, but may split them
 * into different chunks.
 */
import { ownPrefix } from "../engine/Authorizer.ts"
import type { Connection } from "../engine/Connection.ts"
import { type Chunk, chunks, keyOf, type Recorded, type Run, type Section } from "../model/Changes.ts"
import { historyBytesMax } from "../model/Limits.ts"
import { unlimited } from "./Settings.ts"

/**
 * The table of the history, with one row for each chunk of changes. Its column `previous` is the
 * key of the chunk before, and `total` is the size of all chunks up to this one.
 */
const table = `${ownPrefix}_history`

/** A chunk is closed, and the next one begins, once it has this many bytes. */
const chunkBytes = 128 << 10

/**
 * The estimated overhead in bytes of a row of the table, and of a run (the changes of one command
 * to one table).
 */
const rowBytes = 32
const runBytes = 10

/**
 * A trim shrinks the table to about this many bytes below `historyBytesMax`, so that the next trim
 * isn't due at once.
 */
const trimBytes = 64 << 10

/** Returns the chunks after `key`, until they have `bytesMin` bytes, and their size. */
export const chunksAfter = (connection: Connection, key: bigint, bytesMin: number): readonly [Array<Chunk>, number] => {
  const select = connection.own(`select key, previous, chunk from ${table} where key > ? order by key`)
  select.setReadBigInts(true)
  const found: Array<Chunk> = []
  let bytes = 0
  for (const row of select.iterate(key)) {
    const chunk = row["chunk"] as Uint8Array
    found.push({ key: row["key"] as bigint, previous: row["previous"] as bigint, sections: chunks.decode(chunk) })
    // Add a fixed cost to the size, because reading a row takes time, however small it is.
    if ((bytes += 8 * rowBytes + chunk.length) >= bytesMin) break
  }
  return [found, bytes]
}

interface End {
  readonly key: bigint
  readonly total: number
  /** The `total` of the last chunk that was deleted. */
  readonly trimmed: number
}

export class History {
  readonly #connection: Connection
  #committed: End
  #end: End
  /** The sections of the chunk that is being filled. `#latest` has each table's last section. */
  #sections: Array<Section> = []
  readonly #latest = new Map<string, Section & { readonly runs: Array<Run> }>()
  #bytes = 0

  constructor(connection: Connection) {
    this.#connection = connection
    connection.database.exec(
      `create table if not exists ${table} (key integer primary key, previous integer not null, total integer not null, chunk blob not null)`
    )
    const select = connection.own(`select key, total from ${table} order by key desc limit 1`)
    select.setReadBigInts(true)
    const { key = 0n, total = 0 } = select.get() ?? {}
    this.#committed = this.#end = { key: key as bigint, total: Number(total), trimmed: this.#trimmed() }
  }

  /** The size of the table. */
  get bytes(): number {
    return this.#committed.total - this.#committed.trimmed
  }

  #trimmed(): number {
    const first = `select total - length(chunk) - ${rowBytes} as total from ${table} order by key limit 1`
    return Number(this.#connection.own(first).get()?.["total"] ?? 0)
  }

  /** Called at the beginning of a transaction. Forgets the changes of one that was rolled back. */
  begin(): void {
    this.#end = this.#committed
    this.#take()
  }

  #take(): ReadonlyArray<Section> {
    const sections = this.#sections
    this.#sections = []
    this.#latest.clear()
    this.#bytes = 0
    return sections
  }

  /** Adds the changes of a command that has succeeded. */
  add(revision: number, recorded: ReadonlyArray<Recorded>): void {
    const full: Array<ReadonlyArray<Section>> = []
    for (const { rows, shape } of recorded) {
      if (this.#bytes >= chunkBytes) full.push(this.#take())
      let section = this.#latest.get(shape.table)
      if (section?.columns !== shape.columns) {
        section = { table: shape.table, columns: shape.columns, runs: [] }
        this.#latest.set(shape.table, section)
        this.#sections.push(section)
        this.#bytes += shape.columns.reduce((sum, name) => sum + 1 + name.length, shape.table.length)
      }
      section.runs.push({ revision, rows })
      this.#bytes += runBytes + rows.length
    }
    if (full.length === 0 && this.#bytes < chunkBytes) return
    for (const [i, sections] of full.entries()) this.#write(keyOf(revision) - BigInt(full.length - i), sections)
    this.flush(revision)
  }

  /**
   * Writes the changes that are still in memory to the table. `revision` is the revision of the
   * last command among them.
   */
  flush(revision: number): void {
    if (this.#sections.length > 0) this.#write(keyOf(revision), this.#take())
  }

  #write(key: bigint, sections: ReadonlyArray<Section>): void {
    const chunk = chunks.encode(sections)
    const total = this.#end.total + rowBytes + chunk.length
    const insert = this.#connection.own(`insert into ${table} values (?, ?, ?, ?)`)
    unlimited(this.#connection, () => insert.run(key, this.#end.key, total, chunk))
    const isFull = total - this.#end.trimmed > historyBytesMax
    if (isFull) {
      const kept = `select key from ${table} where total > ? order by key limit 1`
      this.#connection.own(`delete from ${table} where key < (${kept})`).run(total - historyBytesMax + trimBytes)
    }
    this.#end = { key, total, trimmed: isFull ? this.#trimmed() : this.#end.trimmed }
  }

  /** Called when the transaction is committed. */
  commit(): void {
    this.#committed = this.#end
  }
}
