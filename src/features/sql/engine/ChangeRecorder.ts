/**
 * Records the rows that a command changes, with temporary triggers that call a function. SQLite's
 * session extension would skip rows without a primary key, and has no limit on its memory.
 *
 * Node keeps the arguments of each call in memory until the statement ends, so the calls must stop
 * when the record is full. The triggers learn that from a number in a temporary table, which then
 * becomes negative. From then on, a trigger records nothing. It only clears its table's bit in that
 * number, to show that the table has lost changes.
 *
 * A statement with `or fail` can keep its earlier rows when it fails. While such a statement runs,
 * the number holds the length of the record. SQLite rolls the number back together with the rows,
 * so after a failure it shows whether the rows were kept.
 */
import { Output } from "../../../layers/wire/MessageBytes.ts"
import { kinds, noRows, type Recorded, type Shape } from "../model/Changes.ts"
import { answerBytesMax, commandBytesMax } from "../model/Limits.ts"
import { nameLacksPrefix, quoted } from "../model/SqlText.ts"
import { type Value, value } from "../model/Values.ts"
import { ownPrefix, recorderName } from "./Authorizer.ts"
import type { Connection, Prepared } from "./Connection.ts"
import { ReplacedRows } from "./ReplacedRows.ts"

/** Changes of one table that follow each other in the record. */
interface Span {
  readonly shape: Shape
  readonly start: number
  end: number
}

/** Once a span has this size, the next row begins a new span. */
const spanBytes = 64 << 10

/**
 * The largest size of a span. A longer one would not fit into a row of the stored history of
 * changes.
 */
const spanBytesMax = answerBytesMax - (1 << 20)

/** The estimated bytes that each span adds to the record, besides its rows. */
const spanCost = 128

/** The most arguments of all calls in one command. Node keeps about 40 bytes for each one. */
const argumentsMax = 2_000_000

/** A function takes at most 1,000 arguments, so wide rows need further calls. */
const valuesMax = 900
/**
 * Marks a call that carries further values of a wide row. The first call for a row has the index of
 * its change in `kinds` instead.
 */
const continued = kinds.length

/**
 * Returns a table's bit in the number that shows lost changes (see the header). Tables may share a
 * bit. If one of them loses changes, all of them then count as incomplete.
 */
const bitOf = (id: number): bigint => 1n << BigInt(id % 50)

const triggerOf = (id: number, { columns, table }: Shape, kind: number): string => {
  const of = (row: string): Array<string> => columns.map((name) => `${row}.${quoted(name)}`)
  const values = [...kinds[kind] === "insert" ? [] : of("old"), ...kinds[kind] === "delete" ? [] : of("new")]
  const calls: Array<string> = []
  for (let at = 0; at < values.length; at += valuesMax) {
    // `.0` makes it a real, which arrives as a number. An integer would allocate a `bigint`.
    calls.push(`${recorderName}(${4 * id + (at === 0 ? kind : continued)}.0, ${values.slice(at, at + valuesMax)})`)
  }
  return `create temp trigger ${recorderName}_${id}_${kind} after ${kinds[kind]} on main.${quoted(table)}
    when case (select length & ${bitOf(id)} <> 0 from ${recorderName} where id = 0 and length < 0)
      when 0 then 0 when 1 then 1 else ${calls.join(" + ")} end
    begin update ${recorderName} set length = case when length < 0 then length & ${~bitOf(id)}
    else ${recorderName}(${4 * id}) end where id = 0; end`
}

