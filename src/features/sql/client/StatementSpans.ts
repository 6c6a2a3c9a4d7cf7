/**
 * Makes spans with OpenTelemetry's conventions for databases. They never contain a statement's
 * values or rows.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Tracer from "effect/Tracer"
import * as Spans from "../../../services/observation/Spans.ts"
import { propertiesOf } from "../../../support/Properties.ts"
import { keywordOf, withoutLiterals } from "../model/SqlText.ts"
import { DatabaseError } from "./DatabaseError.ts"
import type { Database, OpenTransaction, Statement, Statements, Transaction } from "./Service.ts"

interface Call {
  readonly operation: string
  readonly text?: string
  readonly batchSize?: number
}

/**
 * The SQL text in a span is cut to `charactersMax` characters. For a batch, it shows at most
 * `textsMax` different statements.
 */
const charactersMax = 4096
const textsMax = 20

/**
 * Describes a statement for its span. A JavaScript caller may pass a `sql` that is no string. This
 * function must not throw then, so that the statement's own error is reported within the span.
 */
const ofStatement = (sql: unknown): Call => {
  const text = typeof sql === "string" ? withoutLiterals(sql.slice(0, charactersMax)).trim() : ""
  return { operation: keywordOf(text).toUpperCase() || "SQL", text }
}

const ofBatch = (statements: ReadonlyArray<Statement>): Call => {
  const all: ReadonlyArray<unknown> = Array.isArray(statements) ? statements.map((one) => propertiesOf(one).sql) : []
  if (all.length === 1) return ofStatement(all[0])
  const texts = new Set([...new Set(all)].slice(0, textsMax).map((sql) => ofStatement(sql).text))
  return { operation: "BATCH", text: [...texts].join("; ").slice(0, charactersMax), batchSize: all.length }
}

/** Returns the exit for a span. It omits the error's message, in which SQLite can quote values. */
const endOf = (span: Tracer.Span, exit: Exit.Exit<unknown, unknown>, text?: string): Exit.Exit<void, string> => {
  const type = Spans.errorType(exit)
  if (type === undefined) return Exit.void
  const error = Option.getOrUndefined(Exit.findErrorOption(exit))
  span.attribute("error.type", type)
  // Hide text in double quotes. In a statement that has failed, it may be a misquoted value.
  if (text !== undefined) span.attribute("db.query.text", text.replaceAll(/(?:"[^"]*"?)+/g, "?"))
  if (!(error instanceof DatabaseError)) return Exit.fail(type)
  if (error.code !== undefined) span.attribute("db.response.status_code", String(error.code))
  return Exit.fail(`${type}: ${error.reason}`)
}

const inSpan = <A, E, R>(
  name: string,
  { batchSize, operation, text }: Call,
  effect: Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> => {
  const attributes = {
    "db.system.name": "sqlite",
    "db.namespace": name,
    "db.operation.name": operation,
    ...(text !== undefined && { "db.query.text": text }),
    ...(batchSize !== undefined && { "db.operation.batch.size": batchSize })
  }
  return Effect.acquireUseRelease(
    Effect.makeSpan(`${operation} ${name}`, { kind: "client", attributes }),
    (span) => Effect.provideService(effect, Tracer.ParentSpan, span),
    (span, exit) =>
      Effect.clockWith((clock) => Effect.sync(() => span.end(clock.currentTimeNanosUnsafe(), endOf(span, exit, text))))
  )
}

const ifTraced = <A, E, R>(
  plain: Effect.Effect<A, E, R>,
  traced: () => Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> => Effect.withFiber((fiber) => Spans.tracerOf(fiber) === undefined ? plain : traced())

const within = <A, E, R>(name: string, effect: Effect.Effect<A, E, R>, describe: () => Call): Effect.Effect<A, E, R> =>
  ifTraced(effect, () => inSpan(name, describe(), effect))

const statementsOf = <O>(name: string, { all, execute, get, run }: Statements<O>): Statements<O> => ({
  all: (sql, values, options) => within(name, all(sql, values, options), () => ofStatement(sql)),
  execute: (sql, values, options) => within(name, execute(sql, values, options), () => ofStatement(sql)),
  get: (sql, values, options) => within(name, get(sql, values, options), () => ofStatement(sql)),
  run: (sql, values, options) => within(name, run(sql, values, options), () => ofStatement(sql))
})

const originals = new WeakMap<Database, Database>()

export const add = (database: Database): Database => {
  const { attempts, batch, begin, migrate, name, transaction } = database
  const inner = <T extends Transaction>(tx: T): T => ({ ...tx, ...statementsOf(name, tx) })
  const open = (tx: OpenTransaction): OpenTransaction => ({
    ...inner(tx),
    commit: within(name, tx.commit, () => ({ operation: "COMMIT" }))
  })
  const whole = { operation: "TRANSACTION" }
  const traced: Database = {
    ...database,
    ...statementsOf(name, database),
    batch: (statements) => within(name, batch(statements), () => ofBatch(statements)),
    migrate: (sql, first) => within(name, migrate(sql, first), () => ({ ...ofStatement(sql), operation: "MIGRATE" })),
    transaction: (body) => ifTraced(transaction(body), () => inSpan(name, whole, transaction((tx) => body(inner(tx))))),
    attempts: (body) => ifTraced(attempts(body), () => inSpan(name, whole, attempts((tx) => body(open(tx))))),
    begin: ifTraced(begin, () => Effect.map(inSpan(name, { operation: "BEGIN" }, begin), open))
  }
  originals.set(traced, database)
  return traced
}

/** Returns the database without spans, for a driver that makes its own. */
export const remove = (database: Database): Database => originals.get(database) ?? database
