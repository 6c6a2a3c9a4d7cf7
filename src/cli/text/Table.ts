/** Aligns rows in columns. The first row is the heading. */
export const format = (rows: ReadonlyArray<ReadonlyArray<string>>): string => {
  const widths = measureColumns(rows)
  return rows.map((row) => line(row, widths)).join("\n")
}

/**
 * A table row. It may have fewer cells than the heading and end with free `text`, such as an error
 * message. That text doesn't affect the widths of the columns.
 */
export interface Row {
  readonly cells: ReadonlyArray<string>
  readonly text?: string
}

export const formatRows = (heading: ReadonlyArray<string>, rows: ReadonlyArray<Row>): string => {
  const widths = measureColumns([heading, ...rows.map(({ cells }) => cells)])
  const lines = rows.map(({ cells, text }) => text === undefined ? line(cells, widths) : line([...cells, text], widths))
  return [line(heading, widths), ...lines].join("\n")
}

const measureColumns = (rows: ReadonlyArray<ReadonlyArray<string>>): ReadonlyArray<number> =>
  (rows[0] ?? []).map((_, column) => rows.reduce((width, row) => Math.max(width, row[column]?.length ?? 0), 0))

const line = (cells: ReadonlyArray<string>, widths: ReadonlyArray<number>): string =>
  cells.map((cell, i) => cell.padEnd(widths[i] ?? 0)).join("  ").trimEnd()
