/** One connection to a SQLite file, which runs the statements of programs under the authorizer. */
import { Buffer } from "node:buffer"
import type { SQLInputValue, StatementSync } from "node:sqlite"
import {
  answerBytesMax,
  answerValuesMax,
  definitionBytesMax,
  rowsMax,
  statementBytes,
  valuesMax
} from "../model/Limits.ts"
import { noResult, type Statement, type StatementResult } from "../model/Messages.ts"
import { phrases } from "../model/ReleasedTexts.ts"
import type { DatabaseSync } from "../model/Sqlite.ts"
import { firstOf, fromStatement, keywordOf } from "../model/SqlText.ts"
import { TextCache } from "../model/TextCache.ts"
import type { Value } from "../model/Values.ts"
import { type Authorizer, mentionsOwn, ownPrefix, recorderName, Sightings } from "./Authorizer.ts"
import { codeOf, Refusal } from "./Failures.ts"
import { withSchema } from "./MissingFunctions.ts"
import { type Cost, costOf, type Instruction } from "./StatementCost.ts"
import * as ThreadTimeLimit from "./ThreadTimeLimit.ts"
import { type Additions, openWith, toBound } from "./UserFunctions.ts"

/** A compiled statement. */
export interface Prepared extends Readonly<Sightings> {
  readonly compiled: StatementSync
  readonly keyword: string
  readonly columns: ReadonlyArray<string>
  readonly mentionsOwn: boolean
  cost?: Cost
  /** True if the bytecode confirms `readsCounter`. `Reader` fills it in. */
  callsCounter?: boolean
  /**
   * The time functions that this statement may call for an index or a generated column, where they
   * must not read the clock. `checkClock` in `SeededFunctions.ts` fills it in.
   */
  clockFaults?: ReadonlySet<string | undefined>
}

/**
 * The limits on the rows of an answer. `bytes` is the room that is left, and shrinks with each row.
 */
export interface Budget {
  bytes: number
  readonly rows?: number
  /** The number of values in the rows so far, which `answerValuesMax` limits. */
  values?: number
}

/** Returns the arguments with which Node runs a statement. */
const argumentsOf = ({ isTyped, names, values, wholeReals = [] }: Statement): Array<SQLInputValue> => {
  if (values.length > valuesMax) throw new Refusal("Statement", `a statement has at most ${valuesMax} values`)
  const bound = values.map(toBound)
  for (const i of wholeReals) if (typeof bound[i] === "bigint") bound[i] = Number(bound[i])
  if (names === undefined) return bound
  const named = Object.fromEntries(names.map((name, i) => [name, bound[i] ?? null])) as never
  return isTyped === true ? [named, ...bound.slice(names.length)] : [named]
}

/** Returns the declared types of the columns, if the statement asks for them. */
export const typesOf = ({ compiled }: Prepared, { isTyped }: Statement): Pick<StatementResult, "types"> | undefined =>
  isTyped === true ? { types: compiled.columns().map(({ type }) => type ?? "") } : undefined

export const describe = (prepared: Prepared, statement: Statement): StatementResult => ({
  ...noResult,
  ...typesOf(prepared, statement),
  columns: prepared.columns,
  isWrite: prepared.mayWrite
})

const sizeOf = (value: Value): number =>
  4 + (typeof value === "string" ? Buffer.byteLength(value) : value instanceof Uint8Array ? value.length : 0)

export const tooMuch = (what: string): Refusal =>
  new Refusal("Limit", `${phrases.largeResult} ${what}; select fewer columns, or use where and limit for pages`)

/** Takes the declared types of a result from the budget, because they can be as long as rows. */
export const countTypes = (result: StatementResult, budget: Budget): StatementResult => {
  if (result.types === undefined) return result
  const bytesMax = budget.bytes
  for (const type of result.types) budget.bytes -= Buffer.byteLength(type)
  if (budget.bytes < 0) throw tooMuch(`${bytesMax} bytes`)
  return result
}

const checkDefinition = (keyword: string, source: string): void => {
  if ((keyword === "create" || keyword === "alter") && Buffer.byteLength(source) > definitionBytesMax) {
    throw new Refusal("Limit", `a definition has at most ${definitionBytesMax} bytes; store data with insert`)
  }
}

