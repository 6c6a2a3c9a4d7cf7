import { assert, describe, it } from "@effect/vitest"
import { eq, relations, sql, TransactionRollbackError } from "drizzle-orm"
import { blob, integer, sqliteTable, text } from "drizzle-orm/sqlite-core"
import { Buffer } from "node:buffer"
import { mkdirSync, mkdtempSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { drizzle, migrate, type TitanTransaction } from "../../../src/promise/sql/Drizzle.ts"
import { failure, payloadsOf, shopServer } from "../../features/sql/drivers/shopServer.ts"

const server = shopServer(`
  create table users (id integer primary key, name text unique, is_admin integer, born integer, photo blob, tags text);
  create table orders (id integer primary key, user_id integer references users on delete cascade, item text)`)

const users = sqliteTable("users", {
  id: integer().primaryKey(),
  name: text(),
  isAdmin: integer({ mode: "boolean" }),
  born: integer({ mode: "timestamp" }),
  photo: blob({ mode: "buffer" }),
  tags: text({ mode: "json" })
})
const orders = sqliteTable("orders", { id: integer().primaryKey(), userId: integer(), item: text() })
const schema = {
  users,
  orders,
  ofUsers: relations(users, ({ many }) => ({ orders: many(orders) })),
  ofOrders: relations(orders, ({ one }) => ({ user: one(users, { fields: [orders.userId], references: [users.id] }) }))
}

const open = () => drizzle(server.shop, { schema, casing: "snake_case" })

const names = async () => (await open().select().from(users).orderBy(users.id)).map(({ name }) => name)

describe("the driver of Drizzle", { concurrent: false }, () => {
  it("keeps the types of columns, and returns counts and ids", async () => {
    const db = open()
    const ada = { id: 1, name: "it's", isAdmin: true, born: new Date(5000), photo: Buffer.of(0, 255), tags: ["a"] }
    assert.deepEqual(await db.insert(users).values(ada).returning(), [ada])
    assert.deepInclude(await db.insert(users).values({ name: "bob" }), { changes: 1, lastInsertRowid: 2 })
    const byId = db.select().from(users).where(eq(users.id, sql.placeholder("id"))).prepare()
    assert.deepEqual([await byId.get({ id: 1 }), await byId.get({ id: 3 })], [ada, undefined])
    assert.strictEqual(await db.$count(users), 2)
    assert.strictEqual((await db.delete(users)).changes, 2)
  })

  it("answers joins with equal names of columns, and relational queries", async () => {
    const db = open()
    await db.insert(users).values({ id: 7, name: "ada" })
    await db.insert(orders).values([{ userId: 7, item: "tea" }, { userId: 7, item: "jam" }])
    const joined = db.select({ user: users.id, order: orders.id }).from(users).innerJoin(
      orders,
      eq(users.id, orders.userId)
    )
    assert.deepEqual(await joined.orderBy(orders.id), [{ user: 7, order: 1 }, { user: 7, order: 2 }])
    assert.deepEqual(
      await db.query.users.findMany({ columns: { name: true }, with: { orders: { columns: { item: true } } } }),
      [{ name: "ada", orders: [{ item: "tea" }, { item: "jam" }] }]
    )
    const first = await db.transaction(async (tx) => tx.query.orders.findFirst({ with: { user: true } }))
    assert.strictEqual(first?.user?.name, "ada")
    assert.isUndefined(await db.query.users.findFirst({ where: eq(users.id, 1) }))
  })

  it("returns the rows of plain SQL as objects, in a batch too", async () => {
    const db = open()
    const query = sql`select ${1} as one`
    const expected = [[{ one: 1 }], { one: 1 }, [[1]]]
    assert.deepEqual<unknown>([await db.all(query), await db.get(query), await db.values(query)], expected)
    assert.deepEqual<unknown>(await db.batch([db.all(query), db.get(query), db.values(query)]), expected)
  })

  it("runs a batch as one transaction", async () => {
    const db = open()
    const add = (name: string) => db.insert(users).values({ name })
    const [first, returned, found, missing] = await db.batch([
      add("ada"),
      add("bob").returning({ id: users.id }),
      db.query.users.findFirst({ columns: { name: true } }),
      db.query.orders.findFirst()
    ])
    assert.deepEqual([first.lastInsertRowid, returned, found, missing], [1, [{ id: 2 }], { name: "ada" }, undefined])
    assert.deepInclude(
      await failure(db.batch([add("eve"), add("ada")])),
      { reason: "Constraint", position: 1 } as object
    )
    assert.deepInclude((await failure(add("ada"))).cause, { reason: "Constraint", code: 2067 })
    assert.deepEqual(await names(), ["ada", "bob"])
  })

  it("keeps other calls out of a transaction that is taken back", async () => {
    const db = open()
    let outside: Promise<unknown> | undefined
    const error = await failure(db.transaction(async (tx) => {
      await tx.insert(users).values({ name: "inside" })
      outside = db.insert(users).values({ name: "outside" }).execute()
      assert.notInclude(await names(), "inside")
      tx.rollback()
    }))
    await outside
    assert.instanceOf(error, TransactionRollbackError)
    assert.deepEqual(await names(), ["outside"])
  })

  it("commits all of ten transactions that need their ids at once", async () => {
    const db = open()
    await Promise.all([..."abcdefghij"].map((name) =>
      db.transaction(async (tx) => {
        const id = Number((await tx.insert(users).values({ name })).lastInsertRowid)
        await tx.update(users).set({ name: `${id}` }).where(eq(users.id, id))
      })
    ))
    assert.sameMembers(await names(), Array.from({ length: 10 }, (_, i) => `${i + 1}`))
  })

  it.each([undefined, "immediate", "exclusive"] as const)(
    "runs each of several callbacks once, with the behavior %s",
    async (behavior) => {
      const db = open()
      const counts: Array<number> = []
      const upload = (items: Iterable<string>) =>
        db.transaction(async (tx) => {
          counts.push(await tx.$count(orders))
          for (const item of items) await tx.insert(orders).values({ item })
        }, behavior && { behavior })
      await Promise.all([1, 2, 3, 4].map(() => upload(["tea", "jam"].values())))
      assert.deepEqual([counts, await db.$count(orders)], [[0, 2, 4, 6], 8])
    }
  )

  it("reads a snapshot in a deferred transaction, and reports its conflict", async () => {
    const db = open()
    const counts: Array<number> = []
    const error = await failure(db.transaction(async (tx) => {
      counts.push(await tx.$count(users))
      await db.insert(users).values({ name: "outside" })
      counts.push(await tx.$count(users))
      await tx.insert(users).values({ name: "inside" })
    }, { behavior: "deferred" }))
    assert.deepInclude(error.cause, { reason: "Conflict" })
    assert.deepEqual([counts, await names()], [[0, 0], ["outside"]])
  })

  it("takes back the rows and jobs of a nested transaction", async () => {
    const ids: Array<string> = []
    const add = async (tx: TitanTransaction<typeof schema>, name: string) => {
      ids.push((await tx.$titan.add(server.titan.queue("nested"), name)).id)
      await tx.insert(users).values({ name })
    }
    await open().transaction(async (tx) => {
      await add(tx, "a")
      await failure(tx.transaction(async (inner) => {
        await inner.transaction((innermost) => add(innermost, "b"))
        await add(inner, "a")
      }))
      await tx.transaction(async (inner) => {
        await add(inner, "c")
        assert.match((await failure(tx.transaction(async () => {}))).message, /open nested one/)
      })
    })
    assert.deepEqual([await names(), await payloadsOf(server.titan, "nested", ids)], [["a", "c"], ["a", "c"]])
  })

  it("logs queries, and refuses wrong arguments", async () => {
    const logged: Array<string> = []
    const db = drizzle(server.shop, { logger: { logQuery: (query) => logged.push(query) } })
    await db.all("select 1")
    await db.batch([db.all("select 2")])
    assert.deepEqual(logged, ["select 1", "select 2"])
    assert.throws(() => drizzle(server.titan as never), /write drizzle\(titan.database/)
    assert.throws(() => drizzle(server.shop, { cache: {} } as never), /no cache/)
  })
})

describe("the migrations of drizzle-kit", { concurrent: false }, () => {
  const folderOf = (...files: ReadonlyArray<ReadonlyArray<string>>) => {
    const migrationsFolder = mkdtempSync(join(server.directory, "drizzle-"))
    const entries = files.map((statements, i) => {
      writeFileSync(join(migrationsFolder, `${i}.sql`), statements.join("--> statement-breakpoint\r\n"))
      return { tag: String(i), when: 1000 + i, breakpoints: true }
    })
    mkdirSync(join(migrationsFolder, "meta"))
    writeFileSync(join(migrationsFolder, "meta/_journal.json"), JSON.stringify({ entries }))
    return { migrationsFolder }
  }
  const add = (name: string) => [`\uFEFFinsert into orders (item) values ('${name}'); -- no line end`]
  const items = async () => (await open().select().from(orders)).map(({ item }) => item)

  it("run once each, although several programs migrate", async () => {
    const folder = folderOf(add("a"), add("b"))
    await Promise.all([1, 2, 3].map(() => migrate(open(), folder)))
    await migrate(open(), folderOf(add("a"), add("b"), add("c")))
    assert.deepEqual(await items(), ["a", "b", "c"])
  })

  it("stop at a failure, and continue there", async () => {
    const broken = folderOf(add("a"), ["insert into orders (item) values ('b');", "drop table missing;"])
    assert.match((await failure(migrate(open(), broken))).message, /no such table: missing/)
    await migrate(open(), folderOf(add("a"), add("c")))
    assert.deepEqual(await items(), ["a", "c"])
  })

  it("rebuild a table without deleting the rows that refer to it", async () => {
    await server.shop.migrate("insert into users (id) values (1); insert into orders values (1, 1, 'tea')")
    await migrate(
      open(),
      folderOf([
        "PRAGMA foreign_keys=OFF;",
        "CREATE TABLE `__new_users` (`id` integer PRIMARY KEY NOT NULL);",
        "INSERT INTO `__new_users`(\"id\") SELECT \"id\" FROM `users`;",
        "DROP TABLE `users`;",
        "ALTER TABLE `__new_users` RENAME TO `users`;",
        "PRAGMA foreign_keys=ON;"
      ])
    )
    assert.deepEqual([await items(), await open().all("select * from users")], [["tea"], [{ id: 1 }]])
  })
})
