/** Writes that bypass the transaction around them, with promises. */
import { assert, describe, it } from "vitest"
import { failure, start } from "../jobCluster.ts"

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

  it("doesn't keep a job that it has woken from writing", async () => {
    const { items, jobs, shop } = await startShop()
    void jobs.work((item) => shop.run(order, [item]))
    await shop.transaction(() => jobs.run("job", { attempts: 1 }))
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
