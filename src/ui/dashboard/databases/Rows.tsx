/** The rows that a statement has returned. */
import type { VNode } from "preact"
import { VisibleText } from "../keys/KeyText.tsx"
import { count } from "../overview/Numbers.ts"
import { type Result, shorten, type Value } from "./Statements.ts"

/** Limits on how much of a result is shown, because more would make the page slow. */
const rowsMax = 200
const cellsMax = 10_000

const isNumber = (value: Value | undefined): boolean =>
  typeof value === "number" || (typeof value === "object" && value !== null && !("base64" in value))

const Cell = ({ value }: { readonly value: Value }): VNode => {
  const { note, text } = shorten(value)
  return (
    <td class={isNumber(value) ? "number" : undefined}>
      <div>
        <VisibleText text={text} isValue />
        {note !== undefined && <span class="symbol">{note}</span>}
      </div>
    </td>
  )
}

export const Rows = ({ result: { columns, rows } }: { readonly result: Result }): VNode => {
  const shown = rows.slice(0, Math.min(rowsMax, Math.ceil(cellsMax / columns.length)))
  return (
    <>
      <p class="muted" role="status">
        {shown.length < rows.length && `The first ${shown.length} of `}
        {count(rows.length)} {rows.length === 1 ? "row" : "rows"}
      </p>
      <div class="sql-rows" tabIndex={0} role="region" aria-label="Result">
        <table>
          <thead>
            <tr>
              {columns.map((name, i) => (
                <th key={i} scope="col" class={isNumber(rows[0]?.[i]) ? "number" : undefined}>
                  <VisibleText text={shorten(name).text} />
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {shown.map((row, i) => <tr key={i}>{row.map((value, j) => <Cell key={j} value={value} />)}</tr>)}
          </tbody>
        </table>
      </div>
    </>
  )
}
