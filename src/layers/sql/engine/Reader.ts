/** Answers reads from a connection that can't write. */
import { answerBytesMax } from "../model/Limits.ts"
import { type Outcome, replies, type Statement } from "../model/Messages.ts"
import { wholeRealsOf } from "../model/Rows.ts"
import { Connection } from "./Connection.ts"
import { toFailure } from "./Failures.ts"

export interface Answered {
  readonly reply: Uint8Array
  /** See `Cost.isBrief`. */
  readonly isBrief: boolean
}

export class Reader {
  readonly #connection: Connection
  #schema: number | undefined

  constructor({ path }: { readonly path: string }) {
    this.#connection = new Connection(path, false)
  }

  /** `revision` and `schema` describe the state that the server had applied when it got the read. */
  read(statement: Statement, revision: number, schema: number): Answered {
    const connection = this.#connection
    let [outcome, isBrief]: [Outcome, boolean] = [{ _tag: "IsWrite" }, false]
    try {
      if (schema !== this.#schema) connection.reload()
      this.#schema = schema
      const prepared = connection.prepare(statement.sql)
      const cost = connection.costOf(prepared)
      if (!cost.isWrite) {
        const rows = connection.rows(prepared, statement, { bytes: answerBytesMax })
        // A later command may have changed the schema, and SQLite has then compiled the text again.
        const columns = prepared.compiled.columns().map(({ name }) => name)
        outcome = {
          _tag: "Done",
          revision,
          results: [{ columns, rows, changes: 0, lastInsertRowid: 0, ...wholeRealsOf(rows) }]
        }
        isBrief = cost.isBrief
      }
    } catch (error) {
      outcome = { _tag: "Failed", ...toFailure(error, 0) }
    }
    return { reply: replies.encode(outcome), isBrief }
  }

  close(): void {
    this.#connection.database.close()
  }
}
