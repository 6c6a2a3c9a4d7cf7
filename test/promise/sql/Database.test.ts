/** Tests the order of a transaction's calls, which promises leave to the program. */
import { assert, describe, it } from "@effect/vitest"
import * as Txn from "../../../src/layers/kv/client/Txn.ts"
import type { Transaction } from "../../../src/promise.ts"
import { failure, payloadsOf, shopServer } from "../../features/sql/drivers/shopServer.ts"

const server = shopServer("create table t (v unique)")

const insert = "insert into t values (?)"
const stored = async () => (await server.shop.all("select v from t order by rowid")).map(({ v }) => v)

describe("a transaction with promises", { tags: ["slow"] }, () => {
  it("runs a rollback after all earlier calls", async () => {
    const emails = server.titan.queue("emails")
    let release = (): void => {}
    const released = new Promise<void>((resolve) => release = resolve)
    const slow = { adding: (payload: string) => released.then(() => emails.adding(payload)) }
    const { id } = await server.shop.transaction(async (tx) => {
      await tx.run(insert, [1])
      const { rollback } = await tx.savepoint()
      const first = tx.run(insert, [1])
      const second = tx.run(insert, [2])
      const job = tx.add(slow, "dropped")
      await failure(Promise.all([first, second, job]))
      const rolledBack = rollback()
      await second
      setImmediate(release)
      await rolledBack
      return job
    })
    assert.deepEqual([await stored(), await payloadsOf(server.titan, "emails", [id])], [[1], []])
  })

  it("waits for calls that follow a call without await", async () => {
    await server.shop.transaction((tx) => {
      void (async () => {
        for (const v of [1, 2, 3, 4]) await tx.run(insert, [v])
      })()
    })
    assert.deepEqual(await stored(), [1, 2, 3, 4])
  })

  it("fails with an error that the program has not looked at", async () => {
    const error = await failure(server.shop.transaction(async (tx) => {
      void tx.store(Txn.put("", "no key"))
      await tx.run(insert, [1])
    }))
    assert.include(error.message, "key")
    assert.deepEqual(await stored(), [])
  })

  it("goes on after an error that the program handles", async () => {
    await server.shop.transaction(async (tx) => {
      await failure(tx.run("select * from missing"))
      void tx.run(insert, [1])
    })
    assert.deepEqual(await stored(), [1])
  })

  it("begins a deferred snapshot at the first read of the database, without the lock", async () => {
    await using tx = await server.shop.begin({ deferred: true })
    await tx.run("savepoint a")
    await server.shop.run(insert, [1])
    assert.deepEqual(await tx.all("select v from t"), [{ v: 1 }])
    await server.shop.run(insert, [2])
    assert.deepEqual(await tx.all("select v from t"), [{ v: 1 }])
  })

  it("stores the bytes that a buffer had at each call", async () => {
    await server.shop.transaction(async (tx) => {
      const buffer = Buffer.alloc(1)
      for (const letter of "ab") {
        buffer.write(letter)
        await Promise.all([tx.run(insert, [buffer]), tx.store(Txn.put(letter, buffer))])
      }
    })
    assert.deepEqual((await stored()).map((v) => Buffer.from(v).toString()), ["a", "b"])
    assert.strictEqual((await server.titan.get("a"))?.text(), "a")
  })

  it("stops its function after an abort", async () => {
    const controller = new AbortController()
    const late = await new Promise<Error>((resolve) =>
      failure(server.shop.transaction((tx) => {
        controller.abort()
        resolve(failure(tx.run(insert, [1])))
      }, { signal: controller.signal }))
    )
    assert.include(late.message, "has ended")
  })

  it.each([[{ defered: true }], [{ deferred: "true" }], ["deferred"]])("refuses the options %j", async (options) => {
    const begun = server.shop.begin(options as never).then((tx) => tx.rollback())
    assert.include((await failure(begun)).message, "deferred")
  })

  it("stops waiting for the lock at its signal", async () => {
    const first = await server.shop.begin()
    assert.strictEqual((await failure(server.shop.begin({ signal: AbortSignal.timeout(20) }))).name, "TimeoutError")
    await first.rollback()
    await server.shop.run(insert, [1])
    assert.deepEqual(await stored(), [1])
  })

  it("answers a second commit like the first", async () => {
    const tx = await server.shop.begin()
    await tx.run(insert, [1])
    await tx.commit()
    await tx.commit()
    assert.deepEqual(await stored(), [1])
  })

  it("ends if a statement without await stops its commit", async () => {
    const tx = await server.shop.begin()
    void tx.run("insert into missing values (1)")
    assert.include((await failure(tx.commit())).message, "missing")
    assert.include((await failure(tx.run(insert, [1]))).message, "has ended")
  })

  it("refuses a savepoint that a rollback has taken back", async () => {
    const tx = await server.shop.begin()
    const outer = await tx.savepoint()
    const inner = await tx.savepoint()
    await outer.rollback()
    assert.include((await failure(inner.rollback())).message, "savepoint")
    await outer.rollback()
    await tx.commit()
  })

  it("takes back jobs with the savepoints of SQL", async () => {
    const emails = server.titan.queue("emails")
    const ids = await server.shop.transaction(async (tx) => {
      const added = []
      for (const step of ["savepoint a", "kept", `SAVEPOINT "A"`, "dropped", "savepoint a", "release a"]) {
        if (step.includes(" ")) await tx.run(step)
        else added.push((await tx.add(emails, step)).id)
      }
      const later = await tx.savepoint()
      await failure(tx.run("rollback to missing"))
      await tx.run("rollback transaction to savepoint a")
      assert.include((await failure(later.rollback())).message, "has ended this savepoint")
      return added
    })
    assert.deepEqual(await payloadsOf(server.titan, "emails", ids), ["kept"])
  })

  it("says that `or rollback` has ended it", async () => {
    const unique = "UNIQUE constraint failed: t.v"
    const violate = async (tx: Transaction) => {
      await tx.run(insert, [1])
      for (let i = 0; i < 2; i++) assert.equal((await failure(tx.run(insert, [1]))).message, `not applied: ${unique}`)
    }
    await server.shop.transaction((short) => violate(short).then(() => short.run("delete from t")))
    const tx = await server.shop.begin()
    await violate(tx)
    assert.equal((await failure(tx.run("insert or rollback into t values (1)"))).message, `not applied: ${unique}`)
    for (const later of [() => tx.get("select 1"), () => tx.run(insert, [2]), tx.commit]) {
      assert.equal(
        (await failure(later())).message,
        `not applied: an earlier statement has rolled back this transaction: ${unique}`
      )
    }
    assert.isEmpty(await stored())
  })
})
