/** The database `shop`, which the release of level 3 creates, and this version goes on with. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { readdirSync } from "node:fs"
import { join } from "node:path"
import { DatabaseSync } from "node:sqlite"
import * as Current from "../../src/promise.ts"
import { connectAs } from "./mixedClients.ts"
import { withStatements } from "./releases.ts"
import { eventually } from "./VersionedCluster.ts"

/** Has everything that a copy of the rows could lose. Repeated orders would stay. */
const schema = `
  create table orders (id text, token default (hex(randomblob(8))));
  create table notes (text);
  insert into notes (rowid, text) values (5, 'five'), (900, 'nine hundred');
  create table tickets (id integer primary key autoincrement);
  insert into tickets values (41);
  delete from tickets;
  create virtual table search using fts5(text);
  insert into search (rowid, text) values (7, 'green tea');
  create table files (content);
  pragma user_version = 12;`

const summary = `select
  (select group_concat(id || token) from orders) as orders,
  (select group_concat(rowid) from notes) as notes,
  (select seq from sqlite_sequence) as ticket,
  (select rowid from search('tea')) as found,
  (select count(*) || ' ' || total(length(content)) from files) as files`

const deadlineMs = 60_000

const order = (titan: Current.TitanClient, id: string): Promise<unknown> =>
  titan.database("shop").transaction((tx) =>
    Promise.all([tx.run("insert into orders (id) values (?)", [id]), tx.add(titan.queue<string>("emails"), id)])
  )

/** Returns the summary of a server's own file, or the error that prevents it. */
const readFile = (directory: string): unknown => {
  try {
    using file = new DatabaseSync(join(directory, "sql", "shop.db"), { readOnly: true })
    const value = (sql: string): unknown => Object.values(file.prepare(sql).get() ?? {})[0]
    return {
      ...file.prepare(summary).get(),
      integrity: value("pragma integrity_check"),
      version: value("pragma user_version"),
      own: value("select count(*) from sqlite_schema where name glob '_titan*'")
    }
  } catch (error) {
    return String(error)
  }
}

/** Fills the database with the client of level 3, and closes that client. */
export const create = (endpoints: ReadonlyArray<string>, megabytes: number): Effect.Effect<number> =>
  Effect.promise(async () => {
    await using old = await connectAs(withStatements, { endpoints, deadlineMs })
    const shop = old.database("shop")
    await shop.migrate(schema)
    for (let i = 0; i < megabytes; i++) await shop.run("insert into files values (randomblob(1000000))")
    const { revision } = await shop.run("insert into files values (null)")
    await order(old, "old")
    return revision + 1
  })

/** Connects with this version. `from` is the revision that `create` has returned. */
export const open = Effect.fnUntraced(function*(endpoints: ReadonlyArray<string>, from: number) {
  const titan = Current.connect({ endpoints, deadlineMs })
  yield* Effect.addFinalizer(() => Effect.promise(() => titan.close()))
  const shop = titan.database("shop")
  const acknowledged = ["old"]
  const orderNext = Effect.promise(async () => {
    const id = `o${acknowledged.length}`
    await order(titan, id)
    acknowledged.push(id)
  })
  return {
    database: shop,
    order: orderNext,
    /** Orders until `work` ends. */
    during: <A, E, R>(work: Effect.Effect<A, E, R>) =>
      Effect.raceFirst(work, Effect.forever(Effect.delay(Effect.uninterruptible(orderNext), 50))),
    /** Compares a watch from the old order on with the acknowledged orders. */
    checkWatch: Effect.promise(async () => {
      const seen: Array<unknown> = []
      for await (const { after } of shop.watch("orders", { from })) {
        if (seen.push(after?.["id"]) === acknowledged.length) break
      }
      assert.deepStrictEqual(seen, acknowledged)
    }),
    /** Compares the acknowledged orders with the rows, the jobs, and each server's file. */
    check: Effect.fnUntraced(function*(directories: ReadonlyArray<string>) {
      const rows = yield* Effect.promise(() => shop.all("select id from orders"))
      assert.sameMembers(rows.map(({ id }) => id), acknowledged)
      assert.strictEqual((yield* Effect.promise(() => titan.queue("emails").counts())).waiting, rows.length)
      const row = yield* Effect.promise(() => shop.get(summary))
      assert.include(row, { notes: "5,900", ticket: 41, found: 7 })
      const expected = JSON.stringify({ ...row, integrity: "ok", version: 12, own: 0 })
      for (const directory of directories) {
        yield* eventually(Effect.sync(() => JSON.stringify(readFile(directory))), (own) => own === expected)
        assert.notInclude(readdirSync(join(directory, "sql")), "shop.db-converted")
      }
    })
  }
})
