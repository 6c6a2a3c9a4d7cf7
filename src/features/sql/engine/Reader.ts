/** Answers reads from a connection that can't write. */
import { type Outcome, replies, type Statement, type Work } from "../model/Messages.ts"
import { wholeRealsOf } from "../model/Rows.ts"
import { quoted } from "../model/SqlText.ts"
import { narrowed } from "../model/Values.ts"
import { Authorizer, counters, onlyInTransaction } from "./Authorizer.ts"
import { Connection, describe, type Prepared, typesOf } from "./Connection.ts"
import { Refusal, toFailure } from "./Failures.ts"
import { loadSchema } from "./MissingFunctions.ts"
import { SeededFunctions } from "./SeededFunctions.ts"
import { calledBy, scannedBy } from "./StatementCost.ts"
import { type Additions, toBound } from "./UserFunctions.ts"

/** The state of a server's file. */
export interface Head {
  /** The log index of the last command that was applied to the file. */
  readonly revision: number
  /** A number that changes with the schema. */
  readonly schema: number
}

export interface Answered {
  readonly reply: Uint8Array
  /**
   * True if the statement is so cheap that the server may run the same text in its own thread. See
   * `Cost.isBrief` and `Cost.isRange`.
   */
  readonly isBrief: boolean
}

/** The values of `changes()` and `last_insert_rowid()`. */
export type Counters = NonNullable<Work["stream"]>

/** Returns the time and the seed of the next read. */
export type Seeding = (revision: number) => Pick<Work, "timeMs" | "seed">

/** Returns a `Seeding`. A database's readers share it, so that all reads get different seeds. */
export const seedingOf = (nowMs: () => number): Seeding => {
  let reads = 0
  return (revision) => ({ timeMs: nowMs(), seed: Buffer.from(`${revision} ${reads++}`) })
}

export interface Options {
  readonly path: string
  readonly additions?: Additions | undefined
  /**
   * Set for a reader in the server's own thread. There, a query that scans a range of rows
   * (`Cost.isRange`) fails with the reason `Limit` if its result exceeds `briefRange`.
   */
  readonly isInServer?: boolean
  /** Set in a test cluster. With it, `'now'` and `random()` repeat in every run. */
  readonly seeding?: Seeding | undefined
}

/** The largest result with which a range query may still run in the server's thread. */
const briefRange = { rows: 100, bytes: 256 << 10 } as const

/** `estimate` stops counting the rows of a table at this number. */
const countedMax = 10_000

export class Reader {
  readonly #connection: Connection
  readonly #isInServer: boolean
  #schema: number | undefined
  #heldRevision = 0
  readonly #seeded: SeededFunctions | undefined
  readonly #seeding: Seeding | undefined
  #counters: Counters | undefined
  #replacesCounters = false
  /** True if a statement has looked at the file since `beginSnapshot`. */
  hasReadFile = false

  constructor({ additions, isInServer = false, path, seeding }: Options) {
    this.#connection = new Connection(path, new Authorizer(false), undefined, additions)
    this.#isInServer = isInServer
    if (isInServer) this.#connection.refuseLongRows()
    this.#seeding = seeding
    this.#seeded = seeding && new SeededFunctions(this.#connection.database, true)
    // Keep temporary data in memory instead of choosing a folder for it. That folder is a setting
    // of the whole process, and would also affect the user's program if it runs in this one.
    if (isInServer) this.#connection.database.exec("pragma temp_store = memory")
  }

  #prepare(sql: string, schema: number): Prepared {
    if (schema !== this.#schema) {
      this.#connection.reload()
      loadSchema(this.#connection.database)
    }
    this.#schema = schema
    return this.#connection.prepare(sql)
  }

