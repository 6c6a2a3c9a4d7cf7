/** Hashes the schema and rows of a database, regardless of its pages and its version of SQLite. */
import { createHash, type Hash } from "node:crypto"
import { Output } from "../../kv/v2/MessageBytes.ts"
import type { TableHash } from "../model/Comparison.ts"
import { quoted } from "../model/SqlText.ts"
import { type Value, value } from "../model/Values.ts"
import { ownPrefix } from "./Guard.ts"
import { DatabaseSync } from "./Sqlite.ts"

const pieceBytes = 32 << 10

/** The longest wait for a lock, as in `Connection.ts`. */
const busyMs = 1000

/**
 * Leaves out the statistics of `analyze`, and the indexes inside of virtual tables. Those depend on
 * the version of SQLite, and on the commands that a server has applied together.
 */
const compared = `select name, type, wr from pragma_table_list
  where schema = 'main' and name not glob '${ownPrefix}*' and (name not glob 'sqlite_*' or name = 'sqlite_sequence')
  and (type <> 'shadow' or name glob '*_content') order by name`

export class Hasher {
  readonly #database: DatabaseSync

  constructor({ path }: { readonly path: string }) {
    this.#database = new DatabaseSync(path, { readOnly: true, timeout: busyMs })
  }

  /** Loads the schema, so that `begin` takes no time. */
  prepare(): void {
    this.#database.exec("select 1 from sqlite_schema limit 1")
  }

  /** Fixes the state that `hash` sees. The writer goes on meanwhile. */
  begin(): void {
    this.#database.exec("begin")
    this.prepare()
  }

  #add(hash: Hash, sql: string, ...values: ReadonlyArray<string>): void {
    const select = this.#database.prepare(sql)
    select.setReturnArrays(true)
    select.setReadBigInts(true)
    let out = new Output()
    for (const row of select.iterate(...values)) {
      for (const one of row as unknown as ReadonlyArray<Value>) {
        // The encoding doesn't tell 1 from 1.0.
        out.byte(Number(typeof one === "number"))
        value.write(out, one)
      }
      if (out.length < pieceBytes) continue
      hash.update(out.done())
      out = new Output()
    }
    hash.update(out.done())
  }

  /** Returns a statement that reads all rows in the order in which they are stored. */
  #rowsOf(table: string, hasRowid: boolean): string {
    const all = (sql: string) => this.#database.prepare(sql).all(table)
    const stored = all("select name from pragma_table_xinfo(?) where hidden <> 2")
    const columns = stored.map(({ name }) => quoted(String(name)))
    if (hasRowid) {
      const rowid = columns.length < 2000 ? ["_rowid_"] : []
      return `select ${[...rowid, ...columns]} from ${quoted(table)} not indexed`
    }
    const key = all(
      "select x.* from pragma_index_list(?) l, pragma_index_xinfo(l.name) x where origin = 'pk' and key order by seqno"
    ).map(({ coll, desc, name }) => `${quoted(String(name))} collate ${quoted(String(coll))} ${desc ? "desc" : ""}`)
    return `select ${columns} from ${quoted(table)} order by ${key}`
  }

  hash(): Array<TableHash> {
    if (!this.#database.isTransaction) throw new Error("the process has ended after the comparison began")
    return this.#database.prepare(compared).all().map(({ name, type, wr }) => {
      const [table, hash] = [String(name), createHash("sha256")]
      if (type !== "shadow") {
        this.#add(hash, "select sql from sqlite_schema where tbl_name = ? collate nocase order by type, name", table)
      }
      if (type === "table" || type === "shadow") this.#add(hash, this.#rowsOf(table, wr === 0))
      return { table, hash: hash.digest("hex").slice(0, 32) }
    })
  }

  close(): void {
    this.#database.close()
  }
}
