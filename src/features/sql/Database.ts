/**
 * The SQL databases of a cluster. Each is a SQLite file on every server, and shares the log with
 * the key-value store. So rows, jobs and keys can change in one transaction.
 *
 * @since 0.2.0
 */
import * as Effect from "effect/Effect"
import * as Arguments from "../../layers/kv/Arguments.ts"
import { malformed } from "../../layers/kv/client/StoreAccess.ts"
import { SettingsError } from "../../services/errors/RaftErrors.ts"
import * as KnownOptions from "../../services/options/KnownOptions.ts"
import { RaftClient } from "../../services/RaftClient.ts"
import * as Access from "./client/Access.ts"
import { DatabaseError, fromFailure, invalidAt, type SqlFailure } from "./client/DatabaseError.ts"
import * as Nesting from "./client/Nesting.ts"
import * as OwnLockWarning from "./client/OwnLockWarning.ts"
import type { Database, Result, Statement } from "./client/Service.ts"
import * as SnapshotReads from "./client/SnapshotReads.ts"
import * as Statements from "./client/Statements.ts"
import * as StatementSpans from "./client/StatementSpans.ts"
import * as Transactions from "./client/Transactions.ts"
import * as Watches from "./client/Watches.ts"
import * as Writes from "./client/Writes.ts"
import { batchStatementsMax, nameProblem } from "./model/Limits.ts"
import type * as Messages from "./model/Messages.ts"
import { mayRead } from "./model/SqlText.ts"

export { DatabaseError, type SqlFailure } from "./client/DatabaseError.ts"
export type * from "./client/Service.ts"
export type { Change, WatchError, WatchOptions } from "./client/Watches.ts"
export type { Value } from "./model/Values.ts"

const readingProblem = (options: Arguments.Reading): string | undefined =>
  Arguments.reading(options) ?? KnownOptions.problem(options, Arguments.readingNames, "a statement")

const single = (access: Access.Access, write: Writes.Write) => {
  const change = (statement: Messages.Statement, options: Arguments.Reading | undefined) =>
    options?.consistency === undefined || options.consistency === "linearizable"
      ? Effect.map(write([statement]), ([result]) => result as Result)
      : Effect.fail(malformed("this statement is no read, so it takes no consistency"))
  return Statements.make<Arguments.Reading>((statement, options): Effect.Effect<Result, SqlFailure> => {
    const problem = options === undefined ? undefined : readingProblem(options)
    if (problem !== undefined) return Effect.fail(malformed(problem))
    if (!mayRead(statement.sql)) return change(statement, options)
    return Effect.flatMap(access.ask({ _tag: "Read", statement }, options), (outcome) => {
      if (outcome._tag === "IsWrite") return change(statement, options)
      if (outcome._tag === "Failed") return Effect.fail(fromFailure(outcome))
      return outcome._tag === "Done" && outcome.results[0] !== undefined
        ? Effect.succeed(Statements.toResult(outcome.results[0], outcome.revision))
        : Access.unexpected(outcome)
    })
  })
}

const checkAll = (given: ReadonlyArray<Statement>): Effect.Effect<Array<Messages.Statement>, SqlFailure> =>
  Effect.suspend((): Effect.Effect<Array<Messages.Statement>, SqlFailure> => {
    if (!Array.isArray(given)) return Effect.fail(malformed("a batch is a list, such as [{ sql, values }]"))
    if (given.length > batchStatementsMax) {
      const message = `not applied: a batch has at most ${batchStatementsMax} statements; send several batches`
      return Effect.fail(new DatabaseError({ reason: "Limit", message }))
    }
    const statements: Array<Messages.Statement> = []
    for (const one of given) {
      const statement = typeof one !== "object" || one === null || Array.isArray(one)
        ? "expected an object, such as { sql, values }"
        : KnownOptions.problem<Statement>(one, { sql: true, values: true }, "a statement")
          ?? Statements.toStatement(one.sql, one.values)
      if (typeof statement === "string") {
        return Effect.fail(invalidAt(statements.length, statement))
      }
      statements.push(statement)
    }
    return Effect.succeed(statements)
  })

const create = (client: Access.Client, name: string): Database => {
  const { access, ...watches } = Watches.make(OwnLockWarning.add(Access.make(client, name), name))
  const write = Nesting.guard(access, Writes.make(access))
  const batch: Writes.Write = (all) =>
    Effect.flatMapEager(
      SnapshotReads.batch(access, all),
      (read) => read === undefined ? write(all) : Effect.succeed(read)
    )
  return {
    name,
    ...single(access, write),
    ...watches,
    ...Transactions.make(access, name),
    batch: (given) => Effect.flatMap(checkAll(given), (all) => all.length === 0 ? Effect.succeed([]) : batch(all)),
    migrate: (sql, first = []) =>
      Effect.flatMap(
        checkAll([...first, { sql }]),
        (all) => Effect.asVoid(write([...all.slice(0, -1), { sql, values: [], isScript: true }], { isMigration: true }))
      )
  }
}

/**
 * Caches one `Database` for each client and name. All its users then share the conflict statistics
 * of their transactions (`Contention.ts`), and one queue for the write lock.
 */
const made = new WeakMap<Access.Client, Map<string, Database>>()

const databasesMax = 1000

/**
 * Returns a database of the cluster that `client` reaches. Throws a `SettingsError` for an invalid
 * name.
 *
 * **Example** (Using the database of a test cluster)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { Database } from "titan-raft"
 * import { TestCluster } from "titan-raft/testing"
 *
 * const program = Effect.gen(function*() {
 *   const cluster = yield* TestCluster.make({ size: 1, seed: 1, databases: { shop: {} } })
 *   return yield* Database.make(cluster.client, "shop").get("select 1 + 1 as sum")
 * }).pipe(Effect.scoped)
 *
 * await Effect.runPromise(program) // => { sum: 2 }
 * ```
 *
 * @category constructors
 * @since 0.2.0
 */
export const make = (client: Access.Client, name: string): Database => {
  const message = nameProblem(name)
  if (message !== undefined) throw new SettingsError({ message })
  const databases = made.get(client) ?? new Map<string, Database>()
  // Bound the cache, because a program may take the names from its own users' requests.
  if (databases.size >= databasesMax) databases.clear()
  const database = databases.get(name) ?? StatementSpans.add(create(client, name))
  made.set(client, databases.set(name, database))
  return database
}

/**
 * Returns the database `name`, which the servers have in their option `databases`.
 *
 * **Example** (Selling the last item only once)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { Database } from "titan-raft"
 *
 * const sell = Effect.fn(function*(item: string) {
 *   const shop = yield* Database.named("shop")
 *   return yield* shop.transaction(Effect.fn(function*(tx) {
 *     const stock = yield* tx.get<{ left: number }>("select left from stock where item = ?", [item])
 *     if (stock === undefined || stock.left === 0) return "sold out"
 *     yield* tx.run("update stock set left = left - 1 where item = ?", [item])
 *     return "sold"
 *   }))
 * })
 * ```
 *
 * @category constructors
 * @since 0.2.0
 */
export const named = (name: string): Effect.Effect<Database, never, RaftClient> =>
  Effect.map(RaftClient, (client) => make(client, name))
