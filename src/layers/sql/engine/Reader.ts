/** Answers reads from a connection that can't write. */
import { answerBytesMax } from "../model/Limits.ts"
import { type Outcome, replies, type Statement } from "../model/Messages.ts"
import { wholeRealsOf } from "../model/Rows.ts"
import { narrowed } from "../model/Values.ts"
import { Connection } from "./Connection.ts"
import { toFailure } from "./Failures.ts"
import { Guard } from "./Guard.ts"

/** The state of a server's file. */
export interface Head {
  /** The index of its last command. */
  readonly revision: number
  /** A number that changes with the schema. */
  readonly schema: number
}

export interface Answered {
  readonly reply: Uint8Array
  /** See `Cost.isBrief`. */
  readonly isBrief: boolean
}

export class Reader {
  readonly #connection: Connection
  #schema: number | undefined

  /** With `isInMemory`, SQLite needs no folder for temporary files. */
  constructor({ isInMemory = false, path }: { readonly path: string; readonly isInMemory?: boolean }) {
    this.#connection = new Connection(path, new Guard(false))
    if (isInMemory) this.#connection.database.exec("pragma temp_store = memory")
  }

  /**
   * `revision` and `schema` describe the state that the server had applied when it got the read.
   * `isCurrent` is true if the file can't have a later one.
   */
  run(statement: Statement, { revision, schema }: Head, isCurrent = false): readonly [Outcome, isBrief: boolean] {
    const connection = this.#connection
    try {
      if (schema !== this.#schema) connection.reload()
      this.#schema = schema
      const prepared = connection.prepare(statement.sql)
      if (prepared.keyword === "pragma" && prepared.mayWrite) return [{ _tag: "IsWrite" }, false]
      const { isBrief, isSingle, isWrite } = connection.costOf(prepared)
      if (isWrite) return [{ _tag: "IsWrite" }, false]
      // Node needs less than half the time without an iterator.
      const asked = isSingle === true && isCurrent ? { ...statement, isFirst: true } : statement
      const rows = connection.rows(prepared, asked, { bytes: answerBytesMax })
      // A later command may have changed the schema, and SQLite has then compiled the text again.
      const columns = isCurrent ? [...prepared.columns] : prepared.compiled.columns().map(({ name }) => name)
      const result = { columns, rows, changes: 0, lastInsertRowid: 0, ...wholeRealsOf(rows) }
      for (const row of rows) {
        for (const [i, value] of row.entries()) if (typeof value === "bigint") row[i] = narrowed(value)
      }
      return [{ _tag: "Done", revision, results: [result] }, isBrief]
    } catch (error) {
      return [{ _tag: "Failed", ...toFailure(error, 0) }, false]
    }
  }

  /**
   * Lets the reads of this tick share a transaction, whose locks take longer than a brief read.
   * Only for a file that another process writes: no news of a commit arrives within a tick.
   */
  holdForTick(): void {
    const connection = this.#connection
    if (connection.database.isTransaction) return
    connection.own("begin").run()
    process.nextTick(() => {
      if (connection.database.isOpen && connection.database.isTransaction) connection.own("rollback").run()
    })
  }

  read(statement: Statement, revision: number, schema: number): Answered {
    const [outcome, isBrief] = this.run(statement, { revision, schema })
    return { reply: replies.encode(outcome), isBrief }
  }

  close(): void {
    this.#connection.database.close()
  }
}
