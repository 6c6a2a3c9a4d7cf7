/**
 * The ids that users of a lease give to their keys.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { enter } from "../../../src/features/coordination/SharedLeases.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import type { RaftClient } from "../../../src/services/RaftClient.ts"

/** A program whose cluster never answers. */
const program = () => {
  const client: Partial<RaftClient["Service"]> = { propose: () => Effect.never, read: () => Effect.never }
  return KeyValueClient.make(client as RaftClient["Service"])
}

describe("the ids of a lease", () => {
  it.effect("don't come again, although a backup that is restored twice repeats the number of the lease", () =>
    Effect.gen(function*() {
      const ids: Array<string> = []
      for (const store of [program(), program()]) {
        const shared = yield* enter(store, 1000)
        ids.push(shared.nextId({ id: 7 }), shared.nextId({ id: 7 }))
        yield* TestClock.adjust("1 minute")
      }
      assert.strictEqual(new Set(ids).size, 4, ids.join(" "))
    }))
})
