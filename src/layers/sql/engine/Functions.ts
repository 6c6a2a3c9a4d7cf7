/** Replaces the functions of SQLite that read a clock, random numbers, or facts of one server. */
import { Buffer } from "node:buffer"
import { createHash } from "node:crypto"
import type { SQLOutputValue, StatementSync } from "node:sqlite"
import { answerBytesMax } from "../model/Limits.ts"
import type { Work } from "../model/Messages.ts"
import { Refusal } from "./Failures.ts"
import { DatabaseSync } from "./Sqlite.ts"

/** The position of the time among the arguments of each function. */
const timeFunctions = { date: 0, time: 0, datetime: 0, julianday: 0, unixepoch: 0, strftime: 1, timediff: 0 } as const

const clockWords = { current_date: "date", current_time: "time", current_timestamp: "datetime" } as const

const localFunctions = [
  "total_changes",
  "sqlite_version",
  "sqlite_source_id",
  "sqlite_compileoption_get",
  "sqlite_compileoption_used",
  "fts5_source_id",
  "fts3_tokenizer"
]

/** SQLite reads a blob as text here, up to a zero byte. */
const wordOf = (value: SQLOutputValue | undefined): string =>
  typeof value === "string" || value instanceof Uint8Array
    ? (typeof value === "string" ? value : Buffer.from(value).toString("latin1")).split("\0", 1)[0]?.toLowerCase() ?? ""
    : ""

export class Functions {
  /** Has SQLite's own functions, which get the time as text. */
  readonly #plain = new DatabaseSync(":memory:")
  readonly #calls = new Map<string, StatementSync>()
  #work: Pick<Work, "timeMs" | "seed"> = { timeMs: 0, seed: new Uint8Array() }
  #draws = 0

  constructor(database: DatabaseSync) {
    const options = { varargs: true, useBigIntArguments: true }
    // Indexes and generated columns accept only functions with this flag.
    const pure = { ...options, deterministic: true }
    for (const [name, at] of Object.entries(timeFunctions)) {
      database.function(name, pure, (...values) => this.#time(name, at, values))
    }
    for (const [name, as] of Object.entries(clockWords)) database.function(name, () => this.#time(as, 0, []))
    database.function("random", () => this.#random(8).readBigInt64BE())
    database.function("randomblob", { useBigIntArguments: true }, (size) => this.#random(Math.trunc(Number(size))))
    for (const name of localFunctions) {
      database.function(name, options, () => {
        throw new Refusal("Refused", `${name}() can differ between servers, so only a read may use it`)
      })
    }
  }

  /** Gives the following statements the time and the seed of their command. */
  begin(work: Pick<Work, "timeMs" | "seed">): void {
    this.#work = work
    this.#draws = 0
  }

  close(): void {
    this.#plain.close()
  }

  #random(size: number): Buffer {
    if (size > answerBytesMax) throw new Refusal("Limit", `a blob has at most ${answerBytesMax} bytes`)
    const outputLength = size >= 1 ? size : 1
    return createHash("shake256", { outputLength }).update(this.#work.seed).update(String(this.#draws++)).digest()
  }

  #time(name: string, at: number, given: ReadonlyArray<SQLOutputValue>): SQLOutputValue {
    const now = (): string => new Date(Math.min(this.#work.timeMs, 8e15)).toISOString()
    const values = (given.length === at && name !== "timediff" ? [...given, "now"] : given).flatMap((value, i) => {
      const word = i < at ? "" : wordOf(value)
      if (i === at || name === "timediff") {
        if (word === "subsec" || word === "subsecond") return name === "timediff" ? [now()] : [now(), word]
        return [word === "now" ? now() : value]
      }
      if (word !== "localtime" && word !== "utc") return [value]
      throw new Refusal("Refused", `'${word}' depends on the time zone of a server; store UTC, which is the default`)
    })
    const sql = `select ${name}(${values.map(() => "?").join()}) as result`
    const call = this.#calls.get(sql) ?? this.#plain.prepare(sql)
    this.#calls.set(sql, call)
    call.setReadBigInts(true)
    return call.get(...values)?.["result"] ?? null
  }
}
