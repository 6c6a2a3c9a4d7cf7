/** Formats the results of libSQL's protocol Hrana as JSON, which is produced piece by piece. */
import type { StatementResult } from "../../features/sql/model/Messages.ts"
import type { Value } from "../../features/sql/model/Values.ts"
import { encodeBase64 } from "../api/store/KeyRanges.ts"
import { list, object } from "../api/store/SlicedJson.ts"
import { LibsqlError } from "./Errors.ts"

export type Text = Generator<string> | ReadonlyArray<string>

/** The result or the error of a step of a batch, or `undefined` if the step was skipped. */
export type Ending = StatementResult | LibsqlError | undefined

const valueText = (value: Value, isReal: boolean): string => {
  if (value === null) return `{"type":"null"}`
  if (typeof value === "string") return `{"type":"text","value":${JSON.stringify(value)}}`
  // Leave out the base64 padding, because the client for Go reads a padded blob as null.
  if (typeof value === "object") return `{"type":"blob","base64":"${encodeBase64(value).replaceAll("=", "")}"}`
  if (typeof value === "bigint" || (Number.isSafeInteger(value) && !isReal)) {
    return `{"type":"integer","value":"${value}"}`
  }
  return `{"type":"float","value":${String(value).replace("Infinity", "1e999")}}`
}

/**
 * Returns a function that formats a row. `wholeReals` lists the positions of REAL values that look
 * like integers, such as 2.0. The positions count the values of all rows, so call the function with
 * the rows in order.
 */
const rowText = ({ wholeReals = [] }: StatementResult): (row: ReadonlyArray<Value>) => Text => {
  let position = 0
  let reals = 0
  const next = (value: Value): string => {
    const isReal = wholeReals[reals] === position++
    if (isReal) reals++
    return valueText(value, isReal)
  }
  return (row) => [`[${row.map(next).join()}]`]
}

export const columnsText = ({ columns, types }: StatementResult): Text => [
  JSON.stringify(columns.map((name, i) => ({ name, decltype: types?.[i] || null })))
]

const counters = ({ changes, columns, lastInsertRowid }: StatementResult) => ({
  affected_row_count: changes,
  last_insert_rowid: columns.length > 0 && changes === 0 ? ["null"] : String(lastInsertRowid)
})

export const resultText = (result: StatementResult): Text =>
  object({ cols: columnsText(result), rows: list(result.rows, rowText(result)), ...counters(result) })

export const errorText = ({ code, message }: LibsqlError): Text => object({ message, code })

export const batchText = (endings: ReadonlyArray<Ending>): Text =>
  object({
    step_results: list(endings, (one) => one === undefined || one instanceof LibsqlError ? ["null"] : resultText(one)),
    step_errors: list(endings, (one) => one instanceof LibsqlError ? errorText(one) : ["null"])
  })

const line = (fields: Parameters<typeof object>[0]): string => `${[...object(fields)].join("")}\n`

export function* cursorText(baton: string, endings: ReadonlyArray<Ending>): Generator<string> {
  yield line({ baton, base_url: ["null"] })
  for (const [step, ending] of endings.entries()) {
    if (ending instanceof LibsqlError) yield line({ type: "step_error", step, error: errorText(ending) })
    if (ending instanceof LibsqlError || ending === undefined) continue
    yield line({ type: "step_begin", step, cols: columnsText(ending) })
    const textOf = rowText(ending)
    for (const row of ending.rows) yield line({ type: "row", row: textOf(row) })
    yield line({ type: "step_end", ...counters(ending) })
  }
}
