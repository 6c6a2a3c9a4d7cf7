/**
 * The writes of simulated programs, and the plain SQLite with which a cluster is compared. It uses
 * none of Titan's SQL code: it runs each program again, alone, at the place of its command.
 */
import { DatabaseSync } from "node:sqlite"
import type { Draws } from "../../src/testing/simulation/Draws.ts"

export type Row = Readonly<Record<string, unknown>>

export interface Statement {
  readonly sql: string
  readonly values?: ReadonlyArray<string | number>
}

export type Step =
  | Statement
  | { readonly put: string; readonly value: string }
  | { readonly remove: string }
  | { readonly require: string }

/** Gets the first row of each statement, and returns the result for its client. */
export type Program = () => Generator<Step, Row, Row>

export interface Write {
  readonly tag: string
  /** An order is a transaction that also changes the store. */
  readonly kind: "single" | "batch" | "migration" | "transaction" | "order" | "store"
  readonly program: Program
}

/** Every write adds an event, so the number of the last one identifies a state. */
export const schema = `
  create table if not exists events (n integer primary key, tag, token default (random()), at default current_timestamp);
  create table if not exists accounts (id integer primary key, balance integer check (balance >= 0));
  insert or ignore into accounts values (1, 20), (2, 20), (3, 20)`

const balance = (id: number): string => `(select balance from accounts where id = ${id})`

/** The first has no loop, so servers answer it from another connection than the second. */
export const reads = [
  `select coalesce((select max(n) from events), 0) n, ${[1, 2, 3].map(balance).join(" || ',' || ")} balances`,
  "select (select count(*) from events) n, group_concat(balance order by id) balances from accounts"
] as const

export const allEvents = "select group_concat(n || tag, ' ' order by n) events from events"

const event = (tag: string): Statement => ({ sql: "insert into events (tag) values (?) returning n", values: [tag] })

const inOrder = (...steps: ReadonlyArray<Step>): Program =>
  function*() {
    const rows: Array<Row> = []
    for (const step of steps) rows.push(yield step)
    return rows[0] ?? {}
  }

export const setUp: Write = { tag: "", kind: "migration", program: inOrder({ sql: schema }) }

/** Writes the balances that it has computed, so a stale read would change their sum. */
const transfer = (tag: string, from: number, to: number, amount: number): Program =>
  function*() {
    const read = (id: number): Statement => ({ sql: "select balance from accounts where id = ?", values: [id] })
    const set = "update accounts set balance = ? where id = ?"
    const had = Number((yield read(from))["balance"])
    if (had >= amount) {
      yield { sql: set, values: [had - amount, from] }
      yield { sql: set, values: [Number((yield read(to))["balance"]) + amount, to] }
    }
    yield { sql: "insert into events (tag) values (?)", values: [tag] }
    return { had }
  }

export const drawWrite = (draws: Draws, tag: string): Write => {
  const [from, to, amount] = [draws.between(1, 3), draws.between(1, 3), draws.between(1, 25)]
  // `or rollback` ends the transaction that the commands of a batch share.
  const add = `update ${draws.pick(["", "or rollback"])} accounts set balance = balance + ? where id = ?`
  const index = draws.pick(["create index if not exists tags on events (tag)", "drop index if exists tags"])
  const order = [
    { sql: "insert into events (tag) values (?)", values: [tag] },
    { put: "latest", value: tag },
    { put: `order/${tag}`, value: "" }
  ]
  const single = ["single", inOrder(event(tag))] as const
  const [kind, program] = draws.pick<readonly [Write["kind"], Program]>([
    single,
    single,
    ["batch", inOrder(event(tag), { sql: add, values: [amount, to] }, { sql: add, values: [-amount, from] })],
    ["transaction", transfer(tag, from, to, amount)],
    ["order", inOrder(...order)],
    ["order", inOrder(...order, { require: "open" })],
    ["store", inOrder(draws.pick<Step>([{ put: "open", value: tag }, { remove: "open" }]))],
    draws.happens(0.2) ? ["migration", inOrder({ sql: event(tag).sql, values: [tag] }, { sql: index })] : single
  ])
  return { tag, kind, program }
}

export class Plain {
  readonly #database = new DatabaseSync(":memory:")
  keys = new Map<string, string>()

  get(sql: string, values: Statement["values"] = []): Row {
    if (sql !== schema) return { ...this.#database.prepare(sql).get(...values) }
    this.#database.exec(sql)
    return {}
  }

  /** Returns the result of a program, or `undefined` if it is refused. */
  run(program: Program): Row | undefined {
    const [running, keys] = [program(), new Map(this.keys)]
    this.#database.exec("begin")
    try {
      let next = running.next({})
      while (next.done !== true) {
        const step = next.value
        if ("require" in step && !this.keys.has(step.require)) return undefined
        if ("put" in step) keys.set(step.put, step.value)
        if ("remove" in step) keys.delete(step.remove)
        next = running.next("sql" in step ? this.get(step.sql, step.values) : {})
      }
      this.#database.exec("commit")
      this.keys = keys
      return next.value
    } catch (error) {
      if (String(error).includes("CHECK constraint")) return undefined
      throw error
    } finally {
      if (this.#database.isTransaction) this.#database.exec("rollback")
    }
  }

  close(): void {
    this.#database.close()
  }
}
