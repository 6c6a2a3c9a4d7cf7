/** Work that returns early because of `titan.closing`. */
import { once } from "node:events"
import { assert, describe, it } from "vitest"
import type { TitanClient } from "../../src/promise.ts"
import { start } from "./jobCluster.ts"

/** Starts a second client, which `close` ends gracefully after some seconds. */
const startClosing = async () => {
  const started = await start({ databases: { shop: { migrations: { "1_t": "create table t (n)" } } } })
  const { advance, titan } = started
  const first: TitanClient = titan.connect()
  const close = async () => {
    await advance("5 seconds")
    const closed = first.close({ finishWithin: "1 minute" })
    await advance("20 seconds")
    await closed
  }
  const untilClosing = async () => {
    while (!first.closing.aborted) await titan.clock.sleep(100)
  }
  return { ...started, close, first, untilClosing }
}

describe("a job whose client closes", () => {
  it.each(["tested", "listened for"])("goes to another worker if it has %s closing and returned", async (how) => {
    const { close, first, jobs, untilClosing } = await startClosing()
    void first.queue("jobs").work(() => how === "tested" ? untilClosing() : once(first.closing, "abort"))
    await jobs.add(1, { id: "a", attempts: 1, keep: "1 hour" })
    await close()
    void jobs.work((_, job) => `attempt ${job.attempt}`)
    assert.strictEqual(await jobs.result("a"), "attempt 1")
  })

  it("goes to another worker if it has returned on a signal that AbortSignal.any has made", async () => {
    const { close, first, jobs } = await startClosing()
    void first.queue("jobs").work((_, job) => once(AbortSignal.any([first.closing, job.signal]), "abort"))
    await jobs.add(1, { id: "a", attempts: 1, keep: "1 hour" })
    await close()
    void jobs.work(() => "whole")
    assert.strictEqual(await jobs.result("a"), "whole")
  })

  it("repeats a step that has returned because its handler listens for closing", async () => {
    const { close, first, jobs } = await startClosing()
    void first.queue("jobs").workflow((_, job) => {
      const closed = once(first.closing, "abort")
      return job.step("send", () => closed.then(() => "part"))
    })
    await jobs.add(1, { id: "a", attempts: 1, keep: "1 hour" })
    await close()
    void jobs.workflow((_, job) => job.step("send", () => "whole"))
    assert.strictEqual(await jobs.result("a"), "whole")
  })

  it("completes if it has tested closing only before the abort", async () => {
    const { close, first, jobs, titan } = await startClosing()
    void first.queue("jobs").work(async () => {
      first.closing.throwIfAborted()
      if (!first.closing.aborted) await titan.clock.sleep("10 seconds")
      return await first.lock("a", () => "whole")
    })
    await jobs.add(1, { id: "a", keep: "1 hour" })
    await close()
    assert.deepInclude(await jobs.get("a"), { state: "completed", result: "whole" })
  })

  it.each(["step", "transaction"])("repeats a %s that has returned at closing, and runs no catch", async (kind) => {
    const { close, first, jobs, seen, titan, untilClosing } = await startClosing()
    const work = (client: TitanClient, send: () => Promise<void>) =>
      void client.queue("jobs").workflow(async (_, job) => {
        await job.step("before", () => seen.push("before"))
        const sent = kind === "step" ? job.step("send", send) : job.transaction("send", client.database("shop"), send)
        await sent.catch(() => seen.push("catch"))
      })
    work(first, untilClosing)
    await jobs.add(1, { id: "a", attempts: 1, keep: "1 hour" })
    await close()
    work(titan, async () => void seen.push("whole"))
    await jobs.result("a")
    assert.deepEqual(seen, ["before", "whole"])
  })
})

it("a scheduled run that returns at closing counts as interrupted", async () => {
  const { advance, close, first, titan, untilClosing } = await startClosing()
  void first.cron.run("report", "0 3 1 1 *", untilClosing)
  await advance("1 second")
  await titan.cron.start("report")
  await close()
  assert.deepEqual((await titan.cron.runs("report")).map(({ status }) => status), ["interrupted"])
})
