/** The places of woken jobs, and the descendants of cancelled ones, in simulated time. */
import { assert, describe, it } from "vitest"
import { start } from "./jobCluster.ts"

const newer = (count: number, group?: string) => Array.from({ length: count }, () => ({ payload: "new", group }))

describe("a woken job", () => {
  it.each([undefined, "g"])("goes on after urgent jobs and before newer ones, in group %s", async (group) => {
    const { advance, jobs, seen, titan } = await start()
    void titan.queue("parts").work(() => titan.clock.sleep("20 seconds"))
    void jobs.workflow(async (kind, job) => {
      if (kind === "timer") await job.sleep("a", "30 seconds")
      if (kind === "message") await job.waitFor("a")
      if (kind === "child") await job.waitForChildren("a", [{ queue: "parts", payload: 1 }])
      seen.push(kind)
      await titan.clock.sleep("1 second")
    })
    await jobs.addMany(["timer", "message", "child"].map((id) => ({ id, payload: id, group })))
    await advance("5 seconds")
    await jobs.pause()
    await jobs.addMany([...newer(2), ...newer(2, group), { payload: "urgent", priority: 1 }])
    await jobs.send("message", "a", 1)
    await advance("1 minute")
    await jobs.resume()
    await advance("1 minute")
    assert.deepStrictEqual(seen, ["urgent", "timer", "message", "child", "new", "new", "new", "new"])
  })

  it("does not count for the rate of its group, but its next attempt does", async () => {
    const { advance, jobs, seen } = await start()
    void jobs.workflow(async (name, job) => {
      for (const step of ["a", "b"]) await job.sleep(step, "2 seconds")
      if (seen.push(name) === 1) throw new Error("once")
    }, { groupRate: { jobs: 1, per: "1 minute" } })
    await jobs.addMany(["a", "b"].map((payload) => ({ payload, group: "g" })))
    for (const expected of ["a", "ab", "aba"]) {
      await advance("50 seconds")
      assert.strictEqual(seen.join(""), expected)
    }
  })
})

describe("the running descendants of a job", () => {
  it.each(
    [
      ["stop at cancel", "cancel", ["JobLost", "JobLost"]],
      ["go on after remove", "remove", ["sent", "sent"]]
    ] as const
  )("%s", async (_, end, expected) => {
    const { advance, jobs, leftKeys, seen, titan } = await start()
    void titan.queue("mails").workflow(async (kind, job) => {
      if (kind === "parent") return job.waitForChildren("all", [{ payload: "leaf", group: "g" }])
      job.signal.addEventListener("abort", () => seen.push(job.signal.reason.name))
      await job.step("render", () => titan.clock.sleep("1 minute"))
      return job.step("send", () => seen.push("sent"))
    }, { concurrency: 3 })
    await jobs.add(0, { id: "a", children: ["parent", "leaf"].map((payload) => ({ queue: "mails", payload })) })
    await advance("5 seconds")
    await jobs[end]("a")
    assert.strictEqual((await titan.queue("mails").counts()).running, end === "cancel" ? 0 : 2)
    await advance("5 minutes")
    assert.deepStrictEqual(seen, [...expected])
    assert.deepStrictEqual(await leftKeys(), [])
  })
})
