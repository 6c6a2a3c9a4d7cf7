/**
 * Sends the same random calls of `@libsql/client` to Titan and to a local file.
 *
 * @module-tag long/libsql
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { createRequire } from "node:module"
import { join } from "node:path"
import * as SqlServer from "../server/api/routes/sqlServer.ts"
import { describeWith } from "../tools/describeWith.ts"
import * as Tools from "../tools/Tools.ts"

interface Statement {
  readonly sql: string
  readonly args: ReadonlyArray<unknown> | Readonly<Record<string, unknown>>
}

interface ResultSet {
  readonly columns: ReadonlyArray<string>
  readonly columnTypes: ReadonlyArray<string>
  readonly rows: ReadonlyArray<ArrayLike<unknown>>
  readonly rowsAffected: number
  readonly lastInsertRowid: bigint | undefined
}

interface Statements {
  execute(statement: Statement | string): Promise<ResultSet>
  batch(statements: ReadonlyArray<Statement>, mode?: string): Promise<ReadonlyArray<ResultSet>>
  executeMultiple(script: string): Promise<void>
  close(): void
}

interface Client extends Statements {
  migrate(statements: ReadonlyArray<Statement>): Promise<ReadonlyArray<ResultSet>>
  transaction(mode: string): Promise<Statements & Record<"commit" | "rollback", () => Promise<void>>>
}

const below = (count: number): number => Math.floor(Math.random() * count)
const oneOf = <A>(...all: ReadonlyArray<A>): A => all[below(all.length)] as A
const some = <A>(draw: () => A): Array<A> => Array.from({ length: 1 + below(5) }, draw)

const value = (): unknown =>
  oneOf<unknown>(
    null,
    true,
    below(5),
    BigInt(below(5)),
    -0.5,
    1e300,
    2n ** 63n - 1n,
    "",
    "3",
    "ä';",
    Uint8Array.of(0, 255)
  )

const id = (): number => 1 + below(8)

const schema = `
  create table parent (id integer primary key, name text unique, amount real check (amount is not 3), other);
  create table child (id integer primary key autoincrement, parent int not null references parent on delete cascade);
  create table late (parent references parent deferrable initially deferred);
  create table log (entry);
  create trigger logged after update on parent begin insert into log values (new.id); select 1; end;`

const withoutValues = (): string =>
  oneOf(
    `insert into parent (id, name) values (${id()}, '${id()};')`,
    `insert or ignore into parent (id) values (${id()}), (${id()})`,
    `insert into child (parent) values (${id()})`,
    `insert into child (parent) select id from parent where id < ${id()}`,
    `insert into late values (${id()})`,
    `update parent set amount = coalesce(amount, 0) + 1 where id > ${id()}`,
    `delete from parent where id = ${id()} or id > 8`,
    "delete from late",
    `with old as (select ${id()}) delete from child where parent in old`,
    "create table extra (a default 2.0)",
    "insert into extra default values",
    // The local client can't drop a table, because it leaves its earlier statements unfinished.
    oneOf("alter table extra add b default 'b'", "create view v as select 1", "drop view v"),
    `pragma user_version = ${id()}`,
    oneOf("selec", "select missing from parent", "insert into child (parent) values (null)")
  )

const statement = (): Statement =>
  oneOf<Statement>(
    { sql: withoutValues(), args: [] },
    { sql: withoutValues(), args: [] },
    { sql: "insert into parent (name, amount, other) values (?, ?, ?)", args: [value(), value(), value()] },
    { sql: "replace into parent (id, other) values (?2, ?1)", args: [value(), oneOf<unknown>(id(), "a")] },
    { sql: "update parent set other = :a where id = $b returning *", args: { a: value(), b: id() } },
    { sql: "select *, typeof(other), ? as given from parent where id >= ? order by id", args: [value(), id()] },
    { sql: oneOf("select * from extra", "pragma user_version", "pragma table_info(child)"), args: [] }
  )

const statementOfTransaction = (): Statement =>
  below(4) > 0 ? statement() : { sql: `${oneOf("savepoint", "release", "rollback to")} ${oneOf("a", "b")}`, args: [] }

/** The local client reuses connections, so an insert must set their counters first. */
const counted: ReadonlyArray<Statement> = [
  { sql: "insert into log values (1), (2)", args: [] },
  { sql: "select last_insert_rowid(), changes()", args: [] }
]

