/** Steps in `queue.work`, which finishes only the jobs whose steps have begun. */
import { assert, describe, it } from "vitest"
import type { WorkflowJob } from "../../../../../../src/promise.ts"
import { start, startWithWarnings } from "../../../../../promise/jobCluster.ts"
import { allowStepsInWork } from "../olderWork.ts"

type Call = (job: WorkflowJob, work: () => void) => Promise<unknown>

const calls: Readonly<Record<string, Call>> = {
  "a step": (job, work) => job.step("first", work),
  "a sleep": (job) => job.sleep("first", "1 minute"),
  "a wait": (job) => job.waitFor("first", { timeout: "1 minute" }),
  "a child": (job) => job.waitForChildren("first", [{ queue: "parts", payload: 1, delay: "1 minute" }])
}

describe.each(Object.entries(calls))("a job of queue.work that begins with %s", (_, call) => {
  it("is delayed without running its catch, until a workflow takes it", async () => {
    const { advance, jobs, seen, titan } = await start()
    void titan.queue("parts").work(() => {})
    const handler = async (_: unknown, job: WorkflowJob) => {
      await job.log("begun")
      await call(job, () => {}).catch(() => seen.push("catch"))
      await job.step("last", () => seen.push("last"))
    }
    await jobs.add(1, { id: "a", attempts: 1, keep: "1 hour" })
    await jobs.send("a", "early", true)
    const old = new AbortController()
    void jobs.work(handler, { signal: old.signal })
    await advance("5 seconds")
    assert.include((await jobs.get("a"))?.error, "replace queue.work with queue.workflow")
    assert.deepEqual(seen, [])
    old.abort()
    void jobs.workflow(handler)
    await advance("2 minutes")
    assert.deepEqual([seen, (await jobs.get("a"))?.state], [["last"], "completed"])
  })

  it("makes its worker warn, once for all such jobs", async () => {
    const { advance, jobs, warnings } = await startWithWarnings()
    await jobs.add(1)
    await jobs.add(2)
    void jobs.work((_: unknown, job: WorkflowJob) => call(job, () => {}))
    await advance("5 seconds")
    assert.lengthOf(warnings.filter((line) => line.includes("replace queue.work with queue.workflow")), 1)
  })

  it("finishes if an older version has begun it", async () => {
    const { advance, jobs, seen, titan } = await start()
    void titan.queue("parts").work(() => {})
    const refuseAgain = allowStepsInWork()
    void jobs.work(async (_, job) => {
      await call(job, () => {})
      await job.waitFor("go")
      await job.step("last", () => seen.push("last"))
    })
    await jobs.add(1, { id: "a", keep: "1 hour" }).then(() => advance("1 second")).finally(refuseAgain)
    await jobs.send("a", "go", true)
    await advance("2 minutes")
    assert.deepEqual([seen, (await jobs.get("a"))?.state], [["last"], "completed"])
  })
})

it("a job of queue.work fails in the end, and never completes without a step that it hasn't awaited", async () => {
  const { advance, jobs, seen } = await start()
  void jobs.work((_, job) => void job.step("mail", () => seen.push("mail")))
  await jobs.add(1, { id: "a", keep: "1 day" })
  await advance("2 hours")
  assert.deepEqual([seen, (await jobs.get("a"))?.state], [[], "failed"])
})
