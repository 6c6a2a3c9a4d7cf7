/** Dates, messages in a loop, logs and clean-ups of jobs that wait. */
import { once } from "node:events"
import { assert, describe, it, onTestFinished } from "vitest"
import { allowStepsInWork } from "../features/queue/client/steps/olderWork.ts"
import { failure, start, startWithWarnings } from "./jobCluster.ts"

describe("the time of a wait", () => {
  it("can be a date, or lie in the past", async () => {
    const { advance, jobs, titan } = await start()
    const atMs = titan.clock.now() + 3_600_000
    void jobs.workflow(async (_, job) => {
      await job.sleep("past", -5)
      await job.sleep("date", new Date(atMs))
      await job.waitFor("answer", { timeout: atMs + 60_000 - titan.clock.now() })
      await job.sleep("invalid", new Date(Number.NaN))
    })
    await jobs.add(1, { id: "a" })
    await advance("59 minutes")
    assert.deepStrictEqual((await jobs.get("a"))?.at, new Date(atMs))
    await advance("3 minutes")
    assert.match(
      (await jobs.get("a"))?.error ?? "",
      /^Unrecoverable: the time to sleep must be a duration.* is an invalid Date/
    )
  })
})

describe("messages of one name", () => {
  it("need an open wait or a key, and are late after a timeout that no worker has seen", async () => {
    const { advance, jobs } = await start()
    const send = (text: string, key?: string) => jobs.send("a", "item", text, { key })
    await jobs.add(1, { id: "a" })
    const early = [await send("tea"), await send("tea"), await send("milk", "m"), await send("milk", "m")]
    void jobs.workflow(async (_, job) => {
      const items: Array<unknown> = []
      while (items.length < 5) items.push(await job.waitFor("item", { timeout: "1 hour" }) ?? "none")
      return items
    })
    await advance("1 minute")
    const awaited = await send("bread")
    await advance("1 minute")
    await jobs.pause()
    await advance("2 hours")
    const late = [await send("late"), await send("jam", "j")]
    await jobs.resume()
    assert.deepStrictEqual([early, awaited, late], [[true, false, true, false], true, [false, true]])
    assert.deepStrictEqual(await jobs.result("a"), ["tea", "milk", "bread", "none", "jam"])
    assert.include(await failure(send("", "")), "the key of a message must be text")
  })
})

describe("a replay", () => {
  it("repeats no line of the log, and keeps new and equal ones", async () => {
    const { jobs } = await start()
    let runs = 0
    void jobs.workflow(async (_, job) => {
      await job.log("begins")
      if (++runs === 3) await job.log("news")
      for (let round = 0; round < 2; round++) {
        void job.log("round")
        await job.sleep("pause", "2 seconds")
      }
    })
    await jobs.run(1, { id: "a" })
    assert.deepStrictEqual(await jobs.logs("a"), ["begins", "round", "round", "news"])
  })

  it("knows the call behind a line of the log, although its worker has died at once", async () => {
    const { advance, jobs, titan } = await start()
    await jobs.add(1, { id: "a", keep: "1 day", attempts: 5 })
    await jobs.send("a", "message", "hello")
    for (const isKilled of [true, true, false]) {
      const client = titan.connect()
      void client.queue("jobs").workflow((_, job) =>
        Promise.all([
          // The last run passes its line at once, as a replay may.
          Promise.resolve(isKilled && job.log("begins")).then(() => job.step("first", () => 1)),
          job.step("second", () => isKilled ? client.kill() : 2),
          job.waitFor("message")
        ]), { ttl: "3 seconds" })
      await advance("10 seconds")
    }
    assert.deepStrictEqual((await jobs.get("a"))?.result, [1, 2, "hello"])
  })

  it("lets a timer of the work win against a step again", async () => {
    onTestFinished(allowStepsInWork())
    const { advance, jobs, seen, titan } = await start()
    void jobs.work(async (_, job) => {
      const slow = job.step("slow", () => titan.clock.sleep("8 seconds").then(() => "step"))
      const winner = await Promise.race([slow, titan.clock.sleep("5 seconds").then(() => "timer")])
      await job.step(`after ${winner}`, () => seen.push(winner))
      await job.sleep("settle", "1 minute")
    })
    await jobs.add(1, { id: "a" })
    await advance("2 minutes")
    assert.deepStrictEqual([seen, (await jobs.get("a"))?.state], [["timer"], "completed"])
  })

  it("warns once of steps that a deployment has removed from a loop", async () => {
    onTestFinished(allowStepsInWork())
    const { advance, jobs, warnings } = await startWithWarnings()
    let names = ["gone", "kept"]
    void jobs.work(async (_, job) => {
      for (let i = 0; i < 30; i++) for (const name of names) await job.step(`${name} ${i}`, () => i)
      for (let i = 0; i < 3; i++) await job.sleep("pause", "1 hour")
    })
    await jobs.add(1, { id: "a", timeLimit: "10 seconds", attempts: 1 })
    await advance("1 minute")
    names = ["kept"]
    await advance("4 hours")
    assert.strictEqual((await jobs.get("a"))?.state, "completed")
    assert.lengthOf(warnings, 1)
    assert.match(warnings.join(), /goes on without step .*gone 0/)
  })
})

describe("the clean-ups of a run", () => {
  it("run in reverse order at a wait, a failure and the end, although one fails", async () => {
    const { jobs, seen, warnings } = await startWithWarnings()
    void jobs.workflow(async (_, job) => {
      job.defer(() => seen.push("first"))
      job.defer(() => job.step("forbidden", () => seen.push("step")))
      job.defer(async () => seen.push("last"))
      await job.sleep("pause", "2 seconds")
      if (job.attempt === 1) throw new Error("no connection")
    })
    await jobs.run(1)
    assert.deepStrictEqual(seen, ["last", "first", "last", "first", "last", "first"])
    assert.lengthOf(warnings.filter((line) => line.includes("a clean-up can't begin")), 3)
  })

  it.each(["fails", "completes", "is cancelled"])("wait for a running step if the job %s", async (end) => {
    const { advance, jobs, seen, titan } = await start()
    void jobs.workflow(async (_, job) => {
      job.defer(() => seen.push("clean-up"))
      const stopped = end === "completes" ? titan.clock.sleep("50 seconds") : once(job.signal, "abort")
      const slow = job.step("slow", () => stopped.then(() => seen.push("step")))
      await job.step("quick", () => 1)
      if (end === "fails") throw new Error("no connection")
      if (end === "is cancelled") await slow
      // Without a catch, the job itself would wait for the step.
      else slow.catch(() => {})
    })
    await jobs.add(1, { id: "a", attempts: 1 })
    await advance("20 seconds")
    assert.isEmpty(seen)
    if (end === "is cancelled") await jobs.cancel("a")
    await advance("40 seconds")
    assert.deepStrictEqual(seen, ["step", "clean-up"])
  })
})
