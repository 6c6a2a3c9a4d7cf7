/**
 * The library and the command line of the latest release use a database of this version.
 *
 * @module-tag long/upgrades
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { Kysely } from "kysely"
import { join } from "node:path"
import { DatabaseSync } from "node:sqlite"
import { pathToFileURL } from "node:url"
import type { TitanClient } from "../../src/promise.ts"
import type * as Driver from "../../src/promise/sql/Kysely.ts"
import * as Titan from "../cli/titan.ts"
import * as SqlServer from "../server/api/routes/sqlServer.ts"
import { describeWith } from "../tools/describeWith.ts"
import { connectAs } from "./mixedClients.ts"
import { build, latest, programOf } from "./releases.ts"

const timeout = 300_000

const start = Effect.andThen(build(latest), SqlServer.start())

const schema = "create table t (id integer primary key, v unique, at default current_timestamp)"

const withClient = (use: (old: TitanClient) => Promise<void>) =>
  Effect.flatMap(start, ({ url }) =>
    Effect.acquireUseRelease(
      Effect.promise(() => connectAs(latest, { endpoints: [url], deadlineMs: 60_000 })),
      (old) => Effect.promise(() => old.database("shop").migrate(schema).then(() => use(old))),
      (old) => Effect.promise(() => old.close())
    ))

const failureOf = (work: Promise<unknown>): Promise<unknown> => work.then(() => assert.fail(), (error) => error)

describeWith(["the git history"], "a client of the latest release", () => {
  it.live("runs statements, batches and migrations, and watches them", () =>
    withClient(async (old) => {
      const shop = old.database("shop")
      const insert = (v: string) => ({ sql: "insert into t (v) values (?)", values: [v] })
      const first = await shop.run(insert("a").sql, ["a"])
      assert.include(first, { changes: 1, lastInsertRowid: 1 })
      assert.include(await failureOf(shop.run(insert("a").sql, ["a"])), {
        reason: "Constraint",
        outcome: "not-applied"
      })
      assert.include(await failureOf(shop.batch([insert("b"), insert("a")])), { reason: "Constraint", position: 1 })
      assert.deepStrictEqual((await shop.batch([insert("b"), { sql: "select count(*) from t" }]))[1]?.rows, [[2]])
      assert.include(await failureOf(shop.migrate("create table c (p references t); insert into c values (9)")), {
        reason: "Constraint"
      })
      assert.include(await failureOf(shop.run("selec")), { reason: "Statement" })
      assert.include(await failureOf(old.database("other").run("create table t (v)")), { reason: "NoDatabase" })
      await shop.migrate("alter table t add column w; update t set w = v where id = 2")
      const seen: Array<string> = []
      for await (const { after, type } of shop.watch("t", { from: first.revision })) {
        if (seen.push(`${type} ${after?.["v"]}`) === 3) break
      }
      assert.deepStrictEqual(seen, ["insert a", "insert b", "update b"])
    }), timeout)

  it.live("commits the random values, times and ids that its transactions have seen", () =>
    withClient(async (old) => {
      const shop = old.database("shop")
      const queue = old.queue<number>("emails")
      const signUp = () =>
        shop.transaction(async (tx) => {
          const row = await tx.get("insert into t (v) values (random() % 1000000000) returning *")
          await tx.add(queue, row?.["id"])
          assert.deepStrictEqual(await tx.get("select * from t where id = ?", [row?.["id"]]), row)
          return row
        })
      const rows = await Promise.all([signUp(), signUp(), signUp()])
      assert.sameDeepMembers(await shop.all("select * from t"), rows)
      const refused = shop.transaction(async (tx) => {
        await tx.run("delete from t")
        throw new Error("changed my mind")
      })
      assert.include(await failureOf(refused), { message: "changed my mind" })
      assert.deepStrictEqual(
        [await shop.get("select count(*) as n from t"), (await queue.counts()).waiting],
        [{ n: 3 }, 3]
      )
    }), timeout)

  it.live("works with its dialect for Kysely", () =>
    withClient(async (old) => {
      const path = join(latest.directory, "dist/promise/sql/Kysely.js")
      const { TitanDialect }: typeof Driver = await import(pathToFileURL(path).href)
      const db = new Kysely<{ t: { id?: number; v: string } }>({
        dialect: new TitanDialect({ database: old.database("shop") })
      })
      await db.transaction().execute(async (trx) => {
        const { id } = await trx.insertInto("t").values({ v: "a" }).returning("id").executeTakeFirstOrThrow()
        await trx.updateTable("t").set({ v: "b" }).where("id", "=", id).execute()
      })
      assert.deepStrictEqual(await db.selectFrom("t").select(["id", "v"]).execute(), [{ id: 1, v: "b" }])
      assert.deepStrictEqual((await db.introspection.getTables()).map(({ name }) => name), ["t"])
    }), timeout)

  it.live("imports, changes and exports a file with titan sql", () =>
    Effect.gen(function*() {
      const { directory, url } = yield* start
      const sql = Effect.fnUntraced(function*(...args: ReadonlyArray<string>) {
        const all = ["sql", "shop", "--timeout-ms", "60000", "--endpoint", url, ...args]
        const { code, stderr } = yield* Titan.run(all, { program: programOf(latest), cwd: directory })
        assert.strictEqual(code, 0, stderr)
      })
      using source = new DatabaseSync(join(directory, "in.db"))
      source.exec(`${schema}; create index later on t (at); insert into t (v) values ('a'), (zeroblob(400000))`)
      yield* Effect.all([sql("--import", "in.db"), sql("insert into t (v) values ('b')"), sql("--export", "out.db")])
      using copy = new DatabaseSync(join(directory, "out.db"), { returnArrays: true })
      assert.deepEqual<unknown>(copy.prepare("select length(v) from t order by id").all(), [[1], [400_000], [1]])
    }), timeout)
})
