/**
 * Errors of steps in the history of a job, and steps with their own attempts.
 *
 * @module-tag long/features
 */
import * as Data from "effect/Data"
import { assert, beforeAll, describe, it } from "vitest"
import { RetryLater, Unrecoverable } from "../../src/promise.ts"
import { allowStepsInWork } from "../features/queue/client/steps/olderWork.ts"
import { failure, start, startWithWarnings } from "./jobCluster.ts"

class CardError extends Error {
  readonly code = 51
}

class Declined extends Data.TaggedError("Declined") {}

const decline = (seen: Array<unknown>) => () => Promise.reject(new CardError(`try ${seen.push("card")}`))

beforeAll(allowStepsInWork)

describe("an error that the work catches", () => {
  it("is the same after a wait and after another step's failure, and is shown in its place", async () => {
    const { advance, jobs, seen } = await start()
    const caught: Array<unknown> = []
    void jobs.work(async (_, job) => {
      await job.step("card", decline(seen)).catch((error) => {
        caught.push([error instanceof CardError, error.code, error.message])
      })
      await job.sleep("grace", "1 hour")
      await job.step("invoice", () => job.attempt === 1 ? Promise.reject(new Error("no paper")) : 7)
      await job.waitFor("paid")
    }, { errors: [CardError] })
    await jobs.add(1, { id: "a" })
    await advance("2 hours")
    assert.deepStrictEqual(caught, [[true, 51, "try 1"], [true, 51, "try 1"], [true, 51, "try 1"]])
    const { steps = [] } = await jobs.get("a") ?? {}
    assert.deepStrictEqual(steps.map(({ error, isRetried, name, state }) => [name, state, error?.name, isRetried]), [
      ["card", "failed", "CardError", false],
      ["grace", "finished", undefined, undefined],
      ["invoice", "failed", "Error", true],
      ["invoice", "finished", undefined, undefined],
      ["paid", "waiting", undefined, undefined]
    ])
  })

  it("stays if a later run throws before it reaches the calls behind it", async () => {
    const { jobs, seen } = await start()
    let runs = 0
    void jobs.work(async (_, job) => {
      await job.step("card", decline(seen)).catch(() => {})
      if (++runs === 2) throw new Error("no connection")
      await job.sleep("grace", "2 seconds")
    }, { errors: [CardError] })
    await jobs.run(1)
    assert.deepStrictEqual([seen, runs], [["card"], 3])
  })

  it("stays inside of a step that runs again", async () => {
    const { jobs, seen } = await start()
    void jobs.work((_, job) =>
      job.step("pay", async () => {
        await job.step("card", decline(seen)).catch(() => job.step("invoice", () => seen.push("invoice")))
        if (seen.push("pay") < 4) throw new Error("no connection")
      }, { attempts: 2, backoff: 0 })
    )
    await jobs.run(1, { attempts: 1 })
    assert.deepStrictEqual(seen, ["card", "invoice", "pay", "pay"])
  })

  it.each(["throws", "returns", "calls"])("is made anew if the work %s because its class is missing", async (way) => {
    const { jobs, seen, warnings } = await startWithWarnings()
    void jobs.work(async (_, job) => {
      const error = await job.step("card", decline(seen)).catch((thrown) => thrown)
      if (error instanceof CardError) return job.sleep("grace", "2 seconds").then(() => "invoiced")
      if (way === "throws") throw error
      return way === "returns" ? "wrong" : job.step("alarm", () => seen.push("alarm"))
    })
    assert.strictEqual(await jobs.run(1, { attempts: 1 }), "invoiced")
    assert.deepStrictEqual(seen, ["card", "card"])
    assert.include(warnings.join(), "has looked at the class CardError")
  })

  it("is made anew if the work throws it after a check that the copy can't notice", async () => {
    const { jobs, seen } = await start()
    const mark = Symbol()
    const charge = () => Promise.reject(Object.assign(new CardError(), { [mark]: seen.push("card") }))
    void jobs.work((_, job) =>
      job.step("card", charge).catch((error) => mark in error ? job.sleep("grace", 2000) : Promise.reject(error))
    )
    await jobs.run(1, { attempts: 1 })
    assert.deepStrictEqual(seen, ["card", "card"])
  })

  it("stays after a deployment adds a step behind it, and runs again only after `retryStep`", async () => {
    const { advance, jobs, seen } = await start()
    const names = ["invoice"]
    void jobs.work(async (_, job) => {
      await job.step("card", decline(seen)).catch(({ code }) => code)
      for (const name of names) await job.step(name, () => seen.push(name))
      await job.sleep("grace", "1 hour")
      throw new Error("unpaid")
    })
    await jobs.add(1, { id: "a", attempts: 2 })
    await advance("1 minute")
    names.unshift("audit")
    await advance("2 hours")
    assert.deepStrictEqual(seen, ["card", "invoice", "audit"])
    assert.include(await failure(jobs.retryStep("a", "audit")), "has no failed step \"audit\"")
    await jobs.retryStep("a", "card")
    await advance("1 minute")
    assert.deepStrictEqual(seen, ["card", "invoice", "audit", "card"])
  })

  it("stays if its class is listed, although a missing field lets the work throw it", async () => {
    const { jobs, seen, warnings } = await startWithWarnings()
    const pay = () => Promise.reject(Object.assign(new CardError(), { token: `t${seen.push("card")}` }))
    void jobs.work(
      (_, job) =>
        job.step("card", pay).catch((error) => error.token === "t1" ? job.sleep("grace", 2000) : Promise.reject(error)),
      { errors: [CardError] }
    )
    assert.include(await failure(jobs.run(1, { attempts: 2 })), "after 2 attempts")
    assert.deepStrictEqual(seen, ["card"])
    assert.include(warnings.join(), "has looked at the field token")
  })

  it("does not complete the job if it comes from the stop of the worker", async () => {
    const { advance, jobs, titan } = await start()
    const stop = new AbortController()
    void jobs.work(async (_, job) => {
      await job.step("first", () => stop.abort())
      await titan.clock.sleep(100)
      return job.step("ship", () => "shipped").catch(() => "given up")
    }, { signal: stop.signal })
    await jobs.add(1, { id: "a" })
    await advance("10 seconds")
    assert.deepInclude(await jobs.get("a"), { state: "waiting", attempts: 0 })
  })
})

