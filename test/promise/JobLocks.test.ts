/**
 * Jobs with steps that hold locks.
 *
 * @module-tag long/features
 */
import { AsyncLocalStorage } from "node:async_hooks"
import { once } from "node:events"
import { setImmediate } from "node:timers/promises"
import { assert, describe, it, onTestFinished } from "vitest"
import { failure, start, startWithWarnings } from "./jobCluster.ts"

type Titan = Awaited<ReturnType<typeof start>>["titan"]

describe("a job that holds a lock", () => {
  it("fails for good if it begins a step or a wait, and releases the lock", async () => {
    const { advance, jobs, seen, titan } = await start()
    void jobs.workflow(async (kind, job) => {
      const step = () => job.step("book", () => seen.push(kind))
      if (kind === "wait") return titan.lock("account", () => job.waitFor("approved"))
      if (kind === "step") return titan.readLock("account", step)
      if (kind === "leader") return titan.elect("boss", step)
      if (kind === "nested") return job.step("outer", () => titan.semaphore("seats", 1, step))
      const lock = await (kind === "lease" ? titan.lease({ ttl: "10 seconds" }) : titan.acquire("account"))
      return step().finally(lock.release)
    })
    const ids = ["wait", "step", "leader", "nested", "acquire", "lease"]
    await jobs.addMany(ids.map((id) => ({ id, payload: id })))
    await advance("1 minute")
    for (const id of ids) {
      const job = await jobs.get(id)
      assert.deepInclude(job, { state: "failed", attempts: 1 })
      assert.include(job?.error, "can't begin a step or a wait while it holds a lock")
    }
    assert.deepStrictEqual([seen, (await titan.lockStatus("account")).holders], [[], []])
    assert.deepStrictEqual(
      [await titan.leader("boss"), (await titan.semaphoreStatus("seats")).holders],
      [undefined, []]
    )
  })

  it("can begin steps beside the lock, around it and after it", async () => {
    const { advance, jobs, seen, titan } = await start()
    const slowly = () => titan.clock.sleep(2000)
    void jobs.workflow(async (_, job) => {
      const later = (name: string) => titan.clock.sleep(1000).then(() => job.step(name, () => seen.push(name)))
      await Promise.all([titan.lock("account", slowly), later("beside lock")])
      const acquiring = () => titan.acquire("account").then((lock) => slowly().finally(lock.release))
      await Promise.all([job.step("acquire", acquiring), later("beside acquire")])
      await acquiring()
      await job.step("book", () => titan.lock("account", () => seen.push("inside")))
      await job.sleep("settle", "10 seconds")
    })
    await jobs.add(1, { id: "a", attempts: 1 })
    await advance("1 minute")
    assert.deepStrictEqual(
      [(await jobs.get("a"))?.state, seen],
      ["completed", [
        "beside lock",
        "beside acquire",
        "inside"
      ]]
    )
  })

  type Locking = (titan: Titan, wait: () => Promise<void>) => Promise<unknown>
  const outside = AsyncLocalStorage.snapshot()
  const waysToWait: Record<string, Locking> = {
    "awaits an earlier wait under the lock": (titan, wait) => {
      const waiting = wait()
      return titan.lock("account", () => waiting)
    },
    "keeps the lock beyond an outer one": async (titan, wait) => {
      const { release } = await titan.lock("outer", () => titan.acquire("account"))
      return wait().finally(release)
    },
    "takes the lock without its asynchronous context": (titan, wait) => outside(() => titan.lock("account", wait))
  }

  it.each(Object.entries(waysToWait))("stays, warns once and releases it at the end if it %s", async (_, way) => {
    const { advance, jobs, seen, titan, warnings } = await startWithWarnings()
    void jobs.workflow((_, job) => {
      seen.push("run")
      return way(titan, () => job.sleep("settle", "2 minutes"))
    })
    await jobs.add(1, { id: "a", attempts: 1 })
    await advance("3 minutes")
    const { holders } = await titan.lockStatus("account")
    assert.deepStrictEqual([(await jobs.get("a"))?.state, holders, seen], ["completed", [], ["run"]])
    assert.lengthOf(warnings, 1)
    assert.include(warnings[0], "has begun a wait, but its work still holds a lock or lease")
  })

  it.each(["acquired in a step", "requested after the job has left"])("leaves and warns if it is %s", async (how) => {
    const { advance, jobs, titan, warnings } = await startWithWarnings()
    void jobs.workflow(async (_, job) => {
      if (how === "acquired in a step") await job.step("take", async () => void await titan.acquire("account"))
      const reply = job.waitFor("reply")
      await titan.clock.sleep(5000)
      await (how === "acquired in a step" ? reply : titan.lock("account", () => reply))
    })
    await jobs.add(1, { id: "a" })
    await advance("1 minute")
    assert.strictEqual((await jobs.get("a"))?.state, "delayed")
    assert.include(warnings[0], "has begun a wait, but its work still holds a lock or lease")
  })

  it("causes no unhandled rejection if it awaits a refused wait later", async () => {
    const { jobs, titan } = await start()
    void jobs.workflow((_, job) =>
      titan.lock("account", async () => {
        const reply = job.waitFor("reply")
        // Node reports unhandled rejections between two turns of its event loop.
        await setImmediate()
        await reply
      })
    )
    const unhandled: Array<unknown> = []
    const note = (error: unknown) => void unhandled.push(error)
    process.on("unhandledRejection", note)
    onTestFinished(() => void process.off("unhandledRejection", note))
    assert.include(await failure(jobs.run(1)), "can't begin a step or a wait while it holds a lock")
    assert.deepStrictEqual(unhandled, [])
  })

  it("stays for the lock of a second wait in the same run", async () => {
    const { advance, jobs, titan } = await start()
    void jobs.workflow(async (_, job) => {
      for (const name of ["first", "second"]) {
        const waiting = job.sleep(name, "10 seconds")
        await titan.lock("account", () => waiting)
      }
    })
    await jobs.add(1, { id: "a" })
    await advance("25 seconds")
    assert.strictEqual((await jobs.get("a"))?.state, "completed")
  })

  it("is not kept by the locks that follow in its context, nor by a barrier", async () => {
    const { advance, jobs, titan, warnings } = await startWithWarnings()
    const takeInTurn = async () => {
      for (let i = 0; i < 10; i++) await titan.lock("account", () => titan.clock.sleep(5000))
    }
    void jobs.workflow((_, job) => Promise.all([takeInTurn(), titan.barrier("start", 2), job.waitFor("reply")]))
    await jobs.add(1, { id: "a" })
    await advance("15 seconds")
    assert.deepStrictEqual([(await jobs.get("a"))?.state, warnings], ["delayed", []])
  })

  it("leaves at the release, although a step's lease and an election go on", async () => {
    const { advance, jobs, titan, warnings } = await startWithWarnings()
    void jobs.workflow(async (_, job) => {
      void titan.elect("boss", ({ signal }) => titan.lock("desk", () => once(signal, "abort")))
      await job.step("register", async () => (await titan.lease({ ttl: "1 minute" })).id)
      await Promise.all([titan.lock("account", () => titan.clock.sleep("20 seconds")), job.waitFor("reply")])
    })
    await jobs.add(1, { id: "a" })
    const stateAfter = (ms: number) => advance(ms).then(async () => (await jobs.get("a"))?.state)
    assert.deepStrictEqual([await stateAfter(15_000), await stateAfter(45_000), warnings], ["running", "delayed", []])
  })

  it("can run a step of another job, and a worker", async () => {
    const { advance, jobs, titan } = await start()
    const tasks: Array<() => void> = []
    const other = titan.queue("other")
    void jobs.workflow(() =>
      titan.lock("account", async () => {
        void other.workflow(async (_, job) => {
          await job.step("own", () => 1)
          return new Promise((resolve) => tasks.push(() => resolve(job.step("called by the holder", () => 2))))
        })
        await titan.clock.sleep(5000)
        tasks.forEach((task) => task())
      })
    )
    await Promise.all([jobs.add(1), other.add(1, { id: "b" })])
    await advance("1 minute")
    assert.deepInclude(await other.get("b"), { state: "completed", result: 2 })
  })
})
