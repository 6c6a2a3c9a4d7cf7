/**
 * The order of the jobs of one debounce key, and `maxDelay`, in simulated time.
 *
 * @module-tag long/features
 */
import { assert, describe, it, onTestFinished } from "vitest"
import { Unrecoverable } from "../../src/promise.ts"
import { Draws } from "../../src/testing/Draws.ts"
import { allowStepsInWork } from "../features/queue/client/steps/olderWork.ts"
import { failure, start } from "./jobCluster.ts"

const debounce = "user/7"

/** Starts a worker whose jobs take 10 seconds, and then do what their payload says. */
const startWorking = async () => {
  const all = await start()
  void all.jobs.workflow(async (text, job) => {
    if (text === "sleeps") await job.sleep("a", "5 seconds")
    all.seen.push(text)
    await all.titan.clock.sleep("10 seconds")
    if (text === "fails") throw new Error("no connection")
    if (text === "dies") throw new Unrecoverable("no such user")
    return `${text}!`
  }, { concurrency: 4, backoff: "10 minutes" })
  return all
}

describe("a debounced job", () => {
  it.each([undefined, "g"])("waits while another of its key runs, in group %s", async (group) => {
    const { advance, jobs, leftKeys, seen } = await startWorking()
    await jobs.add("a", { debounce })
    for (const text of ["b", "c"]) {
      await advance("1 second")
      assert.strictEqual((await jobs.add(text, { debounce, group })).isNew, text === "b")
    }
    await jobs.add("other", { debounce: "other", group })
    await advance("1 second")
    assert.deepInclude(await jobs.counts(), { running: 2, waiting: 1 })
    await advance("30 seconds")
    assert.deepStrictEqual(seen, ["a", "other", "c"])
    assert.deepStrictEqual(await leftKeys(), [])
  })

  it("begins when the running one is cancelled", async () => {
    const { advance, jobs, seen } = await startWorking()
    const { id } = await jobs.add("a", { debounce })
    await advance("1 second")
    await jobs.add("b", { debounce })
    await jobs.cancel(id)
    await advance("2 seconds")
    assert.deepStrictEqual(seen, ["a", "b"])
  })

  it.each([
    [5, "new", /^new!$/],
    [15, "new", /^new!$/],
    [15, "dies", /^JobFailed.*no such user/s]
  ])("replaces one that fails, and answers its caller: after %i seconds, %s", async (seconds, text, expected) => {
    const { advance, jobs, leftKeys, seen } = await startWorking()
    let answer: unknown
    void jobs.run("fails", { debounce }).catch(String).then((result) => answer = result)
    await advance(seconds * 1000)
    await jobs.add(text, { debounce })
    await advance("20 seconds")
    assert.match(String(answer), expected)
    await advance("1 hour")
    await jobs.removeFailed()
    assert.deepStrictEqual(seen, ["fails", text])
    assert.deepStrictEqual(await leftKeys(), [])
  })

  it.each([["1 hour", "completed"], [0, "removed"]] as const)(
    "with keep %s is reported as %s once replaced",
    async (keep, last) => {
      const { advance, jobs } = await startWorking()
      const types = new Map<string, string>()
      const listen = async () => {
        for await (const { id, type } of jobs.events()) types.set(id, type)
      }
      void failure(listen())
      await jobs.add("fails", { debounce, keep })
      await advance("15 seconds")
      await jobs.add("new", { debounce })
      await advance("15 seconds")
      assert.deepStrictEqual([...types.values()], [last, "completed"])
    }
  )

  it.each([
    ["is replaced by a newer one", ["old", "new"]],
    ["goes on without a newer one", ["old", "old"]]
  ])("that pauses between the attempts of a step %s", async (_, expected) => {
    onTestFinished(allowStepsInWork())
    const { advance, jobs, seen } = await start()
    void jobs.work(async (text, job) => {
      await job.log("begun")
      return job.step("write", () => {
        if (seen.push(text) === 1) throw new Error("no connection")
        return text
      }, { attempts: 2, backoff: "1 minute" })
    })
    const { id } = await jobs.add("old", { debounce, attempts: 1, keep: "1 hour" })
    await advance("10 seconds")
    if (expected.includes("new")) await jobs.run("new", { debounce })
    await advance("2 minutes")
    assert.deepStrictEqual([seen, await jobs.result(id)], [expected, expected[1]])
    assert.lengthOf(await jobs.logs(id), 1)
  })

  it("holds up no other job while it is held back", async () => {
    const { advance, jobs, seen, titan } = await start()
    await jobs.add("a", { debounce })
    void jobs.work(() => titan.clock.sleep("1 minute"), { concurrency: 1 })
    await advance("1 second")
    await jobs.add("b", { debounce })
    await jobs.add("plain")
    void jobs.work((text) => seen.push(text), { concurrency: 1 })
    await advance(500)
    assert.deepStrictEqual(seen, ["plain"])
  })

  it("does not run again if drain removes the newer one", async () => {
    const { advance, jobs, leftKeys, seen } = await startWorking()
    await jobs.add("fails", { debounce, keep: "1 hour" })
    await advance("15 seconds")
    await jobs.add("new", { debounce, delay: "1 hour" })
    await advance("1 second")
    await jobs.drain()
    assert.deepStrictEqual([await leftKeys(), seen], [[], ["fails"]])
  })

  it("runs again for its caller if the newer one is removed before it begins", async () => {
    const { advance, jobs, seen } = await startWorking()
    await jobs.add("fails", { debounce, keep: "1 hour" })
    await advance("15 seconds")
    const { id } = await jobs.add("new", { debounce, delay: "1 hour" })
    await advance("1 second")
    await jobs.remove(id)
    await advance("1 second")
    assert.deepStrictEqual(seen, ["fails", "fails"])
  })

  it.each(["retry", "retryFailed"])("does not run after a newer one, despite %s", async (how) => {
    const { advance, jobs, leftKeys, seen } = await startWorking()
    const { id } = await jobs.add("dies", { debounce })
    await advance("15 seconds")
    await jobs.add("new", { debounce })
    await advance("15 seconds")
    await (how === "retry" ? jobs.retry(id) : jobs.retryFailed())
    await advance("15 seconds")
    assert.deepStrictEqual(seen, ["dies", "new"])
    assert.deepStrictEqual(await leftKeys(), [])
  })

  it("is not lost in an old one that an operator has retried", async () => {
    const { advance, jobs, seen } = await startWorking()
    for (const text of ["dies", "new"]) {
      await jobs.add(text, { debounce })
      await advance("15 seconds")
    }
    await jobs.pause()
    await Promise.all([jobs.retryFailed(), jobs.add("newest", { debounce })])
    await jobs.resume()
    await advance("15 seconds")
    assert.deepStrictEqual(seen, ["dies", "new", "newest"])
  })

  it("blocks nothing while it waits in a step, and goes on when no other runs", async () => {
    const { advance, jobs, leftKeys, seen } = await startWorking()
    for (const text of ["sleeps", "sleeps", "new"]) {
      await jobs.add(text, { debounce })
      await advance("1 second")
    }
    for (const expected of ["new", "new,sleeps", "new,sleeps,sleeps"]) {
      await advance("8 seconds")
      assert.strictEqual(seen.join(), expected)
    }
    await advance("10 seconds")
    assert.deepStrictEqual(await leftKeys(), [])
  })
})

