/** The release of locks at the end of their job. */
import { AsyncLocalStorage } from "node:async_hooks"
import { assert, describe, it } from "vitest"
import { start } from "./jobCluster.ts"

type Titan = Awaited<ReturnType<typeof start>>["titan"]

const holders = async (titan: Titan): Promise<number> =>
  (await titan.lockStatus("account")).holders.length + (await titan.semaphoreStatus("account")).holders.length
  + (await titan.leader("account") ? 1 : 0) + (await titan.get("account") ? 1 : 0)

describe("a lock that a step has kept", () => {
  it.each(["completed", "failed", "cancelled", "removed", "replaced"])("lasts until its job is %s", async (end) => {
    const { advance, jobs, seen, titan } = await start()
    const first = new AbortController()
    const work: Parameters<typeof jobs.work>[0] = async (_, job) => {
      await job.step("take", async () => {
        const { signal } = await titan.acquire("account")
        signal.addEventListener("abort", () => seen.push(signal.reason.name))
      })
      await job.sleep("settle", "30 seconds")
      await job.waitFor("go")
      if (end === "failed") throw new Error("declined")
    }
    void jobs.workflow(work, { signal: first.signal })
    await jobs.add(1, { id: "a", attempts: 1, keep: 0 })
    await advance("10 seconds")
    first.abort()
    void jobs.workflow(work)
    await advance("1 minute")
    assert.deepStrictEqual([await holders(titan), seen], [1, []])
    if (end === "completed" || end === "failed") await jobs.send("a", "go")
    else await (end === "removed" ? jobs.remove("a") : jobs.cancel("a"))
    if (end === "replaced") await jobs.add(2, { id: "a", delay: "1 hour" })
    await advance("10 seconds")
    assert.deepStrictEqual([await holders(titan), seen], [0, ["AbortError"]])
  })

  it("outlasts a failed attempt, but not the job", async () => {
    const { advance, jobs, titan } = await start()
    void jobs.workflow(async (_, job) => {
      await job.step("take", async () => void await titan.acquire("account"))
      if (job.attempt === 1) throw new Error("declined")
      await job.sleep("settle", "1 minute")
    })
    await jobs.add(1)
    await advance("50 seconds")
    assert.strictEqual(await holders(titan), 1)
    await advance("1 minute")
    assert.strictEqual(await holders(titan), 0)
  })
})

describe("a kept lock, with a step that outlasts the job,", () => {
  it.each(["then awaits a lost wait", "goes on after an inner step"])(
    "lasts while the step works and %s",
    async (way) => {
      const { advance, jobs, titan } = await start()
      let signal: AbortSignal | undefined
      void jobs.workflow(async (_, job) => {
        await job.step("take", async () => void (signal = (await titan.acquire("account")).signal))
        const reply = job.waitFor("reply")
        const slow = job.step("slow", async () => {
          if (way === "then awaits a lost wait") return titan.clock.sleep("1 minute").then(() => reply)
          await job.step("inner", () => titan.clock.sleep("20 seconds")).catch(() => {})
          await titan.clock.sleep("40 seconds")
        })
        await Promise.race([slow, job.step("quick", () => titan.clock.sleep(2000))])
      })
      await jobs.add(1)
      await advance("55 seconds")
      assert.deepStrictEqual([await holders(titan), signal?.aborted], [1, false])
      await advance("15 seconds")
      assert.strictEqual(await holders(titan), 0)
    }
  )
})

describe("a lock whose holder awaits the loser of a race", () => {
  const ways: Record<string, (titan: Titan, reply: Promise<unknown>) => Promise<unknown>> = {
    "a lock": (titan, reply) => titan.lock("account", () => reply),
    "permits": (titan, reply) => titan.semaphore("account", 1, async () => void await reply),
    "a leadership": (titan, reply) => titan.elect("account", () => Promise.all([reply, reply])),
    "an outer lock": (titan, reply) => titan.readLock("account", () => titan.lock("inner", () => reply)),
    "an acquired lock": (titan, reply) => titan.acquire("account").then(({ release }) => reply.finally(release)),
    "a lease": async (titan, reply) => {
      const { id, release } = await titan.lease({ ttl: "10 seconds" })
      await titan.put("account", "", { lease: id })
      await reply.finally(release)
    }
  }

  it.each(Object.entries(ways))("is released without running more of the work: %s", async (_, way) => {
    const { advance, jobs, seen, titan } = await start()
    void jobs.workflow((_, job) => {
      const locked = way(titan, job.waitFor("reply").then(String)).finally(() => seen.push("finally"))
      return Promise.race([locked, job.step("slow", () => titan.clock.sleep("20 seconds"))])
    })
    await jobs.add(1)
    await advance("19 seconds")
    assert.strictEqual(await holders(titan), 1)
    await advance("10 seconds")
    assert.deepStrictEqual([await holders(titan), seen], [0, []])
  })
})

describe("the end of a job releases no lock", () => {
  it.each(["its own work", "work after a step", "a running step"])("that %s still needs", async (user) => {
    const { advance, jobs, titan } = await start()
    const slowly = () => titan.clock.sleep("1 minute")
    void jobs.workflow(async (_, job) => {
      if (user === "a running step") await job.step("take", async () => void await titan.acquire("account"))
      const before = user === "work after a step" ? job.step("before", () => titan.clock.sleep(500)) : undefined
      const slow = user === "a running step"
        ? job.step("slow", slowly)
        : titan.lock("account", () => Promise.resolve(before).then(slowly))
      await Promise.race([slow, job.waitFor("reply"), job.step("quick", () => titan.clock.sleep(2000))])
    })
    await jobs.add(1)
    await advance("55 seconds")
    assert.strictEqual(await holders(titan), 1)
    await advance("15 seconds")
    assert.strictEqual(await holders(titan), 0)
  })
})

describe("the end of a job", () => {
  it("keeps a lock that other code took in the async context of a finished step", async () => {
    const { advance, jobs, titan } = await start()
    let inStep = AsyncLocalStorage.snapshot()
    void jobs.workflow(async (_, job) => {
      await job.step("limited", () => void (inStep = AsyncLocalStorage.snapshot()))
      await job.sleep("settle", "10 seconds")
    })
    await jobs.add(1)
    await advance("1 second")
    const { signal } = await inStep(() => titan.acquire("account"))
    await advance("1 minute")
    assert.deepStrictEqual([await holders(titan), signal.aborted], [1, false])
  })
})