  #callsCounter(prepared: Prepared): boolean {
    if (!prepared.readsCounter) return false
    return prepared.callsCounter ??= this.#connection.programOf(prepared).some((one) =>
      counters.has(calledBy(one) ?? "")
    )
  }

  #count(root: number): number {
    const connection = this.#connection
    const table = connection.own("select tbl_name as name from sqlite_schema where rootpage = ?").get(root)
    const rows = `select 1 from ${quoted(`${table?.["name"] ?? "sqlite_schema"}`)} limit ${countedMax}`
    return Number(connection.own(`select count(*) as count from (${rows})`).get()?.["count"])
  }

  /** Guesses how many rows a statement visits, without running it. Throws if it is invalid. */
  estimate(sql: string, schema: number): number {
    const connection = this.#connection
    const prepared = this.#prepare(sql, schema)
    const { isBrief, isRange, isRecursive, isWrite } = connection.costOf(prepared)
    if (isBrief || isWrite || isRange === true || prepared.keyword === "explain") return 0
    const counts = scannedBy(connection.programOf(prepared)).map((root) => this.#count(root))
    return counts.reduce((product, count) => product * Math.max(1, count), isRecursive ? countedMax : 1)
  }

  /**
   * Runs a read. Returns its outcome, and whether the server may run this text in its own thread.
   * `revision` and `schema` describe the state that the server had applied when it got the read.
   * `isCurrent` is true if the file can't have a later state.
   */
  run(statement: Statement, { revision, schema }: Head, isCurrent = false): readonly [Outcome, isBrief: boolean] {
    const connection = this.#connection
    if (this.#seeding !== undefined) this.#seeded?.begin(this.#seeding(revision))
    try {
      const prepared = this.#prepare(statement.sql, schema)
      if (statement.isDescribed === true) {
        return [{ _tag: "Done", revision, results: [describe(prepared, statement)] }, false]
      }
      // Trust the authorizer for a pragma or `select` that writes. Their bytecode doesn't show the
      // write, so `costOf` would miss it.
      if (prepared.mayWrite && (prepared.keyword === "pragma" || prepared.keyword === "select")) {
        return [{ _tag: "IsWrite" }, false]
      }
      const { isBrief, isRange = false, isSingle, isWrite, readsFile = false } = connection.costOf(prepared)
      // In a transaction, treat a statement such as `drop … if exists` as a write. It may find
      // nothing to drop now, but could find something when the writer replays the transaction.
      const mayWriteLater = connection.authorizer.isInTransaction && readsFile && prepared.columns.length === 0
      if (isWrite || mayWriteLater) return [{ _tag: "IsWrite" }, false]
      if (prepared.keyword !== "explain" && this.#counters === undefined && this.#callsCounter(prepared)) {
        throw new Refusal("Refused", onlyInTransaction("last_insert_rowid() or changes()"), "NeedsWriter")
      }
      this.hasReadFile ||= readsFile
      // If there is at most one row, ask only for the first. Node then needs no iterator, and takes
      // less than half the time.
      const asked = isSingle === true && isCurrent ? { ...statement, isFirst: true } : statement
      const budget = this.#isInServer && !isBrief ? { ...briefRange } : { bytes: connection.bytesMax }
      const bytesMax = budget.bytes
      const rows = connection.rows(prepared, asked, budget)
      const isSmall = rows.length <= briefRange.rows && bytesMax - budget.bytes <= briefRange.bytes
      // Unless `isCurrent`, a later command may have changed the schema. SQLite has then compiled
      // the statement again, and the cached columns may be outdated.
      const columns = isCurrent ? [...prepared.columns] : prepared.compiled.columns().map(({ name }) => name)
      const result = {
        columns,
        rows,
        changes: 0,
        lastInsertRowid: 0,
        ...wholeRealsOf(rows),
        ...typesOf(prepared, statement)
      }
      for (const row of rows) {
        for (let i = 0; i < row.length; i++) if (typeof row[i] === "bigint") row[i] = narrowed(row[i] as bigint)
      }
      return [{ _tag: "Done", revision, results: [result] }, isBrief || (isRange && isSmall)]
    } catch (error) {
      return [{ _tag: "Failed", ...toFailure(error, 0) }, false]
    }
  }

  /**
   * Lets the reads of this tick share one SQLite transaction, because taking its locks costs more
   * than a brief read. A read of a later revision gets a new transaction.
   */
  holdForTick(revision: number): void {
    const connection = this.#connection
    if (connection.database.isTransaction) {
      if (revision === this.#heldRevision) return
      connection.own("rollback").run()
    }
    this.#heldRevision = revision
    connection.own("begin").run()
    process.nextTick(() => {
      if (connection.database.isOpen && connection.database.isTransaction) connection.own("rollback").run()
    })
  }

  /**
   * Keeps the present state of the file for all further reads, and returns its `Head.schema`.
   *
   * `counters` is passed only for a libSQL stream, which is a client's session in the libSQL
   * protocol. This reader then doesn't accept savepoints or `pragma defer_foreign_keys`, so they
   * must go to the leader's connection for writes.
   */
  beginSnapshot(counters: Counters | undefined): number {
    const { authorizer, database } = this.#connection
    if (!this.#replacesCounters) {
      database.function("changes", () => toBound(this.#counters?.changes ?? 0))
      database.function("last_insert_rowid", () => toBound(this.#counters?.lastInsertRowid ?? 0))
    }
    this.#replacesCounters = true
    this.#counters = counters
    this.hasReadFile = false
    authorizer.isInTransaction = counters === undefined
    database.exec("begin")
    return Number(this.#connection.own("pragma schema_version").get()?.["schema_version"])
  }

  get hasSnapshot(): boolean {
    return this.#connection.database.isTransaction
  }

  endSnapshot(): void {
    if (this.hasSnapshot) this.#connection.database.exec("rollback")
  }

  read(statement: Statement, revision: number, schema: number): Answered {
    const [outcome, isBrief] = this.run(statement, { revision, schema })
    return { reply: replies.encode(outcome), isBrief }
  }

  close(): void {
    this.#seeded?.close()
    this.#connection.database.close()
  }
}
