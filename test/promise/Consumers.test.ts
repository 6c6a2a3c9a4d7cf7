import { assert, describe, it } from "@effect/vitest"
import { type CommandContext, serveInMemory } from "../../src/promise.ts"

const till = {
  initial: { count: 0 },
  usesEvents: true,
  apply: (state: { count: number }, events: Array<string>, { emit }: CommandContext<Array<string>, string>) => {
    for (const event of events) emit(event)
    return ++state.count
  },
  query: (state: { count: number }) => state.count
}

const options = { start: "oldest", batchSize: 2 } as const

describe("a consumer with promises", () => {
  it("gets a batch again after an error and after a crash, which aborts its signal", async () => {
    await using titan = await serveInMemory({ machines: { till }, log: () => {} })
    const client = titan.machine<typeof till>("till")
    const calls: Array<{ texts: string; ids: Array<string>; signal: AbortSignal }> = []
    const consumed = client.consume("copy", options, async (batch, { signal }) => {
      calls.push({ texts: batch.map(({ event }) => event).join(""), ids: batch.map(({ id }) => id), signal })
      if (calls.length === 1) throw new Error("down")
      if (calls.length === 2) await new Promise((_, reject) => signal.addEventListener("abort", reject))
    })
    await client.propose(["a", "b", "c"])
    await titan.clock.advance("2 seconds")
    await titan.servers.crash(await titan.servers.leader())
    await titan.clock.advance("10 seconds")

    assert.deepStrictEqual(calls.map(({ texts }) => texts), ["ab", "ab", "ab", "c"])
    assert.deepStrictEqual(calls.map(({ signal }) => signal.aborted), [false, true, false, false])
    assert.strictEqual(new Set(calls.flatMap(({ ids }) => ids)).size, 3)
    await titan.close()
    assert.isUndefined(await consumed)
  })

  it("can send commands to its machine while its backlog stops all others", async () => {
    await using titan = await serveInMemory({ machines: { till }, backlogBytesMax: 100, log: () => {} })
    const client = titan.machine<typeof till>("till")
    let isUp = false
    void client.consume("copy", options, () => isUp ? client.propose([]) : Promise.reject(new Error("down")))
    await titan.clock.advance("2 seconds")
    await client.propose(["a"])
    assert.include(await client.propose([]).catch((error: unknown) => error), { _tag: "DiskFull" })
    isUp = true
    await titan.clock.advance("5 seconds")
    assert.strictEqual(await client.read(), 2)
  })

  it("is refused without its machine, without events, without a size, and under a name that is taken", async () => {
    await using titan = await serveInMemory({ machines: { till, mute: { ...till, usesEvents: false } } })
    const refusalOf = (machine: string, given: object = options) =>
      titan.machine(machine).consume("copy", given as never, () => {}).then(() => "", String)
    assert.match(await refusalOf("other"), /call consume on the result of serve/)
    assert.match(await refusalOf("mute"), /usesEvents: true/)
    assert.match(await refusalOf("till", { start: "now" }), /option batchSize/)
    void refusalOf("till")
    assert.match(await refusalOf("till"), /two consumers are named copy/)
  })
})
