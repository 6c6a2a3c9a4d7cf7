/** The values and results of statements as JSON, in a form that loses nothing. */
import * as Result from "effect/Result"
import { Buffer } from "node:buffer"
import type * as Sql from "../../../features/sql/Database.ts"
import { valuesMax } from "../../../features/sql/model/Limits.ts"
import * as SlicedJson from "../store/SlicedJson.ts"

/**
 * Returns true if the number can be sent as a plain JSON number. Many parsers round larger ones.
 */
const isPlain = (number: number): boolean => Math.abs(number) <= Number.MAX_SAFE_INTEGER

/** Returns the JSON text of a value. */
export const valueText = (value: Sql.Value): string => {
  if (typeof value === "bigint") return `{"integer":"${value}"}`
  if (typeof value === "number" && !isPlain(value)) return `{"real":"${value}"}`
  if (!(value instanceof Uint8Array)) return JSON.stringify(value)
  return `{"base64":"${Buffer.from(value.buffer, value.byteOffset, value.length).toString("base64")}"}`
}

/** Returns the JSON text of a result, in pieces. */
export const resultText = ({ changes, columns, lastInsertRowid, rows }: Sql.Result, revision?: number) =>
  SlicedJson.object({
    columns: [JSON.stringify(columns)],
    rows: SlicedJson.list(rows, (row) => [`[${row.map(valueText).join()}]`]),
    changes,
    lastInsertRowid: [valueText(lastInsertRowid)],
    revision
  })

const tagged = (tag: string, text: string): Sql.Value | undefined => {
  if (tag === "integer") return /^-?\d{1,30}$/.test(text) ? BigInt(text) : undefined
  if (tag === "real") return /^-?(?:Infinity|\d+(?:\.\d+)?(?:[eE][-+]?\d+)?)$/.test(text) ? Number(text) : undefined
  if (tag !== "base64") return undefined
  const bytes = Buffer.from(text, "base64")
  return bytes.toString("base64") === text ? bytes : undefined
}

const forms = `{"integer":"9007199254740993"} or {"real":"1e300"}`

/** Returns the value for parsed JSON, or the problem with it. */
export const parseValue = (json: unknown): Result.Result<Sql.Value | boolean, string> => {
  if (typeof json === "number" && !isPlain(json)) return Result.fail(`is too large to be exact; write ${forms}`)
  if (typeof json !== "object" || json === null) return Result.succeed(json as Sql.Value | boolean)
  const [[tag, text] = [], ...others] = Object.entries(json)
  const value = others.length === 0 && typeof text === "string" ? tagged(tag ?? "", text) : undefined
  return value === undefined
    ? Result.fail(`must be null, text, a number, true, false, {"base64":"AAE="}, ${forms}`)
    : Result.succeed(value)
}

/**
 * Parses the values of a statement. A failure's message begins with the path of the invalid value,
 * such as `values.2`.
 */
export const parseValues = (json: unknown = []): Result.Result<Sql.Values, string> => {
  if (typeof json !== "object" || json === null) return Result.fail("values: must be a list or an object")
  if (Array.isArray(json) && json.length > valuesMax) return Result.fail(`values: a statement has at most ${valuesMax}`)
  const entries: Array<readonly [string, Sql.Value | boolean]> = []
  for (const [name, one] of Object.entries(json)) {
    const value = parseValue(one)
    if (Result.isFailure(value)) return Result.fail(`values.${name}: ${value.failure}`)
    entries.push([name, value.success])
  }
  return Result.succeed(Array.isArray(json) ? entries.map(([, value]) => value) : Object.fromEntries(entries))
}
