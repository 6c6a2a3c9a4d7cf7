import { assert, describe, it } from "@effect/vitest"
import { serveInMemory, upgrade } from "../../src/promise.ts"

const euros = {
  initial: { sum: 0 },
  apply: (state: { sum: number }, add: number) => state.sum += add,
  query: (state: { sum: number }) => state.sum
}
const cents = upgrade(euros, euros, { state: ({ sum }) => ({ sum: 100 * sum }), command: (add) => 100 * add })

describe("a client of an upgraded plain object", () => {
  it("must name its version if any upgrade converts commands", async () => {
    await using titan = await serveInMemory({ machines: { till: upgrade(cents, euros) } })
    for (const client of [titan, titan.connect()]) assert.throws(() => client.machine("till"), "converts commands")
    const till = titan.machine("till", cents)
    assert.strictEqual(await titan.machine("till", euros).propose(5), 500)
    assert.strictEqual(await till.propose(5), 505)
    assert.strictEqual(await till.read(undefined), 505)
    assert.strictEqual((await till.readWithPosition(undefined)).answer, 505)
  })

  it("needs no version if only the rules have changed", async () => {
    await using titan = await serveInMemory({ machines: { till: upgrade(euros, euros) } })
    assert.strictEqual(await titan.machine("till").propose(5), 5)
  })
})
