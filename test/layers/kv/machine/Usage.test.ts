import { assert, describe, it } from "@effect/vitest"
import { queues } from "../../../../src/features/queue/server/QueueExtension.ts"
import { Usage } from "../../../../src/layers/kv/machine/Usage.ts"
import { LocalStore } from "../../../../src/layers/kv/store/LocalStore.ts"
import type { StoredValue } from "../../../../src/layers/kv/store/StoredValue.ts"
import { isStoreFull } from "../../../../src/services/status/Limit.ts"

const bytesMax = 1_000_000

const setup = () => {
  const store = new LocalStore(bytesMax / 4, bytesMax)
  const usage = new Usage(store, bytesMax, queues)
  let revision = 1
  const values = new Map<string, StoredValue>()
  /** Puts a value of `length` bytes, or deletes the key. */
  const change = (key: string, length?: number) => {
    const meta = { revision: ++revision, version: 1, createRevision: revision, lease: 0 }
    const next = length === undefined ? undefined : store.state.values.make(new Uint8Array(length), meta)
    store.state.change(key, values.get(key), next, revision)
    if (next === undefined) values.delete(key)
    else values.set(key, next)
  }
  const usedOf = (name: string) => usage.limits().find((limit) => limit.name === name)?.used ?? Number.NaN
  return { store, usage, change, usedOf }
}

describe("the usage of the store", () => {
  it("counts keys and values, and only the part of the history that never gives way to them", () => {
    const { change, store, usedOf } = setup()
    store.state.raiseLevel(1)
    for (let i = 0; i < 10; i++) change("a", 50_000)
    assert.isAbove(store.state.history.bytes, 400_000)
    assert.isAtLeast(usedOf("store-bytes"), 50_000)
    assert.isBelow(usedOf("store-bytes"), 100_000)
    assert.strictEqual(usedOf("history-bytes"), store.state.history.bytes)
  })

  it("is the size of the store, which is full from a refusal until it has become smaller", () => {
    const { change, store, usage, usedOf } = setup()
    change("a", 400_000)
    change("b", 400_000)
    const command = new Uint8Array(300_000)
    const grows = () => true
    assert.isBelow(usedOf("store-bytes"), 0.9 * bytesMax)
    assert.isFalse(usage.isFullFor(command, () => false))
    assert.isBelow(usedOf("store-bytes"), 0.9 * bytesMax)
    assert.isTrue(usage.isFullFor(command, grows))
    assert.strictEqual(usedOf("store-bytes"), store.state.bytes)
    assert.isTrue(isStoreFull(usage.limits()))
    assert.isFalse(usage.isFullFor(new Uint8Array(1000), grows))
    change("b")
    assert.isFalse(isStoreFull(usage.limits()))
    assert.isBelow(usedOf("store-bytes"), 0.5 * bytesMax)
    assert.isFalse(usage.isFullFor(command, grows))
  })
})
