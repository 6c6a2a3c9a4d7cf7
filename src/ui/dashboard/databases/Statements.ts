/** Runs the SQL statements of the dashboard page "Databases", and formats their results as text. */
import { fromStatement, mayRead } from "../../../features/sql/model/SqlText.ts"
import { byteSize } from "../../../services/text/Wording.ts"
import { RequestFailed, send, toFailure } from "../state/Requests.ts"

export type Value =
  | null
  | number
  | string
  | { readonly base64: string }
  | { readonly integer: string }
  | { readonly real: string }

export interface Result {
  readonly columns: ReadonlyArray<string>
  readonly rows: ReadonlyArray<ReadonlyArray<Value>>
  readonly changes: number
}

interface Options {
  readonly values?: Readonly<Record<string, Value>>
  /** Unless this is true, the server refuses a statement that writes, with status 403. */
  readonly mayWrite?: boolean
}

/** Runs one statement. Throws `RequestFailed`. */
export const run = async (database: string, sql: string, { mayWrite, values }: Options = {}): Promise<Result> => {
  const response = await send(`v1/sql/${encodeURIComponent(database)}`, {
    method: "POST",
    headers: { "content-type": "application/json", ...(mayWrite === true ? {} : { "titan-read-only": "true" }) },
    body: JSON.stringify({ sql, values })
  })
  return response.json().catch(() => {
    throw new RequestFailed(0, { message: "the connection was lost during the answer", outcome: "unknown" })
  })
}

/**
 * Returns SQLite's error for a statement that the server has refused as a write, or `undefined` if
 * it finds none. The server takes any text for a write unless it begins like a read, even a typo.
 * `explain` compiles the statement without running it.
 */
export const compileError = async (database: string, sql: string): Promise<string | undefined> => {
  // The server has compiled a statement that begins like a read.
  if (mayRead(sql)) return undefined
  try {
    await run(database, `explain query plan ${fromStatement(sql)}`)
    return undefined
  } catch (error) {
    const { reason, tag } = toFailure(error)
    return tag === "DatabaseError" ? reason : undefined
  }
}

export interface Column {
  readonly name: string
  readonly type: string
  readonly isKey: boolean
}

export interface Table {
  readonly name: string
  /** `table`, `view`, `virtual`, or `shadow` for the storage of a virtual table. */
  readonly kind: string
  readonly hasRowid: boolean
  readonly columns: ReadonlyArray<Column>
}

/**
 * Lists the tables with their columns. It leaves out the columns of views, because a view that
 * refers to a missing table would make the whole statement fail.
 */
const tablesSql = String.raw`select t.name, t.type, t.wr, iif(t.type = 'view', '[]',
    (select json_group_array(json_array(name, type, pk)) from pragma_table_xinfo(t.name) where hidden != 1))
  from pragma_table_list t
  where t.schema = 'main' and t.name not like 'sqlite\_%' escape '\' and t.name not like '\_titan%' escape '\'
  order by t.name`

export const listTables = async (database: string): Promise<ReadonlyArray<Table>> =>
  (await run(database, tablesSql)).rows.map(([table, kind, withoutRowid, json]) => {
    const columns: ReadonlyArray<readonly [string, string, number]> = JSON.parse(String(json))
    return {
      name: String(table),
      kind: String(kind),
      hasRowid: withoutRowid === 0,
      columns: columns.map(([name, type, key]) => ({ name, type, isKey: key > 0 }))
    }
  })

/**
 * The most pages of 4 KiB that a measurement of a table's size reads. The limit applies separately
 * to the table and to each of its indexes.
 */
export const pagesMax = { quick: 2048, thorough: 131_072 } as const

export interface Size {
  readonly rows: number
  /** The size of the table and its indexes together. */
  readonly bytes: number
  /**
   * True if the measurement stopped at its limit of pages, so the table is larger than reported.
   */
  readonly isPartial: boolean
}

/**
 * Measures a table and its indexes with SQLite's `dbstat`. The number of rows is the number of
 * cells in the B-tree's leaf pages. For a table without a rowid, the cells of inner pages count
 * too, because they also hold rows.
 */
const sizeSql = `select s.type, (
    select json_array(count(*), total(pgsize), total(iif(pagetype = 'leaf' or not :hasRowid, ncell, 0)))
    from (select pgsize, pagetype, ncell from dbstat where name = s.name limit :pages))
  from sqlite_schema s where s.tbl_name = :name and s.rootpage > 0`

export const measure = async (database: string, { hasRowid, name }: Table, pages: number): Promise<Size> => {
  const { rows } = await run(database, sizeSql, { values: { name, pages, hasRowid: Number(hasRowid) } })
  const size = { rows: 0, bytes: 0, isPartial: false }
  for (const [type, json] of rows) {
    const [read, bytes, cells]: readonly [number, number, number] = JSON.parse(String(json))
    if (type === "table") size.rows = cells
    size.bytes += bytes
    size.isPartial ||= read === pages
  }
  return size
}

export const firstRowsOf = (table: string): string => `select * from "${table.replaceAll(`"`, `""`)}" limit 100`

const charactersMax = 300
const blobBytesMax = 24

/**
 * Returns the text to show for a value, shortened if it is long. `note` is shown in another style.
 * It holds the full size of a shortened text, the word `NULL`, or the bytes of a blob.
 */
export const shorten = (value: Value): { readonly text: string; readonly note?: string } => {
  if (value === null) return { text: "", note: "NULL" }
  if (typeof value === "number") return { text: String(value) }
  if (typeof value === "string") {
    if (value.length <= charactersMax) return { text: value }
    const text = value.slice(0, charactersMax).replace(/[\uD800-\uDBFF]$/, "")
    return { text, note: `… ${byteSize(new Blob([value]).size)}` }
  }
  if (!("base64" in value)) return { text: "integer" in value ? value.integer : value.real }
  const bytes = Math.floor(value.base64.replace(/=+$/, "").length * 3 / 4)
  const first = atob(value.base64.slice(0, blobBytesMax * 4 / 3))
  const hex = Array.from(first, (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0")).join("")
  return { text: "", note: bytes > blobBytesMax ? `x'${hex}… ${byteSize(bytes)}` : `x'${hex}'` }
}
