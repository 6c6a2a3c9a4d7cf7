/**
 * Programs of the latest release and of this version share job queues while the servers are
 * upgraded.
 *
 * @module-tag long/upgrades
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { once } from "node:events"
import { join } from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { type TitanClient, Txn } from "../../src/promise.ts"
import * as Titan from "../cli/titan.ts"
import { describeWith } from "../tools/describeWith.ts"
import { connectAs } from "./mixedClients.ts"
import { build, current, latest, type Version } from "./releases.ts"
import * as VersionedCluster from "./VersionedCluster.ts"

/** Far above the time of a restart, so that a busy machine ends no request and no lease. */
const patienceMs = 60_000

const connect = (version: Version, endpoints: ReadonlyArray<string>): Promise<TitanClient> =>
  connectAs(version, { endpoints, deadlineMs: patienceMs })

const until = async (what: string, isTrue: () => boolean | Promise<boolean>): Promise<void> => {
  for (let waitedMs = 0; !await isTrue(); waitedMs += 10) {
    assert.isBelow(waitedMs, 2 * patienceMs, `milliseconds until ${what}`)
    await sleep(10)
  }
}

const opened = <A extends { readonly close: () => Promise<unknown> }>(open: () => Promise<A>) =>
  Effect.acquireRelease(Effect.promise(open), (client) => Effect.promise(() => client.close()))

/** All clients add jobs to one queue without a break, and work on it. */
const share = (clients: ReadonlyArray<TitanClient>) => {
  const added: Array<string> = []
  const ran: Array<string> = []
  const stopping = new AbortController()
  let arrived = 0
  const add = async (client: TitanClient, job: string) => {
    await client.queue("shared").add(job)
    added.push(job)
  }
  const adding = Promise.all(clients.map(async (client, number) => {
    void client.queue<string>("shared").work(async (job) => {
      ran.push(job)
      if (!job.startsWith("meet")) return
      const all = Math.ceil(++arrived / clients.length) * clients.length
      await until("all workers meet", () => arrived >= all)
    }, { ttl: patienceMs })
    for (let i = 0; !stopping.signal.aborted; i++) await add(client, `${number}-${i}`).then(() => sleep(50))
  }))
  return {
    /** Adds jobs that end only when each worker has one. */
    meet: async () => {
      const all = arrived + clients.length
      await Promise.all(clients.map((client, number) => add(client, `meet-${all}-${number}`)))
      await until("each worker has a job", () => arrived === all)
    },
    close: () => {
      stopping.abort()
      return adding
    },
    verify: async () => {
      await until("all jobs have run", () => ran.length >= added.length)
      assert.sameMembers(ran, added)
    }
  }
}

/**
 * Returns a check that this version wakes a released worker, which is the only one of its queue.
 */
const wakes = (worker: TitanClient, titan: TitanClient) => {
  const name = "only-released"
  const queue = titan.queue<string>(name)
  const ran: Array<string> = []
  void worker.queue<string>(name).work((job) => void ran.push(job), { ttl: patienceMs })
  const isIdle = async () => (await titan.list(`_titan/queues/${name}/jobs/`)).items.length === 0
  const ways: Record<string, (job: string) => Promise<unknown>> = {
    added: (job) => queue.add(job),
    delayed: (job) => queue.add(job, { delay: 50 }),
    transaction: async (job) => titan.txn(Txn.all(await queue.adding(job))),
    retried: async (job) => queue.retry((await queue.add(job, { delay: "1 hour" })).id),
    resumed: (job) => queue.pause().then(() => queue.add(job)).then(() => queue.resume()),
    group: (job) => queue.add(job, { group: "g" })
  }
  return async () => {
    for (const [way, add] of Object.entries(ways)) {
      await until(`${name} is idle`, isIdle)
      await add(way)
      await until(`${name} runs the job "${way}"`, () => ran.length > 0)
      assert.deepStrictEqual(ran.splice(0), [way])
    }
  }
}

/** Stores jobs of each state with a release. Returns a check that this version takes them over. */
const storeJobs = async (old: TitanClient, titan: TitanClient) => {
  const before = old.queue<string, string>("stored")
  const after = titan.queue<string, string>("stored")
  const upgrade = new EventTarget()
  const ran: Array<string> = []
  void before.work(async (job) => {
    ran.push(job)
    if (job === "failed") throw new Error("it fails")
    if (job === "running") await once(upgrade, "done")
    return `old ${job}`
  }, { ttl: patienceMs })
  const add = (id: string, options = {}) => before.add(id, { id, attempts: 1, ...options })
  for (const id of ["completed", "failed", "running"]) await add(id, { group: "g" })
  await until("a job runs", () => ran.includes("running"))
  await add("turn", { group: "g" })
  await add("waiting")
  await add("urgent", { priority: 1 })
  await add("delayed", { delay: "1 hour" })
  const ids = ["completed", "failed", "running", "turn", "waiting", "urgent", "delayed"]
  const views = (queue: typeof before) =>
    Promise.all(ids.map(async (id) => {
      const { attempts, error, group, payload, priority, result, state } = await queue.get(id) ?? assert.fail(id)
      return { attempts, error, group, payload, priority, result, state }
    }))
  const stored = await views(before)
  assert.deepStrictEqual(stored.map(({ state }) => state), [
    ...ids.slice(0, 3),
    "waiting",
    "waiting",
    "waiting",
    "delayed"
  ])
  return async () => {
    assert.deepStrictEqual(await views(after), stored)
    assert.deepStrictEqual(await views(before), stored)
    const closing = old.close({ finishWithin: patienceMs })
    upgrade.dispatchEvent(new Event("done"))
    await closing
    for (const id of ["delayed", "failed"]) await after.retry(id)
    void after.work((job) => {
      ran.push(job)
      return `new ${job}`
    })
    const results = await Promise.all(ids.map((id) => after.result(id)))
    assert.deepStrictEqual(results, ids.map((id) => `${id === "completed" || id === "running" ? "old" : "new"} ${id}`))
    assert.deepStrictEqual(ran.slice(3, 5), ["urgent", "waiting"])
    assert.lengthOf(ran, ids.length + 1)
  }
}

