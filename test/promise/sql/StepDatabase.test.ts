import { assert, describe, expectTypeOf, it } from "@effect/vitest"
import { sqliteTable, text } from "drizzle-orm/sqlite-core"
import { drizzle as otherDrizzle } from "drizzle-orm/sqlite-proxy"
import { CamelCasePlugin, Kysely, SqliteDialect, type Transaction } from "kysely"
import { once } from "node:events"
import type { Steps } from "../../../src/promise/JobSteps.ts"
import { drizzle, type TitanTransaction } from "../../../src/promise/sql/Drizzle.ts"
import { TitanDialect } from "../../../src/promise/sql/Kysely.ts"
import { failure, shopServer } from "../../features/sql/drivers/shopServer.ts"

interface Tables {
  orders: { itemName: string }
}

const server = shopServer("create table orders (item_name text unique)")
const orders = sqliteTable("orders", { itemName: text("item_name").notNull() })

const kysely = () =>
  new Kysely<Tables>({ dialect: new TitanDialect({ database: server.shop }) }).withPlugin(new CamelCasePlugin())

const items = async () => (await server.shop.execute("select * from orders")).rows.flat()

let queues = 0

type Handler = (job: Steps & { readonly attempt: number }) => Promise<unknown>

const runJob = async (handler: Handler): Promise<unknown> => {
  const jobs = server.titan.queue(`jobs-${++queues}`)
  const controller = new AbortController()
  const working = jobs.workflow((_, job) => handler(job), { signal: controller.signal })
  try {
    return await jobs.run(1, { attempts: 2, backoff: 1 })
  } finally {
    controller.abort()
    await Promise.allSettled([working])
  }
}

type Book = (job: Steps, names: ReadonlyArray<string>) => Promise<ReadonlyArray<Tables["orders"]>>

const withKysely: Book = (job, names) =>
  job.transaction("book", kysely(), async (trx) => {
    expectTypeOf(trx).toEqualTypeOf<Transaction<Tables>>()
    for (const itemName of names) await trx.insertInto("orders").values({ itemName }).execute()
    return trx.selectFrom("orders").selectAll().execute()
  })

const withDrizzle: Book = (job, names) =>
  job.transaction("book", drizzle(server.shop, { schema: { orders } }), async (tx) => {
    expectTypeOf(tx).toEqualTypeOf<TitanTransaction<{ orders: typeof orders }>>()
    for (const itemName of names) await tx.insert(orders).values({ itemName })
    return tx.query.orders.findMany()
  })

describe("job.transaction", { concurrent: false }, () => {
  const libraries = [["Kysely", withKysely], ["Drizzle", withDrizzle]] as const

  it.each(libraries)("with %s commits once, and replays its result", async (_, book) => {
    const result = await runJob(async (job) => {
      const rows = await book(job, [`attempt ${job.attempt}`])
      if (job.attempt === 1) throw new Error("no connection")
      return rows
    })
    assert.deepEqual([result, await items()], [[{ itemName: "attempt 1" }], ["attempt 1"]])
  })

  it.each(libraries)("with %s rolls back, and fails with Titan's error", async (_, book) => {
    const reason = await runJob((job) => book(job, ["tea", "tea"]).catch((error) => error.reason))
    assert.deepEqual([reason, await items()], ["Constraint", []])
  })

  it.each(libraries)("with %s commits each of several conflicting jobs once", async (_, book) => {
    const results = await Promise.all([..."abcd"].map((name) => runJob((job) => book(job, [name]))))
    assert.sameMembers(results.map((rows) => (rows as Array<unknown>).length), [1, 2, 3, 4])
    assert.sameMembers(await items(), [..."abcd"])
  })

  it("commits nothing if its result can't be stored", async () => {
    const insert = (trx: Transaction<Tables>) => trx.insertInto("orders").values({ itemName: "tea" }).execute()
    const error = await failure(runJob((job) => job.transaction("book", kysely(), insert).catch(() => "caught")))
    assert.match(error.message, /bigint/i)
    assert.deepEqual(await items(), [])
  })

  it("commits nothing if its body may have returned early because of the job's signal", async () => {
    const jobs = server.titan.queue(`jobs-${++queues}`)
    const controller = new AbortController()
    const stopped = jobs.workflow((_, job) =>
      job.transaction("book", server.shop, async (tx) => {
        await tx.execute("insert into orders values ('half')")
        const aborted = once(job.signal, "abort")
        controller.abort()
        await aborted
      }), { signal: controller.signal })
    await jobs.add(1)
    await Promise.allSettled([stopped])
    assert.deepEqual(await items(), [])
  })

  it("refuses other drivers, open transactions and lookalikes", async () => {
    const unused = () => assert.fail("it was called")
    const trx = await kysely().startTransaction().setAccessMode("read only").execute()
    const others = [
      new Kysely({ dialect: new SqliteDialect({ database: unused }) }),
      otherDrizzle(unused),
      trx,
      await drizzle(server.shop).transaction(async (tx) => tx),
      { transaction: unused },
      null
    ]
    for (const other of others) {
      const error = await failure(runJob((job) => job.transaction("book", other as never, unused)))
      assert.include(error.message, "takes a database of Titan, or of Kysely or Drizzle")
    }
    await trx.rollback().execute()
  })
})
