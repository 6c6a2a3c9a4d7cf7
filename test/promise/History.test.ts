/** @module-tag slow */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { join } from "node:path"
import { expect, vi } from "vitest"
import { HistoryError, serve, stateAt, upgrade } from "../../src/promise.ts"
import * as Titan from "../cli/titan.ts"

const adding = (factor: number, result = 0) => ({
  initial: { total: 0 },
  apply: (state: { total: number }, cents: number) => {
    state.total += factor * cents
    return result
  }
})

it.live("stateAt gives a plain machine's earlier state, and refuses what the servers didn't compute", () =>
  Effect.flatMap(Titan.directory, (folder) =>
    Effect.promise(async () => {
      const archive = join(folder, "archive")
      const till = adding(1)
      await using titan = await serve({
        id: "n1",
        peers: { n1: "http://127.0.0.1:1" },
        listen: false,
        directory: join(folder, "data"),
        archive,
        machines: { till },
        log: () => {}
      })
      const soon = <A>(ask: () => Promise<A>): Promise<A> => vi.waitFor(ask, { timeout: 40_000, interval: 100 })
      /** Returns a time after all earlier writes, once the archive covers it. */
      const archivedNow = () =>
        soon(async () => {
          const at = new Date()
          await soon(async () => assert.isAbove(Date.now(), at.getTime() + 1))
          await titan.put("later", "")
          await vi.waitFor(() => stateAt("till", till, { archive, at }), { timeout: 3000, interval: 100 })
          return at
        })
      await titan.machine("till", till).read().catch(() => {})
      const before = await archivedNow()
      await titan.machine("till", till).propose(5)
      const { revision } = await titan.put("booked", "")
      const at = await archivedNow()
      assert.deepStrictEqual(await stateAt("till", till, { archive, at: before }), { total: 0 })
      assert.deepStrictEqual(await stateAt("till", till, { archive, at }), { total: 5 })

      // The leader logs the state's checksum again after a command that has changed nothing.
      await titan.machine("till", till).propose(0)
      assert.deepStrictEqual(await stateAt("till", till, { archive, at: await archivedNow() }), { total: 5 })

      const next = { version: 2, initial: { sum: 0 }, apply: (state: { sum: number }) => state.sum }
      const both = upgrade(till, next, { state: ({ total }) => ({ sum: total }) })
      assert.deepStrictEqual(await stateAt("till", both, { archive, at }), { sum: 5 })

      await expect(stateAt("till", till, { archive, at: "2000-01-01T00:00Z" })).rejects.toBeInstanceOf(HistoryError)
      await expect(stateAt("till", till, { archive, at: "2027-03-03" })).rejects.toThrow(/zone/)
      await expect(stateAt("till", till, { archive, at, signal: AbortSignal.abort("stop") })).rejects.toBe("stop")
      // These handlers have the recorded text, so only the checksums after the moment reveal them.
      await soon(async () => {
        await archivedNow()
        await expect(stateAt("till", adding(2), { archive, at: revision })).rejects.toThrow(/compute another state/)
        await expect(stateAt("till", adding(1, 1), { archive, at: revision })).rejects.toThrow(/compute other results/)
      })
    })))
