/** Runs the programs of `databaseModel.ts`. */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Access from "../../src/features/sql/client/Access.ts"
import * as Database from "../../src/features/sql/Database.ts"
import { toRow } from "../../src/features/sql/model/Rows.ts"
import * as Txn from "../../src/layers/kv/client/Txn.ts"
import type * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import type { Coverage } from "./databaseHistory.ts"
import { reads, type Row, type Statement, type Step, type Write } from "./databaseModel.ts"

export interface Clients {
  readonly client: Access.Client
  readonly shop: Database.Database
  readonly store: KeyValueClient.Service
  readonly coverage: Coverage
  /** Gets each state that a transaction has read before its first write. */
  readonly onRead: (row: Row) => void
}

type Transaction = Pick<Database.Transaction, "execute" | "store" | "require" | "savepoint">

/** Only for programs that ignore the rows of their statements. */
const stepsOf = ({ program }: Write): Array<Step> => [...program() as Iterable<Step>]

const firstRow = ({ columns, rows: [row] }: Pick<Database.Result, "columns" | "rows">): Row =>
  row === undefined ? {} : { ...toRow(columns, row) }

const hasReason = (...reasons: ReadonlyArray<string>) => (error: unknown): boolean =>
  error instanceof Database.DatabaseError && reasons.includes(error.reason)

export const isRefusal = (error: unknown): boolean =>
  hasReason("Constraint", "Condition")(error) || Object(error)._tag === "LeaseNotFound"

const runStep = Effect.fnUntraced(function*({ coverage }: Clients, tx: Transaction, step: Step) {
  if ("put" in step) yield* tx.store(Txn.put(step.put, step.value, step.lease ? { lease: step.lease } : {}))
  if ("require" in step) yield* tx.require(Txn.exists(step.require))
  if ("pauseMs" in step) yield* Effect.sleep(step.pauseMs)
  if ("undone" in step) {
    const { rollback } = yield* tx.savepoint
    yield* Effect.andThen(tx.execute(step.undone.sql, step.undone.values), rollback)
  }
  if (!("sql" in step)) return {}
  return yield* tx.execute(step.sql, step.values).pipe(
    Effect.map((result) => step.takes === "rowid" ? { rowid: result.lastInsertRowid } : firstRow(result)),
    Effect.catchIf((error) => step.takes === "error" && isRefusal(error), () => {
      coverage.caughtErrors++
      return Effect.succeed({ failed: true })
    })
  )
})

const runProgram = Effect.fnUntraced(function*(clients: Clients, { program }: Write, tx: Transaction) {
  const running = program()
  let next = running.next({})
  let hasWritten = false
  while (next.done !== true) {
    const step = next.value
    const row: Row = yield* runStep(clients, tx, step)
    if ("sql" in step) {
      hasWritten ||= !step.sql.startsWith("select")
      if (!hasWritten && reads.some((sql) => sql === step.sql)) clients.onRead(row)
    }
    next = running.next(row)
  }
  return next.value
})

/** A function may see tentative rows, so only the reads of its last attempt count, at its end. */
const inFunction = <A, E>(
  clients: Clients,
  body: (clients: Clients, tx: Transaction) => Effect.Effect<A, E>
): Effect.Effect<A, E | Database.SqlFailure> => {
  let rows: Array<Row> = []
  const report = Effect.sync(() => rows.forEach((row) => clients.onRead(row)))
  const ran = clients.shop.transaction((tx) => {
    rows = []
    return body({ ...clients, onRead: (row) => rows.push(row) }, tx)
  })
  return Effect.tapError(Effect.tap(ran, report), (error) => hasReason("Constraint")(error) ? report : Effect.void)
}

/** Returns `undefined` for a transaction that is not committed. */
export const perform = Effect.fnUntraced(function*(clients: Clients, write: Write) {
  const { coverage, shop, store } = clients
  if (write.kind === "transaction") return yield* inFunction(clients, (own, tx) => runProgram(own, write, tx))
  if (write.kind === "begun" || write.kind === "dropped" || write.kind === "rolledBack") {
    // A fiber that has dropped a transaction can't write, so another fiber begins that one.
    const tx = yield* write.kind === "dropped" ? Effect.flatMap(Effect.forkChild(shop.begin), Fiber.join) : shop.begin
    const row = yield* Effect.onError(runProgram(clients, write, tx), () => tx.rollback)
    if (write.kind === "begun") return yield* Effect.as(tx.commit, row)
    if (write.kind === "dropped") coverage.dropped++
    else yield* tx.rollback
    return undefined
  }
  if (write.kind === "store") {
    const [step = { remove: "" }] = stepsOf(write)
    if ("put" in step) yield* store.put(step.put, step.value)
    if ("remove" in step) yield* store.delete(step.remove)
    return {}
  }
  const statements = stepsOf(write) as Array<Statement>
  const { sql = "", values } = statements.at(-1) ?? {}
  if (write.kind === "single") return yield* shop.get(sql, values)
  if (write.kind === "migration") return yield* Effect.as(shop.migrate(sql, statements.slice(0, -1)), {})
  if (write.kind === "member") {
    const [first] = yield* shop.batch(statements.map((one) => ({ sql: one.sql, values: one.values })))
    return { rowid: first?.lastInsertRowid }
  }
  return { n: (yield* shop.batch(statements))[0]?.rows[0]?.[0] }
})

/** Reads the state twice at the leader's writer, in one transaction. */
export const readTwice = (
  clients: Clients,
  way: "batch" | "transaction" | "begun",
  pauseMs: number
): Effect.Effect<ReadonlyArray<Row>, Database.SqlFailure> => {
  const { shop } = clients
  const noted = ({ onRead }: Clients) => (result: Database.Result): Row => {
    onRead(firstRow(result))
    return firstRow(result)
  }
  const both = (own: Clients, tx: Transaction) =>
    Effect.forEach(reads, (sql, i) => Effect.map(Effect.delay(tx.execute(sql), i * pauseMs), noted(own)))
  if (way === "batch") return Effect.map(shop.batch(reads.map((sql) => ({ sql }))), (all) => all.map(noted(clients)))
  if (way === "transaction") return inFunction(clients, both)
  return Effect.flatMap(shop.begin, (tx) => Effect.ensuring(Effect.tap(both(clients, tx), tx.commit), tx.rollback))
}
