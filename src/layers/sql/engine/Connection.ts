/** One connection to a SQLite file, which runs the statements of programs under the guard. */
import type { SQLInputValue, StatementSync } from "node:sqlite"
import { answerBytesMax, rowsMax } from "../model/Limits.ts"
import type { Statement } from "../model/Messages.ts"
import { fromStatement, keywordOf } from "../model/SqlText.ts"
import { TextCache } from "../model/TextCache.ts"
import type { Value } from "../model/Values.ts"
import { type Cost, costOf, type Instruction } from "./Cost.ts"
import { Refusal } from "./Failures.ts"
import { Guard, recorderName } from "./Guard.ts"
import { DatabaseSync } from "./Sqlite.ts"

/** A compiled statement. */
export interface Prepared {
  readonly compiled: StatementSync
  readonly keyword: string
  readonly columns: ReadonlyArray<string>
  cost?: Cost
}

/** The room that is left for the rows of an answer. */
export interface Budget {
  bytes: number
}

/** Node binds every number as a real one, which a text column would store as "7.0". */
const toBound = (value: Value): SQLInputValue => Number.isSafeInteger(value) ? BigInt(value as number) : value

/** Returns the arguments with which Node runs a statement. */
export const argumentsOf = ({ names, values }: Statement): Array<SQLInputValue> =>
  names === undefined
    ? values.map(toBound)
    : [Object.fromEntries(names.map((name, i) => [name, toBound(values[i] ?? null)])) as never]

const sizeOf = (value: Value): number => typeof value === "string" || value instanceof Uint8Array ? 4 + value.length : 4

const tooMuch = (what: string): Refusal =>
  new Refusal("Limit", `the result has more than ${what}; select fewer columns, or use where and limit for pages`)

/** The longest wait for a lock. Only the recovery of a log after a crash holds one against readers. */
const busyMs = 1000

const reserved = new RegExp(recorderName, "i")

export class Connection {
  readonly database: DatabaseSync
  readonly guard: Guard
  readonly #own = new Map<string, StatementSync>()
  readonly #prepared = new TextCache<Prepared>()
  #schemaVersion: unknown

  constructor(path: string, isWriter: boolean) {
    this.database = new DatabaseSync(path, { readOnly: !isWriter, timeout: busyMs })
    this.guard = new Guard(isWriter)
    this.database.enableDefensive(true)
    this.database.limits.length = answerBytesMax
    this.database.setAuthorizer(this.guard.authorize)
  }

  /** Returns one of Titan's own statements, which the guard doesn't check. */
  own(sql: string): StatementSync {
    const known = this.#own.get(sql)
    if (known !== undefined) return known
    const compiled = this.database.prepare(sql)
    this.#own.set(sql, compiled)
    return compiled
  }

  /** Forgets compiled statements, whose columns and cost depend on the schema. */
  forget(): void {
    this.#prepared.clear()
  }

  /** Returns true, and forgets compiled statements, if the schema has changed since the last call. */
  noticeSchema(): boolean {
    const version = this.own("pragma schema_version").get()?.["schema_version"]
    if (version === this.#schemaVersion) return false
    this.#schemaVersion = version
    this.forget()
    // Only a statement that runs makes the connection read the new schema.
    this.own("select 1 from sqlite_schema limit 1").get()
    return true
  }

  /** Calls SQLite for a program. `isRunning` is false while it compiles. */
  guarded<A>(isRunning: boolean, call: () => A): A {
    const { guard } = this
    guard.isOn = true
    guard.isRunning = isRunning
    guard.refusal = undefined
    try {
      return call()
    } catch (error) {
      throw guard.refusal === undefined ? error : new Refusal("Refused", guard.refusal)
    } finally {
      guard.isOn = false
    }
  }

  /** Compiles the first statement of a text. Returns it, and the text after it. */
  prepareFirst(sql: string): readonly [Prepared, string] {
    const text = fromStatement(sql)
    if (text === "") throw new Refusal("Statement", "the statement is empty")
    const compiled = this.guarded(false, () => this.database.prepare(text))
    if (reserved.test(compiled.sourceSQL)) throw new Refusal("Refused", `the name ${recorderName} belongs to Titan`)
    compiled.setReturnArrays(true)
    compiled.setReadBigInts(true)
    compiled.setAllowBareNamedParameters(false)
    const columns = compiled.columns().map(({ name }) => name)
    return [{ compiled, columns, keyword: keywordOf(text) }, fromStatement(text.slice(compiled.sourceSQL.length))]
  }

  prepare(sql: string): Prepared {
    const known = this.#prepared.get(sql)
    if (known !== undefined) return known
    const [prepared, rest] = this.prepareFirst(sql)
    if (rest !== "") throw new Refusal("Statement", "the text has several statements; use batch or migrate for them")
    // SQLite decides a pragma while it compiles it, and the guard does so by the kind of command.
    return prepared.keyword === "pragma" || this.guard.isMigration ? prepared : this.#prepared.set(sql, prepared)
  }

  costOf(prepared: Prepared): Cost {
    if (prepared.keyword === "explain") return { isWrite: false, isBrief: false, isRecursive: false }
    if (prepared.cost !== undefined) return prepared.cost
    const sequence = this.own("select rootpage from sqlite_schema where name = 'sqlite_sequence'").get()
    this.guard.sawRecursion = false
    const program = this.guarded(false, () => this.database.prepare(`explain ${prepared.compiled.sourceSQL}`).all())
    const root = Number(sequence?.["rootpage"] ?? -1)
    return prepared.cost = costOf(program as unknown as Array<Instruction>, this.guard.sawRecursion, root)
  }

  /** Runs a statement that has columns. */
  rows({ compiled }: Prepared, statement: Statement, budget: Budget): Array<Array<Value>> {
    const bytesMax = budget.bytes
    return this.guarded(true, () => {
      const rows: Array<Array<Value>> = []
      const take = (row: Array<Value>): void => {
        for (const value of row) budget.bytes -= sizeOf(value)
        if (budget.bytes < 0) throw tooMuch(`${bytesMax} bytes`)
        if (rows.push(row) > rowsMax) throw tooMuch(`${rowsMax} rows`)
      }
      const values = argumentsOf(statement)
      if (statement.isFirst !== true) { for (const row of compiled.iterate(...values)) take(row as never) }
      else {
        const row = compiled.get(...values)
        if (row !== undefined) take(row as never)
      }
      return rows
    })
  }
}
