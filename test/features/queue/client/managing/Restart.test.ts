/** An operator starts jobs anew. */
import { assert, describe, it } from "vitest"
import { Unrecoverable } from "../../../../../src/promise.ts"
import { failure, start } from "../../../../promise/jobCluster.ts"
import { databases } from "../steps/stepCluster.ts"

describe("a job that starts anew", () => {
  it("runs all steps and transactions again, with new keys, and needs its messages again", async () => {
    const { advance, jobs, leftKeys, seen, titan } = await start({ databases })
    const shop = titan.database("shop")
    void jobs.workflow(async (payload, job) => {
      // One command deletes fewer steps.
      for (let i = 0; i < 40; i++) await job.step(`step ${i}`, ({ key }) => seen.push(key))
      await job.transaction("book", shop, (tx) => tx.run("insert into t values (1)"))
      if (await job.waitFor("answer") === "no") throw new Unrecoverable("refused")
      return [payload, job.attempt]
    })
    await jobs.add("tea", { id: "a", group: "g" })
    await jobs.send("a", "answer", "no", { key: "k" })
    await failure(jobs.result("a"))
    await jobs.restart("a")
    await advance("3 seconds")
    assert.notProperty(await jobs.get("a"), "errors")
    assert.isTrue(await jobs.send("a", "answer", "yes", { key: "k" }))
    assert.deepStrictEqual(await jobs.result("a"), ["tea", 1])
    assert.strictEqual(new Set(seen).size, 80)
    assert.lengthOf(await shop.all("select n from t"), 2)
    await jobs.remove("a")
    assert.deepStrictEqual(await leftKeys(), [])
  })

  it.each([false, true])("adds new children once the old ones have ended (in a flow: %s)", async (isInFlow) => {
    const { advance, jobs, seen, titan } = await start()
    void jobs.workflow(async (_, job) => {
      const parts = await job.waitForChildren("parts", [{ queue: "parts", payload: 1 }])
      await job.waitFor("go")
      return parts
    })
    const parents = titan.queue("parents")
    void parents.work((_, job) => job.children[0])
    if (isInFlow) await parents.add(1, { id: "a", children: [{ queue: "jobs", id: "a", payload: 1 }] })
    else await jobs.add(1, { id: "a" })
    await advance("2 seconds")
    assert.include(await failure(jobs.restart("a")), "waits for other jobs")
    void titan.queue("parts").work(() => seen.push("part"))
    await advance("2 seconds")
    await jobs.restart("a")
    await jobs.send("a", "go", null)
    assert.deepStrictEqual(await (isInFlow ? parents : jobs).result("a"), [2])
  })

  it("must exist, and must not run", async () => {
    const { advance, jobs } = await start()
    void jobs.work((_, job) => new Promise((resolve) => job.signal.addEventListener("abort", resolve)))
    assert.include(await failure(jobs.restart("a")), "JobNotFound")
    await jobs.add(1, { id: "a" })
    await advance("1 second")
    assert.include(await failure(jobs.restart("a")), "JobRunning")
  })
})
