/**
 * Debouncing, cancelling, failed children, schedules, limits and jitter, in simulated time.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "vitest"
import { Unrecoverable } from "../../src/promise.ts"
import { failure, start } from "./jobCluster.ts"

const collect = async <A>(items: AsyncIterable<A>): Promise<Array<A>> => {
  const all: Array<A> = []
  for await (const item of items) all.push(item)
  return all
}

describe("debounce", () => {
  it("replaces a waiting job and restarts its delay, but keeps one that arrives during the run", async () => {
    const { advance, jobs, leftKeys, seen, titan } = await start()
    void jobs.work((text) => {
      seen.push(text)
      return titan.clock.sleep("5 seconds")
    })
    const add = (text: string, debounce = "a/b") => jobs.add(text, { debounce, delay: "10 seconds" })
    const first = await add("first")
    await advance("8 seconds")
    assert.deepStrictEqual(await add("second"), { id: first.id, isNew: false })
    await advance("8 seconds")
    assert.deepStrictEqual(seen, [])
    await advance("3 seconds")
    assert.deepStrictEqual([(await add("third")).isNew, (await add("other", "a")).isNew], [true, true])
    await add("fourth")
    await advance("1 minute")
    assert.sameMembers(seen, ["second", "other", "fourth"])
    assert.deepStrictEqual(await leftKeys(), [])
  })

  it("gives its result to an earlier run, whose job a plain add has replaced", async () => {
    const { advance, jobs } = await start()
    void jobs.work((text) => `${text}!`)
    const options = { debounce: "a", delay: "10 seconds" } as const
    const result = jobs.run("first", options).catch((error: Error) => error.name)
    await advance("1 second")
    await jobs.add("second", options)
    await advance("1 minute")
    assert.strictEqual(await result, "second!")
  })

  it("is refused as a time, beside an id, in a flow and in a list", async () => {
    const { jobs, leftKeys } = await start()
    assert.include(await failure(jobs.add(1, { debounce: "a", id: "b" })), "not both")
    assert.include(await failure(jobs.add(1, { debounce: 500 as never })), "the time goes into delay")
    for (const debounce of ["5 seconds", "5s", "1.5h"]) {
      assert.include(await failure(jobs.add(1, { debounce })), "put the time into delay")
    }
    for (const options of [{ debounce: "5s", delay: 0 }, { debounce: "500" }, { debounce: "1234567d" }]) {
      await jobs.remove((await jobs.add(1, options)).id)
    }
    assert.include(await failure(jobs.add(1, { children: [{ payload: 1, debounce: "a" }] })), "only add and run")
    assert.include(await failure(jobs.addMany([{ payload: 1, debounce: "a" }])), "only add and run")
    assert.deepStrictEqual(await leftKeys(), [])
  })
})

describe("cancel", () => {
  it("aborts the signal of a job in another program, and lets its group go on", async () => {
    const { advance, jobs, leftKeys, seen, titan } = await start()
    void titan.connect().queue("jobs").work(async (name, { signal }) => {
      if (name === "long") await new Promise((resolve) => signal.addEventListener("abort", resolve))
      seen.push([name, signal.reason?.name])
    })
    await jobs.addMany(["long", "next"].map((id) => ({ id, payload: id, group: "g" })))
    await advance("100 millis")
    assert.isTrue(await jobs.cancel("long"))
    await advance("1 second")
    assert.deepStrictEqual(seen, [["long", "JobLost"], ["next", undefined]])
    assert.isFalse(await jobs.cancel("next"))
    assert.match(await failure(jobs.cancel("long")), /^JobNotFound/)
    await jobs.remove("next")
    assert.deepStrictEqual(await leftKeys(), [])
  })

  it("is named in the error of a run that waits for the job", async () => {
    const { advance, jobs } = await start()
    const ended = failure(jobs.run(1, { id: "a" }))
    await advance("1 second")
    await jobs.cancel("a")
    await advance("10 seconds")
    assert.match(await ended, /^JobNotFound: job "a" of queue "jobs" was cancelled or removed/)
  })
})

describe("a failed child", () => {
  const startFlows = async () => {
    const all = await start()
    const failing = new Set(["bad"])
    void all.jobs.workflow((name, job) => {
      if (failing.has(name)) throw new Unrecoverable("no")
      return name === "adds"
        ? job.waitForChildren("all", [{ payload: "bad" }, { payload: "good" }])
        : [name, ...job.children]
    })
    return { ...all, failing }
  }
  const children = [
    { payload: "middle", id: "middle", children: [{ payload: "bad", id: "bad" }] },
    { payload: "late", delay: 9000 }
  ]

  it("fails the jobs above it, which go on after their retry", async () => {
    const { advance, failing, jobs } = await startFlows()
    await jobs.add("root", { id: "root", children, onChildFailure: "fail" })
    await advance("2 seconds")
    assert.deepInclude(await jobs.counts(), { failed: 3, delayed: 1 })
    assert.match(
      await failure(jobs.result("root")),
      /"root" of queue "jobs" has failed: job "middle" .* has failed: job "bad" .* has failed: Unrecoverable: no$/
    )
    failing.clear()
    await jobs.retryFailed()
    assert.deepStrictEqual(await jobs.result("root"), ["root", ["middle", ["bad"]], ["late"]])
  })

  it("fails no parent again after both were retried, although the leader follows many retries late", async () => {
    const { advance, jobs, titan } = await start()
    const parts = titan.queue("parts")
    const bad = { queue: "parts", payload: 1, attempts: 1 }
    for (let i = 0; i < 300; i++) await jobs.add(i, { children: [bad], onChildFailure: "fail", priority: i })
    void parts.work(() => Promise.reject(new Error("down")), { concurrency: 50 })
    void jobs.work(() => 1, { concurrency: 50 })
    await advance("5 seconds")
    await parts.pause()
    assert.deepStrictEqual(await Promise.all([parts.retryFailed(), jobs.retryFailed()]), [300, 300])
    await advance("5 seconds")
    assert.deepInclude(await jobs.counts(), { failed: 0, delayed: 300 })
  })

  it("is passed over with continue, and stays a failed job", async () => {
    const { jobs } = await startFlows()
    const result = await jobs.run("root", { children, onChildFailure: "continue" })
    assert.deepStrictEqual(result, ["root", ["middle", null], ["late"]])
    assert.deepInclude(await jobs.get("bad"), { state: "failed" })
  })

  it("does the same to a job that has added it while running", async () => {
    const { advance, jobs } = await startFlows()
    assert.deepStrictEqual(await jobs.run("adds", { onChildFailure: "continue" }), [null, ["good"]])
    await jobs.addMany([{ payload: "adds", id: "fails", onChildFailure: "fail" }, { payload: "adds", id: "waits" }])
    await advance("5 seconds")
    assert.deepStrictEqual([(await jobs.get("fails"))?.state, (await jobs.get("waits"))?.state], ["failed", "delayed"])
  })
})

describe("the children that a running job has added", () => {
  const slow = (length: number) => Array.from({ length }, () => ({ payload: "slow", delay: 3_600_000 }))

  it("go with it, although its id is used again at once", async () => {
    const { advance, jobs } = await start()
    void jobs.workflow((name, job) =>
      name === "quick" ? name : job.waitForChildren("all", name === "first" ? slow(300) : [{ payload: "quick" }])
    )
    await jobs.add("first", { id: "a" })
    await advance("5 seconds")
    await jobs.cancel("a")
    await jobs.add("second", { id: "a" })
    await advance("5 seconds")
    assert.deepInclude(await jobs.counts(), { delayed: 0, completed: 1 })
    assert.deepStrictEqual(await jobs.result("a"), ["quick"])
  })

  it("are removed if it completes without them, and its own parent gets its result", async () => {
    const { jobs, leftKeys } = await start()
    void jobs.workflow((name, job) =>
      name === "root"
        ? job.children
        : Promise.race([job.waitForChildren("all", slow(1)), job.sleep("limit", "10 seconds").then(() => "late")])
    )
    assert.deepStrictEqual(await jobs.run("root", { id: "root", children: [{ payload: "races" }] }), ["late"])
    await jobs.remove("root")
    assert.deepStrictEqual(await leftKeys(), [])
  })
})

describe("a job that sleeps", () => {
  const startSleeping = async () => {
    const all = await start()
    void all.jobs.workflow(async (_, job) => {
      for (let i = 0; i < 20; i++) await job.step(`step ${i}`, () => i)
      await job.sleep("rest", "1 hour")
    })
    return all
  }

  it.each(["remove", "cancel", "drain", "delete", "expiry"] as const)("leaves no key behind after %s", async (end) => {
    const { advance, jobs, leftKeys } = await startSleeping()
    await jobs.add(1, { id: "a/b", keep: "1 minute", group: "g" })
    await advance("5 seconds")
    await jobs.send("a/b", "unasked", 1)
    await advance("5 seconds")
    await (end === "expiry" ? advance("2 hours") : end === "drain" || end === "delete" ? jobs[end]() : jobs[end]("a/b"))
    assert.deepStrictEqual(await leftKeys(), [])
  })
})

describe("a schedule", () => {
  it("adds a job at each of its times, across a change of the leader, until it is removed", async () => {
    const { advance, jobs, leftKeys, seen, titan } = await start({ size: 3 })
    void jobs.work((customer) => void seen.push([customer, Math.round(Number(titan.clock.now()) / 3_600_000)]))
    await jobs.schedule("ada", "0 9 * * *", "Ada", { timeZone: "Europe/Berlin" })
    await jobs.schedule("ben", "0 12 * * *", "Ben")
    await advance("1 day")
    await titan.servers.crash(await titan.servers.leader())
    await jobs.schedule("ada", "0 9 * * *", "Ada L.", { timeZone: "Europe/Berlin" })
    assert.deepStrictEqual([await jobs.unschedule("ben"), await jobs.unschedule("ben")], [true, false])
    await advance("1 day")
    assert.deepStrictEqual(seen, [["Ada", 8], ["Ben", 12], ["Ada L.", 32]])
    assert.deepStrictEqual(await collect(jobs.schedules()), [
      {
        name: "ada",
        schedule: "0 9 * * *",
        timeZone: "Europe/Berlin",
        payload: "Ada L.",
        next: new Date(56 * 3_600_000)
      }
    ])
    await jobs.unschedule("ada")
    assert.include(await failure(jobs.schedule("x", "0 9 30 2 *", 1)), "would never run")
    assert.deepStrictEqual(await leftKeys(), [])
  })
})

describe("the limits of workers", () => {
  it("let at most totalConcurrency jobs run in all programs", async () => {
    const { advance, jobs, seen, titan } = await start()
    let running = 0
    const work = async () => {
      seen.push(++running)
      await titan.clock.sleep("1 second")
      running--
    }
    for (const program of [titan, titan.connect()]) {
      void program.queue("jobs").work(work, { concurrency: 2, totalConcurrency: 3 })
    }
    await advance("1 second")
    await jobs.addMany(Array.from({ length: 12 }, (_, payload) => ({ payload })))
    await advance("5 seconds")
    assert.deepStrictEqual([seen.length, Math.max(...seen as Array<number>)], [12, 3])
  })

  it("give each group its rate, in order, and hold up no other job", async () => {
    const { advance, jobs, leftKeys, seen, titan } = await start()
    const names = ["a1", "a2", "a3", "a4", "a5", "b1", "b2", "b3"]
    await titan.queue("jobs", { groupLimit: 3 }).addMany(names.map((payload) => ({ payload, group: payload[0] })))
    await jobs.add("free")
    void jobs.work((name) => void seen.push(name), { groupRate: { jobs: 2, per: "1 minute" } })
    await advance("59 seconds")
    assert.sameMembers(seen.splice(0), ["a1", "a2", "b1", "b2", "free"])
    await advance("3 seconds")
    assert.sameMembers(seen.splice(0), ["a3", "a4", "b3"])
    await advance("3 minutes")
    assert.deepStrictEqual([seen, await leftKeys()], [["a5"], []])
  })
})

describe("jitter", () => {
  it("spreads the retries of jobs that have failed together", async () => {
    const { advance, jobs } = await start()
    await jobs.addMany(Array.from({ length: 20 }, (_, payload) => ({ payload, backoff: "1 hour" })))
    void jobs.work(() => Promise.reject(new Error("down")), { concurrency: 20, jitter: "1 hour" })
    await advance("1 second")
    const minutes = (await collect(jobs.jobs("delayed"))).map(({ at }) => Math.floor(Number(at) / 60_000))
    assert.isAbove(new Set(minutes).size, 10)
    assert.isTrue(minutes.every((minute) => minute >= 60 && minute <= 120))
  })

  it.each([0.5, 1])("refuses the fraction %d, which other queues take", async (jitter) => {
    const { jobs } = await start()
    const error = await jobs.add(1, { jitter }).catch((error) => error)
    assert.strictEqual(error._tag, "Malformed")
    assert.include(error.message, `jitter is a time above 1 ms, such as "10 seconds", not a fraction of the backoff`)
    assert.isTrue((await jobs.add(1, { jitter: 0 })).isNew)
  })
})
