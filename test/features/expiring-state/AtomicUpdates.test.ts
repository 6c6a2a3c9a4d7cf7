/**
 * Changes of a key that several clients make at the same time.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { AtomicUpdates } from "../../../src/features/expiring-state/AtomicUpdates.ts"
import { ExpiryLeases } from "../../../src/features/expiring-state/ExpiryLeases.ts"
import type * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { start } from "./storeCluster.ts"

const { whileTimePasses } = TestCluster

const codec = { encode: String, decode: (bytes: Uint8Array) => Number(new TextDecoder().decode(bytes)) }

describe("changes of one key", () => {
  it.effect("are made in turns, also by a client whose requests take longer", () =>
    Effect.gen(function*() {
      const { store } = yield* start(3)
      /** The client that made each change, in their order. */
      const makers: Array<number> = []
      const client = Effect.fnUntraced(function*(id: number) {
        // The simulated network takes no time, and client 3 is far away.
        const latencyMs = id === 3 ? 20 : 3
        const distant: KeyValueClient.Service = {
          ...store,
          txn: (txn, reading) => Effect.delay(store.txn(txn, reading), latencyMs)
        }
        const updates = new AtomicUpdates(distant, new ExpiryLeases(store), codec, 10)
        const add = updates.update("count", ({ value = 0 }) => ({ result: value + 1, next: { value: value + 1 } }))
        const caller = Effect.gen(function*() {
          while (makers.length < 300) makers[(yield* add) - 1] = id
        })
        yield* Effect.all(Array.from({ length: 5 }, () => caller), { concurrency: "unbounded" })
      })
      yield* whileTimePasses(Effect.forEach([1, 2, 3], client, { concurrency: "unbounded" }))
      assert.deepStrictEqual(Object.keys(makers).length, makers.length)
      for (const id of [1, 2, 3]) {
        assert.isAbove(makers.filter((maker) => maker === id).length, makers.length / 15, `client ${id}`)
      }
    }))
})