const plain = (text: string): string => text.toLowerCase().replaceAll(/["'`]/g, "")

const failing = /\bfail\b/i

export class ChangeRecorder {
  readonly #connection: Connection
  readonly #replacements: ReplacedRows
  /**
   * The shapes (table and columns) that triggers refer to, by their index here. Old shapes are
   * kept, because a rollback can bring back the triggers that use them.
   */
  readonly #shapes: Array<Shape> = []
  /** The index of each shape in `#shapes`, by the `create table` text of its table. */
  readonly #ids = new Map<string, number>()
  #out: Output | undefined
  /** The open savepoints, with the length of the record at each. */
  #savepoints: Array<readonly [name: string, length: number]> = []
  #hasRoom = true
  #hasSeveral = false
  #mayKeepRows = false
  /** True if the number in the temporary table (see the header) may differ from 0. */
  #isNoted = false
  #spans: Array<Span> = []
  #arguments = 0
  /** The tables whose changes are incomplete. */
  readonly #gaps = new Set<string>()

  /** Called for each table that a change of the schema has removed. */
  onLoss: ((table: string) => void) | undefined

  constructor(connection: Connection) {
    this.#connection = connection
    this.#replacements = new ReplacedRows(connection)
    const { database } = connection
    database.exec(`create temp table ${recorderName} (id integer primary key, length)`)
    database.exec(`insert into temp.${recorderName} values (0, 0)`)
    database.function(
      recorderName,
      { varargs: true, useBigIntArguments: true },
      (code, ...values) =>
        values.length === 0 ? this.#note(Number(code) >> 2) : this.#record(Number(code), values as Array<Value>)
    )
    for (const id of this.#tables().values()) this.#install(id)
  }

  /**
   * Drops the recorded changes after the first `length` bytes, because SQLite has rolled them back.
   */
  #shorten(length: number): void {
    this.#spans.length = this.#spans.findLastIndex(({ start }) => start < length) + 1
    const last = this.#spans.at(-1)
    if (last !== undefined && last.end > length) last.end = length
  }

  /**
   * Records a changed row. Returns 1 if the trigger must update the number in the temporary table.
   */
  #record(code: number, values: ReadonlyArray<Value>): number {
    const shape = this.#shapes[code >> 2] as Shape
    const kind = code & 3
    const out = this.#out ??= new Output()
    const start = out.length
    let span = this.#spans.at(-1)
    if (span?.shape !== shape || span.end !== start || (kind !== continued && start - span.start >= spanBytes)) {
      this.#spans.push(span = { shape, start, end: start })
    }
    if (kind !== continued) out.byte(kind)
    for (const one of values) value.write(out, one)
    span.end = out.length
    this.#arguments += 2 + values.length
    this.#hasRoom = this.#arguments <= argumentsMax && span.end - span.start <= spanBytesMax &&
      span.end + spanCost * this.#spans.length <= commandBytesMax
    return Number(!this.#hasRoom || this.#mayKeepRows)
  }

  /**
   * Returns the new number for the temporary table, after a change to a table of the shape `id`.
   */
  #note(id: number): bigint {
    this.#isNoted = true
    return this.#hasRoom ? BigInt(this.#out?.length ?? 0) : ~bitOf(id)
  }

  #noted(): number {
    return this.#isNoted ? Number(this.#connection.own(`select length from temp.${recorderName}`).get()?.["length"]) : 0
  }

  /** Maps the name of each table that can be watched to the index of its shape in `#shapes`. */
  #tables(): ReadonlyMap<string, number> {
    return this.#connection.perSchema("recorded tables", () => {
      const tables = this.#connection.own(
        `select name, sql from sqlite_schema where type = 'table'
         and ${nameLacksPrefix(ownPrefix)} and ${nameLacksPrefix("sqlite_")}
         and name in (select name from pragma_table_list where schema = 'main' and type = 'table')`
      )
      return new Map(tables.all().map(({ name, sql }) => [String(name), this.#idOf(String(name), String(sql))]))
    })
  }

  #idOf(table: string, definition: string): number {
    const known = this.#ids.get(definition)
    if (known !== undefined) return known
    // Leave out virtual generated columns. A trigger that reads one evaluates its expression, and
    // an error there would make even a delete fail.
    const stored = this.#connection.own("select name from pragma_table_xinfo(?, 'main') where hidden <> 2").all(table)
    this.#ids.set(definition, this.#shapes.length)
    return this.#shapes.push({ table, columns: stored.map(({ name }) => String(name)) }) - 1
  }

  #install(id: number): void {
    for (const kind of kinds.keys()) this.#connection.database.exec(triggerOf(id, this.#shapes[id] as Shape, kind))
  }

  #uninstall(id: number): void {
    for (const kind of kinds.keys()) {
      this.#connection.database.exec(`drop trigger if exists temp.${recorderName}_${id}_${kind}`)
    }
  }

  /**
   * Starts a new record. Call it before each transaction. `hasSeveral` is false if the transaction
   * has only one statement. A failure then ends it, so no rows of a failed statement can stay.
   */
  begin(hasSeveral: boolean): void {
    this.#hasSeveral = hasSeveral
    this.#savepoints = []
    this.#isNoted = false
    // Return the previous record's buffer, so that the next message can reuse it.
    this.#out?.done()
    this.#out = undefined
    this.#spans = []
    this.#arguments = 0
    if (this.#gaps.size > 0) this.#gaps.clear()
  }

  /** Called before a statement that may change rows. */
  beforeChange(prepared: Prepared): void {
    for (const table of this.#replacements.prepare(prepared)) this.#gaps.add(table)
  }

  /**
   * Returns true if the statement or the schema may use the conflict action `fail`. Only with that
   * action can a statement end with an error and still keep the rows that it has changed.
   */
  #mayFail({ compiled }: Prepared): boolean {
    const definitions = "select sql from sqlite_schema union all select sql from temp.sqlite_schema"
    const inSchema = (): boolean => this.#connection.own(definitions).all().some(({ sql }) => failing.test(String(sql)))
    return this.#connection.perSchema("fail", inSchema) || failing.test(compiled.sourceSQL)
  }

  /**
   * Runs a statement. If SQLite rolls rows back, after an error or for `rollback to`, this drops
   * them from the record too.
   */
  follow<A>(prepared: Prepared, run: () => A): A {
    const start = this.#out?.length ?? 0
    this.#mayKeepRows = prepared.mayWrite && this.#hasSeveral && this.#mayFail(prepared)
    try {
      const result = run()
      if (prepared.savepoint !== undefined) this.#onSavepoint(...prepared.savepoint, start)
      return result
    } catch (error) {
      const noted = this.#noted()
      if (noted >= 0 && noted !== this.#out?.length) this.#shorten(start)
      throw error
    }
  }

  #onSavepoint(action: string, name: string, length: number): void {
    if (action === "BEGIN") return void this.#savepoints.push([name, length])
    const at = this.#savepoints.findLastIndex(([other]) => other === name)
    if (at < 0) return
    if (action === "ROLLBACK") this.#shorten(this.#savepoints[at]?.[1] ?? 0)
    this.#savepoints.length = action === "ROLLBACK" ? at + 1 : at
  }

  /** Runs a statement that changes the schema, and adapts the triggers. */
  changeSchema<A>({ compiled, keyword }: Prepared, run: () => A): A {
    const before = this.#tables()
    const installed = new Map(before)
    if (keyword === "alter") {
      // Remove the recorder's triggers from the tables that the statement may name. The triggers
      // refer to the columns, and could make `alter table` fail.
      const text = plain(compiled.sourceSQL)
      for (const [table, id] of before) if (text.includes(plain(table)) && installed.delete(table)) this.#uninstall(id)
    } else if (keyword === "drop") this.#replacements.turn(false)
    try {
      return run()
    } finally {
      if (this.#connection.database.isTransaction) this.#adapt(before, installed)
    }
  }

  /**
   * Updates the triggers to exactly those that a restart would create, because a leftover trigger
   * can make `alter table` fail.
   */
  #adapt(before: ReadonlyMap<string, number>, installed: ReadonlyMap<string, number>): void {
    const after = this.#tables()
    // Compare all tables, because renaming one also changes the definitions that refer to it.
    for (const [table, id] of installed) if (after.get(table) !== id) this.#uninstall(id)
    for (const [table, id] of after) if (installed.get(table) !== id) this.#install(id)
    for (const table of before.keys()) {
      if (after.has(table)) continue
      this.#gaps.add(table)
      this.onLoss?.(table)
    }
    // After `rename to` and `create table … as select`, a new table has rows that were never
    // recorded.
    for (const table of after.keys()) {
      if (before.has(table)) continue
      if (this.#connection.database.prepare(`select 1 from main.${quoted(table)}`).get()) this.#gaps.add(table)
    }
  }

  /**
   * Adds to `#gaps` the tables whose changes were lost because the record was full. It reads them
   * from the number in the temporary table (see the header), and resets that number.
   */
  #settle(): void {
    const bits = BigInt(this.#noted())
    for (const [id, { table }] of this.#shapes.entries()) {
      if (bits < 0n && (bits & bitOf(id)) === 0n) this.#gaps.add(table)
    }
    this.#connection.own(`update temp.${recorderName} set length = 0`).run()
  }

  /** Returns the changes since `begin`. The command must have succeeded. */
  end(): ReadonlyArray<Recorded> {
    if (this.#isNoted) this.#settle()
    const gaps = [...this.#gaps].map((table): Recorded => ({ shape: { table, columns: [] }, rows: noRows }))
    const complete = this.#spans.splice(0).filter(({ shape }) => !this.#gaps.has(shape.table))
    const record = complete.length > 0 ? this.#out?.done() ?? noRows : noRows
    this.#out = undefined
    return gaps.concat(complete.map(({ end, shape, start }) => ({ shape, rows: record.subarray(start, end) })))
  }
}
