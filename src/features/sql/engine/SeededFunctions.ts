/**
 * Replaces the functions of SQLite that read a clock or random numbers, so that a second run has
 * the same results. Tests need that. So do logs of feature level 3, whose writes every server runs.
 */
import { Buffer } from "node:buffer"
import { createHash } from "node:crypto"
import type { SQLOutputValue, StatementSync } from "node:sqlite"
import type { Work } from "../model/Messages.ts"
import { DatabaseSync } from "../model/Sqlite.ts"
import { codeOf } from "../model/SqlText.ts"
import type { Connection, Prepared } from "./Connection.ts"
import { Refusal } from "./Failures.ts"
import { calledBy } from "./StatementCost.ts"

/** The position of the time among the arguments of each function. */
const timeFunctions = { date: 0, time: 0, datetime: 0, julianday: 0, unixepoch: 0, strftime: 1 } as const

const clockWords = { current_date: "date", current_time: "time", current_timestamp: "datetime" } as const

const clockArguments: ReadonlySet<string> = new Set(["now", "subsec", "subsecond"])

/**
 * Returns an argument of a time function as text in lower case. Like SQLite, it reads a blob as
 * text, and stops at a zero byte.
 */
const wordOf = (value: SQLOutputValue | undefined): string =>
  typeof value === "string" || value instanceof Uint8Array
    ? (typeof value === "string" ? value : Buffer.from(value).toString("latin1")).split("\0", 1)[0]?.toLowerCase() ?? ""
    : ""

/** Gets a modifier of a date in lower case, and may return another one to use in its place. */
type Replace = (modifier: string) => string | undefined

export class SeededFunctions {
  /**
   * A connection that still has SQLite's own time functions. The replacements call those, with the
   * request's time as text in place of `'now'`.
   */
  readonly #plain = new DatabaseSync(":memory:")
  readonly #calls = new Map<string, StatementSync>()
  #work: Pick<Work, "timeMs" | "seed"> = { timeMs: 0, seed: new Uint8Array() }
  #draws = 0
  #replace: Replace | undefined
  /** The names of the functions that have read the clock or the time zone, for `checkClock`. */
  readonly clockReaders = new Set<string>()

  readonly #hasTimeZone: boolean
  readonly #blobBytesMax: number

