/** Checks the statements of a program, and turns their results into rows. */
import * as Effect from "effect/Effect"
import { shown } from "../../../layers/kv/Arguments.ts"
import { malformed } from "../../../layers/kv/client/StoreAccess.ts"
import type { Malformed } from "../../../services/StateMachine.ts"
import type * as Messages from "../model/Messages.ts"
import { toRow } from "../model/Rows.ts"
import { type Placeholders, placeholdersOf } from "../model/SqlText.ts"
import { commentProblem } from "../model/StatementSplitter.ts"
import { TextCache } from "../model/TextCache.ts"
import type { Value } from "../model/Values.ts"
import type { SqlFailure } from "./DatabaseError.ts"
import type { Changed, Result, Statements, Values } from "./Service.ts"

const placeholders = new TextCache<Placeholders>()

/**
 * Returns the reason why a value can't be given to SQLite, or `undefined` if it can. Every string
 * is accepted: half of a surrogate pair is encoded as U+FFFD, as in `node:sqlite`.
 */
export const valueProblem = (given: unknown, verb: "pass" | "return" = "pass"): string | undefined => {
  if (typeof given === "string") return undefined
  if (typeof given === "number") return Number.isNaN(given) ? "is NaN" : undefined
  if (typeof given === "bigint") return BigInt.asIntN(64, given) === given ? undefined : "has more than 64 bits"
  if (given === null || typeof given === "boolean" || given instanceof Uint8Array) return undefined
  const advice = given instanceof Date
    ? "date.toISOString() or date.getTime()"
    : given instanceof Promise
    ? "its result; an await is missing"
    : ArrayBuffer.isView(given)
    ? "its bytes: new Uint8Array(value.buffer, value.byteOffset, value.byteLength)"
    : given instanceof ArrayBuffer
    ? "its bytes: new Uint8Array(value)"
    : Array.isArray(given) && verb === "pass"
    ? "JSON.stringify(value); to match one of its items, write in (select value from json_each(?))"
    : typeof given === "object"
    ? "JSON.stringify(value)"
    : "null, a number, a string or a Uint8Array"
  return `is ${shown(given)}; ${verb} ${advice}`
}

const checked = (sql: string, given: ReadonlyArray<unknown>, names?: ReadonlyArray<string>) => {
  const values: Array<Value> = []
  for (const one of given) {
    const problem = valueProblem(one)
    if (problem !== undefined) {
      return `the value ${names?.[values.length] ?? `at position ${values.length + 1}`} ${problem}`
    }
    // Copy the bytes, because the program may reuse its buffer before a transaction sends its
    // statements again.
    if (one instanceof Uint8Array) values.push(new Uint8Array(one))
    else values.push(typeof one === "boolean" ? Number(one) : one as Value)
  }
  return names === undefined ? { sql, values } : { sql, values, names }
}

/**
 * Converts a statement to the form that is sent to the servers. If it is invalid, returns a text
 * that says why.
 */
export const toStatement = (sql: string, given: Values = []): Messages.Statement | string => {
  if (typeof sql !== "string") {
    return `the statement must be a string, but is ${shown(sql)}; write a call such as all("select ?", [7])`
  }
  if (typeof given !== "object" || given === null || given instanceof Uint8Array || given instanceof Date) {
    return `the values must be a list, such as [7], or an object, but are ${shown(given)}`
  }
  // Refuse a zero byte, because SQLite would silently ignore the text after it.
  if (sql.includes("\0")) return "the statement contains the character U+0000; pass such text as a value"
  const problem = commentProblem(sql)
  if (problem !== undefined) return problem
  const { count, names } = placeholders.get(sql) ?? placeholders.set(sql, placeholdersOf(sql))
  if (Array.isArray(given)) {
    if (names.length > 0) return `the statement has the parameter ${names[0]}; write ? instead, or pass an object`
    return given.length === count
      ? checked(sql, given)
      : `the statement needs ${count} ${count === 1 ? "value" : "values"}, and got ${given.length}`
  }
  if (count > 0) return "the statement has the parameter ?, so its values must be a list, such as [7]"
  const valueOf = (name: string): unknown => Reflect.get(given, Object.hasOwn(given, name) ? name : name.slice(1))
  return checked(sql, names.map(valueOf), names)
}

export const toResult = (result: Messages.StatementResult, revision: number): Result => ({
  columns: result.columns,
  rows: result.rows,
  changes: result.changes,
  lastInsertRowid: result.lastInsertRowid as number | bigint,
  revision,
  ...(result.wholeReals && { wholeReals: result.wholeReals })
})

/**
 * Returns the `Changed` fields of a result. `lastInsertRowid` may be a getter, with which a
 * transaction notices that the program uses the value, so it is copied without being read.
 */
const toChanged = (result: Result): Changed => {
  const { changes, revision } = result
  if (revision > 0) return { changes, lastInsertRowid: result.lastInsertRowid, revision }
  return {
    changes,
    get lastInsertRowid() {
      return result.lastInsertRowid
    },
    revision
  }
}

/** Returns the functions for single statements, which all use `send`. */
export const make = <O>(
  send: (statement: Messages.Statement, options: O | undefined) => Effect.Effect<Result, SqlFailure>
): Statements<O> => {
  const execute = (sql: string, values: Values | undefined, options: O | undefined, isFirst = false) =>
    Effect.suspend((): Effect.Effect<Result, SqlFailure | Malformed> => {
      const statement = toStatement(sql, values)
      if (typeof statement === "string") return Effect.fail(malformed(statement))
      return send(isFirst ? { ...statement, isFirst } : statement, options)
    })
  return {
    execute: (sql, values, options) => execute(sql, values, options),
    run: (sql, values, options) => Effect.map(execute(sql, values, options, true), toChanged),
    all: <R>(sql: string, values?: Values, options?: O) =>
      Effect.map(execute(sql, values, options), ({ columns, rows }) => rows.map((row) => toRow(columns, row) as R)),
    get: <R>(sql: string, values?: Values, options?: O) =>
      Effect.map(execute(sql, values, options, true), ({ columns, rows: [row] }) => row && toRow(columns, row) as R)
  }
}
