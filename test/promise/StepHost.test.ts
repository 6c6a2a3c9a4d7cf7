/** Steps that are still unfinished when the handler of a workflow returns. */
import { assert, describe, it } from "vitest"
import { failure, start } from "./jobCluster.ts"

const decline = (seen: Array<unknown>) => () => Promise.reject(new Error(`try ${seen.push("card")}`))

describe("an unfinished step", () => {
  it.each(["5 seconds", "1 hour"] as const)(
    "gets all its attempts if the handler has returned without awaiting it, with pauses of %s",
    async (backoff) => {
      const { advance, jobs, seen } = await start()
      void jobs.workflow((_, job) => void job.step("charge", decline(seen), { attempts: 3, backoff }))
      await jobs.add(1, { id: "a", keep: "1 day" })
      await advance("4 hours")
      assert.match(await failure(jobs.result("a")), /has never awaited it: try 3/)
    }
  )

  it("finishes, and so do the steps chained to it, although the handler has not awaited them", async () => {
    const { jobs, seen, titan } = await start()
    void jobs.workflow((_, job) => {
      void job.step("charge", () => titan.clock.sleep(5000)).then(() => job.step("ship", () => seen.push("ship")))
      return "done"
    })
    assert.deepStrictEqual([await jobs.run(1), seen], ["done", ["ship"]])
  })

  it("completes, with the calls after it, if it was begun in forEach", async () => {
    const { jobs, seen, titan } = await start()
    void jobs.workflow(async (_, job) => {
      const items = await job.step("list", () => [1, 2])
      items.forEach(async (item) => {
        await job.step(`pack ${item}`, () => titan.clock.sleep(5000 * item))
        await job.sleep(`rest ${item}`, 10_000)
        await job.step(`ship ${item}`, () => seen.push(item)).then(() => {})
      })
      return "done"
    })
    assert.deepStrictEqual([await jobs.run(1), seen], ["done", [1, 2]])
  })

  it("fails its job, and not the process, if it was begun in forEach and fails", async () => {
    const { jobs, seen } = await start()
    void jobs.workflow((_, job) =>
      [1].forEach(async () => {
        await job.step("charge", decline(seen), { attempts: 2, backoff: "5 seconds" })
      })
    )
    assert.match(await failure(jobs.run(1)), /has never awaited it: try 2/)
  })

  it("doesn't go on if it has lost a race against a promise that was settled already", async () => {
    const { advance, jobs, seen, titan } = await start()
    void jobs.workflow((_, job) => {
      const deliver = async () => {
        await job.step("pack", () => titan.clock.sleep(5000))
        await job.step("ship", () => seen.push("ship"))
      }
      return Promise.race([Promise.resolve("cancelled"), deliver()])
    })
    assert.strictEqual(await jobs.run(1), "cancelled")
    await advance("1 minute")
    assert.deepStrictEqual(seen, [])
  })

  it("doesn't begin if it is behind a wait, and the handler returns early", async () => {
    const { advance, jobs, seen } = await start()
    void jobs.workflow(async (isPaid, job) => {
      const remind = async () => {
        await job.sleep("grace", "10 seconds")
        await job.step("remind", () => seen.push("remind"))
      }
      void remind()
      const answer = Promise.race([job.waitFor("paid"), job.waitFor("cancelled")])
      return isPaid ? "paid" : await answer
    })
    const { id } = await jobs.add(true, { keep: "1 hour" })
    await advance("20 seconds")
    assert.deepStrictEqual([(await jobs.get(id))?.state, seen], ["completed", []])
  })

  it.each(["has lost a race", "was skipped after the error of another"])(
    "doesn't hold its job if it %s",
    async (how) => {
      const { jobs, seen } = await start()
      void jobs.workflow(async (_, job) => {
        const endless = job.step("ship", () => new Promise<void>(() => {}))
        if (how.includes("race")) await Promise.race([endless, job.sleep("limit", 5000)])
        else await job.step("charge", decline(seen), { attempts: 1 }).catch(() => {})
        return "done"
      })
      assert.strictEqual(await jobs.run(1), "done")
    }
  )
})
