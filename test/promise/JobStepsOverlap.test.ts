/**
 * Steps that overlap, contain each other or outlast their attempt, and jobs that run again.
 *
 * @module-tag long/features
 */
import { AsyncLocalStorage } from "node:async_hooks"
import { EventEmitter, once } from "node:events"
import { assert, describe, it, onTestFinished } from "vitest"
import { allowStepsInWork } from "../features/queue/client/steps/olderWork.ts"
import { failure, start } from "./jobCluster.ts"

describe("a race of steps", () => {
  it("keeps its winner in later runs, when the loser has ended too", async () => {
    const { advance, jobs, seen, titan } = await start()
    void titan.queue("parts").work(() => 1)
    void jobs.workflow(async (kind, job) => {
      const deadline = () => job.sleep("deadline", "10 seconds").then(() => "late")
      const rivals = {
        message: () => [job.waitFor("yes"), deadline()],
        step: () => [job.step("slow", () => titan.clock.sleep("20 seconds")), deadline()],
        children: () => [deadline(), job.waitForChildren("all", [{ queue: "parts", payload: 1 }]).then(() => "done")],
        chain: () => [deadline(), job.step("a", () => 1).then(() => job.step("b", () => "done"))]
      }
      const winner = await Promise.race(rivals[kind as keyof typeof rivals]())
      await job.step(`after ${winner}`, () => seen.push(`${kind} ${winner}`))
      await job.sleep("settle", "1 hour")
    }, { concurrency: 4 })
    await jobs.addMany(["message", "step", "children", "chain"].map((id) => ({ id, payload: id })))
    await advance("1 minute")
    await jobs.send("message", "yes", "in time")
    await advance("2 hours")
    assert.sameMembers(seen, ["message late", "step late", "children done", "chain done"])
    assert.deepInclude(await jobs.counts(), { delayed: 0, failed: 0 })
  })

  it("keeps a winner that has ended in the same moment as its loser, while other jobs store steps", async () => {
    const { advance, jobs } = await start()
    const winners = new Map<string, Set<string>>()
    const together = new EventEmitter()
    void jobs.workflow(async (_, job) => {
      const rivals = ["b", "a"].map((name) => job.step(name, () => once(together, "go").then(() => name)))
      winners.set(job.id, (winners.get(job.id) ?? new Set()).add(await Promise.race(rivals)))
      await job.sleep("settle", "1 minute")
    }, { concurrency: 4 })
    await jobs.addMany([1, 2, 3, 4].map((payload) => ({ payload })))
    await advance("1 second")
    together.emit("go")
    await advance("2 minutes")
    assert.deepStrictEqual([...winners.values()].map(({ size }) => size), [1, 1, 1, 1])
  })

  it("lets later children wake their job, although those that have lost never end", async () => {
    const { advance, jobs, seen, titan } = await start()
    void titan.queue("fallback").work(() => titan.clock.sleep("1 minute").then(() => "second"))
    void jobs.workflow(async (_, job) => {
      await Promise.race([job.waitForChildren("first", [{ queue: "idle", payload: 1 }]), job.sleep("limit", "1 hour")])
      seen.push(...await job.waitForChildren("second", [{ queue: "fallback", payload: 1 }]))
    })
    await jobs.add(1)
    await advance("2 hours")
    assert.deepStrictEqual(seen, ["second"])
  })

  it("goes on, with a warning, after slow work outside of steps has let its loser take the job away", async () => {
    const lines: Array<unknown> = []
    const { advance, jobs, seen, titan } = await start({ log: (line) => void lines.push(line) })
    const slow = () => titan.clock.sleep("5 seconds")
    void jobs.workflow(async (kind, job) => {
      await Promise.race([job.waitFor("never"), kind === "rival" ? slow() : job.step("quick", () => 1).then(slow)])
      if (kind !== "rival") await slow()
      if (kind === "returns") return
      for (const name of ["a", "b", "c"]) await slow().then(() => job.step(name, () => seen.push(`${kind} ${name}`)))
      await job.sleep("settle", "1 hour")
    }, { concurrency: 3 })
    await jobs.addMany(["rival", "returns", "steps"].map((id) => ({ id, payload: id, attempts: 1 })))
    await advance("10 minutes")
    assert.deepInclude(await jobs.counts(), { completed: 1, delayed: 2 })
    assert.sameMembers(seen, ["rival a", "rival b", "rival c", "steps a", "steps b", "steps c"])
    assert.sameMembers((await jobs.get("rival"))?.steps?.map(({ name }) => name) ?? [], [
      "never",
      "a",
      "b",
      "c",
      "settle"
    ])
    assert.include(JSON.stringify(lines), "gone on after it left to wait")
    await advance("1 hour")
    assert.deepInclude(await jobs.counts(), { completed: 3 })
  })
})

