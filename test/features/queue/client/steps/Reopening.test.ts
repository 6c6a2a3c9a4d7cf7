/** An operator retries workflows that have failed. */
import { assert, describe, it, onTestFinished } from "vitest"
import type { DurableJob } from "../../../../../src/promise.ts"
import { failure, startWithWarnings } from "../../../../promise/jobCluster.ts"
import { allowStepsInWork } from "./olderWork.ts"

/** Runs orders whose steps fail while they are in `broken`. A failed shipment is refunded. */
const startOrders = async (...names: ReadonlyArray<string>) => {
  const started = await startWithWarnings()
  const broken = new Set(names)
  const keys = new Set<string>()
  void started.jobs.workflow(async (_, job) => {
    const step = (name: string) =>
      job.step(name, ({ key }) => {
        started.seen.push(name)
        keys.add(key)
        if (broken.has(name)) throw new Error(`${name} is down`)
      })
    await step("charge")
    await step("ship").catch(async (error) => {
      await step("refund")
      throw error
    })
    if (broken.has("handler")) throw new Error("a bug")
  })
  const fail = async (id: string, attempts: number = 1) =>
    assert.include(await failure(started.jobs.run(1, { id, attempts, backoff: 0 })), "JobFailed")
  return { ...started, broken, keys, fail }
}

const stays = "has gone on after step \"ship\" failed, so its outcome stays"

describe("the retry of a workflow", () => {
  it("gives a step that nothing has followed all its attempts again, with the same key", async () => {
    const { broken, fail, jobs, keys, seen } = await startOrders("charge")
    await fail("a", 2)
    await jobs.retry("a")
    assert.include(await failure(jobs.result("a")), "charge is down")
    broken.clear()
    await jobs.retryStep("a", "charge")
    await jobs.result("a")
    assert.deepStrictEqual([seen, keys.size], [[...Array(5).fill("charge"), "ship"], 2])
  })

  it("repeats a failed refund, and never ships that order", async () => {
    const { broken, fail, jobs, seen } = await startOrders("ship", "refund")
    await fail("a")
    broken.clear()
    assert.include(await failure(jobs.retryStep("a", "ship")), stays)
    await jobs.pause()
    await jobs.retry("a")
    assert.include(await failure(jobs.retryStep("a", "ship")), stays)
    await jobs.resume()
    assert.include(await failure(jobs.result("a")), "ship is down")
    const before = await jobs.get("a")
    assert.include(await failure(jobs.retry("a")), stays)
    assert.deepStrictEqual(await jobs.get("a"), before)
    assert.deepStrictEqual(seen, ["charge", "ship", "refund", "refund"])
  })

  it("keeps a failure whose compensation has begun, but has no outcome", async () => {
    const { advance, jobs, seen } = await startWithWarnings()
    void jobs.workflow((_, job) =>
      job.step("ship", () => assert.isAbove(seen.push("ship"), 1)).catch(() =>
        job.step("refund", () => seen.push("refund") === 2 ? new Promise<void>(() => {}) : undefined)
      )
    )
    await jobs.add(1, { id: "a", attempts: 1, timeLimit: "2 seconds" })
    await advance("5 seconds")
    assert.include(await failure(jobs.retryStep("a", "ship")), stays)
    await jobs.retry("a")
    await jobs.result("a")
    assert.deepStrictEqual(seen, ["ship", "refund", "refund"])
  })

  it("repeats all parallel steps that have failed, and no other", async () => {
    const { jobs, seen } = await startWithWarnings()
    void jobs.workflow((_, job) =>
      Promise.all(["a", "b", "c"].map((name) => job.step(name, () => assert(seen.push(name) > 5 || name === "b"))))
    )
    await failure(jobs.run(1, { id: "a", attempts: 1 }))
    await jobs.retry("a")
    await failure(jobs.result("a"))
    await jobs.retry("a")
    await jobs.result("a")
    assert.strictEqual(seen.join(""), "abcacac")
  })

  it("charges no order again that has completed since the first retry", async () => {
    const { broken, fail, jobs, seen } = await startOrders("handler")
    await fail("a")
    broken.clear()
    await jobs.retry("a")
    await jobs.result("a")
    assert.include(await failure(jobs.retry("a")), "has completed")
    assert.deepStrictEqual(seen, ["charge", "ship"])
    await jobs.restart("a")
    await jobs.result("a")
    assert.lengthOf(seen, 4)
  })

  it("never ships a refunded order whose parallel step has failed during the refund", async () => {
    const { advance, jobs, seen } = await startWithWarnings()
    let beginRefund: () => void
    const refunding = new Promise<void>((resolve) => beginRefund = resolve)
    void jobs.workflow(async (_, job) => {
      const shipping = job.step("ship", async () => {
        await refunding
        assert.isAbove(seen.push("ship"), 1)
      })
      await job.step("invoice", () => assert.fail()).catch(async (error) => {
        await Promise.allSettled([shipping, job.step("refund", () => beginRefund())])
        throw error
      })
    })
    await failure(jobs.run(1, { id: "a", attempts: 1 }))
    const refusal = await failure(jobs.retry("a"))
    await advance("2 seconds")
    assert.deepStrictEqual(seen, ["ship"])
    assert.include(refusal, "has gone on after step \"invoice\" failed")
  })

  it("keeps a failure from work once a workflow has compensated for it", async () => {
    onTestFinished(allowStepsInWork())
    const { advance, jobs } = await startWithWarnings()
    const handler = async (_: unknown, job: DurableJob) => {
      await job.step("ship", () => assert.fail()).catch(() => job.waitFor("approval"))
      await job.step("refund", () => {})
      await job.waitFor("receipt")
    }
    const old = new AbortController()
    void jobs.work(handler, { signal: old.signal })
    await jobs.add(1, { id: "a" })
    await advance("2 seconds")
    old.abort()
    await advance("2 seconds")
    void jobs.workflow(handler)
    await jobs.send("a", "approval", null)
    await advance("2 seconds")
    assert.include(await failure(jobs.retryStep("a", "ship")), stays)
  })

  it("leaves out refunded orders in bulk, and says so", async () => {
    const { advance, broken, fail, jobs, seen, warnings } = await startOrders()
    for (const name of ["charge", "ship", "handler"]) {
      broken.add(name)
      await fail(name)
      broken.clear()
    }
    seen.length = 0
    assert.strictEqual(await jobs.retryFailed(), 2)
    await advance("1 second")
    assert.deepInclude(await jobs.counts(), { completed: 2, failed: 1 })
    assert.deepStrictEqual(seen, ["charge", "ship"])
    assert.include(warnings.join(), "1 job stays failed")
  })
})