/** SQLite's codes for a statement that the authorizer has denied. */
const deniedCodes: ReadonlySet<number> = new Set([1, 23])

/**
 * The longest wait for a file lock. Readers wait only while SQLite recovers its WAL after a crash.
 */
const busyMs = 1000

/**
 * A temporary table of each connection that can write. Titan writes rows to it in order to set the
 * values of `changes()` and `last_insert_rowid()`.
 */
export const countersTable = `${ownPrefix}_reset`

const reserved = new RegExp(recorderName, "i")

/**
 * Makes V8 see the memory of a compiled statement. Only a full garbage collection frees a
 * statement, and V8 doesn't count SQLite's memory. An unused buffer of about the same size makes V8
 * collect in time if a program keeps sending new texts.
 */
const weigh = (compiled: StatementSync, sql: string): void =>
  void Object.assign(compiled, {
    weight: Buffer.allocUnsafeSlow(4096 + Math.min(16 * sql.length, 2 * statementBytes.max))
  })

/**
 * SQLite keeps a copy of a statement's bound values after the run. The copy is freed if the values
 * are longer than this in total, so that cached statements don't hold much memory.
 */
const keptLengthMax = 4096

const lengthOf = (values: ReadonlyArray<Value>): number => {
  let length = 0
  for (const value of values) if (typeof value === "string" || value instanceof Uint8Array) length += value.length
  return length
}

export class Connection {
  readonly database: DatabaseSync
  readonly authorizer: Authorizer
  /** The size limit of a statement's result, in bytes. */
  readonly bytesMax: number
  #rowBytesMax: number
  readonly #own = new Map<string, StatementSync>()
  readonly #prepared = new TextCache<Prepared>()
  readonly #facts = new Map<string, unknown>()
  /** Called before a statement of a program is compiled. */
  beforeCompile: (() => void) | undefined

  /**
   * Opens a connection. With `settings`, it can write, and runs that SQL first. Without, it is
   * read-only.
   */
  constructor(path: string | URL, authorizer: Authorizer, settings?: string, additions?: Additions) {
    this.database = openWith(path, { readOnly: settings === undefined, timeout: busyMs }, additions)
    this.authorizer = authorizer
    this.database.enableDefensive(true)
    this.bytesMax = additions?.statementBytesMax ?? answerBytesMax
    // Limit rows by the highest possible `statementBytesMax`, and not by the present one. Otherwise
    // lowering that setting would make stored rows unreadable.
    this.#rowBytesMax = additions?.statementBytesMax === undefined ? answerBytesMax : statementBytes.max
    this.database.limits.length = this.#rowBytesMax
    this.database.setAuthorizer(this.authorizer.authorize)
    if (settings !== undefined) {
      const first = `${settings}; create temp table ${countersTable} (id integer primary key)`
      withSchema(this.database, () => this.database.exec(first))
    }
  }

  /**
   * Lowers the limit for a row to `answerBytesMax`, for a read-only connection in the server's own
   * thread. Longer rows would block that thread.
   */
  refuseLongRows(): void {
    this.#rowBytesMax = answerBytesMax
    this.database.limits.length = answerBytesMax
  }

  /** Returns one of Titan's own statements, which the authorizer doesn't check. */
  own(sql: string): StatementSync {
    const known = this.#own.get(sql)
    if (known !== undefined) return known
    const compiled = this.database.prepare(sql)
    // Let `run` return its rowid as a `bigint`. In Node 26, it would otherwise throw whenever the
    // connection's last rowid is too large for a number.
    if (compiled.columns().length === 0) compiled.setReadBigInts(true)
    this.#own.set(sql, compiled)
    return compiled
  }

  /** Forgets compiled statements, whose columns and cost depend on the schema. */
  forget(): void {
    this.#prepared.clear()
    this.#facts.clear()
  }

