/** Writes that bypass the transaction around them, with promises. */
import { assert, describe, it } from "vitest"
import { Txn } from "../../src/promise.ts"
import { failure, start } from "./jobCluster.ts"

const order = "insert into orders values (?)"

const startShop = async () => {
  const started = await start({ databases: { shop: { migrations: { "1_orders": "create table orders (item)" } } } })
  const shop = started.titan.database("shop")
  return { ...started, shop, items: async () => (await shop.execute("select item from orders")).rows.flat() }
}

describe("a transaction's callback", () => {
  it("fails and changes nothing if it writes without tx, even through another client", async () => {
    const { items, shop, titan } = await startShop()
    for (const helper of [shop, titan.connect().database("shop")]) {
      const ordered = shop.transaction(async (tx) => {
        await tx.run(order, ["tx"])
        await helper.run(order, ["outside"])
      })
      assert.match(await failure(ordered), /not applied: .* without its tx/)
    }
    assert.deepEqual(await items(), [])
  })

  it("can't write keys, jobs, commands or another database without tx", async () => {
    const counter = { initial: { count: 0 }, apply: (state: { count: number }) => ++state.count }
    const { jobs, titan } = await start({ databases: { shop: {}, audit: {} }, machines: { counter } })
    const audit = titan.database("audit")
    const writes: ReadonlyArray<() => Promise<unknown>> = [
      () => titan.put("key", "value"),
      () => titan.delete("key"),
      () => titan.deleteRange("key"),
      () => titan.txn(Txn.if(Txn.isMissing("key")).then(Txn.put("key", "value"))),
      () => jobs.add(1),
      () => jobs.addMany([{ payload: 1 }]),
      () => jobs.send("a", "paid", 1),
      () => titan.machine("counter").propose(1),
      () => audit.run("create table log (line)"),
      () => audit.transaction((tx) => tx.run("create table log (line)"))
    ]
    for (const write of writes) {
      assert.match(await failure(titan.database("shop").transaction(write)), /not applied: .* without its tx/)
    }
    assert.deepEqual([await titan.get("key"), (await jobs.counts()).waiting], [undefined, 0])
  })

  it("can read, take ids and locks, and write keys and jobs with tx", async () => {
    const { jobs, titan } = await start({ databases: { shop: {}, audit: {} } })
    await titan.database("shop").transaction(async (tx) => {
      await titan.get("key")
      await titan.database("audit").transaction((other) => other.get("select 1"))
      const id = await titan.lock("orders", () => titan.nextId("orders"))
      await tx.store(Txn.put("key", `${id}`))
      await tx.add(jobs, id)
    })
    assert.deepEqual([(await titan.get("key"))?.text(), (await jobs.counts()).waiting], ["1", 1])
  })

  it("doesn't keep a worker that it has started from writing", async () => {
    const { items, jobs, shop } = await startShop()
    const { id } = await jobs.add("job", { attempts: 1, keep: "1 hour" })
    await shop.transaction(() => {
      void jobs.work((item) => shop.run(order, [item]))
      return jobs.result(id)
    })
    assert.deepEqual(await items(), ["job"])
  })
})

describe("a write after begin", () => {
  it("is refused if the idle transaction awaits it", async () => {
    const { items, shop } = await startShop()
    const tx = await shop.begin()
    await tx.run(order, ["tx"])
    assert.match(await failure(shop.run(order, ["outside"])), /not applied: .* inside another transaction/)
    await tx.commit()
    assert.deepEqual(await items(), ["tx"])
  })

  it("waits for the commit if it is only concurrent, and then sees the committed rows", async () => {
    const { advance, items, shop } = await startShop()
    const tx = await shop.begin()
    const second = shop.begin().then(async (own) => {
      await own.run(order, [(await own.all("select * from orders")).length])
      await own.commit()
    })
    await advance("2 seconds")
    await tx.run(order, ["first"])
    await tx.commit()
    await advance("1 second")
    await second
    assert.deepEqual(await items(), ["first", 1])
  })
})