describeWith(["the git history"], "job queues in a rolling upgrade", () => {
  it.live(
    `from ${latest.name} keep their jobs, run each once, and wake the workers of both versions`,
    () =>
      Effect.gen(function*() {
        yield* build(latest)
        const cluster = yield* VersionedCluster.make([latest, latest, latest])
        const { urls } = cluster
        yield* VersionedCluster.reachLevel(urls, latest.level)
        const clients = yield* Effect.forEach([latest, current], (one) => opened(() => connect(one, urls)))
        const old = yield* opened(() => connect(latest, urls))
        const titan = yield* opened(() => connect(current, urls))
        const checkStored = yield* Effect.promise(() => storeJobs(old, titan))
        const shared = yield* opened(async () => share(clients))
        const checkWaking = wakes(clients[0] ?? assert.fail(), titan)
        const check = Effect.promise(() => Promise.all([shared.meet(), checkWaking()]))

        yield* check
        yield* cluster.restart(0, current)
        yield* cluster.lead(0)
        yield* check
        yield* cluster.restart(1, current, "SIGKILL")
        yield* cluster.lead(2)
        yield* check
        yield* cluster.restart(2, current)
        yield* VersionedCluster.reachLevel(urls, current.level)
        yield* check
        yield* cluster.restart(yield* cluster.leader, current, "SIGKILL")
        yield* check

        yield* Effect.promise(() => shared.close().then(shared.verify).then(checkStored))
        yield* Effect.promise(() => Promise.all([...clients, old, titan].map((client) => client.close())))
        yield* cluster.assertSameState
      }).pipe(Effect.scoped),
    300_000
  )

  it.live(`from ${latest.name} lose no job in programs that are the servers`, () =>
    Effect.gen(function*() {
      yield* build(latest)
      const root = yield* Titan.directory
      const port = yield* Titan.freePorts(3)
      const urls = [0, 1, 2].map((i) => `http://127.0.0.1:${port + i}`)
      const peers = Object.fromEntries(urls.map((url, i) => [`n${i}`, url]))
      const program = join(import.meta.dirname, "embeddedQueueProgram.ts")
      const start = (i: number, version: Version) => {
        const options = JSON.stringify({ id: `n${i}`, peers, directory: join(root, `n${i}`) })
        return Titan.start([version.directory, `n${i}.${version === current ? "new" : "old"}`, options], { program })
      }
      const isBusy = ({ printed }: Titan.Running) =>
        Effect.andThen(printed(/(added [^]*){4}/), printed(/(ran [^]*){2}/))
      const lines: Array<string> = []
      const stop = Effect.fnUntraced(function*({ ended, process }: Titan.Running) {
        process.kill("SIGTERM")
        const { code, stderr, stdout } = yield* ended
        assert.strictEqual(code, 0, stderr)
        lines.push(...stdout.split("\n"))
      })
      const released = yield* Effect.forEach(urls, (_, i) => start(i, latest))
      yield* Effect.forEach(released, isBusy)
      const upgraded = yield* Effect.forEach(
        released,
        (old, i) => stop(old).pipe(Effect.andThen(start(i, current)), Effect.tap(isBusy))
      )
      yield* VersionedCluster.reachLevel(urls, current.level)

      // The servers must stay while the last jobs run, so the programs only stop adding.
      const titan = yield* opened(() => connect(current, urls))
      for (const { process } of upgraded) process.kill("SIGHUP")
      yield* Effect.forEach(upgraded, ({ printed }) => printed(/adds no more/))
      yield* Effect.promise(() =>
        until("the queue is empty", async () => (await titan.list("_titan/queues/shared/jobs/")).items.length === 0)
      )
      const ofReleased = lines.length
      yield* Effect.forEach(upgraded, stop, { concurrency: "unbounded" })
      const jobs = (verb: string, from = 0) =>
        lines.slice(from).filter((line) => line.startsWith(verb)).map((line) => line.split(" ")[1])
      assert.includeMembers(jobs("ran"), jobs("added"))
      // A released program may not store the end of its last job when it closes.
      assert.sameMembers(jobs("ran", ofReleased), [...new Set(jobs("ran", ofReleased))])
      assert.isAtMost(jobs("ran").length - new Set(jobs("ran")).size, released.length)
    }).pipe(Effect.scoped), 300_000)
})
