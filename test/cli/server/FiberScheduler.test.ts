import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { inFewTurns, makeSchedule } from "../../../src/cli/server/FiberScheduler.ts"

/** Returns when the event loop has turned. */
const turned = () => new Promise<void>((resolve) => setImmediate(resolve))

describe("a server with few turns of the event loop", () => {
  it("runs tasks in order, and those that they schedule in the same turn", async () => {
    const schedule = makeSchedule()
    const ran: Array<string> = []
    schedule(() => {
      ran.push("a")
      schedule(() => ran.push("c"))
    })
    schedule(() => ran.push("b"))
    const cancel = schedule(() => ran.push("cancelled"))
    cancel()
    assert.deepStrictEqual(ran, [])
    await turned()
    assert.deepStrictEqual(ran, ["a", "b", "c"])
  })

  it("lets timers and connections have their turn, however many tasks follow", async () => {
    const schedule = makeSchedule()
    let count = 0
    const again = (): void => {
      count++
      if (count < 1000) schedule(again)
    }
    schedule(again)
    await turned()
    assert.isBelow(count, 20)
    for (let turns = 0; turns < 500; turns++) await turned()
    assert.strictEqual(count, 1000)
  })

  it("ends a turn after long work", async () => {
    let nowMs = 0
    const schedule = makeSchedule(() => nowMs)
    let slices = 0
    const work = (): void => {
      slices++
      nowMs += 5
      if (slices < 10) schedule(work)
    }
    schedule(work)
    await turned()
    assert.strictEqual(slices, 1)
  })

  it("runs the other tasks although one throws", async () => {
    const schedule = makeSchedule()
    let hasRun = false
    const caught = new Promise((resolve) => {
      const listeners = process.listeners("uncaughtException")
      process.removeAllListeners("uncaughtException")
      process.once("uncaughtException", (error) => {
        for (const listener of listeners) process.on("uncaughtException", listener)
        resolve(error)
      })
    })
    const error = new Error("broken")
    schedule(() => {
      throw error
    })
    schedule(() => void (hasRun = true))
    assert.strictEqual(await caught, error)
    await turned()
    await turned()
    assert.isTrue(hasRun)
  })

  it("runs effects whose fibers wait for each other", async () => {
    const counted = Effect.forEach([1, 2, 3], (n) => Effect.as(Effect.yieldNow, n), { concurrency: "unbounded" })
    assert.deepStrictEqual(await Effect.runPromise(inFewTurns(counted)), [1, 2, 3])
  })
})