  /** Returns the result of `find`, cached under `key` until the schema changes. */
  perSchema<A>(key: string, find: () => A): A {
    if (!this.#facts.has(key)) this.#facts.set(key, find())
    return this.#facts.get(key) as A
  }

  /**
   * Makes SQLite read schema and statistics from the file again, as after a restart. A rollback
   * leaves the statistics of `analyze` in memory, and they decide the order of rows.
   */
  reload(): void {
    this.database.exec("pragma writable_schema = reset")
    this.forget()
  }

  /** Calls SQLite with the authorizer on, as every statement of a program needs. */
  authorized<A>(call: () => A, isPragma = false): A {
    const { authorizer } = this
    authorizer.isOn = true
    authorizer.isPragma = isPragma
    authorizer.refusal = undefined
    try {
      return call()
    } catch (error) {
      const isDenied = authorizer.refusal !== undefined && deniedCodes.has(codeOf(error))
      throw isDenied ? new Refusal("Refused", authorizer.refusal ?? "") : error
    } finally {
      authorizer.isOn = false
    }
  }

  /** Calls SQLite with the values of a statement, and then frees its copy of large ones. */
  withValues<A>(
    compiled: StatementSync,
    statement: Statement,
    call: (values: Array<SQLInputValue>) => A,
    isPragma = false
  ): A {
    try {
      const result = this.authorized(() => call(argumentsOf(statement)), isPragma)
      ThreadTimeLimit.check()
      return result
    } finally {
      // Free the values by opening an iterator and closing it. That clears them at once, and
      // doesn't run the statement.
      if (lengthOf(statement.values) > keptLengthMax) compiled.iterate().return?.()
    }
  }

  /** Compiles the first statement of a text. Returns it, and the text after it. */
  prepareFirst(sql: string): readonly [Prepared, string] {
    const text = fromStatement(sql)
    if (text === "") throw new Refusal("Statement", "the statement is empty")
    // Pass only the first statement. SQLite and Node copy all the text that they get, which would
    // be slow for each statement of a long script.
    const first = firstOf(text)
    const keyword = keywordOf(text)
    if (first.includes("\0")) throw new Refusal("Statement", "the statement contains the character U+0000")
    this.beforeCompile?.()
    this.authorizer.seen = new Sightings()
    const [original, hasRefusedDefault] = this.authorizer.defaultCalls.compile(() =>
      this.authorized(() => this.database.prepare(first), keyword === "pragma")
    )
    // Take what the authorizer has seen, and give it a new record. SQLite may compile more while
    // the statement runs, and that must not change this statement's facts.
    const { seen } = this.authorizer
    this.authorizer.seen = new Sightings()
    seen.hasRefusedDefault = hasRefusedDefault
    const source = original.sourceSQL
    if (reserved.test(source)) throw new Refusal("Refused", `the name ${recorderName} belongs to Titan`)
    if (this.#rowBytesMax > answerBytesMax) checkDefinition(keyword, source)
    if (keyword === "select") seen.mayWrite = seen.callsOptimize
    this.authorizer.afterCompile?.(seen, keyword)
    const compiled = seen.isRecursive ? ThreadTimeLimit.interruptible(this.database, original, keyword) : original
    compiled.setReturnArrays(true)
    compiled.setReadBigInts(true)
    compiled.setAllowBareNamedParameters(false)
    const columns = compiled.columns().map(({ name }) => name)
    weigh(compiled, source)
    const prepared = { ...seen, compiled, columns, keyword, mentionsOwn: mentionsOwn(source) }
    return [prepared, fromStatement(text.slice(source.length))]
  }

  prepare(sql: string): Prepared {
    const known = this.#prepared.get(sql)
    if (known !== undefined) return known
    const [prepared, rest] = this.prepareFirst(sql)
    if (rest !== "") throw new Refusal("Statement", "the text has several statements; use batch or migrate for them")
    // Don't cache pragmas, because SQLite evaluates them while it compiles. Don't cache the
    // statements of a migration either, because the authorizer has other rules for them.
    return prepared.keyword === "pragma" || this.authorizer.isMigration ? prepared : this.#prepared.set(sql, prepared)
  }

  /** Returns the values of `changes()` and `last_insert_rowid()`. */
  counters(): { readonly changes: bigint; readonly lastInsertRowid: bigint } {
    const counts = this.own("select changes() as changes, last_insert_rowid() as lastInsertRowid")
    counts.setReadBigInts(true)
    return counts.get() as never
  }

  /**
   * Resets `changes()` and `last_insert_rowid()`, so that they are the same on every connection,
   * whatever it has run before.
   */
  resetCounters(): void {
    this.own(`replace into temp.${countersTable} values (0)`).run()
  }

  setCounters(changes: number | bigint, lastInsertRowid: Value): void {
    const rows = "with recursive c (n) as (select 1 union all select n + 1 from c where n < ?)"
    this.own(`delete from temp.${countersTable}`).run()
    this.own(`${rows} replace into temp.${countersTable} select ? from c`).run(changes, toBound(lastInsertRowid))
    if (Number(changes) === 0) this.own(`delete from temp.${countersTable} where 0`).run()
  }

  programOf({ compiled }: Prepared): ReadonlyArray<Instruction> {
    const { changes, lastInsertRowid } = this.counters()
    const program = this.authorized(() => this.database.prepare(`explain ${compiled.sourceSQL}`).all())
    // Explaining a write clears `changes()`. Restore the value, because it must be the same on all
    // servers, and not every server explains the statement.
    if (changes !== this.counters().changes) this.setCounters(changes, lastInsertRowid)
    return program as never
  }

  costOf(prepared: Prepared): Cost {
    if (prepared.keyword === "explain") return { isWrite: false, isBrief: false, isRecursive: false }
    if (prepared.cost !== undefined) return prepared.cost
    const sequence = this.own("select rootpage from sqlite_schema where name = 'sqlite_sequence'").get()
    const program = this.programOf(prepared)
    const root = Number(sequence?.["rootpage"] ?? -1)
    return prepared.cost = costOf(program, prepared.isRecursive, root)
  }

  /**
   * Returns all rows, in less than half the time of an iterator. This call can't stop when the
   * result gets too large. So it limits each value to `answerBytesMax` divided by `cells`, the most
   * values that the result can have. Returns `undefined` if the statement fails, for example at
   * that limit.
   */
  #allAtOnce(compiled: StatementSync, values: ReadonlyArray<SQLInputValue>, cells: number): Array<unknown> | undefined {
    this.database.limits.length = Math.floor(answerBytesMax / cells)
    try {
      return compiled.all(...values)
    } catch {
      return undefined
    } finally {
      this.database.limits.length = this.#rowBytesMax
    }
  }

  /** Runs a statement that returns rows, and charges them to `budget`. Throws if they exceed it. */
  rows({ columns, compiled, cost }: Prepared, statement: Statement, budget: Budget): Array<Array<Value>> {
    const { bytes: bytesMax, rows: rowsLimit = rowsMax } = budget
    for (const name of columns) budget.bytes -= sizeOf(name)
    if (budget.bytes < 0) throw tooMuch(`${bytesMax} bytes`)
    return this.withValues(compiled, statement, (values) => {
      const rows: Array<Array<Value>> = []
      const take = (row: Array<Value>): void => {
        for (const value of row) budget.bytes -= sizeOf(value)
        if (budget.bytes < 0) throw tooMuch(`${bytesMax} bytes`)
        if (rows.push(row) > rowsLimit) throw tooMuch(`${rowsLimit} rows`)
        budget.values = (budget.values ?? 0) + row.length
        if (budget.values > answerValuesMax) throw tooMuch(`${answerValuesMax} values`)
      }
      if (statement.isFirst === true) {
        const row = compiled.get(...values)
        if (row !== undefined) take(row as never)
        return rows
      }
      const limit = cost?.limit ?? Infinity
      const all = limit <= (budget.rows ?? 0) ? this.#allAtOnce(compiled, values, limit * columns.length) : undefined
      if (all !== undefined) {
        for (const row of all) take(row as never)
        return rows
      }
      const iterator = compiled.iterate(...values)
      try {
        for (const row of iterator) take(row as never)
      } catch (error) {
        // Node doesn't reset a statement that has failed here, and its next use would fail too.
        iterator.return?.()
        throw error
      }
      return rows
    })
  }
}