/** The local client has counters only for statements without columns, and stale ones for most. */
const shown = ({ sql }: Statement, { columnTypes, columns, lastInsertRowid, rows, rowsAffected }: ResultSet) => ({
  columns,
  columnTypes,
  rows: rows.map((row) => Array.from(row, (one) => one instanceof ArrayBuffer ? [...new Uint8Array(one)] : one)),
  ...(columns.length === 0 && /^(?:insert|replace|update|delete|with)/.test(sql) && { rowsAffected }),
  ...(/^(?:insert|replace)/.test(sql) && rowsAffected > 0 && { lastInsertRowid })
})

interface Call<On> {
  readonly name: ReadonlyArray<unknown>
  readonly run: (on: On) => Promise<unknown>
}

/** Returns the result of a call, or the code and position of its error. */
const attempt = <On>({ run }: Call<On>, on: On): Promise<unknown> =>
  run(on).catch((error) => ({ code: error.code ?? assert.fail(error), at: error.statementIndex }))

const allShown = (statements: ReadonlyArray<Statement>) => (results: ReadonlyArray<ResultSet>) =>
  results.map((result, i) => shown(statements[i] as Statement, result))

const simpleCall = (draw: () => Statement, wrap: (script: string) => string): Call<Statements> => {
  const one = draw()
  const several = [...some(draw), ...oneOf([], counted)]
  const script = wrap(some(withoutValues).join(";\n"))
  const mode = oneOf("write", "deferred")
  return oneOf<Call<Statements>>(
    {
      name: ["execute", one],
      // Only the remote client gives the error of a single statement a position.
      run: (on) => on.execute(one).then((result) => shown(one, result), (error) => error.code)
    },
    { name: ["batch", several], run: (on) => on.batch(several, mode).then(allShown(several)) },
    { name: ["executeMultiple", script], run: (on) => on.executeMultiple(script) }
  )
}

const transactionCall = (): Call<Client> => {
  const calls = some(() => simpleCall(statementOfTransaction, (script) => script))
  const mode = oneOf("write", "deferred")
  const end = oneOf<"commit" | "rollback">("commit", "commit", "rollback")
  return {
    name: ["transaction", calls.map(({ name }) => name), end],
    run: async (client) => {
      const open = await client.transaction(mode)
      const results = [] as Array<unknown>
      for (const call of calls) results.push(await attempt(call, open))
      return [results, await open[end]().catch((error) => error.code)]
    }
  }
}

const anyCall = (): Call<Client> => {
  const steps = some(statement)
  const wrap = (script: string): string =>
    oneOf(script, `begin; ${script}; commit`, `savepoint s; ${script}; release s`)
  const migration: Call<Client> = { name: ["migrate", steps], run: (on) => on.migrate(steps).then(allShown(steps)) }
  return oneOf(simpleCall(statement, wrap), simpleCall(statement, wrap), transactionCall(), migration)
}

const tables = ["parent", "child", "late", "log", "sqlite_sequence"]
  .map((table) => ({ sql: `select rowid as r, * from ${table} order by 1`, args: [] }))

const content: Call<Client> = { name: ["content"], run: (on) => on.batch(tables, "read").then(allShown(tables)) }

const textOf = (given: unknown): string => JSON.stringify(given, (_, one) => typeof one === "bigint" ? `${one}n` : one)

describeWith(["@libsql/client"], "@libsql/client", () => {
  it.live.each([1, 2, 3, 4])(
    "gets the same results and error codes from Titan as from a file, run %i",
    () =>
      Effect.gen(function*() {
        const { directory, url } = yield* SqlServer.start()
        const { createClient } = createRequire(join(Tools.npmFolder, "node_modules/"))("@libsql/client")
        const open = (address: string) =>
          Effect.acquireRelease(
            Effect.sync((): Client => createClient({ url: address, intMode: "bigint" })),
            (client) => Effect.sync(() => client.close())
          )
        const titan = yield* open(`${url}/v1/sql/shop/`)
        const file = yield* open(`file:${join(directory, "local.db")}`)
        yield* Effect.promise(async () => {
          await Promise.all([titan.executeMultiple(schema), file.executeMultiple(schema)])
          for (let i = 0; i < 400; i++) {
            const call = anyCall()
            for (const one of [call, content]) {
              const results = [await attempt(one, titan), await attempt(one, file)]
              assert.deepStrictEqual(results[0], results[1], `call ${i}: ${textOf(call.name)}`)
            }
          }
        })
      }),
    180_000
  )
})
