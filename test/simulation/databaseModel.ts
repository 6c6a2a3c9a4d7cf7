/**
 * The writes of simulated programs, and the plain SQLite with which a cluster is compared. It uses
 * none of Titan's SQL code: it runs each program again, alone, at the place of its command.
 */
import { DatabaseSync } from "node:sqlite"
import type { Draws } from "../../src/testing/Draws.ts"

export type Row = Readonly<Record<string, unknown>>

export interface Statement {
  readonly sql: string
  readonly values?: ReadonlyArray<string | number>
}

export type Step =
  /** Yields the first row, `{ rowid }`, or `{ failed: true }` after a constraint's error. */
  | Statement & { readonly takes?: "rowid" | "error" }
  /** No lease exists, which the store notices only after the SQL has run. */
  | { readonly put: string; readonly value: string; readonly lease?: number }
  | { readonly remove: string }
  | { readonly require: string }
  | { readonly pauseMs: number }
  | { readonly undone: Statement }

/** Gets the result of each step, and returns the result for its client. */
export type Program = () => Generator<Step, Row, Row>

export interface Write {
  readonly tag: string
  /** `begun`, `dropped` and `rolledBack` use `begin`. A `member` may share its command. */
  readonly kind:
    | "single"
    | "batch"
    | "member"
    | "migration"
    | "store"
    | "transaction"
    | "begun"
    | "dropped"
    | "rolledBack"
  readonly program: Program
  /** It also puts keys into the store. */
  readonly isOrder?: boolean
}

/** Every write adds an event, so the last one identifies a state. */
export const schema = `
  create table if not exists events (n integer primary key, tag, token default (random()), at default current_timestamp);
  create table if not exists accounts (id integer primary key, balance integer check (balance >= 0));
  create table if not exists notes (id integer primary key, tag, size, content);
  insert or ignore into accounts values (1, 20), (2, 20), (3, 20);
  insert or ignore into notes values (1, '', 0, '')`

const balance = (id: number): string => `(select balance from accounts where id = ${id})`

const lastN = "coalesce((select max(n) from events), 0)"

const tags = `coalesce((select tag from events where n = ${lastN}), '') || (select ' ' || tag from notes where id = 1)`

/** The first has no loop, so servers answer it from another connection than the second. */
export const reads = [
  `select ${lastN} n, ${[1, 2, 3].map(balance).join(" || ',' || ")} || ' ' || ${tags} state`,
  `select (select count(*) from events) n, group_concat(balance order by id) || ' ' || ${tags} state from accounts`
] as const

const repeated = "replace(hex(zeroblob(size)), '00', tag)"

export const allEvents =
  `select group_concat(n || tag, ' ' order by n) events, (select content = ${repeated} from notes) isWhole from events`

const insert = (tag: string): Statement => ({ sql: "insert into events (tag) values (?)", values: [tag] })

const event = (tag: string): Statement => ({ ...insert(tag), sql: `${insert(tag).sql} returning n` })

const inOrder = (...steps: ReadonlyArray<Step>): Program =>
  function*() {
    const rows: Array<Row> = []
    for (const step of steps) rows.push(yield step)
    return rows[0] ?? {}
  }

export const setUp: Write = { tag: "", kind: "migration", program: inOrder({ sql: schema }) }

interface Transfer {
  readonly tag: string
  readonly from: number
  readonly to: number
  readonly amount: number
  /** Steps between the first statement and the others. */
  readonly between: ReadonlyArray<Step>
}

const read = (id: number): Statement => ({ sql: "select balance from accounts where id = ?", values: [id] })

const add = (amount: number, id: number, conflict = ""): Statement => ({
  sql: `update ${conflict} accounts set balance = balance + ? where id = ?`,
  values: [amount, id]
})

/** Writes the balances that it has computed, so a stale read would change their sum. */
const computing = ({ amount, between, from, tag, to }: Transfer): Program =>
  function*() {
    const set = "update accounts set balance = ? where id = ?"
    const had = Number((yield read(from))["balance"])
    for (const step of between) yield step
    if (had >= amount) {
      yield { sql: set, values: [had - amount, from] }
      yield { sql: set, values: [Number((yield read(to))["balance"]) + amount, to] }
    }
    yield insert(tag)
    return { had }
  }

/** Relies on the error of a constraint, and on a rowid. */
const trying = ({ amount, between, from, tag, to }: Transfer): Program =>
  function*() {
    const { failed = false } = yield { ...add(-amount, from), takes: "error" }
    for (const step of between) yield step
    if (failed === false) yield add(amount, to)
    return { failed, ...yield { ...insert(tag), takes: "rowid" } }
  }

/** Has no result that a second commit would change. */
const ordering = (tag: string, ...last: ReadonlyArray<Step>): Program =>
  inOrder(insert(tag), { put: "latest", value: tag }, { put: `order/${tag}`, value: "" }, ...last)

