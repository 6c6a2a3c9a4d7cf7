/**
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import { CamelCasePlugin, type Generated, Kysely, sql } from "kysely"
import { type Migration, Migrator } from "kysely/migration"
import { AsyncLocalStorage } from "node:async_hooks"
import { TitanDialect, transaction, transactionOf } from "../../../src/promise/sql/Kysely.ts"
import { elsewhere, failure, payloadsOf, shopServer } from "../../features/sql/drivers/shopServer.ts"

interface Tables {
  orders: { id: Generated<number>; item: string }
  stock: { item: string; left: number }
}

const server = shopServer(`create table orders (id integer primary key, item text not null unique);
  create table stock (item text primary key, left integer); insert into stock values ('tea', 5)`)

const open = (insertIdInTransactions?: boolean) =>
  new Kysely<Tables>({ dialect: new TitanDialect({ database: server.shop, insertIdInTransactions }) })

const order = (db: Kysely<Tables>, item: string) => db.insertInto("orders").values({ item }).executeTakeFirstOrThrow()

const items = async (db: Kysely<Tables>) =>
  (await db.selectFrom("orders").select("item").orderBy("id").execute()).map(({ item }) => item)

const left = async (db: Kysely<Tables>) => (await db.selectFrom("stock").selectAll().executeTakeFirstOrThrow()).left

describe("the dialect of Kysely", { concurrent: false }, () => {
  it("returns rows, counts, ids and streams", async () => {
    const db = open()
    assert.deepEqual({ ...await order(db, "it's; --") }, { insertId: 1n, numInsertedOrUpdatedRows: 1n })
    assert.deepEqual(await db.insertInto("orders").values({ item: "b" }).returningAll().execute(), [{
      id: 2,
      item: "b"
    }])
    const updated = await db.updateTable("stock").set({ left: 4 }).executeTakeFirstOrThrow()
    assert.strictEqual(updated.numUpdatedRows, 1n)
    const streamed: Array<string> = []
    for await (const { item } of db.selectFrom("orders").selectAll().orderBy("id").stream()) streamed.push(item)
    assert.deepEqual(streamed, ["it's; --", "b"])
    assert.strictEqual((await db.deleteFrom("orders").executeTakeFirstOrThrow()).numDeletedRows, 2n)
    const named = await sql`select 1 as first_name`.execute(db.withPlugin(new CamelCasePlugin()))
    assert.deepEqual(named.rows, [{ firstName: 1 }])
  })

  it("passes on the errors of Titan, and leaves the client open when it is destroyed", async () => {
    const db = open()
    await order(db, "tea")
    assert.deepInclude(await failure(order(db, "tea")), { reason: "Constraint", code: 2067 } as object)
    assert.match((await failure(sql`select ${new Date()}`.execute(db))).message, /toISOString/)
    await db.destroy()
    assert.deepEqual(await items(open()), ["tea"])
    assert.throws(() => new TitanDialect(server.shop as never), /write new TitanDialect\(\{ database/)
  })

  it("keeps other calls out of a transaction, and takes it back after an error", { tags: "slow" }, async () => {
    const db = open()
    const error = new Error("no")
    const failed = await failure(
      db.transaction().execute(async (trx) => {
        await order(trx, "inside")
        await elsewhere(() => order(db, "outside"))
        assert.deepEqual(await items(db), ["outside"])
        throw error
      })
    )
    assert.strictEqual(failed, error)
    assert.deepEqual(await items(db), ["outside"])
  })

  it("reports no insertId for an insert that adds no row", async () => {
    const db = open()
    await order(db, "tea")
    const again = db.insertInto("orders").values({ item: "tea" })
    const ignored = await again.onConflict((on) => on.doNothing()).executeTakeFirst()
    const updated = await again.onConflict((on) => on.column("item").doUpdateSet({ item: "b" })).executeTakeFirst()
    assert.deepEqual([ignored.insertId, updated.insertId, updated.numInsertedOrUpdatedRows], [undefined, undefined, 1n])
  })

  it("commits ten sign-ups at once", async () => {
    const db = open(true)
    const signUp = async (trx: Kysely<Tables>, item: string) => {
      const { insertId } = await order(trx, item)
      await trx.updateTable("orders").set({ item: `${insertId}` }).where("id", "=", Number(insertId)).execute()
    }
    const controlled = async (item: string) => {
      const trx = await db.startTransaction().execute()
      await signUp(trx, item)
      await trx.commit().execute()
    }
    await Promise.all(
      [..."abcde"].flatMap((item) => [db.transaction().execute((trx) => signUp(trx, item)), controlled(item + item)])
    )
    assert.deepEqual(await items(db), Array.from({ length: 10 }, (_, i) => `${i + 1}`))
  })

  it("lets an insert conflict with a paused transaction only if that reports insertId", { tags: "slow" }, async () => {
    const race = (db: Kysely<Tables>, name: string) =>
      db.transaction().execute(async (trx) => {
        const { insertId } = await order(trx, name)
        await elsewhere(() => order(db, `beside ${name}`))
        return insertId
      })
    assert.isUndefined(await race(open(), "a"))
    assert.match((await failure(race(open(true), "b"))).message, /^not applied: .* transaction\(db, …\)/)
    assert.deepEqual(await items(open()), ["beside a", "a", "beside b"])
  })

  it("runs the function of transaction again after a conflict, and adds only the last job", async () => {
    const db = open()
    const ids = [] as Array<string>
    const elsewhere = AsyncLocalStorage.snapshot()
    const seen = await transaction(db, async (trx, tx) => {
      const before = await left(trx)
      ids.push((await tx.add(server.titan.queue("again"), before)).id)
      await trx.updateTable("stock").set({ left: before - 1 }).execute()
      if (ids.length === 1) await elsewhere(() => db.updateTable("stock").set({ left: 9 }).execute())
      return before
    })
    assert.deepEqual([seen, await left(db), ids.length], [9, 8, 2])
    assert.deepEqual(await payloadsOf(server.titan, "again", ids), [9])
  })

  it("sells no item twice", async () => {
    const db = open()
    const sold = await Promise.all(Array.from({ length: 8 }, () =>
      transaction(db, async (trx) => {
        const before = await left(trx)
        if (before > 0) await trx.updateTable("stock").set({ left: before - 1 }).execute()
        return before
      })))
    assert.deepEqual(sold.toSorted(), [0, 0, 0, 1, 2, 3, 4, 5])
  })

  it("takes back rows and jobs with a savepoint", async () => {
    const db = open()
    const trx = await db.startTransaction().execute()
    const add = async (item: string) => {
      await order(trx, item)
      return (await (await transactionOf(trx)).add(server.titan.queue("saved"), item)).id
    }
    const ids = [await add("a")]
    const first = await trx.savepoint("first").execute()
    ids.push(await add("b"))
    const second = await first.savepoint("second").execute()
    await second.rollbackToSavepoint("first").execute()
    assert.match((await failure(second.rollbackToSavepoint("second").execute())).message, /no savepoint second/)
    ids.push(await add("c"))
    await first.rollbackToSavepoint("first").execute()
    ids.push(await add("d"))
    await first.releaseSavepoint("first").execute()
    assert.deepEqual(await items(db), [])
    await trx.commit().execute()
    assert.deepEqual([await items(db), await payloadsOf(server.titan, "saved", ids)], [["a", "d"], ["a", "d"]])
  })

  it("refuses a job without a transaction, and a transaction within one", async () => {
    const db = open()
    assert.match((await failure(transactionOf(db as never))).message, /no open transaction/)
    assert.match((await failure(transaction(db, (trx) => transaction(trx, () => 1)))).message, /transaction already/)
  })

  it("lists only the program's tables", async () => {
    await server.shop.run("create table titan_migrations (name text)")
    const tables = await open().introspection.getTables()
    assert.deepEqual(tables.map(({ name }) => name), ["orders", "stock"])
    assert.deepInclude(tables[0]?.columns[0], { name: "id", isAutoIncrementing: true })
  })
})

describe("the Migrator of Kysely", { concurrent: false }, () => {
  const migrator = (migrations: Record<string, Migration>) =>
    new Migrator({ db: open(), provider: { getMigrations: async () => migrations } })
  const restock: Migration = {
    up: async (db) => void await sql`update stock set left = left + 10`.execute(db),
    down: async (db) => void await sql`update stock set left = left - 10`.execute(db)
  }

  it("migrates up and down, and takes back everything after a failure", async () => {
    const notes: Migration = { up: (db) => db.schema.createTable("notes").addColumn("text", "text").execute() }
    const broken: Migration = { up: async (db) => void await sql`select * from missing`.execute(db) }
    assert.match(String((await migrator({ a: restock, b: broken }).migrateToLatest()).error), /no such table/)
    assert.strictEqual(await left(open()), 5)
    assert.isUndefined((await migrator({ a: notes, b: restock }).migrateToLatest()).error)
    assert.deepEqual([await left(open()), await server.shop.all("select * from notes")], [15, []])
    assert.isUndefined((await migrator({ a: notes, b: restock }).migrateDown()).error)
    assert.strictEqual(await left(open()), 5)
  })

  it("fails with a conflict if another program has applied the migration meanwhile", { tags: "slow" }, async () => {
    const overtaken: Migration = {
      up: async (db) => {
        await elsewhere(() => migrator({ a: restock }).migrateToLatest())
        await restock.up(db)
      }
    }
    assert.deepInclude((await migrator({ a: overtaken }).migrateToLatest()).error, { reason: "Conflict" })
    assert.strictEqual(await left(open()), 15)
  })
})

it(
  "a read-only transaction of Kysely keeps its snapshot during a write",
  { concurrent: false, tags: "slow" },
  async () => {
    const db = open()
    await db.transaction().setAccessMode("read only").execute(async (trx) => {
      const before = await items(trx)
      await order(db, "beside a report")
      assert.deepEqual(await items(trx), before)
    })
  }
)
