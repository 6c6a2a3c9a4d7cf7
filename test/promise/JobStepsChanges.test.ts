/**
 * Deployments that change the code of a job while it waits.
 *
 * @module-tag long/features
 */
import { assert, beforeAll, describe, it } from "vitest"
import type { WorkflowJob } from "../../src/promise.ts"
import { allowStepsInWork } from "../features/queue/client/steps/olderWork.ts"
import { start } from "./jobCluster.ts"

type Handler = (job: WorkflowJob, step: (name: string) => Promise<unknown>) => unknown

/** Adds the job "a". `deploy` replaces the worker, and lets it run for ten seconds. */
const startJob = async (options?: Parameters<typeof start>[0]) => {
  const cluster = await start(options)
  const { advance, jobs, seen } = cluster
  let worker = new AbortController()
  const deploy = async (handler: Handler, method: "work" | "workflow" = "workflow") => {
    worker.abort()
    await advance("5 seconds")
    worker = new AbortController()
    const perform = (_: unknown, job: WorkflowJob) => handler(job, (name) => job.step(name, () => seen.push(name)))
    void jobs[method](perform, { signal: worker.signal })
    if ((await jobs.get("a"))?.state === "delayed") await jobs.retry("a")
    await advance("10 seconds")
  }
  const finish = async (id = "a") => {
    await jobs.send(id, "go", 1)
    await advance("5 seconds")
    assert.strictEqual((await jobs.get(id))?.state, "completed")
  }
  const stuck = async () => {
    // A stuck job is offered again and again.
    if ((await jobs.get("a"))?.state === "running") await advance("2 seconds")
    return (await jobs.get("a"))?.stuck
  }
  await jobs.add(1, { id: "a", attempts: 1 })
  return { ...cluster, deploy, finish, stuck }
}

const inTurn = (...names: ReadonlyArray<string>): Handler => async (job, step) => {
  for (const name of names) await (name === "go" ? job.waitFor(name) : step(name))
}

const end = "the end of the handler"

beforeAll(allowStepsInWork)

describe("a workflow that leaves its history", () => {
  it.each<[string, Handler, string, string]>([
    ["adds a step", inTurn("a", "new", "b", "go"), `step "b"`, `step "new"`],
    ["removes a step", inTurn("a", "go"), `step "b"`, `waitFor "go"`],
    ["reorders steps", inTurn("b", "a", "go"), `step "a"`, `step "b"`],
    ["removes a wait", inTurn("a", "b", "c"), `waitFor "go"`, `step "c"`],
    ["returns early", inTurn("a"), `step "b"`, end],
    ["returns without awaiting a new step", (_, step) => void step("new"), `step "a"`, `step "new"`],
    ["throws before its first call", () => Promise.reject(new Error("bug")), `step "a"`, end]
  ])("waits for other code if it %s", async (_, changed, expected, actual) => {
    const { deploy, finish, seen, stuck } = await startJob()
    await deploy(inTurn("a", "b", "go"))
    await deploy(changed)
    assert.deepStrictEqual([await stuck(), seen], [{ expected, actual }, ["a", "b"]])
    await deploy(inTurn("a", "b", "go", "later"))
    await finish()
    assert.deepStrictEqual(seen, ["a", "b", "later"])
  })

  it("knows a step that has begun, and never ended", async () => {
    const { deploy, seen, stuck } = await startJob()
    await deploy((job) => job.step("ship", () => new Promise(() => {})))
    await deploy(inTurn("cancel"))
    assert.deepStrictEqual([await stuck(), seen], [{ expected: `step "ship"`, actual: `step "cancel"` }, []])
  })
})

describe("a step that is added to the winner of a race", () => {
  const order = (added: ReadonlyArray<string>, deadline: number, beside?: number): Handler => async (job, step) => {
    const pay = async () => {
      for (const name of ["pay", ...added]) await step(name)
      return "ship"
    }
    const race = Promise.race([pay(), job.sleep("deadline", deadline)])
    const [next] = await Promise.all([race, beside && job.sleep("beside", beside)])
    await step(next ?? "cancel")
    await job.waitFor("go")
  }

  it.each([2000, 12_000])("runs first in work, with a deadline of %i ms", async (deadline) => {
    const { deploy, finish, seen } = await startJob()
    await deploy(order([], deadline), "work")
    await deploy(order(["count", "mail"], deadline), "work")
    await deploy(order(["count", "mail"], deadline))
    await finish()
    assert.deepStrictEqual(seen, ["pay", "ship", "count", "mail"])
  })

  it.each([undefined, 4000, 60_000])("stops a workflow before the loser wins, beside %s ms", async (beside) => {
    const { deploy, seen, stuck } = await startJob()
    await deploy(order([], 2000, beside))
    const before = [...seen]
    await deploy(order(["count"], 2000, beside))
    assert.deepStrictEqual([(await stuck())?.actual, seen], [`step "count"`, before])
  })
})

