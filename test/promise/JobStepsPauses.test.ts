/**
 * A worker goes on with other jobs while the steps of a workflow pause in it.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "vitest"
import { pausingJobsMax } from "../../src/features/queue/model/Limits.ts"
import { RetryLater } from "../../src/promise.ts"
import { inTurns, start } from "./jobCluster.ts"

/** Returns a step's function that notes its calls, and fails at the first one. */
const failsOnce = (seen: Array<unknown>, id: string) => (): void => {
  const isFirst = !seen.includes(id)
  seen.push(id)
  if (isFirst) throw new Error("503")
}

describe("a workflow whose step pauses", () => {
  it.each([new Error("503"), new RetryLater({ delay: "1 minute" })])("lets other jobs run: $name", async (error) => {
    const { advance, jobs, seen } = await start()
    void jobs.workflow((_, job) => job.step("call", () => job.id === "a" ? Promise.reject(error) : seen.push(job.id)))
    for (const id of ["a", "b", "c"]) await jobs.add(1, { id })
    await advance("5 seconds")
    assert.deepStrictEqual(seen, ["b", "c"])
  })

  it.each([1, 2])("keeps to a concurrency of %d, also afterwards", async (concurrency) => {
    const { advance, jobs, seen, titan } = await start()
    let working = 0
    let most = 0
    void jobs.workflow((_, job) =>
      job.step("call", async () => {
        failsOnce(seen, job.id)()
        most = Math.max(most, ++working)
        await titan.clock.sleep(4000)
        working--
      }), { concurrency })
    for (const id of ["a", "b", "c", "d"]) await jobs.add(1, { id })
    await advance("2 seconds")
    // These jobs succeed at once.
    seen.push("e", "f", "g", "h")
    await jobs.add(1, { id: "e" })
    await advance("1 second")
    assert.deepInclude(await jobs.counts(), { running: 4, waiting: 1 })
    await advance("20 seconds")
    for (const id of ["f", "g", "h"]) await jobs.add(1, { id })
    await advance("1 second")
    assert.deepInclude(await jobs.counts(), { completed: 5, running: concurrency })
    assert.strictEqual(most, concurrency)
  })

  it.each(
    [
      ["around", "5 seconds", ["a", "a", "b"]],
      ["inside", "70 seconds", ["a", "b", "a"]]
    ] as const
  )("shares its limiter with a job that has it %s a step", async (place, time, expected) => {
    const { advance, jobs, seen } = await start()
    const limit = inTurns()
    const other = async () => seen.push("b")
    void jobs.workflow((_, job) => {
      const refund = () => job.step("refund", () => seen.push("refund"))
      if (job.id === "a") return limit(() => job.step("call", failsOnce(seen, "a"))).catch(refund)
      return place === "around" ? limit(() => job.step("call", other)) : job.step("call", () => limit(other))
    })
    for (const id of ["a", "b"]) await jobs.add(1, { id })
    await advance(time)
    assert.deepStrictEqual(seen, [...expected])
    assert.deepInclude(await jobs.get("a"), { state: "completed", attempts: 1 })
  })

  it("keeps its attempt behind a step that never returns", async () => {
    const { advance, jobs, seen } = await start()
    void jobs.workflow((_, job) =>
      job.step("call", job.id === "a" ? failsOnce(seen, "a") : () => new Promise(() => {}))
    )
    await jobs.add(1, { id: "a", timeLimit: "6 seconds" })
    await jobs.add(1, { id: "b", timeLimit: "10 seconds", attempts: 1 })
    await advance("9 seconds")
    assert.deepStrictEqual(seen, ["a"])
    await advance("6 seconds")
    assert.deepInclude(await jobs.get("a"), { state: "completed", attempts: 1 })
  })

  it("leaves a worker that stops, and frees its limiter", async () => {
    const { advance, jobs, seen, titan } = await start()
    const program = titan.connect()
    const limit = inTurns()
    void program.queue(jobs.name).workflow((_, job) => limit(() => job.step("call", failsOnce(seen, job.id))))
    for (const id of ["a", "b"]) await jobs.add(1, { id, backoff: "1 minute" })
    await advance("2 seconds")
    void program.close({ finishWithin: "10 minutes" }).then(() => seen.push("closed"))
    await advance("3 seconds")
    assert.deepStrictEqual(seen, ["a", "b", "closed"])
    assert.deepInclude(await jobs.counts(), { delayed: 2 })
    void jobs.workflow((_, job) => job.step("call", () => job.attempt))
    assert.strictEqual(await jobs.result("a"), 1)
  })

  it("leaves a worker that has too many pausing jobs", async () => {
    const { advance, jobs, seen } = await start()
    void jobs.workflow((_, job) => job.step("call", failsOnce(seen, job.id)), { backoff: "1 minute", concurrency: 32 })
    await jobs.addMany(Array.from({ length: pausingJobsMax + 40 }, () => ({ payload: 1 })))
    await advance("3 seconds")
    assert.deepInclude(await jobs.counts(), { running: pausingJobsMax, delayed: 40 })
  })
})
