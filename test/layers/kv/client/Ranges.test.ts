import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Txn from "../../../../src/layers/kv/client/Txn.ts"
import { codecs } from "../../../../src/layers/kv/full-path/Messages.ts"
import { make } from "../../../../src/layers/kv/KeyValueClient.ts"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"
import type { RaftClient } from "../../../../src/services/RaftClient.ts"

const item = (key: string) => ({
  key: new TextEncoder().encode(key),
  value: new Uint8Array(0),
  createRevision: 1,
  revision: 1,
  version: 1,
  lease: 0
})

describe("a scan", () => {
  it.effect("reads later pages only from servers that have reached the revision of the first one", () =>
    Effect.gen(function*() {
      const indices: Array<number | undefined> = []
      const keys = ["a", "b"]
      const readStale: RaftClient["Service"]["readStale"] = (_, { minIndex } = {}) => {
        const items = keys.slice(indices.length, indices.length + 1).map(item)
        indices.push(minIndex)
        const result = { _tag: "Got", items, count: 2, more: indices.length < 2 } as const
        const answer = Reply.success(codecs.answer.encode({ _tag: "Done", revision: 7, result }))
        return Effect.succeed({ answer, appliedIndex: 7, leaderContactAgeMs: 0 })
      }
      const store = make({ readStale } as RaftClient["Service"])
      const found = yield* Stream.runCollect(store.scan("", { consistency: "stale" }))
      assert.deepStrictEqual([found.map(({ key }) => key), indices], [keys, [undefined, 7]])
    }))
})

describe("a transaction", () => {
  it.effect("is refused without a request if it is nested too deeply for the servers", () =>
    Effect.gen(function*() {
      for (const depth of [129, 20_000]) {
        let txn: Txn.Txn<unknown, unknown> = Txn.all()
        for (let i = 0; i < depth; i++) txn = Txn.all(txn)
        const error = yield* Effect.flip(make({} as RaftClient["Service"]).txn(txn))
        assert.include(error.message, "not applied: transactions are nested more than 128 deep")
      }
    }))
})
