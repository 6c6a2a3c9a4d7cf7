/**
 * Locks for programs without Effect, from a server on loopback.
 */
import { assert, describe, it } from "@effect/vitest"
import { setTimeout as sleep } from "node:timers/promises"
import type { HeldLock, TitanClient } from "../../src/promise.ts"
import { withClients } from "../features/coordination/promiseClients.ts"

const aborted = (signal: AbortSignal): Promise<unknown> =>
  new Promise((resolve) => signal.addEventListener("abort", () => resolve(signal.reason)))

/** Begins work under the lock `report`, and resolves when it holds the lock. */
const begin = <A>(titan: TitanClient, work: (lock: HeldLock) => Promise<A>, options = {}) =>
  new Promise<{ readonly lock: HeldLock; readonly ended: Promise<A> }>((resolve, reject) => {
    const ended: Promise<A> = titan.lock("report", (lock) => {
      resolve({ lock, ended })
      return work(lock)
    }, options)
    ended.catch(reject)
  })

describe("locks of titan-raft/promise", () => {
  it.live("exclude each other, return the result of the work, and reject with its error", () =>
    withClients(async (one, other) => {
      let isHeld = false
      const work = async ({ token }: HeldLock) => {
        assert.isFalse(isHeld)
        isHeld = true
        await sleep(5)
        isHeld = false
        return token
      }
      const tokens = await Promise.all(Array.from({ length: 20 }, (_, i) => (i % 2 ? one : other).lock("a", work)))
      assert.strictEqual(new Set(tokens).size, 20)
      const failed = one.lock("a", () => Promise.reject(new Error("broken")))
      assert.strictEqual(await failed.catch((error: unknown) => String(error)), "Error: broken")
      const inner = await one.lock("a", () => other.tryLock("a", () => 1))
      assert.deepStrictEqual(inner, { hasRun: false })
      assert.deepStrictEqual(await other.tryLock("a", () => 2), { hasRun: true, result: 2 })
    }))

  it.live("refuse work that is no function, without waiting for the holder", () =>
    withClients((one, other) =>
      one.lock("a", async () => {
        const work = { ttl: "5s" } as never
        const calls = [other.lock, other.tryLock, other.readLock, other.elect].map((call) => call("a", work))
        for (const refused of await Promise.allSettled([...calls, other.semaphore("a", 1, work)])) {
          assert(refused.status === "rejected")
          assert.include(String(refused.reason), "Malformed: not applied: the work must be a function")
        }
      })
    ))

  it.live("abort the signal and refuse writes when they are lost", () =>
    withClients(async (one, other) => {
      const { ended, lock } = await begin(one, async ({ signal, store }) => {
        await store.put("result", "half")
        return aborted(signal)
      })
      assert.isAbove(lock.remainingMs(), 1000)
      const { holders: [holder] } = await other.lockStatus("report")
      assert.deepInclude(holder, { token: lock.token, key: lock.key })
      await other.delete(lock.key)
      const late = await lock.store.put("result", "late").catch((error: unknown) => error)
      assert.deepInclude(late, { _tag: "LockLost", outcome: "not-applied" })
      assert.deepInclude(await ended.catch((error: unknown) => error), { _tag: "LockLost", reason: "Deleted" })
      assert.deepInclude(lock.signal.reason, { _tag: "LockLost" })
    }))

  it.live("end with the reason of the caller's signal, and when the client closes", () =>
    withClients(async (one, other) => {
      const abort = new AbortController()
      const first = await begin(one, ({ signal }) => aborted(signal), { signal: abort.signal })
      abort.abort("enough")
      assert.strictEqual(await first.ended.catch((error: unknown) => error), "enough")
      assert.strictEqual(first.lock.signal.reason, "enough")
      const second = await begin(one, ({ signal }) => aborted(signal))
      const closing = one.close()
      assert.deepInclude(await second.ended.catch((error: unknown) => error), { _tag: "Closed", outcome: "unknown" })
      // The work had begun.
      assert.deepInclude(second.lock.signal.reason, { _tag: "Closed", outcome: "unknown" })
      assert.match(String(second.lock.signal.reason), /closed before the request or the work had ended/)
      await closing
      assert.deepStrictEqual(await other.tryLock("report", () => "free"), { hasRun: true, result: "free" })
    }))

  it.live("have elections, semaphores, barriers and counters beside them", () =>
    withClients(async (one, other) => {
      assert.isUndefined(await one.leader("jobs"))
      const label = await one.elect("jobs", async () => (await other.leader("jobs"))?.label, { label: "first" })
      assert.strictEqual(label, "first")
      for await (const leader of other.leaders("jobs")) {
        assert.isUndefined(leader)
        break
      }
      const inUse = await one.semaphore(
        "api",
        { permits: 2 },
        () => other.semaphore("api", { permits: 2 }, async () => (await one.semaphoreStatus("api")).holders.length)
      )
      assert.strictEqual(inUse, 2)
      await Promise.all([one.barrier("start", 2), other.barrier("start", 2)])
      assert.strictEqual(await one.nextId("rows"), 1)
      assert.deepStrictEqual(await other.nextIds("rows", 10), { first: 2, last: 11 })
      assert.strictEqual(
        await one.readLock("a", () => other.readLock("a", () => 3)),
        3
      )
      const error = await one.lock("", () => 1).catch((error: unknown) => error)
      assert.deepInclude(error, { _tag: "Malformed" })
    }))
})

describe("a lock without a function", () => {
  it.live("is held until it is released, and its signal tells that the client closes", () =>
    withClients(async (one, other) => {
      const isFree = async () => (await other.tryLock("b", () => {})).hasRun
      {
        await using lock = await one.acquire(["a", "b"], { label: "x" })
        assert.deepStrictEqual([lock.name, lock.signal.aborted, await isFree()], ["a, b", false, false])
        await lock.store.put("report", "done")
      }
      assert.isTrue(await isFree())
      const refused = await one.acquire("a", { ttl: 0 }).catch((error: unknown) => error)
      assert.deepInclude(refused, { _tag: "Malformed" })
      const time = { finishWithin: "1 minute" } as object
      assert.include(String(await one.lock("a", () => {}, time).catch(String)), "is an option of close")
      const lock = await one.acquire("b")
      const late = await other.acquire("b", { wait: 0 }).catch((error: unknown) => error)
      assert.deepInclude(late, { _tag: "LockTimeout" })
      const closed = one.close()
      assert.isTrue(lock.signal.aborted)
      await lock.release()
      await closed
      assert.isTrue(await isFree())
    }))
})
