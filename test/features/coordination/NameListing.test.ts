import { assert, it } from "@effect/vitest"
import { chunksOf } from "effect/Array"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { namesBelow } from "../../../src/features/coordination/NameListing.ts"
import * as Txn from "../../../src/layers/kv/client/Txn.ts"
import type { Service } from "../../../src/layers/kv/KeyValueClient.ts"
import { startCluster } from "../queue/QueueProcesses.ts"

it.effect("lists many names once each in few reads, and skips most keys of a large one", () =>
  Effect.gen(function*() {
    const { run, store } = yield* startCluster()
    const names = Array.from({ length: 200 }, (_, i) => `n${1000 + i}`)
    const keys = [
      ...Array.from({ length: 1000 }, (_, i) => `p/large/${i}`),
      ...names.flatMap((name) => [`p/${name}`, `p/${name}/a`, `p/${name}/b`])
    ]
    for (const some of chunksOf(keys, 128)) yield* run(store.txn(Txn.all(...some.map((key) => Txn.put(key, "")))))
    const pages: Array<number> = []
    const range: Service["range"] = (...given) =>
      Effect.tap(store.range(...given), ({ items }) => Effect.sync(() => pages.push(items.length)))
    assert.deepStrictEqual(yield* run(Stream.runCollect(namesBelow({ ...store, range }, "p/"))), ["large", ...names])
    assert.isBelow(pages.length, 10)
    assert.isBelow(pages.reduce((sum, one) => sum + one), 700)
  }))
