/**
 * Binds the parameters of a statement, and recognizes the control statements, which change the
 * state of a connection: `begin`, `commit`, `rollback`, savepoints and `pragma foreign_keys`.
 */
import { Buffer } from "node:buffer"
import { orUndefined, type Statement } from "../../features/sql/model/Messages.ts"
import { DatabaseSync } from "../../features/sql/model/Sqlite.ts"
import { codeOf, fromStatement, keywordOf, parameter } from "../../features/sql/model/SqlText.ts"
import {
  commentProblem,
  controlOf,
  savepointOf,
  type SavepointStatement,
  wordsOf
} from "../../features/sql/model/StatementSplitter.ts"
import type { Value } from "../../features/sql/model/Values.ts"
import { type LibsqlError, problem } from "./Errors.ts"
import type * as Requests from "./Requests.ts"

export type Control =
  | { readonly kind: "begin" | "immediate" | "readonly" | "commit" | "rollback" }
  | SavepointStatement
  | { readonly kind: "foreign keys"; readonly isOn?: boolean }

export interface Bound {
  readonly statement: Statement
  readonly control: Control | undefined
  readonly wantsRows: boolean
}

const foreignKeys = /^pragma (?:main \. )?foreign_keys(?: [=(] (\S+)(?: \))?)?$/

export const toControl = (sql: string): Control | undefined => {
  if (!/^(?:begin|commit|end|rollback|savepoint|release|pragma)$/.test(keywordOf(sql))) return undefined
  const words = wordsOf(sql, 8)
  // SQLite ignores the name of a transaction.
  const unnamed = words.replace(/ transaction [^ ;]+$/, "")
  const kind = /^begin (?:transaction )?readonly$/.test(words) ? "readonly" : controlOf(unnamed)
  if (kind === "begin" && /^begin (?:immediate|exclusive)/.test(words)) return { kind: "immediate" }
  if (kind !== undefined) return { kind }
  const [pragma, value] = foreignKeys.exec(words) ?? []
  if (pragma === undefined) return savepointOf(sql)
  return { kind: "foreign keys", ...(value !== undefined && { isOn: /^(?:on|true|yes|0*[1-9]\d*)$/.test(value) }) }
}

/**
 * Returns true if a statement's first word shows that it writes. Other statements may write too,
 * such as one that begins with `with`, but only SQLite can tell.
 */
export const writes = (sql: string): boolean =>
  /^(?:insert|update|delete|replace|create|alter|drop|analyze|reindex|vacuum)$/.test(keywordOf(sql))

let parser: DatabaseSync | undefined

/**
 * Returns true if the text of a `savepoint`, `release` or `rollback to` is exactly one valid
 * statement.
 */
export const isWellFormed = (sql: string): boolean => {
  const source = orUndefined(() => (parser ??= new DatabaseSync(":memory:")).prepare(sql).sourceSQL)
  return source !== undefined && fromStatement(sql.slice(source.length)) === ""
}

/** Returns the name of each parameter, in SQLite's order. SQLite refuses more than 32,766. */
export const parametersOf = (sql: string): Array<string | null> => {
  const names = [] as Array<string | null>
  const known = new Set<string>()
  for (const [name] of codeOf(sql).matchAll(parameter)) {
    if (name === "?") names.push(null)
    else if (name.startsWith("?")) names[Math.min(Math.max(Number(name.slice(1)), 1), 32_767) - 1] ??= name
    else if (!known.has(name)) names.push(name)
    known.add(name)
  }
  return Array.from(names, (name) => name ?? null)
}

const toValue = (given: Requests.Value): Value => {
  if (given.type === "null") return null
  if (given.type === "blob") return Buffer.from(given.base64 ?? "", "base64")
  return given.type === "integer" ? BigInt(given.value) : given.value
}

export const bind = (sql: string, { args, named_args, want_rows }: Requests.Stmt): Bound | LibsqlError => {
  const refusal = commentProblem(sql)
  if (refusal !== undefined) return problem("SQLITE_ERROR", refusal)
  const parameters = parametersOf(sql)
  if ((args?.length ?? 0) > parameters.length) {
    return problem("SQLITE_RANGE", `the statement needs ${parameters.length} values, and got ${args?.length}`)
  }
  const byName = new Map(named_args?.map(({ name, value }) => [name, value]))
  const names = [] as Array<string>
  const named = [] as Array<Value>
  const others = [] as Array<Value>
  for (const [i, name] of parameters.entries()) {
    const given = (name === null ? undefined : byName.get(name) ?? byName.get(name.slice(1))) ?? args?.[i]
    if (given === undefined) return problem("SQLITE_RANGE", `the parameter ${name ?? i + 1} has no value`)
    const value = toValue(given)
    if (typeof value === "bigint" && BigInt.asIntN(64, value) !== value) {
      return problem("SQLITE_RANGE", `the parameter ${name ?? i + 1} has more than 64 bits`)
    }
    if (name === null || name.startsWith("?")) others.push(value)
    else named[names.push(name) - 1] = value
  }
  const values = named.concat(others)
  const wholeReals = values.flatMap((value, i) => Number.isSafeInteger(value) ? [i] : [])
  const statement = { sql, values, wholeReals, isTyped: true, ...(names.length > 0 && { names }) }
  return { statement, control: toControl(sql), wantsRows: want_rows !== false }
}
