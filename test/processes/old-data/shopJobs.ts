/** The jobs and flows of `shop.ts`. A result says which version has run its job. */
import assert from "node:assert/strict"
import { setTimeout as sleep } from "node:timers/promises"
import type { TitanClient } from "../../../src/promise.ts"
import type { Version } from "../releases.ts"

/** The state of each job at the upgrade, by its id. `turn` waits for the running job's group. */
const states = {
  completed: "completed",
  failed: "failed",
  running: "running",
  turn: "waiting",
  waiting: "waiting",
  urgent: "waiting",
  delayed: "delayed"
}

const ids = Object.keys(states)

export const never: Promise<never> = new Promise(() => {})

/** The options of a worker whose jobs stay `running` after its process is killed. */
export const lasting = { ttl: "1 hour" } as const

export const until = async (isDone: () => Promise<boolean>): Promise<void> => {
  for (let attempts = 0; !await isDone(); attempts++) {
    assert.ok(attempts < 1000, `still false: ${isDone}`)
    await sleep(20)
  }
}

const storeJobs = async (titan: TitanClient, batch: string): Promise<void> => {
  const queue = titan.queue<string, string>(batch)
  void queue.work(async (id) => {
    if (id === "failed") throw new Error("it fails")
    return id === "running" ? never : `old ${id}`
  }, lasting)
  const add = (id: string, options = {}) => queue.add(id, { id, attempts: 1, keep: "1 hour", ...options })
  for (const id of ["completed", "failed", "running"]) await add(id, { group: "g" })
  await until(async () => (await queue.get("running"))?.state === "running")
  await add("turn", { group: "g" })
  await add("waiting")
  await add("urgent", { priority: 1 })
  await add("delayed", { delay: "1 hour" })
}

/** Leaves a parent whose first child has completed, and whose second child waits. */
const storeFlow = async (titan: TitanClient, batch: string): Promise<void> => {
  const children = ["early", "late"].map((id) => ({ id, payload: id, queue: `${batch}-${id}` }))
  await titan.queue<string>(`${batch}-parents`).add("root", { id: "root", keep: "1 hour", children })
  const early = titan.queue<string, string>(`${batch}-early`)
  void early.work((id) => `old ${id}`, lasting)
  await until(async () => (await early.get("early"))?.state === "completed")
}

export const store = async (
  titan: TitanClient,
  batch: string,
  release: Version,
  endpoints: ReadonlyArray<string>
): Promise<void> => {
  if (release.level === 1) await (await import("./persistedQueue.ts")).offer(batch, release, endpoints)
  if (release.level >= 2) await storeJobs(titan, batch)
  if (release.level >= 3) await storeFlow(titan, batch)
}

export const checkStates = async (titan: TitanClient, batch: string, { level }: Version): Promise<void> => {
  if (level < 2) return
  const queue = titan.queue(batch)
  const found = await Promise.all(ids.map(async (id) => [id, (await queue.get(id))?.state]))
  assert.deepEqual(Object.fromEntries(found), states)
  assert.match((await queue.get("failed"))?.error ?? "", /it fails/)
}

const finishJobs = async (titan: TitanClient, batch: string, level: number): Promise<void> => {
  const queue = titan.queue<string, string>(batch)
  await until(async () => (await queue.get("running"))?.state !== "running")
  // The lost worker has used the only attempt of the running job.
  for (const id of ["delayed", "failed", "running"]) await queue.retry(id)
  const ran: Array<string> = []
  void queue.work((id) => {
    ran.push(id)
    return `new ${id}`
  })
  // At level 2, a lease keeps a completed job, and the caller has revoked all leases.
  const kept = ids.filter((id) => level > 2 || id !== "completed")
  const results = await Promise.all(kept.map((id) => queue.result(id)))
  assert.deepEqual(results, kept.map((id) => `${id === "completed" ? "old" : "new"} ${id}`))
  assert.equal(ran[0], "urgent")
  assert.equal(ran.length, ids.length - 1)
}

const finishFlow = async (titan: TitanClient, batch: string): Promise<void> => {
  const parents = titan.queue<string, unknown>(`${batch}-parents`)
  void parents.work((_, { children }) => children)
  void titan.queue<string, string>(`${batch}-late`).work((id) => `new ${id}`)
  assert.deepEqual(await parents.result("root"), ["old early", "new late"])
}

export const finish = async (titan: TitanClient, batch: string, { level }: Version): Promise<void> => {
  if (level === 1) assert.equal(await new Promise((resolve) => void titan.queue(batch).work(resolve)), "offered")
  if (level >= 2) await finishJobs(titan, batch, level)
  if (level >= 3) await finishFlow(titan, batch)
}