describe("with failures, retries, dead workers and new leaders", { tags: "slow" }, () => {
  it.each([1, 2])("versions are written in order, and every caller gets an answer (seed %i)", async (seed) => {
    const { advance, jobs, leftKeys, titan } = await start({ seed, size: 3 })
    const draws = new Draws(seed)
    const written: Array<number> = []
    const answers: Array<Promise<string>> = []
    const startWorker = () => {
      const program = titan.connect()
      let isAlive = true
      void program.queue("jobs").work(async (version) => {
        written.push(Number(version))
        await titan.clock.sleep(draws.below(2000))
        if (isAlive) written.push(Number(version))
        if (draws.happens(0.5)) throw new Error("no connection")
      }, { concurrency: 2, ttl: "5 seconds" }).catch(() => {})
      return () => {
        isAlive = false
        program.kill()
      }
    }
    const kills = [startWorker(), startWorker()]
    for (let version = 1; version <= 40; version++) {
      const options = { debounce, attempts: draws.between(1, 3), group: draws.happens(0.5) ? "g" : undefined }
      if (draws.happens(0.1)) {
        kills.shift()?.()
        kills.push(startWorker())
      }
      const { id } = await jobs.add(version, { ...options, delay: draws.pick([0, 500]), keep: "20 seconds" })
      answers.push(failure(jobs.result(id)))
      if (version === 20) await titan.servers.crash(await titan.servers.leader())
      await advance(draws.below(2000))
      if (draws.happens(0.2)) await jobs.retryFailed()
    }
    await advance("90 seconds")
    assert.deepStrictEqual(written, written.toSorted((a, b) => a - b))
    assert.strictEqual(written.at(-1), 40)
    for (const answer of await Promise.all(answers)) assert.match(answer, /^no error|^JobFailed/)
    await jobs.removeFailed()
    assert.deepStrictEqual(await leftKeys(), [])
  })
})

describe("maxDelay", () => {
  const options = { debounce, delay: "5 seconds", maxDelay: "10 seconds" } as const

  it("bounds the postponement of each job", async () => {
    const { advance, jobs, seen } = await start()
    void jobs.work((version) => seen.push(version))
    for (let version = 1; version <= 9; version++) {
      await jobs.add(version, options)
      await advance("3 seconds")
    }
    assert.deepStrictEqual(seen, [4, 8])
  })

  it("lets an overdue job keep its place in a backlog", async () => {
    const { advance, jobs, seen } = await start()
    await jobs.add("old", options)
    await advance("11 seconds")
    await jobs.add("plain")
    await jobs.add("new", options)
    void jobs.work((text) => seen.push(text))
    await advance("1 second")
    assert.deepStrictEqual(seen, ["new", "plain"])
  })

  it("is refused without debounce, and if it is no duration", async () => {
    const { jobs } = await start()
    assert.match(await failure(jobs.add(1, { maxDelay: "1 second" })), /^Malformed.*needs debounce/)
    assert.match(await failure(jobs.add(1, { debounce, maxDelay: -1 })), /^Malformed.*longer than 0/)
  })
})