describe("slow work beside a wait", () => {
  it("lets its job leave before the time limit, unless it needs longer itself", async () => {
    const { advance, jobs, titan } = await start()
    void jobs.workflow(async (ms, job) => {
      await Promise.race([job.waitFor("never"), titan.clock.sleep(ms)])
      await job.sleep("settle", "1 hour")
    }, { concurrency: 2, timeLimit: "20 seconds", attempts: 1 })
    await jobs.addMany([{ id: "fits", payload: 12_000 }, { id: "slow", payload: 21_000 }])
    await advance("2 minutes")
    assert.deepInclude(await jobs.get("fits"), { state: "delayed", error: undefined })
    assert.include((await jobs.get("slow"))?.error, "JobTimedOut")
  })

  it("wakes neither a job that a later run has taken further, nor a later job with its id", async () => {
    const { advance, jobs, seen, titan } = await start()
    void jobs.workflow(async (isFirst, job) => {
      seen.push(job.id)
      await Promise.race([job.waitFor("yes"), ...isFirst ? [titan.clock.sleep("20 seconds")] : []])
      await job.sleep("settle", "1 hour")
    })
    await jobs.addMany(["further", "later"].map((id) => ({ id, payload: true })))
    await advance("5 seconds")
    await jobs.send("further", "yes", 1)
    await jobs.remove("later")
    await jobs.add(false, { id: "later" })
    await advance("1 minute")
    assert.deepStrictEqual(seen, ["further", "later", "further", "later"])
  })
})

describe("a step beside others", () => {
  it("is stored although another one fails the attempt, and never runs beside itself", async () => {
    onTestFinished(allowStepsInWork())
    const { advance, jobs, seen, titan } = await start()
    void jobs.work((ms, job) =>
      Promise.all([
        job.step("slow", () => {
          seen.push(ms)
          return titan.clock.sleep(job.attempt === 1 ? ms : 0)
        }),
        job.step("flaky", () => job.attempt === 1 ? Promise.reject(new Error("no connection")) : 1)
      ]), { concurrency: 2 })
    await jobs.addMany([{ payload: 5000 }, { payload: 100_000 }])
    await advance("90 seconds")
    assert.deepInclude(await jobs.counts(), { running: 1 })
    await advance("20 seconds")
    assert.deepInclude(await jobs.counts(), { running: 0, delayed: 0, failed: 0 })
    assert.deepStrictEqual(seen, [5000, 100_000])
  })

  it("causes no unhandled rejection if its attempt ends before the work awaits it", async () => {
    const { advance, jobs, seen, titan } = await start()
    void jobs.workflow(async (isStuck, job) => {
      void job.step("forgotten", () => titan.clock.sleep("5 seconds").then(() => seen.push(isStuck)))
      void job.sleep("forgotten too", "1 hour")
      const answer = job.waitFor("answer")
      if (isStuck) await job.step("stuck", () => titan.clock.sleep("1 minute")).then(() => answer)
    })
    await jobs.addMany([{ payload: false }, { payload: true, timeLimit: "2 seconds", attempts: 1 }])
    await advance("2 minutes")
    assert.deepStrictEqual(seen, [false, true])
  })
})

describe("the work of a step", () => {
  it("has the asynchronous context of its caller", async () => {
    const { advance, jobs, seen } = await start()
    const request = new AsyncLocalStorage<number>()
    void jobs.workflow((n, job) => request.run(n, () => job.step("a", () => seen.push([n, request.getStore()]))), {
      concurrency: 2
    })
    await jobs.addMany([{ payload: 1 }, { payload: 2 }])
    await advance("1 second")
    assert.sameDeepMembers(seen, [[1, 1], [2, 2]])
  })

  it("can have steps, but can't wait", async () => {
    const { jobs } = await start()
    void jobs.workflow((waits, job) =>
      job.step<unknown>("outer", () => waits ? job.sleep("nap", "3 days") : job.step("in", () => 7))
    )
    assert.strictEqual(await jobs.run(false), 7)
    assert.match(await failure(jobs.run(true)), /after 1 attempt: .*can't wait inside a step; move "nap"/)
  })
})

describe("a step with wrong arguments", () => {
  it("says what it takes", async () => {
    const { jobs } = await start()
    void jobs.workflow(([method, ...given], job) => Reflect.apply(Reflect.get(job, method), job, given))
    assert.include(await failure(jobs.run(["sleep", "3 days"])), "sleep takes a name and a time")
    assert.include(await failure(jobs.run(["waitFor", "a", "1 hour"])), "must be an object")
    assert.include(await failure(jobs.run(["transaction", "a", "shop"])), "write job.transaction(")
  })
})

describe("a job that runs again", () => {
  it("keeps its steps after `retry` if it has failed, and begins anew if it has completed", async () => {
    onTestFinished(allowStepsInWork())
    const { jobs, seen, titan } = await start()
    void titan.queue("parts").work(() => seen.push("child"))
    let isBroken = true
    void jobs.work(async (_, job) => {
      await job.step("charge", () => seen.push("charge"))
      await job.waitForChildren("all", [{ queue: "parts", payload: 1 }])
      if (isBroken) throw new Error("broken")
    })
    assert.match(await failure(jobs.run(1, { id: "a", attempts: 1 })), /broken/)
    isBroken = false
    for (const expected of [["charge", "child"], ["charge", "child", "charge", "child"]]) {
      await jobs.retry("a")
      await jobs.result("a")
      assert.deepStrictEqual(seen, expected)
    }
  })

  it("runs only the new steps of a deployment that adds, removes and reorders them", async () => {
    onTestFinished(allowStepsInWork())
    const { advance, jobs, seen } = await start()
    let names = ["a", "b", "c"]
    void jobs.work(async (_, job) => {
      for (const name of names) await job.step(name, () => seen.push(name))
      await job.sleep("settle", names.includes("new") ? "300 days" : "1 hour")
    })
    await jobs.add(1, { id: "a" })
    await advance("1 minute")
    names = ["c", "new", "a"]
    await advance("1 hour")
    assert.deepStrictEqual([seen, (await jobs.get("a"))?.state], [["a", "b", "c", "new"], "completed"])
  })
})
