import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { Budget } from "../../../../src/layers/kv/store/Results.ts"
import type { Call } from "../../../../src/server/etcd/Call.ts"
import * as RangePages from "../../../../src/server/etcd/services/RangePages.ts"

describe("a range of several pages", () => {
  it.effect("has all items of the largest pages that the store can answer", () =>
    Effect.gen(function*() {
      const { itemsMax } = new Budget()
      const key = Uint8Array.of(1)
      const items = Array.from({ length: itemsMax }, () => ({ key }))
      let pages = 0
      const read = () =>
        Effect.sync(() => ({ revision: 1, result: { _tag: "Got", items, count: 2 * itemsMax, more: ++pages < 2 } }))
      const call = { store: { read, timeline: Effect.undefined } } as unknown as Call
      const { result } = yield* RangePages.get(call, { _tag: "Get", keys: { from: Uint8Array.of(0) } }, false)
      assert.deepStrictEqual([result.items.length, result.more], [2 * itemsMax, false])
    }))
})