describe("an error that the work throws", () => {
  it("lets its step run again, also as the cause of another one and after further steps", async () => {
    const { jobs, seen } = await start()
    void jobs.work((_, job) =>
      job.step("card", decline(seen)).catch(async (cause) => {
        await job.step("alert", () => seen.push("alert"))
        throw new Error("unpaid", { cause })
      }), { errors: [CardError] })
    assert.include(await failure(jobs.run(1, { attempts: 3 })), "after 3 attempts")
    assert.deepStrictEqual(seen, ["card", "alert", "card", "card"])
  })

  it.each([new CardError(), new Declined()])(
    "after a wait needs no class, and causes no warning: %s",
    async (error) => {
      const { jobs, seen, warnings } = await startWithWarnings()
      void jobs.work((_, job) =>
        job.step("card", () => seen.push("card") && Promise.reject(error)).catch(async (thrown) => {
          await job.sleep("grace", "2 seconds")
          throw thrown
        })
      )
      await failure(jobs.run(1, { attempts: 1 }))
      assert.deepStrictEqual(seen, ["card"])
      assert.notInclude(warnings.join(), "stored error")
    }
  )

  it("costs parallel branches one attempt together, and lets no short timer end their steps", async () => {
    const { jobs, titan } = await start()
    void jobs.work((_, job) =>
      Promise.all(["a", "b", "c"].map((name) => {
        const step = job.step(name, () => job.attempt === 1 ? Promise.reject(new Error("busy")) : name)
        return Promise.race([step, titan.clock.sleep(800)]).catch(async (error) => {
          await job.step(`alert ${name}`, () => titan.clock.sleep(100))
          throw error
        })
      }))
    )
    assert.deepStrictEqual(await jobs.run(1, { attempts: 2 }), ["a", "b", "c"])
  })

  it("gives a loop of retries all its rounds in each attempt", async () => {
    const { jobs, seen } = await start()
    void jobs.work((_, job) => job.step("card", decline(seen)).catch(() => job.step("card", decline(seen))))
    await failure(jobs.run(1, { attempts: 3 }))
    assert.lengthOf(seen, 6)
  })

  it("does not let the history grow", async () => {
    const { advance, jobs, leftKeys } = await start()
    void jobs.work((_, job) => job.step("poll", () => Promise.reject(new RetryLater({ delay: "1 minute" }))))
    await jobs.add(1)
    await advance("10 minutes")
    assert.lengthOf((await leftKeys()).filter((key) => key.includes("/steps/")), 1)
  })
})

describe("an error that the work does not await at once", () => {
  it("reaches a later await, and causes a warning without one", async () => {
    const { jobs, seen, titan, warnings } = await startWithWarnings()
    void jobs.work(async (_, job) => {
      const late = job.step("late", decline(seen)).then(() => "paid")
      void job.step("forgotten", decline(seen))
      await job.step("slow", () => titan.clock.sleep(500))
      return late.catch(({ message }) => message)
    })
    assert.strictEqual(await jobs.run(1), "try 1")
    assert.lengthOf(warnings, 1)
    assert.match(warnings.join(), /forgotten.* has never awaited it/)
  })
})

