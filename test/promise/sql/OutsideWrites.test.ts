import { assert, describe, it } from "@effect/vitest"
import { failure, shopServer } from "../../features/sql/drivers/shopServer.ts"

const server = shopServer("create table stock (left integer); insert into stock values (10); create table orders (id)")

describe("a transaction that uses the database instead of tx", { concurrent: false, tags: "slow" }, () => {
  it("stops early if its own writes conflict with it, and names the mistake", async () => {
    const { shop } = server
    const error = await failure(shop.transaction(async (tx) => {
      await tx.get("select left from stock")
      await shop.run("update stock set left = left - 1")
      await tx.run("insert into orders values (1)")
    }))
    assert.match(error.message, /^not applied: .* 4 times, and its function writes to shop without tx/)
    assert.deepEqual(await shop.all("select left, (select count(*) from orders) as n from stock"), [{ left: 6, n: 0 }])
  })

  it("goes on if it only reads in this way, while other code of the program writes", async () => {
    const { shop } = server
    const turns = Array.from({ length: 4 }, () => {
      let begin = (): void => {}
      const done = new Promise<void>((resolve) => begin = resolve)
        .then(() => shop.run("update stock set left = left - 1"))
      return { begin, done }
    })
    await shop.transaction(async (tx) => {
      const stock = await tx.get("select left from stock")
      await shop.get("select left from stock")
      const turn = turns.pop()
      turn?.begin()
      await turn?.done
      await tx.run("insert into orders values (?)", [stock?.["left"]])
    })
    assert.deepEqual(await shop.all("select id from orders"), [{ id: 6 }])
  })
})
