/** Formats the results of statements. */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import type { Result, Value } from "../../features/sql/Database.ts"
import * as SqlJson from "../../server/api/sql/SqlJson.ts"
import { visible } from "../../services/text/VisibleText.ts"
import { counted } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"
import { CommandFailed } from "../ExitCodes.ts"

export { visible }

export type Format = "table" | "json" | "csv"

/**
 * Converts a client's error into the error with which `titan sql` fails. Escapes control characters
 * in the message, because SQLite's messages can quote stored text.
 */
export const toFailed = (error: Client.Refusal, reword = (message: string) => message): CommandFailed => {
  const failed = Client.toFailed(error)
  return new CommandFailed({ ...failed, message: visible(reword(failed.message)) })
}

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex")

const blobBytesMax = 32

const cell = (value: Value): string => {
  if (!(value instanceof Uint8Array)) return value === null ? "NULL" : visible(String(value))
  return value.length <= blobBytesMax ? `x'${hex(value)}'` : `(${value.length} bytes)`
}

/**
 * Estimates the width of a text in terminal columns. Emoji and East Asian characters take two
 * columns, and combining marks take none.
 */
const widthOf = (text: string): number =>
  /^[ -~]*$/.test(text) ? text.length : text.replaceAll(/\p{M}/gu, "")
    .replaceAll(/[\p{Emoji_Presentation}\p{Ideographic}\u3000-\u30ff\uac00-\ud7a3\uff01-\uff60]/gu, "..")
    .replaceAll(/[\u{10000}-\u{10ffff}]/gu, ".").length

/**
 * The most characters to which a column is padded. A longer cell shifts the rest of its own row,
 * instead of widening all rows.
 */
const widthMax = 60

const table = ({ columns, rows }: Result): string => {
  const heading = columns.map(visible)
  const body = rows.map((row) => row.map(cell))
  const widths = heading.map((name, i) =>
    Math.min(widthMax, body.reduce((width, row) => Math.max(width, widthOf(row[i] ?? "")), widthOf(name)))
  )
  const padded = (text: string, i: number): string =>
    i === widths.length - 1 ? text : text + " ".repeat(Math.max(0, (widths[i] ?? 0) - widthOf(text)))
  return [heading, widths.map((width) => "-".repeat(width)), ...body].map((row) => row.map(padded).join("  ")).join(
    "\n"
  )
}

/** Formats a CSV field. Null gives an empty field, and the empty string gives `""`. */
const field = (value: Value): string => {
  if (value === null) return ""
  const text = value instanceof Uint8Array ? hex(value) : String(value)
  return /^$|[",\r\n]|^\s|\s$/.test(text) ? `"${text.replaceAll("\"", "\"\"")}"` : text
}

/**
 * Returns the line that is printed for statements without result columns, such as "3 rows changed,
 * revision 12".
 */
export const summary = (changes: number, revision: number): string =>
  `${counted(changes, "row")} changed${revision === 0 ? "" : `, revision ${revision}`}`

/**
 * Prints the rows of each result. In the format `table`, it prints the number of changed rows
 * instead if no statement has returned columns.
 */
export const print = Effect.fnUntraced(function*(format: Format, results: ReadonlyArray<Result>) {
  for (const result of results) {
    if (format === "json") yield* Console.log([...SqlJson.resultText(result, result.revision)].join(""))
    else if (result.columns.length === 0) continue
    else if (format === "table") yield* Console.log(table(result))
    else yield* Console.log([result.columns, ...result.rows].map((row) => row.map(field).join()).join("\n"))
  }
  if (format !== "table" || results.some(({ columns }) => columns.length > 0)) return
  yield* Console.log(summary(results.reduce((sum, { changes }) => sum + changes, 0), results[0]?.revision ?? 0))
})
