/** Jobs with steps that hold locks. */
import { assert, describe, it } from "vitest"
import { start } from "./jobCluster.ts"

const startLocking = async () => {
  const cluster = await start()
  const { jobs, titan } = cluster
  await jobs.add(1, { id: "a" })
  const status = async () => [(await jobs.get("a"))?.state, (await titan.lockStatus("account")).holders.length]
  return { ...cluster, status }
}

describe("a job that holds a lock", () => {
  it.each(["lock", "acquire", "acquire within a lock"])(
    "releases it at a wait, and takes it again (%s)",
    async (how) => {
      const { advance, jobs, seen, status, titan } = await startLocking()
      let runs = 0
      void jobs.work(async (_, job) => {
        runs++
        const approve = async () => void seen.push(await job.waitFor("approved"), (await status())[1])
        if (how === "lock") return titan.lock("account", approve)
        const acquire = () => titan.acquire("account")
        const lock = await (how === "acquire" ? acquire() : titan.lock("outer", acquire))
        await approve().finally(lock.release)
      })
      await advance("1 minute")
      assert.deepStrictEqual([await status(), runs], [["delayed", 0], 1])
      await jobs.send("a", "approved", "yes")
      await advance("10 seconds")
      assert.deepStrictEqual([await status(), seen], [["completed", 0], ["yes", 1]])
    }
  )

  it("releases it if its wait loses a race", async () => {
    const { advance, jobs, status, titan } = await startLocking()
    void jobs.work((_, job) => {
      return Promise.race([
        titan.lock("account", () => job.waitFor("approved")),
        job.step("slow", () => titan.clock.sleep(5000))
      ])
    })
    await advance("1 minute")
    assert.deepStrictEqual(await status(), ["completed", 0])
  })

  it("releases it for the next attempt if a step beside it fails", async () => {
    const { advance, jobs, status, titan } = await startLocking()
    void jobs.work((_, job) =>
      Promise.all([
        titan.lock("account", () => job.step("a", () => titan.clock.sleep(2000)).then(() => job.step("b", () => 2))),
        job.step("flaky", () => titan.clock.sleep(1000).then(() => assert.isAbove(job.attempt, 1)))
      ])
    )
    await advance("1 minute")
    assert.deepStrictEqual(await status(), ["completed", 0])
  })

  it("releases one that it takes after it has left, and runs again at once", async () => {
    const { advance, jobs, seen, status, titan } = await startLocking()
    void jobs.work(async (_, job) => {
      const approved = job.waitFor("approved")
      await titan.clock.sleep(300)
      await titan.lock("account", () => Promise.all([approved, job.step("book", () => seen.push("booked"))]))
    })
    await advance("1 minute")
    assert.deepStrictEqual([await status(), seen], [["delayed", 0], ["booked"]])
  })

  it("is the only one whose wait throws, and only until the release", async () => {
    const { advance, jobs, seen, titan } = await startLocking()
    await jobs.addMany([{ payload: 2 }, { payload: 3 }])
    void jobs.work(async (kind, job) => {
      const wait = () => job.waitFor("approved").catch(({ name }) => seen.push(`${kind} ${name}`))
      if (kind === 1) return titan.lock("account", () => titan.clock.sleep(2000).then(wait))
      await (kind === 2 ? titan.clock.sleep(1000) : titan.lock("other", () => 1))
      await wait()
    }, { concurrency: 3 })
    await advance("10 seconds")
    assert.deepStrictEqual([seen, (await jobs.counts()).delayed], [["1 AbortError"], 3])
  })
})
