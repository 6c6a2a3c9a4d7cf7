import { assert, describe, it } from "@effect/vitest"
import { serveInMemory, upgrade } from "../../src/promise.ts"

const euros = {
  initial: { sum: 0 },
  apply: (state: { sum: number }, add: number) => state.sum += add,
  query: (state: { sum: number }) => state.sum
}
const cents = upgrade(
  euros,
  { ...euros, version: 2 },
  { state: ({ sum }) => ({ sum: 100 * sum }), command: (add) => 100 * add }
)

describe("a client of an upgraded plain object", () => {
  it("has the served version, unless it names another", async () => {
    await using titan = await serveInMemory({ machines: { till: upgrade(cents, euros) } })
    const till = titan.machine("till", cents)
    assert.strictEqual(await titan.machine("till", euros).propose(5), 500)
    assert.strictEqual(await till.propose(5), 505)
    assert.strictEqual(await till.read(undefined), 505)
    assert.strictEqual((await till.readWithPosition(undefined)).answer, 505)
    assert.strictEqual(await titan.machine("till").propose(5), 510)
    assert.strictEqual(await titan.connect().machine("till").propose(5), 515)
  })

  it("sends the old version only the commands that it knows", async () => {
    await using titan = await serveInMemory({ machines: { till: euros } })
    const till = titan.machine("till", upgrade(euros, euros, { isKnown: (add) => add > 0 }))
    const refusal = await till.propose(-1).catch((error: unknown) => error)
    assert.deepInclude(refusal, { reason: "TooNew", outcome: "not-applied" })
    assert.strictEqual(await till.propose(5), 5)
  })

  it("works after the first version has left the program", async () => {
    await using titan = await serveInMemory({ machines: { till: { ...euros, version: 2 } } })
    assert.strictEqual(await titan.machine("till").propose(5), 5)
  })
})