describe("a step with attempts", () => {
  const retries = { attempts: 3, backoff: { first: "1 hour", longest: "1 day" } } as const

  it("pauses without a worker or an attempt of the job, and has new attempts after `retry`", async () => {
    const { advance, jobs, seen } = await start()
    void jobs.work((_, job) => job.step("card", decline(seen), retries))
    await jobs.add(1, { id: "a" })
    await advance("179 minutes")
    const { attempts, state, steps = [] } = await jobs.get("a") ?? {}
    assert.deepStrictEqual(
      [state, attempts, steps.map((one) => one.state)],
      ["delayed", 0, [
        "failed",
        "failed",
        "waiting"
      ]]
    )
    await advance("2 minutes")
    assert.include(await failure(jobs.result("a")), "in step \"card\" after 1 attempt: Error: try 3")
    await jobs.retry("a")
    await advance("1 day")
    assert.lengthOf(seen, 6)
  })

  it("never runs again once the work has compensated for it", async () => {
    const { advance, jobs, seen } = await start()
    void jobs.work((_, job) =>
      job.step("card", decline(seen), { attempts: 1 }).catch(async (error) => {
        await job.step("undo", () => seen.push("undo"))
        throw error
      })
    )
    await failure(jobs.run(1, { id: "a" }))
    await jobs.retryFailed()
    await advance("1 hour")
    assert.deepStrictEqual([seen, (await jobs.get("a"))?.state], [["card", "undo"], "failed"])
  })

  it("pauses for `RetryLater`, which the work does not see", async () => {
    const { advance, jobs, seen } = await start()
    const ship = () => seen.push("try") < 4 ? Promise.reject(new RetryLater({ delay: "1 hour" })) : "shipped"
    void jobs.work((_, job) => job.step("ship", ship, { attempts: 1 }).catch(() => "refunded"))
    await jobs.add(1, { id: "a" })
    await advance("150 minutes")
    assert.lengthOf(seen, 3)
    await advance("1 hour")
    assert.strictEqual(await jobs.result("a"), "shipped")
  })

  it("begins no inner step after it has failed", async () => {
    const { jobs, seen, titan } = await start()
    void jobs.work((_, job) =>
      job.step("outer", () =>
        Promise.all([
          job.step("a", () => seen.push("a") === 1 ? Promise.reject(new Error("busy")) : 1),
          job.step("b", () => titan.clock.sleep(100)).then(() =>
            job.step("c", () => titan.clock.sleep(seen.push("c") * 500))
          )
        ]), { attempts: 2, backoff: 0 })
    )
    await jobs.run(1, { attempts: 1 })
    assert.deepStrictEqual(seen, ["a", "a", "c"])
  })

  it("ends at an unrecoverable error, and refuses wrong options", async () => {
    const { jobs } = await start()
    void jobs.work((options, job) => job.step("a", () => Promise.reject(new Unrecoverable("no such card")), options))
    assert.include(await failure(jobs.run(retries)), "no such card")
    assert.include(await failure(jobs.run({ attempts: 0 })), "attempts must be a whole number from 1 to 1000")
    assert.include(await failure(jobs.run({ backoff: "soon" })), "backoff must be a duration")
  })
})

describe("retryStep", () => {
  it("lets a waiting job take the other branch, without a warning", async () => {
    const { advance, jobs, seen, warnings } = await startWithWarnings()
    const charge = () => seen.push("card") === 1 ? Promise.reject(new Error("busy")) : "paid"
    void jobs.work((_, job) => job.step("card", charge, { attempts: 1 }).catch(() => job.waitFor("invoice")))
    await jobs.add(1, { id: "a" })
    await advance("1 minute")
    await jobs.retryStep("a", "card")
    assert.strictEqual(await jobs.result("a"), "paid")
    assert.isEmpty(warnings)
  })

  it("refuses a step that can't run again, because it or the step around it has finished", async () => {
    const { advance, jobs, seen } = await start()
    void jobs.work(async (_, job) => {
      await job.step("card", decline(seen)).catch(() => job.step("card", () => "paid"))
      await job.step("outer", () => job.step("inner", decline(seen)).catch(() => "unpaid"))
      await job.waitFor("end")
    })
    await jobs.add(1, { id: "a" })
    await advance("1 minute")
    assert.include(await failure(jobs.retryStep("a", "card")), "has finished step \"card\"")
    assert.include(await failure(jobs.retryStep("a", "inner")), "has finished step \"outer\"")
  })
})
