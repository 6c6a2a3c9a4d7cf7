/** Writes down the work of clients, and shortens the outcomes. */
import { type Chunk, kinds } from "../../../../src/features/sql/model/Changes.ts"
import type { Outcome, Statement, Work } from "../../../../src/features/sql/model/Messages.ts"
import { value } from "../../../../src/features/sql/model/Values.ts"
import { Input } from "../../../../src/layers/wire/MessageBytes.ts"

export const timeMs = Date.UTC(2031, 0, 31, 23, 58, 59, 123)

export type Given = string | Statement

export const workOf = (given: ReadonlyArray<Given>, rest: Partial<Work> = {}): Work => ({
  timeMs,
  seed: Uint8Array.of(1),
  statements: given.map((sql) => typeof sql === "string" ? { sql, values: [] } : sql),
  ...rest
})

/** Returns the rows of the last statement, or the reason and the message of a failure. */
export const brief = (outcome: Outcome): unknown =>
  outcome._tag === "Failed"
    ? `${outcome.reason}: ${outcome.message}`
    : outcome._tag === "Done"
    ? outcome.results.at(-1)?.rows
    : outcome._tag

/** Returns a line for each change, such as "t update 1,a 1,b". */
export const linesOf = (chunks: ReadonlyArray<Chunk>): Array<string> =>
  chunks.flatMap(({ sections }) => sections).flatMap((section) =>
    section.runs.flatMap(({ rows }) => {
      const input = new Input(rows, 0)
      const row = (): string => section.columns.map(() => String(value.read(input))).join()
      const lines = rows.length === 0 ? [`${section.table} gap`] : []
      while (input.left > 0) {
        const kind = kinds[input.byte()]
        lines.push(`${section.table} ${kind} ${row()}${kind === "update" ? ` ${row()}` : ""}`)
      }
      return lines
    })
  )

/** Begins a statement that has the table `n` with the numbers `i` from 1 to `count`. */
export const numbers = (count: number): string =>
  `with recursive n(i) as (select 1 union all select i + 1 from n where i < ${count})`