  constructor(database: DatabaseSync, hasTimeZone: boolean) {
    this.#hasTimeZone = hasTimeZone
    this.#blobBytesMax = database.limits.length
    const options = { varargs: true, useBigIntArguments: true }
    // Declare the replacements deterministic, because indexes and generated columns accept no
    // others.
    const pure = { ...options, deterministic: true }
    for (const [name, at] of Object.entries(timeFunctions)) {
      database.function(name, pure, (...values) => this.#time(name, at, values))
    }
    database.function("timediff", { ...pure, varargs: false }, (a, b) => {
      return this.#call("timediff", [a, b].map((one) => clockArguments.has(wordOf(one)) ? this.#read("timediff") : one))
    })
    for (const [name, as] of Object.entries(clockWords)) database.function(name, () => this.#call(as, [this.#now()]))
    database.function("random", () => this.#random(8).readBigInt64BE())
    database.function("randomblob", { useBigIntArguments: true }, (size) => this.#random(this.#integer(size)))
  }

  /** Gives the following statements the time and the seed of their command. */
  begin(work: Pick<Work, "timeMs" | "seed">, replace?: Replace): void {
    this.#work = work
    this.#replace = replace
    this.#draws = 0
  }

  close(): void {
    this.#plain.close()
  }

  #random(size: number): Buffer {
    if (size > this.#blobBytesMax) throw new Refusal("Limit", `a blob has at most ${this.#blobBytesMax} bytes`)
    const outputLength = size >= 1 ? size : 1
    return createHash("shake256", { outputLength }).update(this.#work.seed).update(String(this.#draws++)).digest()
  }

  #integer(value: SQLOutputValue): number {
    return Number(typeof value === "bigint" ? value : this.#select("cast(? as integer)", [value]))
  }

  #now(): string {
    return new Date(Math.min(this.#work.timeMs, 8e15)).toISOString()
  }

  #read(name: string): string {
    this.clockReaders.add(name)
    return this.#now()
  }

  #time(name: string, at: number, values: ReadonlyArray<SQLOutputValue>): SQLOutputValue {
    const replace = this.#replace
    const given = replace ? values.map((value, i) => (i > at ? replace(wordOf(value)) : undefined) ?? value) : values
    const word = given.length === at ? "now" : wordOf(given[at])
    const isNow = clockArguments.has(word)
    for (const modifier of given.slice(at + 1).map(wordOf)) {
      // Only `localtime` and `utc` depend on the server's time zone. `utc` doesn't if it is applied
      // to `'now'`, because that time is in UTC already.
      if (modifier !== "localtime" && (modifier !== "utc" || isNow)) continue
      if (!this.#hasTimeZone) {
        throw new Refusal(
          "Refused",
          `'${modifier}' depends on the time zone of a server; store UTC, which is the default`
        )
      }
      this.clockReaders.add(name)
    }
    if (!isNow) return this.#call(name, given)
    const last = word === "now" ? [] : [word]
    return this.#call(name, [...given.slice(0, at), this.#read(name), ...given.slice(at + 1), ...last])
  }

  #call(name: string, values: ReadonlyArray<SQLOutputValue>): SQLOutputValue {
    return this.#select(`${name}(${values.map(() => "?").join()})`, values)
  }

  #select(expression: string, values: ReadonlyArray<SQLOutputValue>): SQLOutputValue {
    const sql = `select ${expression} as result`
    const call = this.#calls.get(sql) ?? this.#plain.prepare(sql)
    this.#calls.set(sql, call)
    call.setReadBigInts(true)
    return call.get(...values)?.["result"] ?? null
  }
}

/** Returns true if an index or a generated column may call the function. */
const isInIndex = (connection: Connection, name: string): boolean =>
  connection.perSchema(
    `function ${name}`,
    () =>
      connection.own("select type, sql from sqlite_schema where type in ('table', 'index')").all()
        .filter(({ sql }) => `${sql}`.toLowerCase().includes(name))
        .some(({ sql, type }) => type === "index" || /\bas\s*\(/i.test(codeOf(`${sql}`)))
  )

const clockFaultsOf = (connection: Connection, prepared: Prepared): ReadonlySet<string | undefined> => {
  const program = connection.programOf(prepared)
  const calls = (opcode: string) => new Set(program.filter((one) => one.opcode === opcode).map(calledBy))
  const inSchema = calls("PureFunc")
  const elsewhere = calls("Function")
  return new Set([...inSchema].filter((name) => !elsewhere.has(name) || isInIndex(connection, `${name}`)))
}

/**
 * Refuses a statement that may have put the present time into an index. Such an index would no
 * longer match its table, which SQLite reports as damage. The replaced functions can't tell whether
 * SQLite calls them for an index, so the statement fails whenever that is possible. `names` are the
 * functions that have read the clock during the statement.
 */
export const checkClock = (connection: Connection, prepared: Prepared, names: ReadonlySet<string>): void => {
  const { compiled, keyword } = prepared
  for (const name of names) {
    const isFault = keyword === "create"
      ? /^create\s+(?:unique\s+)?index\b/i.test(codeOf(compiled.sourceSQL))
      : keyword === "alter"
        || (prepared.written.size > 0 && (prepared.clockFaults ??= clockFaultsOf(connection, prepared)).has(name))
    if (!isFault) continue
    throw new Refusal(
      "Refused",
      `${name}() is part of an index, check or generated column, so it can't take 'now' here; use current_timestamp`
    )
  }
}
