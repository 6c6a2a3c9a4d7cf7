/** The jobs of `shop.ts` that wait in their steps. A step's result says which version ran it. */
import assert from "node:assert/strict"
import type { TitanClient, WorkflowJob } from "../../../src/promise.ts"
import type { Version } from "../releases.ts"
import { lasting, never, until } from "./shopJobs.ts"

interface Run {
  readonly titan: TitanClient
  readonly job: WorkflowJob
  readonly batch: string
  readonly side: "old" | "new"
  readonly step: (name: string) => Promise<string>
  /** Waits for the message that this version sends. */
  readonly go: () => Promise<unknown>
}

interface Case {
  readonly work: (run: Run) => Promise<unknown>
  readonly result: unknown
}

/** The ids of the jobs that hang in a step, in this process. */
const hanging = new Set<string>()

const cases: Record<string, Case> = {
  "after a sleep": {
    work: async ({ go, job, step }) => [await step("a"), await job.sleep("nap", 1).then(go), await step("b")],
    result: ["old a", "message", "new b"]
  },
  "after a timeout": {
    work: async ({ go, job, step }) => [
      await job.waitFor("never", { timeout: 1 }) ?? null,
      await step("a"),
      await go()
    ],
    result: [null, "old a", "message"]
  },
  "in a race with a sleep": {
    work: async ({ go, job, step }) => [await step("a"), await Promise.race([job.sleep("limit", "1 hour"), go()])],
    result: ["old a", "message"]
  },
  "after nested steps": {
    work: async ({ go, job, step }) => [
      await job.step("outer", async () => [await step("a"), await step("b")]),
      await go()
    ],
    result: [["old a", "old b"], "message"]
  },
  "with an unfinished child": {
    work: async ({ batch, job, step }) => [
      await step("a"),
      await job.waitForChildren("parts", [{ payload: "child", queue: `${batch}-parts` }])
    ],
    result: ["old a", ["child"]]
  },
  "after a transaction": {
    work: async ({ batch, go, job, titan }) => {
      const shop = titan.database("shop")
      await job.transaction("book", shop, async (tx) => void await tx.run(`insert into ${batch}_bookings values (1)`))
      return [await go(), await shop.all(`select n from ${batch}_bookings`)]
    },
    result: ["message", [{ n: 1 }]]
  },
  "inside a step": {
    work: async ({ batch, job, side, step, titan }) => {
      const before = await step("a")
      const hasSameKey = await job.step("b", async ({ key }) => {
        if (side === "new") return (await titan.get(`keys/${batch}`))?.text() === key
        await titan.put(`keys/${batch}`, key)
        hanging.add(batch)
        return never
      })
      return [before, hasSameKey]
    },
    result: ["old a", true]
  }
}

const queueOf = (titan: TitanClient, batch: string) => titan.queue<string, unknown>(`${batch}-steps`)

/** Below level 6, jobs have begun their steps in `work`, so `work` must finish them. */
const startWorker = (
  titan: TitanClient,
  batch: string,
  { level }: Version,
  side: Run["side"],
  reached: Set<string>
) => {
  const handle = (id: string, job: WorkflowJob) => {
    const step = (name: string) => job.step(name, () => `${side} ${name}`)
    const go = () => reached.add(id) && job.waitFor("go")
    return (cases[id] ?? assert.fail(id)).work({ titan, job, batch, side, step, go })
  }
  const options = { ...lasting, concurrency: Object.keys(cases).length }
  const queue = queueOf(titan, batch)
  void (level >= 6 ? queue.workflow(handle, options) : queue.work(handle, options))
}

export const store = async (titan: TitanClient, batch: string, release: Version): Promise<void> => {
  if (release.level < 4) return
  await titan.database("shop").migrate(`create table ${batch}_bookings (n)`)
  const queue = queueOf(titan, batch)
  const reached = new Set(["with an unfinished child"])
  startWorker(titan, batch, release, "old", reached)
  for (const id of Object.keys(cases)) await queue.add(id, { id, attempts: 2, backoff: 0, keep: "1 hour" })
  const isSuspended = async (id: string) =>
    reached.has(id) && !["running", "waiting"].includes((await queue.get(id))?.state ?? "waiting")
  for (const id of Object.keys(cases)) {
    await until(async () => id === "inside a step" ? hanging.has(batch) : isSuspended(id))
  }
}

export const finish = async (titan: TitanClient, batch: string, release: Version): Promise<void> => {
  if (release.level < 4) return
  const queue = queueOf(titan, batch)
  for (const id of Object.keys(cases)) await queue.send(id, "go", "message")
  startWorker(titan, batch, release, "new", new Set())
  void titan.queue<string, string>(`${batch}-parts`).work((payload) => payload)
  for (const [id, { result }] of Object.entries(cases)) assert.deepEqual([id, await queue.result(id)], [id, result])
}