describe("job.patched", () => {
  it.each(["work", "workflow"] as const)("keeps one answer for each job in %s", async (method) => {
    const { advance, deploy, finish, jobs, seen } = await startJob()
    await deploy(inTurn("old", "go"), method)
    await deploy(async (job, step) => {
      await step(await job.patched("first") ? "new" : "old")
      await job.waitFor("go")
      return [await job.patched("first"), await job.patched("second")]
    }, method)
    await jobs.add(1, { id: "b" })
    await advance("5 seconds")
    await finish("a")
    await finish("b")
    assert.deepStrictEqual([await jobs.result("a"), await jobs.result("b")], [[false, true], [true, true]])
    assert.deepStrictEqual(seen, ["old", "new"])
  })

  it("warns when it reads false from the history, but not of a stored answer", async () => {
    const lines: Array<string> = []
    const { deploy, finish } = await startJob({ log: (line) => lines.push(JSON.stringify(line)) })
    const changed: Handler = (job) => job.patched("first").then(() => job.waitFor("go"))
    for (const handler of [inTurn("go"), changed, changed]) await deploy(handler)
    await finish()
    assert.lengthOf(lines.filter((line) => line.includes("false from job.patched")), 1)
  })

  it("stores its answer in the form that later versions must read", async () => {
    const { deploy, titan } = await startJob()
    await deploy((job) => job.patched("first").then(() => job.waitFor("go")))
    const { items } = await titan.range("_titan/")
    const note = items.find(({ key }) => key.includes("/note/"))
    assert.include(new TextDecoder().decode(note?.value), `"patches":[["first",true]]`)
  })

  it.each([["go", "ship"], ["go"]])("stops old code at a job that has taken it: %s %s", async (...old) => {
    const { deploy, jobs, seen, stuck } = await startJob()
    const changed: Handler = async (job, step) =>
      inTurn("go", await job.patched("later") ? "capture" : "ship")(job, step)
    await deploy(changed)
    await deploy(inTurn(...old))
    await jobs.send("a", "go", 1)
    assert.strictEqual((await stuck())?.expected, `patched "later"`)
    await deploy(changed)
    assert.deepStrictEqual(seen, ["capture"])
  })
})

describe("a job of work", () => {
  it("moves to workflow with its lone sleeps and transactions, and its caught errors", async () => {
    const databases = { shop: { migrations: { "1_t": "create table t (n)" } } }
    const { deploy, finish, seen, stuck, titan } = await startJob({ databases })
    const handler = (last: string): Handler => async (job, step) => {
      const book = (name: string) => job.transaction(name, titan.database("shop"), () => void seen.push(name))
      await job.sleep("pause", 1000)
      await job.step("outer", () => book("inner"))
      await job.step("card", () => Promise.reject(new Error("declined"))).catch(() => step("invoice"))
      if (last !== "") await book(last)
      await job.waitFor("go")
    }
    await deploy(handler("book"), "work")
    await deploy(handler(""))
    assert.strictEqual((await stuck())?.expected, `transaction "book"`)
    await deploy(handler("book"))
    await finish()
    assert.deepStrictEqual(seen, ["inner", "invoice", "book"])
  })
})

describe("job.patched after a retry by an operator", () => {
  /** The step "a" fails once. All others end after that. */
  const retried = async (handler: Handler) => {
    const cluster = await startJob()
    let release: (() => void) | undefined
    const released = new Promise<void>((resolve) => release = resolve)
    let attempts = 0
    const work = async (name: string) => {
      if (name === "a" && attempts++ === 0) throw new Error("declined")
      await released
      cluster.seen.push(name)
    }
    await cluster.deploy((job) => handler(job, (name) => job.step(name, () => work(name), { attempts: 1 })))
    release?.()
    await cluster.advance("5 seconds")
    await cluster.jobs.retry("a")
    await cluster.advance("10 seconds")
    return cluster
  }

  it("is true behind steps that have ended after the handler", async () => {
    const { seen } = await retried((job, step) =>
      Promise.all(["a", "b", "c"].map(async (name) => {
        await step(name)
        if (await job.patched("check")) await step(`check ${name}`)
      }))
    )
    assert.sameMembers(seen, ["a", "b", "c", "check a", "check b", "check c"])
  })

  it("is required again only once the new path has asked", async () => {
    const { deploy, seen, stuck } = await retried(async (job, step) => {
      await Promise.all([step("a"), step("b")]).finally(() => job.patched("check"))
      await job.waitFor("go")
    })
    assert.deepStrictEqual([await stuck(), seen], [undefined, ["b", "a"]])
    await deploy((job, step) => Promise.all([step("a"), step("b")]).then(() => job.waitFor("go")))
    assert.strictEqual((await stuck())?.expected, `patched "check"`)
  })
})
