import { assert, describe, it } from "@effect/vitest"
import { Kysely, sql } from "kysely"
import { serveInMemory } from "../../../src/promise.ts"
import { drizzle } from "../../../src/promise/sql/Drizzle.ts"
import { TitanDialect } from "../../../src/promise/sql/Kysely.ts"
import { failure } from "../../features/sql/drivers/shopServer.ts"

const insert = "insert into orders values ('tea')"
const select = "select * from orders"

const options = { migrations: { "1": "create table orders (item text)" } }

const start = () => serveInMemory({ databases: { shop: options } })

describe("the write lock of Drizzle's transactions", { concurrent: false }, () => {
  it("lets separate transactions inside of one read, and refuses their writes", async () => {
    await using titan = await start()
    const db = drizzle(titan.database("shop"))
    const kysely = new Kysely({ dialect: new TitanDialect({ database: titan.database("shop") }) })
    const helpers: ReadonlyArray<(text: string) => Promise<unknown>> = [
      (text) => db.transaction(async (tx) => tx.all(text)),
      (text) => db.transaction(() => db.transaction(async (tx) => tx.all(text)), { behavior: "deferred" }),
      (text) => kysely.transaction().execute(async (trx) => (await sql.raw(text).execute(trx)).rows),
      (text) => titan.database("shop").transaction((tx) => tx.all(text))
    ]
    await db.transaction(async (tx) => {
      await tx.run(insert)
      for (const helper of helpers) {
        assert.deepEqual(await helper(select), [])
        const error = await failure(helper(insert))
        assert.deepInclude(error.cause ?? error, { _tag: "DatabaseError", reason: "Refused" })
      }
    })
    assert.lengthOf(await db.all(select), 1)
  })

  it("refuses single writes inside of one, also in Kysely, and lets those beside it wait", async () => {
    await using titan = await serveInMemory({ databases: { shop: options, other: options } })
    const db = drizzle(titan.database("shop"))
    const kysely = new Kysely({ dialect: new TitanDialect({ database: titan.database("other") }) })
    const write = () => sql.raw(insert).execute(kysely)
    let onBegun: (() => void) | undefined
    const begun = new Promise<void>((resolve) => onBegun = resolve)
    const refused = [
      db.transaction(async () => db.run(insert)),
      kysely.transaction().execute(() => {
        onBegun?.()
        return write()
      })
    ].map((one) => failure(one))
    await begun.then(write)
    for (const error of await Promise.all(refused)) assert.deepInclude(error.cause ?? error, { reason: "Refused" })
    assert.lengthOf(await titan.database("other").all(select), 1)
  }, 60_000)

  it("keeps the order of single writes that it doesn't await", async () => {
    await using titan = await start()
    const shop = titan.database("shop")
    const write = (item: string) => shop.run("insert into orders values (?)", [item])
    const inner = await drizzle(shop).transaction(async () => [write("a"), write("b")])
    await Promise.all([...inner, write("c")])
    assert.deepEqual((await shop.all(select)).map(({ item }) => item), ["a", "b", "c"])
  })

  it("allows writes to another database, and writes after the outer transaction's end", async () => {
    await using titan = await serveInMemory({ databases: { shop: options, other: options } })
    const write = (name: string) => drizzle(titan.database(name)).transaction(async (tx) => tx.run(insert))
    const outer: Promise<{ late: Promise<unknown> }> = drizzle(titan.database("shop")).transaction(async () => {
      await write("other")
      return { late: outer.then(() => write("shop")) }
    })
    await (await outer).late
    for (const name of ["shop", "other"]) assert.lengthOf(await titan.database(name).all(select), 1)
  })

  it("lets an inner transaction write if the outer one ends without awaiting it", async () => {
    await using titan = await start()
    const db = drizzle(titan.database("shop"))
    const { inner } = await db.transaction(async () => {
      const inner = db.transaction(async (tx) => tx.run(insert))
      await db.transaction(async (tx) => tx.all(select))
      return { inner }
    })
    await inner
    assert.lengthOf(await db.all(select), 1)
  })

  it("commits each of ten deferred updates, and runs each once", async () => {
    await using titan = await start()
    const seen: Array<number> = []
    await Promise.all(Array.from({ length: 10 }, () =>
      drizzle(titan.database("shop")).transaction(async (tx) => {
        seen.push((await tx.all(select)).length)
        await tx.run(insert)
      }, { behavior: "deferred" })))
    assert.deepEqual(seen, [0, 1, 2, 3, 4, 5, 6, 7, 8, 9])
  })

  it("is not taken by a transaction that says that it only reads", async () => {
    await using titan = await start()
    const db = drizzle(titan.database("shop"))
    await db.transaction(async (report) => {
      await report.all(select)
      await db.transaction(async (tx) => tx.run(insert))
      assert.deepEqual(await report.all(select), [])
    }, { accessMode: "read only" })
  })
})
