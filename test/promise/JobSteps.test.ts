/** The steps of jobs, with promises and in simulated time. */
import { assert, describe, expectTypeOf, it, onTestFinished } from "vitest"
import { errorLines } from "../../src/features/queue/model/AttemptErrors.ts"
import { allowStepsInWork } from "../features/queue/client/steps/olderWork.ts"
import { failure, start } from "./jobCluster.ts"

describe("a step", () => {
  it("does not run again after it has finished, and keeps its key until then", async () => {
    const { advance, jobs, leftKeys, seen } = await start()
    const keys: Array<string> = []
    void jobs.workflow(async (_, job) => {
      const paid = await job.step("charge", () => ({ at: new Date(seen.push("charge")) }))
      await job.step("email", ({ key }) => {
        if (keys.push(key) < 3) throw new Error("no connection")
      })
      seen.push(paid, job.attempt)
    })
    await jobs.add(1, { id: "a", keep: 0 })
    await advance("1 minute")
    assert.deepStrictEqual(seen, ["charge", { at: "1970-01-01T00:00:00.001Z" }, 1])
    assert.deepStrictEqual(await leftKeys(), [])
    await jobs.add(1, { id: "a", keep: 0 })
    await advance("1 second")
    assert.deepStrictEqual(keys.map((key) => key === keys[0]), [true, true, true, false])
  })

  it("fails its job for good if its name is repeated, or its result can't be stored", async () => {
    const { jobs } = await start()
    void jobs.workflow(async (kind, job) => {
      await job.step("a", () => kind === "map" ? new Map() : kind === "large" ? "x".repeat(9 << 20) : 1)
      await job.sleep(kind === "twice" ? "a" : "", 1)
    })
    assert.match(await failure(jobs.run("twice")), /after 1 attempt: .*two steps with the name "a"/)
    assert.match(await failure(jobs.run("map")), /after 1 attempt: .*step "a" can't be stored: .*Map/)
    assert.match(await failure(jobs.run("large")), /after 1 attempt: .*step "a" can't be stored: it has over/)
    assert.match(await failure(jobs.run("empty")), /after 1 attempt: .*the name of a step must be text/)
  })

  it("is named in the error of its job, unless the work has thrown another one", async () => {
    const { advance, jobs } = await start()
    void jobs.workflow((isReplaced, job) =>
      job.step("pay", () => job.step("charge", () => Promise.reject(new Error("declined")))).catch((error) => {
        throw isReplaced ? new Error("unpaid") : error
      })
    )
    const results = [false, true].map((one) => failure(jobs.run(one, { id: `${one}`, attempts: 1 })))
    await advance("1 second")
    assert.deepStrictEqual(await Promise.all(results), [
      "JobFailed: job \"false\" of queue \"jobs\" has failed in step \"pay\" after 1 attempt: Error: declined",
      "JobFailed: job \"true\" of queue \"jobs\" has failed after 1 attempt: Error: unpaid"
    ])
    assert.deepStrictEqual((await jobs.get("false"))?.errors?.flatMap(errorLines), [
      "Error in step \"pay\": declined"
    ])
  })

  it("is named once in an error that has only fields", async () => {
    const { jobs } = await start()
    void jobs.workflow((_, job) => job.step("mail", () => Promise.reject(Object.assign(new Error(), { code: 552 }))))
    assert.strictEqual(
      await failure(jobs.run(1, { id: "a", attempts: 1 })),
      "JobFailed: job \"a\" of queue \"jobs\" has failed in step \"mail\" after 1 attempt: Error: {\"code\":552}"
    )
  })

  it("returns the JSON of its result in the first run too, and has that type", async () => {
    type Tree = Date | Array<Tree>
    const { jobs } = await start()
    void jobs.workflow(async (_, job) => {
      const result = await job.step("a", () => ({ at: new Date(0), pair: [1, new Date(0)] as const, tree: [] as Tree }))
      expectTypeOf(result.pair).toEqualTypeOf<readonly [1, string]>()
      return result.at.slice(0, 4)
    })
    assert.strictEqual(await jobs.run(1), "1970")
  })

  it("stores nothing after its worker has lost the job, and spares the worker's next job", async () => {
    onTestFinished(allowStepsInWork())
    const { advance, jobs, leftKeys, seen, titan } = await start()
    void jobs.work(async (ms, job) => {
      seen.push(await failure(job.step("slow", () => titan.clock.sleep(ms))))
    })
    await jobs.addMany([{ payload: 3000, timeLimit: "1 second", attempts: 1, id: "a" }, { payload: 5000 }])
    await advance("1 minute")
    assert.deepStrictEqual(seen.map((text) => String(text).split(":")[0]), ["JobLost", "no error"])
    assert.notProperty(await jobs.get("a"), "steps")
    await jobs.remove("a")
    assert.deepStrictEqual(await leftKeys(), [])
  })

  it("goes with a job that is removed, however many it has", async () => {
    const { advance, jobs, leftKeys } = await start()
    void jobs.workflow(async (_, job) => {
      for (let i = 0; i < 40; i++) await job.step(`part ${i}`, () => i)
      await job.waitFor("never")
    })
    await jobs.addMany([{ payload: 1, id: "a" }, { payload: 2 }])
    await advance("1 minute")
    assert.lengthOf((await jobs.get("a"))?.steps ?? [], 41)
    await jobs.remove("a")
    assert.strictEqual(await jobs.drain(), 1)
    assert.deepStrictEqual(await leftKeys(), [])
  })

  it("commits a transaction together with its record", { tags: "slow" }, async () => {
    const { jobs, titan } = await start({ databases: { shop: { migrations: { "1_t": "create table t (n)" } } } })
    const shop = titan.database("shop")
    void jobs.workflow(async (_, job) => {
      const { changes } = await job.transaction("book", shop, (tx) => tx.run("insert into t values (?)", [job.attempt]))
      if (job.attempt === 1) throw new Error("no connection")
      return changes
    })
    assert.strictEqual(await jobs.run(1), 1)
    assert.deepStrictEqual(await shop.all("select n from t"), [{ n: 1 }])
  })
})

describe("a job that waits", () => {
  it("holds no worker, uses no attempt, and runs no finally block", async () => {
    const { advance, jobs, seen } = await start()
    void jobs.workflow(async (name, job) => {
      try {
        if (name === "sleeper") await job.sleep("settle", "3 days")
      } finally {
        seen.push([name, job.attempt, job.signal.aborted])
      }
    })
    await jobs.addMany([{ payload: "sleeper", id: "a", attempts: 1 }, { payload: "next" }])
    await advance("71 hours")
    assert.deepStrictEqual(seen, [["next", 1, false]])
    const job = await jobs.get("a")
    assert.deepInclude(job, { state: "delayed", attempts: 0 })
    assert.deepStrictEqual(job?.steps, [{
      name: "settle",
      kind: "sleep",
      state: "waiting",
      at: job?.at,
      result: undefined
    }])
    await advance("2 hours")
    assert.deepStrictEqual(seen[1], ["sleeper", 1, false])
  })

  it("gets the first message of a name, whenever that comes, or none after its timeout", async () => {
    const { advance, jobs, seen } = await start()
    await jobs.addMany(["early", "later", "never"].map((id) => ({ id, payload: id, keep: "30 days" })))
    assert.deepStrictEqual(
      [await jobs.send("early", "shipped", 1), await jobs.send("early", "shipped", 9)],
      [true, false]
    )
    void jobs.workflow(async (id, job) => {
      const parcel = await job.waitFor("shipped", { timeout: "14 days" })
      await job.step("note", () => seen.push([id, parcel]))
      await job.sleep("settle", "3 days")
      return parcel
    })
    await advance("1 day")
    await jobs.send("later", "shipped", 2)
    await advance("1 second")
    assert.deepStrictEqual(seen, [["early", 1], ["later", 2]])
    await advance("14 days")
    assert.isFalse(await jobs.send("never", "shipped", 3))
    await advance("3 days")
    assert.deepStrictEqual([seen[2], await jobs.result("never")], [["never", undefined], null])
    assert.isFalse(await jobs.send("never", "other", 3))
    assert.match(await failure(jobs.send("unknown", "other", 3)), /^JobNotFound/)
  })

  it("misses no message that comes while it leaves its worker", async () => {
    const { advance, jobs, seen, titan } = await start({ size: 3 })
    void jobs.workflow(async (_, job) => void seen.push(await job.waitFor("go")))
    for (let ms = 0; ms < 40; ms++) {
      const { id } = await jobs.add(ms)
      await Promise.all([titan.clock.sleep(ms).then(() => jobs.send(id, "go", ms)), advance(500)])
    }
    assert.lengthOf(seen, 40)
  })

  it("lets parallel steps finish first, and is not held by the loser of a race", async () => {
    const { advance, jobs, seen, titan } = await start()
    void jobs.workflow(async (_, job) => {
      const slow = job.step("slow", () => titan.clock.sleep("5 seconds").then(() => seen.push("slow")))
      await Promise.all([job.sleep("nap", "1 hour"), slow])
      const answer = await Promise.race([job.waitFor("yes"), job.waitFor("no")])
      await titan.clock.sleep(200)
      return job.step("answer", () => answer)
    })
    await jobs.add(1, { id: "a" })
    await advance("2 hours")
    assert.deepInclude(await jobs.get("a"), { state: "delayed", at: undefined })
    await jobs.send("a", "no", "never")
    assert.deepStrictEqual([await jobs.result("a"), seen], ["never", ["slow"]])
    assert.sameMembers((await jobs.get("a"))?.steps?.map(({ name }) => name) ?? [], ["slow", "nap", "no", "answer"])
  })
})

describe("the children of a running job", () => {
  it("are added once, in several steps, and leave nothing", async () => {
    const { jobs, leftKeys, seen, titan } = await start()
    void titan.queue("parts").work((n) => {
      seen.push(n)
      return 2 * n
    })
    void jobs.workflow(async (_, job) => {
      const first = await job.waitForChildren(
        "first",
        Array.from({ length: 40 }, (_, payload) => ({ payload, queue: "parts" }))
      )
      if (job.attempt === 1) throw new Error("no connection")
      const second = await job.waitForChildren("second", [{ payload: first[39], queue: "parts", delay: 5000 }])
      return [job.children, first.length, second, await job.waitForChildren("none", [])]
    })
    const children = [{ payload: 100, queue: "parts" }]
    assert.deepStrictEqual(await jobs.run(1, { id: "a", children }), [[200], 40, [156], []])
    assert.lengthOf(seen, 42)
    await jobs.remove("a")
    assert.deepStrictEqual(await leftKeys(), [])
  })

  it("go when their parent is cancelled", async () => {
    const { advance, jobs, leftKeys } = await start()
    void jobs.workflow((_, job) => job.waitForChildren("all", [{ payload: 1, queue: "parts" }]))
    await jobs.add(1, { id: "a" })
    await advance("1 second")
    assert.deepInclude((await jobs.get("a"))?.children?.[0], { queue: "parts", state: "waiting" })
    assert.isTrue(await jobs.cancel("a"))
    assert.deepStrictEqual(await leftKeys(), [])
  })
})
