/**
 * Children of steps that fail, end early, or add children themselves.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "vitest"
import { failure, start } from "./jobCluster.ts"

const bad = { queue: "parts", payload: "bad", attempts: 1 }

const startParts = async () => {
  const all = await start()
  const failing = new Set(["bad"])
  void all.titan.queue("parts").work(async (name) => {
    await all.titan.clock.sleep("2 seconds")
    if (failing.has(name)) throw new Error("no paper")
    return name
  })
  return { ...all, failing }
}

describe("a child of a step that fails", () => {
  it.each(["wait", "fail", "continue"] as const)("harms no job above it after losing a race (%s)", async (mode) => {
    const { advance, jobs } = await startParts()
    void jobs.workflow(async (name, job) => {
      if (name === "root") return job.children
      await Promise.race([job.waitForChildren("first", [bad]), job.sleep("limit", "1 second")])
      return job.waitFor("go")
    })
    const children = [{ payload: "races", id: "a" }]
    const root = jobs.run("root", { children, onChildFailure: mode }).catch(String)
    await advance("500 millis")
    const parent = jobs.result("a").catch(String)
    await advance("1 minute")
    assert.deepInclude(await jobs.get("a"), { state: "delayed", error: undefined })
    await jobs.send("a", "go", "done")
    await advance("10 seconds")
    assert.deepStrictEqual([await parent, await root], ["done", ["done"]])
  })

  it("is named by `run` and in lists if it holds up its parent, unlike the loser of a race", async () => {
    const { advance, jobs } = await startParts()
    void jobs.workflow(async (_, job) => {
      await Promise.race([job.waitForChildren("first", [{ ...bad, id: "loser" }]), job.sleep("limit", "1 second")])
      return job.waitForChildren("second", [{ ...bad, id: "needed" }])
    })
    const result = failure(jobs.run(1))
    await advance("1 minute")
    const errors = [await result]
    for await (const { error = "" } of jobs.jobs("delayed")) errors.push(`JobFailed: ${error}`)
    const expected = "JobFailed: job \"needed\" of queue \"parts\" has failed after 1 attempt: Error: no paper"
    assert.deepStrictEqual(errors, [expected, expected])
  })

  it.each(["adds", "root"])("is reported at once by the run of %s, which goes on after the retry", async (top) => {
    const { advance, failing, jobs, seen, titan } = await startParts()
    void jobs.workflow((name, job) => job.waitForChildren("all", [name === "root" ? { payload: "adds" } : bad]))
    void failure(jobs.run(top, { id: "a" })).then((text) => seen.push(text))
    await advance("3 seconds")
    assert.match(String(seen), /of queue "parts" has failed after 1 attempt: Error: no paper/)
    failing.clear()
    await titan.queue("parts").retryFailed()
    assert.deepStrictEqual(await jobs.result("a"), top === "root" ? [["bad"]] : ["bad"])
  })

  it.each(["retry", "remove"] as const)("holds up its parent no more after `%s`, beside a loser", async (mend) => {
    const { advance, failing, jobs, titan } = await startParts()
    void jobs.workflow(async (_, job) => {
      await Promise.race([job.waitForChildren("first", [bad]), job.sleep("limit", "1 second")])
      return job.waitForChildren("second", [{ ...bad, id: "b" }, { queue: "late", payload: 1 }])
    })
    await jobs.add(1, { id: "a" })
    await advance("10 seconds")
    failing.clear()
    await titan.queue("parts")[mend]("b")
    await advance("1 second")
    assert.deepInclude(await jobs.get("a"), { state: "delayed", error: undefined })
  })

  it("fails its step with its error, also if the work awaits that later", async () => {
    const { jobs } = await startParts()
    void jobs.workflow(async (_, job) => {
      const parts = job.waitForChildren("all", [bad])
      await job.sleep("first", "5 seconds")
      return parts
    })
    const text = await failure(jobs.run(1, { onChildFailure: "fail" }))
    assert.match(
      text,
      /"jobs" has failed in step "\w+" after 1 attempt: .*"parts" has failed after 1 attempt: Error: no paper/
    )
  })
})

describe("children that add children", () => {
  it("have 32 levels, together with the flow that has begun them", async () => {
    const { jobs, seen } = await start()
    void jobs.workflow((
      level,
      job
    ) => {
      seen.push(level)
      return level < 40 && job.waitForChildren("all", [{ payload: level + 1 }])
    })
    const text = await failure(jobs.run(1, { children: [{ payload: 2 }] }))
    assert.match(text, /after 1 attempt: .*a flow has at most 32 levels/)
    assert.strictEqual(Math.max(...seen as Array<number>), 32)
  })
})

describe("a removed child", () => {
  it.each(["wait", "continue"] as const)(
    "fails waitForChildren unless the job may continue: %s",
    async (onChildFailure) => {
      const { advance, jobs, seen, titan } = await start()
      void jobs.workflow(async (_, job) => {
        const parts = job.waitForChildren("parts", [{ queue: "parts", payload: 1 }])
        const outcome = await parts.then(([result]) => String(result), (error: Error) => error.message)
        await job.sleep("settle", "1 minute")
        seen.push(outcome)
      })
      await jobs.add(1, { onChildFailure })
      await advance("2 seconds")
      await titan.queue("parts").drain()
      await advance("2 minutes")
      assert.match(seen.join(), onChildFailure === "wait" ? /^the child job .* was removed/ : /^undefined$/)
    }
  )
})
