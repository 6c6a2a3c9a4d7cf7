/** Scenarios of SQL databases. */
import { AsyncLocalStorage } from "node:async_hooks"
import { Txn } from "../../src/promise.ts"
import { around, mib, outcome, type Scenario, take, text, times } from "./scenario.ts"

const endless = "with recursive n(i) as (select 1 union all select i + 1 from n)"

export const databases: ReadonlyArray<Scenario> = [
  {
    claim: "a transaction commits a row and a job, and a watch sees the row",
    run: async (titan) => {
      const shop = titan.database("shop")
      const queue = titan.queue("outbox")
      await shop.get("select * from notes")
      const changes = shop.watch("notes")
      await shop.transaction(async (tx) => {
        await tx.run("insert into notes values (1, 'tea')")
        await tx.add(queue, 1)
      })
      return [
        await shop.get("select * from notes where id = 1"),
        (await queue.counts()).waiting,
        (await take(1, changes)).length
      ]
    },
    expected: [{ id: 1, body: "tea" }, 1, 1]
  },
  {
    claim: "a refusal has its reason",
    run: async (titan) => {
      const shop = titan.database("shop")
      return [
        await outcome(shop.run("insert into notes (body) values ('twice'), ('twice')")),
        await outcome(shop.get("select * from missing")),
        await outcome(shop.run("attach ':memory:' as other")),
        await outcome(
          shop.transaction((tx) => tx.require(Txn.exists("missing")).then(() => tx.run("delete from notes")))
        ),
        await outcome(titan.database("other").get("select 1"))
      ]
    },
    expected: ["Constraint", "Statement", "Refused", "Condition", "NoDatabase"].map((reason) =>
      `DatabaseError ${reason}`
    )
  },
  {
    claim: "a write overtakes an idle transaction, which then has a conflict",
    setup: "a short time for statements",
    run: async (titan) => {
      const shop = titan.database("shop")
      const elsewhere = AsyncLocalStorage.snapshot()
      const tx = await shop.begin()
      await tx.get("select count(*) from notes")
      await tx.run("insert into notes (body) values ('idle')")
      await elsewhere(() => shop.run("insert into notes (body) values ('overtakes')"))
      // Later scenarios share this table.
      return [await outcome(tx.commit()), await shop.all("delete from notes returning body")]
    },
    expected: ["DatabaseError Conflict", [{ body: "overtakes" }]]
  },
  {
    claim: "a statement has 32 MiB",
    isLong: true,
    run: (titan) =>
      around(31, (count) => titan.database("shop").run("delete from notes where body = ?", [text(count * mib)])),
    expected: ["ok", "TooLarge"]
  },
  {
    claim: "a read returns 100,000 rows",
    run: (titan) =>
      around(
        100_000,
        (count) =>
          titan.database("shop").execute(
            "with recursive n(i) as (select 1 union all select i + 1 from n limit ?) select i from n",
            [count]
          )
      ),
    expected: ["ok", "DatabaseError Limit"]
  },
  {
    claim: "a read returns 32 MiB",
    run: (titan) => around(33, (count) => titan.database("shop").get("select zeroblob(?)", [count * 1_000_000])),
    expected: ["ok", "DatabaseError Limit"]
  },
  {
    claim: "a write returns 32 MiB",
    run: (titan) =>
      around(
        33,
        (count) =>
          titan.database("shop").get("insert into notes default values returning zeroblob(?)", [count * 1_000_000])
      ),
    expected: ["ok", "DatabaseError Limit"]
  },
  {
    claim: "a batch has 10,000 statements",
    run: (titan) => around(10_000, (count) => titan.database("shop").batch(times(count, () => ({ sql: "select 1" })))),
    expected: ["ok", "DatabaseError Limit"]
  },
  {
    claim: "an endless read ends at statementMsMax",
    setup: "a short time for statements",
    run: (titan) => outcome(titan.database("shop").get(`${endless} select count(*) from n`)),
    expected: "DatabaseError TimeLimit"
  },
  {
    claim: "an endless write ends at statementMsMax, and leaves no rows",
    isLong: true,
    setup: "a short time for statements",
    run: async (titan) => {
      const shop = titan.database("shop")
      return [
        await outcome(shop.run(`insert into notes (body) ${endless} select i from n`)),
        await shop.all("select id from notes")
      ]
    },
    expected: ["DatabaseError TimeLimit", []]
  },
  {
    claim: "the writes beside an endless one are applied once",
    setup: "a short time for statements",
    isLong: true,
    run: async (titan) => {
      const shop = titan.database("shop")
      const sources = ["values ('a')", `${endless} select max(i) from n`, "values ('b')"]
      return [
        await Promise.all(sources.map((rows) => outcome(shop.run(`insert into notes (body) ${rows}`)))),
        await shop.all("select body from notes order by body")
      ]
    },
    expected: [["ok", "DatabaseError TimeLimit", "ok"], [{ body: "a" }, { body: "b" }]]
  },
  {
    claim: "databaseBytesMax limits a database",
    setup: "limits of its own",
    run: (titan) => outcome(titan.database("shop").run("insert into notes (body) values (zeroblob(500000))")),
    expected: "DatabaseError Full"
  },
  {
    claim: "a database that records no changes has no watches",
    setup: "limits of its own",
    run: (titan) => outcome(take(1, titan.database("shop").watch("notes"))),
    expected: "SubscriptionFailed Refused"
  },
  {
    claim: "a failed migration fails the statements of the server's program",
    setup: "limits of its own",
    except: { connect: "DatabaseError Statement" },
    run: (titan) => outcome(titan.database("broken").get("select * from notes")),
    expected: "DatabaseError Migration"
  }
]
