/** Clients of the release of level 3 and of this version that use the database `shop` together. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { readdirSync } from "node:fs"
import { join } from "node:path"
import { DatabaseSync } from "node:sqlite"
import { setTimeout as sleep } from "node:timers/promises"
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

const connect = (open: () => Promise<Current.TitanClient>) =>
  Effect.acquireRelease(Effect.promise(open), (client) => Effect.promise(() => client.close()))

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

export const make = Effect.fnUntraced(function*(endpoints: ReadonlyArray<string>) {
  const options = { endpoints, deadlineMs: 60_000 }
  const old = yield* connect(() => connectAs(withStatements, options))
  const current = yield* connect(async () => Current.connect(options))
  const shop = old.database("shop")
  const acknowledged = new Array<string>()
  const refusals = new Set<string>()
  let sent = 0
  /** A write is applied once, or refused with the servers to upgrade. */
  const order = async (client: Current.TitanClient): Promise<void> => {
    const id = `o${++sent}`
    const database = client.database("shop")
    const insert = "insert into orders (id) values (?)"
    const queue = client.queue<string>("emails")
    await database.transaction((tx) => Promise.all([tx.run(insert, [id]), tx.add(queue, id)])).then(
      () => acknowledged.push(id),
      (error) => refusals.add(`${error.outcome} ${error.message}`)
    )
    assert.deepStrictEqual(await database.get("select rowid from search('tea')"), { rowid: 7 })
  }
  /** Returns a function that waits for all orders so far. */
  const watch = (client: Current.TitanClient, from: number) => {
    const seen: Array<string> = []
    const watching = async (): Promise<void> => {
      for await (const change of client.database("shop").watch("orders", { from })) {
        seen.push(String(change.after?.["id"]))
      }
    }
    watching().catch((error) => seen.push(String(error)))
    return Effect.flatMap(Effect.promise(() => shop.all("select id from orders")), (rows) =>
      Effect.map(
        eventually(Effect.sync(() => seen), ({ length }) => length >= rows.length),
        (all) => assert.deepStrictEqual(all, rows.map(({ id }) => id))
      ))
  }
  return {
    old,
    current,
    acknowledged,
    watch,
    /** Returns the first change that a watch of the old client delivers. */
    nextOrder: (options: Parameters<typeof shop.watch>[1]) =>
      Effect.promise(async () => {
        for await (const change of shop.watch("orders", options)) return change
        return assert.fail()
      }),
    create: (megabytes: number) =>
      Effect.promise(async () => {
        await shop.migrate(schema)
        for (let i = 0; i < megabytes; i++) await shop.run("insert into files values (randomblob(1000000))")
        return (await shop.run("insert into files values (null)")).revision
      }),
    order: (client: Current.TitanClient) => Effect.promise(() => order(client)),
    /** Orders and reads with both clients until `work` ends. */
    during: <A, E, R>(work: Effect.Effect<A, E, R>) =>
      Effect.suspend(() => {
        const stopping = new AbortController()
        const ordering = async (client: Current.TitanClient): Promise<void> => {
          do await Promise.all([order(client), sleep(50)])
          while (!stopping.signal.aborted)
        }
        const ended = Effect.ensuring(work, Effect.sync(() => stopping.abort()))
        return Effect.all([ended, Effect.promise(() => Promise.all([old, current].map(ordering)))], { concurrency: 2 })
      }),
    /** Compares the orders with the outcomes, the jobs, and each server's file. */
    check: Effect.fnUntraced(function*(directories: ReadonlyArray<string>) {
      // Released clients give up a slow statement at the third change of leader.
      const allowed = /^not-applied .*(?:feature level 4.*(?:upgrade|connect) n\d|slow statement changed 3 times)/
      for (const refusal of refusals) assert.match(refusal, allowed, refusal)
      const rows = yield* Effect.promise(() => current.database("shop").all("select id from orders"))
      assert.sameMembers(rows.map(({ id }) => id), acknowledged)
      assert.strictEqual((yield* Effect.promise(() => old.queue("emails").counts())).waiting, rows.length)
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