/** Changes up to ten pages. */
const noting = (tag: string, size: number): ReadonlyArray<Statement> => [
  { sql: "update notes set tag = ?, size = ?", values: [tag, size] },
  { sql: `update notes set content = ${repeated}` }
]

/** Holders of a turn rarely pause for long, because all other writes wait for them. */
const drawBetween = (draws: Draws, tag: string, isBurst: boolean): ReadonlyArray<Step> => [
  ...draws.happens(0.3) ? [{ sql: draws.pick(reads) }] : [],
  ...draws.happens(0.3) && !isBurst ? [{ pauseMs: draws.pick([5, 20, 20, 100, 1100]) }] : [],
  ...draws.happens(0.2) ? [{ undone: insert(`undone ${tag}`) }] : [],
  ...draws.happens(0.1) ? noting(tag, draws.below(2000)) : []
]

/** Returns writes that one client sends in the same tick. */
export const drawGroup = (draws: Draws, tag: string): ReadonlyArray<Write> =>
  Array.from({ length: draws.between(2, 4) }, (_, i) => {
    const own = `${tag}.${i}`
    const amount = draws.between(1, 25)
    const conflict = draws.pick(["", "or rollback"])
    const transfer = [add(amount, draws.between(1, 3), conflict), add(-amount, draws.between(1, 3), conflict)]
    const rest = draws.happens(0.3) ? noting(own, draws.below(4000)) : transfer
    return { tag: own, kind: "member", program: inOrder({ ...insert(own), takes: "rowid" }, ...rest) }
  })

export const drawWrite = (draws: Draws, tag: string, isBurst: boolean): Write => {
  const from = draws.between(1, 3)
  const to = draws.between(1, 3)
  const amount = draws.between(1, 25)
  const between = drawBetween(draws, tag, isBurst)
  const transfer = { tag, from, to, amount, between }
  const conflict = draws.pick(["", "or rollback"])
  const index = draws.pick(["create index if not exists tags on events (tag)", "drop index if exists tags"])
  const way = draws.pick(["transaction", "begun"])
  const single = ["single", inOrder(event(tag))] as const
  const [kind, program, isOrder = false] = draws.pick<readonly [Write["kind"], Program, isOrder?: boolean]>([
    single,
    single,
    ["batch", inOrder(event(tag), add(amount, to, conflict), add(-amount, from, conflict))],
    ["batch", inOrder(event(tag), ...noting(tag, draws.below(4000)))],
    [way, computing(transfer)],
    [way, trying(transfer)],
    [way, ordering(tag, ...between), true],
    [way, ordering(tag, ...between, { require: "open" }), true],
    draws.happens(0.6) ? [way, ordering(tag, ...between, { put: "leased", value: "", lease: 7 }), true] : single,
    ["store", inOrder(draws.pick<Step>([{ put: "open", value: tag }, { remove: "open" }]))],
    draws.happens(0.3) ? ["migration", inOrder(event(tag), { sql: index })] : single,
    draws.happens(0.3) && !isBurst ? [draws.pick(["dropped", "rolledBack"]), ordering(tag)] : single
  ])
  return { tag, kind, program, isOrder }
}

const isConstraint = (error: unknown): boolean => String(error).includes("CHECK constraint")

export class Plain {
  readonly #database = new DatabaseSync(":memory:")
  keys = new Map<string, string>()

  get(sql: string, values: Statement["values"] = []): Row {
    if (sql !== schema) return { ...this.#database.prepare(sql).get(...values) }
    this.#database.exec(sql)
    return {}
  }

  #statement({ sql, takes, values }: Extract<Step, Statement>): Row {
    try {
      const row = this.get(sql, values)
      return takes === "rowid" ? this.get("select last_insert_rowid() rowid") : row
    } catch (error) {
      if (takes === "error" && isConstraint(error)) return { failed: true }
      throw error
    }
  }

  /** Returns the result of a program, or `undefined` if it is refused. */
  run(program: Program, isKept: boolean): Row | undefined {
    const running = program()
    const keys = new Map(this.keys)
    this.#database.exec("begin")
    try {
      let next = running.next({})
      while (next.done !== true) {
        const step = next.value
        if ("lease" in step || ("require" in step && !this.keys.has(step.require))) return undefined
        if ("put" in step) keys.set(step.put, step.value)
        if ("remove" in step) keys.delete(step.remove)
        next = running.next("sql" in step ? this.#statement(step) : {})
      }
      if (isKept) {
        this.#database.exec("commit")
        this.keys = keys
      }
      return next.value
    } catch (error) {
      if (isConstraint(error)) return undefined
      throw error
    } finally {
      if (this.#database.isTransaction) this.#database.exec("rollback")
    }
  }

  close(): void {
    this.#database.close()
  }
}
