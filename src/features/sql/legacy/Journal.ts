/**
 * The results of recent commands, in a table of the database itself. After a restart, the node
 * applies its log again from the latest snapshot, but the database file already contains some of
 * these commands. The journal supplies their results, so that client sessions and the key-value
 * store get the same results as the first time.
 */
import { bytes, count, flag, list, struct, type TypeOf } from "../../../layers/wire/Encoding.ts"
import { ownPrefix } from "../engine/Authorizer.ts"
import type { Connection } from "../engine/Connection.ts"
import type { Head } from "../engine/Reader.ts"
import { codecOf, orUndefined, type Work } from "../model/Messages.ts"
import type { Position } from "../pages/PageLedger.ts"
import { unlimited } from "./Settings.ts"

/**
 * The result of a command. `usedStore` is true if the command also had operations for the key-value
 * store, and has passed them to that store.
 */
const entry = struct({ index: count, term: count, reply: bytes, usedStore: flag })
export type Entry = TypeOf<typeof entry>

const format = 1
const entries = codecOf(format, list(entry))

/**
 * Returns the schema number to use after a schema change. The increment comes from the command's
 * random seed. With a plain counter, a restored or new cluster could reach the same number with a
 * different schema, and would then accept a write that a running client has prepared for the old
 * schema (see `Proof`).
 */
export const nextSchema = (schema: number, { seed }: Work): number =>
  (schema + 1 + seed.subarray(8, 11).reduce((number, byte) => 256 * number + byte, 0)) % 2 ** 28

/** A row has the commands of one SQLite transaction: those after `previous` up to `revision`. */
const table = `${ownPrefix}_journal`

/** The most rows that one call deletes, so that no command waits long. */
const trimRowsMax = 256

/** An estimate of the bytes that a row needs besides its entries. */
const rowOverhead = 24
const rowBytes = `length(entries) + ${rowOverhead}`

/** SQLite's code for a damaged file. */
const corrupt = 11

export class Journal {
  /** Caches the result of `bytesAt`, with the revision for which it is valid. */
  #size: { readonly revision: number; bytes: number } | undefined
  readonly #connection: Connection
  /** A cache of the entries in the row that was read last, by their log index. */
  #recent = new Map<number, Entry>()

  constructor(connection: Connection) {
    this.#connection = connection
    connection.database.exec(
      `create table if not exists ${table} (revision integer primary key, previous integer not null, schema integer not null, entries blob not null)`
    )
  }

  head(): Head {
    const row = this.#connection.own(`select revision, schema from ${table} order by revision desc limit 1`).get()
    return { revision: Number(row?.["revision"] ?? 0), schema: Number(row?.["schema"] ?? 0) }
  }

  append(previous: number, { revision, schema }: Head, all: ReadonlyArray<Entry>): void {
    const before = this.bytesAt(previous)
    const encoded = entries.encode(all)
    const insert = this.#connection.own(`insert into ${table} values (?, ?, ?, ?)`)
    unlimited(this.#connection, () => insert.run(revision, previous, schema, encoded))
    this.#size = { revision, bytes: before + encoded.length + rowOverhead }
  }

  /**
   * Returns the size of the journal in bytes. `revision` must be that of the file's last command.
   * If it differs from the cached one, as after a rollback, the rows are counted again.
   */
  bytesAt(revision: number): number {
    if (this.#size?.revision !== revision) {
      const row = this.#connection.own(`select total(${rowBytes}) as bytes from ${table}`).get()
      this.#size = { revision, bytes: Number(row?.["bytes"]) }
    }
    return this.#size.bytes
  }

  /** Returns the entries of the row that has `index`, or of the next one. */
  #row(index: number): ReadonlyArray<Entry> {
    const next = this.#connection.own(`select entries from ${table} where revision >= ? order by revision limit 1`)
    const row = unlimited(this.#connection, () => next.get(index))
    const all = row === undefined ? [] : orUndefined(() => entries.decode(row["entries"] as Uint8Array))
    if (all === undefined) throw Object.assign(new Error("the journal is damaged"), { errcode: corrupt })
    return all
  }

  find({ index, term }: Position): Entry | undefined {
    if (!this.#recent.has(index)) this.#recent = new Map(this.#row(index).map((one) => [one.index, one]))
    const found = this.#recent.get(index)
    return found?.term === term ? found : undefined
  }

  /** Returns the position of the last command. */
  last(): Position {
    const { index = 0, term = 0 } = this.#row(this.head().revision).at(-1) ?? {}
    return { index, term }
  }

  /**
   * Returns true if the file has applied the command at `position`, and the journal still has the
   * results of all later commands.
   */
  continues(position: Position): boolean {
    if (position.index > 0) return this.find(position) !== undefined
    const first = this.#connection.own(`select previous from ${table} order by revision limit 1`).get()
    return first === undefined || first["previous"] === 0
  }

  /** Deletes some of the rows before `revision`. */
  trim(revision: number): void {
    const oldest = `select revision from ${table} where revision < ? order by revision limit ${trimRowsMax}`
    const deleted = this.#connection.own(
      `delete from ${table} where revision in (${oldest}) returning ${rowBytes} as bytes`
    )
    for (const { bytes } of deleted.all(revision)) if (this.#size !== undefined) this.#size.bytes -= Number(bytes)
  }
}
