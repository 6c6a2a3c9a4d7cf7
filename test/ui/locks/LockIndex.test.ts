import { assert, describe, it } from "@effect/vitest"
import { prefixOf } from "../../../src/layers/kv/ReservedPrefixes.ts"
import { type Lock, LockIndex } from "../../../src/ui/dashboard/locks/LockIndex.ts"
import { etcdOwnerOf, leaseBeganMs, ownerOf, toContender } from "../../../src/ui/dashboard/locks/LockKeys.ts"

const put = (index: LockIndex, key: string, createRevision: number, value = "") => {
  const lease = "77"
  const owner = ownerOf(key) ?? etcdOwnerOf(key, 77)
  assert.isDefined(owner)
  index.put(owner, toContender({ key, createRevision, lease, value: Buffer.from(value).toString("base64") }))
}

const remove = (index: LockIndex, key: string) => {
  const owner = ownerOf(key)
  assert.isDefined(owner)
  index.delete(owner, key)
}

const shown = ({ holders, name, waiters }: Lock) => ({
  name,
  holders: holders.map(({ label }) => label),
  waiters: waiters.map(({ label }) => label)
})

const lock = prefixOf("locks", "a/b%")

describe("LockIndex", () => {
  it("ranks programs by arrival, and notes when a waiter gets the lock", () => {
    const index = new LockIndex()
    put(index, `${lock}write/77-mxybjj7z-2`, 12, "second")
    put(index, `${lock}write/77-mxybjj7z-1`, 11, "first")
    const [before] = index.list(undefined)
    assert.isDefined(before)
    assert.deepStrictEqual(shown(before), { name: "a/b%", holders: ["first"], waiters: ["second"] })
    assert.deepStrictEqual([...before.heldSinceMs], [])
    remove(index, `${lock}write/77-mxybjj7z-1`)
    const [after] = index.list(5000)
    assert.isDefined(after)
    assert.deepStrictEqual(shown(after), { name: "a/b%", holders: ["second"], waiters: [] })
    assert.deepStrictEqual([...after.heldSinceMs], [[12, 5000]])
    put(index, `${lock}write/77-mxybjj7z-3`, 13)
    assert.deepStrictEqual([...index.list(6000)[0]?.heldSinceMs ?? []], [[12, 5000]])
  })

  it("counts the readers before the first writer as holders", () => {
    const index = new LockIndex()
    put(index, `${lock}read/77-mxybjj7z-1`, 1, "a")
    put(index, `${lock}read/77-mxybjj7z-2`, 2, "b")
    put(index, `${lock}write/77-mxybjj7z-3`, 3, "c")
    put(index, `${lock}read/77-mxybjj7z-4`, 4, "d")
    assert.deepStrictEqual(index.list(0).map(shown), [{ name: "a/b%", holders: ["a", "b"], waiters: ["c", "d"] }])
  })

  it("adds up the permits of a semaphore", () => {
    const index = new LockIndex()
    const all = `${prefixOf("semaphores", "s")}5/`
    put(index, `${all}holding/2/77-mxybjj7z-1`, 1, "a")
    put(index, `${all}holding/1/77-mxybjj7z-2`, 2, "b")
    put(index, `${all}waiting/4/77-mxybjj7z-3`, 3, "c")
    const [found] = index.list(0)
    assert.isDefined(found)
    assert.deepStrictEqual(shown(found), { name: "s", holders: ["a", "b"], waiters: ["c"] })
    assert.deepStrictEqual([found.taken, found.size], [3, 5])
  })

  it("leaves out programs that have passed a barrier", () => {
    const index = new LockIndex()
    const all = prefixOf("barriers", "start")
    put(index, `${all}gate`, 1, "10")
    put(index, `${all}passed`, 1, "[]")
    assert.deepStrictEqual(index.list(0), [])
    put(index, `${all}3/77-mxybjj7z-1`, 10, "passed")
    put(index, `${all}3/77-mxybjj7z-2`, 11, "waits")
    const [found] = index.list(0)
    assert.deepStrictEqual(found && shown(found), { name: "start", holders: [], waiters: ["waits"] })
    assert.strictEqual(found?.size, 3)
  })

  it("forgets keys that a new reading of the store does not have", () => {
    const index = new LockIndex()
    const other = `${prefixOf("elections", "e")}write/77-mxybjj7z-3`
    put(index, `${lock}write/77-mxybjj7z-1`, 1, "a")
    put(index, `${lock}write/77-mxybjj7z-2`, 2, "b")
    put(index, other, 3)
    index.keepOnly("_titan/locks/", new Set([`${lock}write/77-mxybjj7z-2`]))
    assert.deepStrictEqual(index.list(0).map(({ name }) => name), ["a/b%", "e"])
    assert.deepStrictEqual(index.list(0)[0]?.holders.map(({ label }) => label), ["b"])
    index.keepOnly("_titan/locks/", new Set())
    assert.deepStrictEqual(index.list(0).map(({ name }) => name), ["e"])
  })
})

describe("LockKeys", () => {
  it("knows the locks of Titan and of etcd's clients", () => {
    assert.strictEqual(ownerOf("users/locks/a/b"), undefined)
    assert.strictEqual(ownerOf("_titan/queues/a/b"), undefined)
    assert.strictEqual(ownerOf("_titan/constructor/a/b"), undefined)
    assert.strictEqual(ownerOf("_titan/locks/a"), undefined)
    assert.strictEqual(etcdOwnerOf("/jobs/import/4d", 77)?.name, "/jobs/import")
    assert.strictEqual(etcdOwnerOf("/jobs/import/4e", 77), undefined)
    assert.strictEqual(etcdOwnerOf("/jobs/import/0", 0), undefined)
  })

  it("reads the beginning of the lease from the key", () => {
    const beganMs = Date.UTC(2026, 0, 1)
    const of = (key: string) => leaseBeganMs(toContender({ key, lease: "77" }))
    assert.strictEqual(of(`${lock}write/77-${beganMs.toString(36)}-1`), beganMs)
    assert.strictEqual(of("/jobs/import/4d"), undefined)
  })
})
