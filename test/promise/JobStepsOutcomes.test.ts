/**
 * The outcomes that a handler gets from its calls, and those that it must never get.
 *
 * @module-tag long/features
 */
import * as Schema from "effect/Schema"
import { setImmediate } from "node:timers/promises"
import { assert, beforeAll, describe, it, onTestFinished } from "vitest"
import { RetryLater, type WorkflowJob } from "../../src/promise.ts"
import { allowStepsInWork } from "../features/queue/client/steps/olderWork.ts"
import { failure, inTurns, start, startWithWarnings } from "./jobCluster.ts"

class CardError extends Error {
  readonly token = "secret"
}

const decline = (seen: Array<unknown>) => () => Promise.reject(new CardError(`try ${seen.push("card")}`))

beforeAll(allowStepsInWork)

describe.each(["work", "workflow"] as const)("a job in %s", (entry) => {
  it.each(["bigint", "large", "inner"])("fails past its `catch` if a result can't be stored: %s", async (kind) => {
    const { advance, jobs, seen, titan } = await start()
    const book = () => seen.push("book") && kind === "large" ? "x".repeat(9 << 20) : 1n
    const refund = () => seen.push("catch")
    void jobs[entry]((_, job) => {
      job.defer(() => seen.push("clean-up"))
      return Promise.all([
        job.step("slow", () => titan.clock.sleep(5000).then(() => seen.push("slow"))),
        kind === "inner" ? job.step("outer", () => job.step("book", book).catch(refund)) : job.step("book", book)
      ]).catch(refund)
    })
    await jobs.add(1, { id: "a" })
    await advance("1 minute")
    assert.deepStrictEqual(seen, ["book", "slow", "clean-up"])
    assert.match(await failure(jobs.result("a")), /in step "book" after 1 attempt: .*can't be stored/)
  })

  it("fails rather than give a message to the loser of a race, and goes on with repaired code", async () => {
    const { advance, jobs, seen } = await start()
    let isRepaired = false
    void jobs[entry](async (_, job) => {
      const kept = isRepaired ? job.waitFor("cancel") : undefined
      for (let round = 0; round < 5; round++) {
        if (await Promise.race([kept ?? job.waitFor("cancel"), job.sleep("pause", "1 minute")])) return "cancelled"
        await job.step(`charge ${round}`, () => seen.push(round))
      }
      return "ended"
    })
    await jobs.add(1, { id: "a" })
    await advance("90 seconds")
    await jobs.send("a", "cancel", true)
    assert.include(await failure(jobs.result("a")), "may have lost a race")
    isRepaired = true
    await jobs.retry("a")
    assert.strictEqual(await jobs.result("a"), "cancelled")
    assert.deepStrictEqual(seen, [0])
  })

  it.each(["throws", "returns"])("causes no unhandled rejection in another branch if it %s", async (way) => {
    const { advance, jobs, seen, titan } = await start()
    const unhandled = () => seen.push("unhandled")
    process.on("unhandledRejection", unhandled)
    onTestFinished(() => void process.off("unhandledRejection", unhandled))
    void jobs[entry](async (_, job) => {
      const audit = async () => {
        await job.step("read", () => titan.clock.sleep(50))
        await job.step("write", () => seen.push("write")).finally(() => seen.push("refused"))
      }
      void audit()
      await job.step("quick", () => 1)
      if (way === "throws") throw new Error("no connection")
    })
    await jobs.add(1, { attempts: 1 })
    await advance("5 seconds")
    await setImmediate()
    assert.deepStrictEqual(seen, ["refused"])
  })

  it.each(["retries", "throws", "returns"])("frees the slots of a shared limiter if it %s", async (way) => {
    const { advance, jobs, seen } = await start()
    const limit = inTurns()
    const callApi = () => seen.push("call") < 4 && way === "retries" ? Promise.reject(new Error("503")) : 1
    void jobs[entry](async (_, job) => {
      const all = ["a", "b", "c", "d"].map((name) => limit(() => job.step(name, callApi)))
      await (way === "retries" ? Promise.all(all) : Promise.race(all))
      if (way === "throws" && job.attempt === 1) throw new Error("no connection")
    })
    for (const payload of [1, 2, 3]) await jobs.add(payload, { keep: "1 day" })
    await advance("1 minute")
    assert.deepInclude(await jobs.counts(), { completed: 3, running: 0 })
  })

  it.each(["inner", "parallel"])("ends a losing step that awaits a slow %s step, and begins no other", async (kind) => {
    const { advance, jobs, seen, titan: { clock } } = await start()
    const limit = inTurns()
    void jobs[entry](async (_, job) => {
      const slow = () => job.step("slow", () => clock.sleep("5 seconds"))
      const parallel = kind === "parallel" ? slow() : undefined
      const outer = async () => {
        try {
          await (parallel ?? slow())
        } catch (error) {
          seen.push((error as Error).name)
          await job.step("refund", () => seen.push("refund")).catch(() => {})
        }
      }
      const loser = limit(() => job.step("outer", outer)).then(() => seen.push("result"))
      await Promise.race([job.step("quick", () => clock.sleep(100)), loser])
    })
    await jobs.run(1)
    void limit(async () => seen.push("slot"))
    await advance("1 minute")
    assert.deepStrictEqual(seen, [entry === "work" ? "JobLost" : "AbortError", "slot"])
  })

  it("stores no substitute of a step that has caught the refusal of another one", async () => {
    const { advance, jobs, titan: { clock } } = await start()
    void jobs[entry](async (_, job) => {
      const price = job.step("find", () => clock.sleep(1000)).then(() => job.step("price", () => "price"))
      const offer = job.step("offer", () => price.catch(() => "substitute"))
      await job.step("check", () => clock.sleep(100))
      if (job.attempt === 1) throw new Error("no connection")
      return offer
    })
    await jobs.add(1, { id: "a", attempts: 2, keep: "1 day" })
    await advance("2 minutes")
    assert.deepInclude(await jobs.get("a"), { state: "completed", result: "price" })
  })

  it("stores no substitute of a step that has caught the abort of a wait", async () => {
    const { advance, jobs, titan: { clock } } = await start()
    void jobs[entry](async (_, job) => {
      const wait = job.waitFor("price", { timeout: "10 seconds" })
      const offer = job.step("offer", () => wait.then(() => "price", () => "substitute"))
      await job.step("check", () => clock.sleep(100))
      if (job.attempt === 1) throw new Error("no connection")
      return offer
    })
    await jobs.add(1, { id: "a", attempts: 2, keep: "1 day" })
    await advance("2 minutes")
    assert.deepInclude(await jobs.get("a"), { state: "completed", result: "price" })
  })
})

describe("a wait behind an open wait with its name", () => {
  it("shares the messages among parallel branches in work", async () => {
    const { advance, jobs } = await start()
    void jobs.work((_, job) =>
      Promise.all(["ann", "bob"].map(async (name) => {
        await job.step(`ask ${name}`, () => 1)
        return [await job.waitFor("vote"), await job.waitFor("vote")]
      }))
    )
    await jobs.add(1, { id: "a" })
    for (const vote of [1, 2, 3, 4]) {
      await advance("5 seconds")
      await jobs.send("a", "vote", vote)
    }
    assert.deepStrictEqual(await jobs.result("a"), [[1, 3], [2, 4]])
  })

  it("fails a workflow, even if the loser has begun after its rival", async () => {
    const { jobs, seen } = await start()
    void jobs.workflow(async (_, job) => {
      for (const round of [1, 2, 3]) {
        const cancelled = job.step(`remind ${round}`, () => 1).then(() => job.waitFor("cancel"))
        if (await Promise.race([cancelled, job.sleep("pause", "10 seconds")])) return
        await job.step(`charge ${round}`, () => seen.push(round))
      }
    })
    assert.include(await failure(jobs.run(1)), "may have lost a race")
    assert.deepStrictEqual(seen, [1])
  })
})

describe("a step of a workflow", () => {
  it("frees its slot of a shared limiter if its job is stuck, and causes no compensation", async () => {
    const { advance, jobs, seen, titan } = await start()
    const slots = [inTurns(), inTurns()] as const
    void jobs.workflow(async (_, job) => {
      await Promise.all(slots.map((limit, slot) => limit(() => job.step(`item ${slot}`, () => 1))))
        .catch(() => job.signal.aborted ? job.step("refund", () => seen.push("refund")) : seen.push("no signal"))
      await job.waitFor("go")
    })
    await jobs.add(1, { id: "a" })
    await advance("5 seconds")
    void slots[1](() => titan.clock.sleep("10 seconds"))
    await jobs.send("a", "go", 1)
    await advance("1 minute")
    assert.deepStrictEqual([(await jobs.get("a"))?.state, seen], ["completed", []])
  })

  it("never gets stuck behind a limiter of its own job, and names a shared one that has changed the order", async () => {
    const { advance, jobs, titan, warnings } = await startWithWarnings()
    let shared = inTurns()
    void shared(() => titan.clock.sleep("1 hour"))
    void jobs.workflow(async (_, job) => {
      const own = inTurns()
      const pay = () => job.step("pay", () => 1).then(() => job.step("book", () => 1)).then(() => job.waitFor("go"))
      const limit = job.id === "own" ? own : shared
      await Promise.all([own(pay), limit(() => job.step("mail", () => 1))])
    })
    for (const id of ["own", "shared"]) await jobs.add(1, { id })
    await advance("10 seconds")
    shared = inTurns()
    for (const id of ["own", "shared"]) await jobs.send(id, "go", 1)
    await advance("10 seconds")
    assert.strictEqual((await jobs.get("own"))?.state, "completed")
    assert.include(warnings.join(), "move its limiters")
  })

  it.each([10_000, 600_000])(
    "retries before `finally`, with the job's attempts and pause of %d ms",
    async (backoff) => {
      const { advance, jobs, seen } = await start()
      void jobs.workflow((_, job) =>
        job.step("card", decline(seen)).finally(() => job.step("thaw", () => seen.push("thaw")))
      )
      await jobs.add(1, { id: "a", attempts: 3, backoff })
      await advance(1.5 * backoff)
      assert.deepStrictEqual(
        [seen.length, (await jobs.get("a"))?.state],
        [2, backoff === 10_000 ? "running" : "delayed"]
      )
      await advance(backoff)
      assert.include(await failure(jobs.result("a")), "in step \"card\" after 1 attempt")
      assert.deepStrictEqual(seen, ["card", "card", "card", "thaw"])
    }
  )

  it("does not use up the time limit with its pauses", async () => {
    const { jobs, seen } = await start()
    void jobs.workflow((_, job) => job.step("card", decline(seen), { attempts: 5 }).catch(({ message }) => message))
    assert.strictEqual(await jobs.run(1, { attempts: 1, backoff: 3000, timeLimit: 10_000 }), "try 5")
  })

  it.each([true, false])("has the same stored error in every run; its class is listed: %s", async (isListed) => {
    const { jobs, seen, warnings } = await startWithWarnings()
    const caught: Array<unknown> = []
    void jobs.workflow(async (_, job) => {
      const error = await job.step("card", decline(seen), { attempts: 1 }).catch((thrown) => thrown)
      caught.push([error instanceof Error, error.constructor.name, error.message, error.token])
      if (caught.length === 1) throw new Error("no connection")
      if (caught.length === 2) throw new RetryLater({ delay: 1000 })
    }, { errors: isListed ? [CardError] : [] })
    await jobs.run(1)
    assert.deepStrictEqual(caught, Array.from({ length: 3 }, () => [true, "CardError", "try 1", "<redacted>"]))
    assert.deepStrictEqual(warnings, [])
  })

  it("fails its job if the handler tests for a class that is not listed, and goes on once it is", async () => {
    class ShopError extends Error {}
    class OutOfStock extends ShopError {}
    class OtherError extends ShopError {}
    const { jobs, seen } = await start()
    const handler = async (_: unknown, job: WorkflowJob) => {
      const ship = () => Promise.reject(new OutOfStock(`try ${seen.push("ship")}`))
      const error = await job.step("ship", ship, { attempts: 1 }).catch((thrown) => thrown)
      if (error instanceof OtherError) return "other"
      await job.step("refund", () => seen.push("refund"))
      const next = error instanceof ShopError ? "apologize" : "report"
      await job.step(next, () => seen.push(next))
      return next
    }
    const stop = new AbortController()
    void jobs.workflow(handler, { signal: stop.signal }).catch(() => {})
    assert.include(await failure(jobs.run(1, { id: "a" })), "give the worker the option errors: [ShopError]")
    assert.deepStrictEqual(seen, ["ship", "refund"])
    assert.isFalse(new Error() instanceof ShopError)
    stop.abort()
    void jobs.workflow(handler, { errors: [ShopError] })
    await jobs.retry("a")
    assert.strictEqual(await jobs.result("a"), "apologize")
    assert.deepStrictEqual(seen, ["ship", "refund", "apologize"])
  })

  it.each(["forgets it", "catches its error", "catches the error of a parallel step"])(
    "fails its job only if the handler has seen no error; the handler %s",
    async (how) => {
      const { jobs, seen, titan } = await start()
      void jobs.workflow(async (_, job) => {
        const charge = job.step("charge", decline(seen), { attempts: 1 })
        if (how === "catches its error") void charge.catch(() => {})
        if (how.includes("parallel")) await job.step("reserve", decline(seen), { attempts: 1 }).catch(() => {})
        await job.step("slow", () => titan.clock.sleep(500))
        return "done"
      })
      if (how !== "forgets it") return assert.strictEqual(await jobs.run(1), "done")
      assert.include(
        await failure(jobs.run(1)),
        "step \"charge\" has failed, but the handler has never awaited it: try 1"
      )
    }
  )

  it("fails its job if a replay tests for an unlisted class that no step of its process has thrown", async () => {
    const { jobs } = await start()
    void jobs.workflow(async (_, job) => {
      // Each run has a new class, as a new process would.
      class SoldOut extends Error {}
      const error = await job.step("ship", () => Promise.reject(new SoldOut()), { attempts: 1 }).catch((one) => one)
      await job.sleep("wait", "10 seconds")
      return error instanceof SoldOut
    })
    assert.include(await failure(jobs.run(1)), "give the worker the option errors: [SoldOut]")
  })

  it("fails its job if the handler tests for an unlisted class of Schema", async () => {
    class Expired extends Schema.TaggedError<Expired>()("Expired", {}) {}
    const { jobs } = await start()
    const charge = () => Promise.reject(new Expired())
    void jobs.workflow((_, job) => job.step("charge", charge).catch((error) => error instanceof Expired))
    assert.include(await failure(jobs.run(1, { attempts: 1 })), "give the worker the option errors: [Expired]")
  })

  it("retries inside of another step, with the options of that step, and again after `retry`", async () => {
    const { jobs, seen } = await start()
    void jobs.workflow((_, job) =>
      job.step("pay", () => job.step("card", decline(seen)).finally(() => seen.push("finally")), { attempts: 3 })
    )
    assert.include(await failure(jobs.run(1, { id: "a" })), "in step \"pay\" after 1 attempt")
    assert.deepStrictEqual(seen, ["card", "card", "card", "finally"])
    await jobs.retry("a")
    assert.include(await failure(jobs.result("a")), "try 7")
  })

  it("keeps its attempts if its worker stops during a pause", async () => {
    const { advance, jobs, seen } = await start()
    const stop = new AbortController()
    const begin = (options = {}) =>
      jobs.workflow((_, job) => job.step("card", decline(seen)).catch(({ message }) => message), options)
    void begin({ signal: stop.signal })
    await jobs.add(1, { id: "a", attempts: 2, backoff: "20 seconds" })
    await advance("5 seconds")
    stop.abort()
    void begin()
    assert.strictEqual(await jobs.result("a"), "try 2")
  })
})

describe("a workflow", () => {
  const charge = (job: WorkflowJob) => job.step("charge", () => job.step("debit", decline([])), { attempts: 1 })

  it.each<[string, (job: WorkflowJob) => Promise<unknown>]>([
    ["two steps with the name", (job) => job.step("a", () => 1).then(() => job.step("a", () => 1))],
    ["an invalid Date", (job) => job.sleep("invalid", new Date(Number.NaN))],
    ["\"wrong\"", (job) => job.waitForChildren("wrong", 5 as never)],
    ["attempts", (job) => job.step("a", () => 1, { attempts: 0 })],
    ["a patch", (job) => job.patched("")],
    ["a step or clean-up can't call", (job) => job.step("a", () => job.patched("x"))],
    ["inner steps would not run again", (job) => charge(job).catch(() => charge(job))]
  ])("fails past its `catch` with: %s", async (message, mistake) => {
    const { jobs, seen } = await start()
    void jobs.workflow((_, job) => mistake(job).catch(() => seen.push("catch")))
    assert.include(await failure(jobs.run(1)), message)
    assert.isEmpty(seen)
  })

  it("begins no step of a limiter after it has failed, so that a retry goes on", async () => {
    const { jobs, seen } = await start()
    void jobs.workflow((_, job) => {
      const limit = inTurns()
      const pay = (name: string) => seen.push(name) === 2 ? Promise.reject(new Error("503")) : 1
      return Promise.all(["a", "b", "c"].map((name) => limit(() => job.step(name, () => pay(name)))))
    })
    assert.include(await failure(jobs.run(1, { id: "a", attempts: 1 })), "503")
    await jobs.retry("a")
    await jobs.result("a")
    assert.deepStrictEqual(seen, ["a", "b", "b", "c"])
  })

  it.each([3, 4])("gets all of %i stored payments, although it races them against its own timers", async (count) => {
    const { advance, jobs, seen, titan: { clock } } = await start()
    void jobs.workflow(async (_, job) => {
      const within = (name: string, ms: number, limitMs: number) =>
        Promise.race([job.step(name, () => clock.sleep(ms).then(() => 1)), clock.sleep(limitMs).then(() => 0)])
      const report = within("report", 30_000, 10_000).then(() => job.step("cache", () => 1))
      let paid = 0
      for (let i = 0; i < count; i++) paid += await within(`pay ${i}`, 4000, 5000)
      await report
      await job.sleep("settle", "1 minute")
      await job.step("ship", () => seen.push(paid))
    })
    await jobs.add(1)
    await advance("3 minutes")
    assert.deepStrictEqual(seen, [count])
  })
})
