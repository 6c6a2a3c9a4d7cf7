/** The metrics of queues, scheduled jobs and locks, on a cluster in simulated time. */
import { assert, describe, it } from "@effect/vitest"
import { chunksOf } from "effect/Array"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as TestClock from "effect/testing/TestClock"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Lock from "../../../src/features/coordination/Lock.ts"
import * as Semaphore from "../../../src/features/coordination/Semaphore.ts"
import * as CronJob from "../../../src/features/cron/CronJob.ts"
import * as JobQueue from "../../../src/features/queue/JobQueue.ts"
import { keysOf } from "../../../src/features/queue/model/QueueKeys.ts"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import * as Txn from "../../../src/layers/kv/client/Txn.ts"
import { KeyValueClient } from "../../../src/layers/kv/KeyValueClient.ts"
import * as Metrics from "../../../src/server/metrics/Metrics.ts"
// Loaded beforehand, because simulated time does not wait for an import.
import "../../../src/server/metrics/WorkloadReader.ts"
import * as WorkloadSource from "../../../src/server/metrics/WorkloadSource.ts"
import * as Server from "../../../src/server/Server.ts"
import { RaftNode } from "../../../src/services/RaftNode.ts"
import { directory } from "../../cli/titan.ts"
import { startCluster } from "../../features/queue/QueueProcesses.ts"
import { renamedStep } from "../../features/queue/stuckJobs.ts"
import { send } from "../../layers/httpRequests.ts"
import { quietly } from "../../layers/storageDirectory.ts"
import { freePorts } from "../../processes/LocalCluster.ts"

const start = Effect.gen(function*() {
  const { cluster, run, store } = yield* startCluster()
  const servers = yield* Effect.forEach(
    cluster.ids,
    (id) => Effect.map(WorkloadSource.make(cluster.node(id)), (source) => ({ source, node: cluster.node(id) }))
  )
  const scrapes = servers.map(({ node, source }) => Effect.provideService(Metrics.text(source), RaftNode, node))
  /** Returns the series of the workload that all servers report. None may appear twice. */
  const scrape = Effect.map(Effect.all(scrapes), (texts) => {
    const lines = texts.join("").split("\n").filter((line) => /^titan_(?:queue|cron|lock)_/.test(line))
    const series = Object.fromEntries(lines.map((line) => {
      const at = line.lastIndexOf(" ")
      return [line.slice("titan_".length, at), Number(line.slice(at + 1))]
    }))
    assert.lengthOf(Object.keys(series), lines.length)
    return series
  })
  const fork = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
    Effect.forkScoped(Effect.provideService(effect, KeyValueClient, store))
  return { cluster, run, store, scrape, fork }
})

describe("metrics of queues", () => {
  it.effect("count jobs by state and workers, under a name that stays text", () =>
    Effect.gen(function*() {
      const { fork, run, scrape } = yield* start
      const queue = yield* run(JobQueue.make<string, void>({ name: "a/\"}\\\nb", attempts: 1 }))
      for (const job of ["fails", "hangs", "waits"]) yield* run(queue.add(job))
      yield* run(queue.add("later", { delay: "1 hour" }))
      yield* fork(queue.work((job) => job === "fails" ? Effect.fail("no") : Effect.never))
      yield* TestClock.adjust("3 seconds")
      yield* run(queue.pause)
      const label = String.raw`queue="a/\"}\\\nb"`
      assert.deepInclude(yield* scrape, {
        [`queue_jobs{${label},state="waiting"}`]: 1,
        [`queue_jobs{${label},state="delayed"}`]: 1,
        [`queue_jobs{${label},state="running"}`]: 1,
        [`queue_jobs{${label},state="failed"}`]: 1,
        [`queue_workers{${label}}`]: 1,
        [`queue_paused{${label}}`]: 1
      })
    }).pipe(quietly))

  it.effect("count stuck jobs", () =>
    Effect.gen(function*() {
      const { fork, run, scrape } = yield* start
      const queue = yield* run(JobQueue.make<string, string>({ name: "a" }))
      yield* run(queue.add(""))
      assert.deepInclude(yield* scrape, { "queue_stuck_jobs{queue=\"a\"}": 0 })
      yield* fork(queue.workflow(renamedStep().perform))
      yield* TestClock.adjust("3 seconds")
      yield* run(queue.pause)
      yield* TestClock.adjust("10 seconds")
      assert.deepInclude(yield* scrape, { "queue_stuck_jobs{queue=\"a\"}": 1 })
    }).pipe(quietly))

  it.effect("have the age of the oldest job of any priority, group or delay, also under a new leader", () =>
    Effect.gen(function*() {
      const { cluster, run, scrape } = yield* start
      const oldest = { low: { priority: -3 }, grouped: { group: "z" }, due: { delay: "1 second" } } as const
      const queues = yield* Effect.forEach(
        Object.entries(oldest),
        ([name, options]) => run(Effect.tap(JobQueue.make({ name }), (queue) => queue.add("old", options)))
      )
      yield* TestClock.adjust("20 seconds")
      for (const queue of queues) {
        for (const options of [{ priority: 5 }, {}, { priority: -9 }, { group: "a" }]) {
          yield* run(queue.add("new", options))
        }
      }
      yield* run(cluster.client.transferLeadership())
      yield* TestClock.adjust("1 second")
      const seen = yield* scrape
      for (const name of Object.keys(oldest)) {
        assert.closeTo(seen[`queue_oldest_waiting_seconds{queue="${name}"}`] ?? 0, 21, 2, name)
      }
    }))

  it.effect("count the job of a dead worker as the oldest waiting one, so that the alert fires", () =>
    Effect.gen(function*() {
      const { fork, scrape, store } = yield* start
      const keys = keysOf("a")
      yield* fork(store.txn(Txn.all(Txn.put(keys.job("b"), "1"), Txn.put(keys.runningAt("dead", "b"), "[1,1,0,9]"))))
      yield* TestClock.adjust("5 seconds")
      assert.closeTo((yield* scrape)["queue_oldest_waiting_seconds{queue=\"a\"}"] ?? 0, 5, 1)
    }))

  it.effect("have the durations of waits and attempts, and count each once under changing leaders", () =>
    Effect.gen(function*() {
      const { cluster, fork, run, scrape } = yield* start
      yield* scrape
      const queue = yield* run(JobQueue.make<number, void>({ name: "ü/a" }))
      const totals = Effect.map(
        scrape,
        (seen) =>
          ["wait", "run"].flatMap((kind) =>
            ["count", "sum"].map((part) => Math.round(seen[`queue_${kind}_duration_seconds_${part}{queue="ü/a"}`] ?? 0))
          )
      )
      yield* fork(Effect.all([queue.add(2000), queue.add(7000), queue.add(0, { id: "a" }), queue.remove("a")]))
      yield* TestClock.adjust("3 seconds")
      yield* fork(queue.work((ms, { progress }) => Effect.andThen(progress(0), Effect.sleep(ms))))
      yield* TestClock.adjust("10 seconds")
      assert.deepStrictEqual(yield* totals, [2, 3 + 5, 2, 2 + 7])
      assert.strictEqual((yield* scrape)["queue_run_duration_seconds_bucket{queue=\"ü/a\",le=\"5\"}"], 1)
      yield* run(cluster.client.transferLeadership())
      yield* TestClock.adjust("1 second")
      yield* fork(queue.add(1000))
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual(yield* totals, [1, 0, 1, 1])
    }))

  it.effect("show the failed jobs of one queue among many, and ignore keys that belong to no queue", () =>
    Effect.gen(function*() {
      const { run, scrape, store } = yield* start
      const strays = [
        "_titan/queues/a",
        "_titan/queues//a",
        "_titan/queues/%/a",
        "_titan/cron/jobs/a",
        "_titan/locks/a"
      ]
      const keys = [
        ...Array.from({ length: 150 }, (_, i) => keysOf(`q${i}`).endOf("job")),
        ...Array.from({ length: 300 }, (_, i) => keysOf("z").failedAt(1, `job${i}`)),
        ...strays,
        Uint8Array.of(...new TextEncoder().encode("_titan/queues/"), 0xff, 0x2f)
      ]
      for (const some of chunksOf(keys, 100)) yield* run(store.txn(Txn.all(...some.map((key) => Txn.put(key, "")))))
      const seen = yield* scrape
      assert.deepInclude(seen, {
        "queue_jobs{queue=\"z\",state=\"failed\"}": 300,
        "queue_jobs{queue=\"\",state=\"completed\"}": 50
      })
      assert.lengthOf(Object.keys(seen), 102 * 9)
    }))
})

describe("a slow reading", () => {
  it.effect(
    "delays a scrape by a second at most, is shared by all scrapes, and is followed by a pause",
    () =>
      Effect.gen(function*() {
        const { cluster, run } = yield* start
        const node = cluster.node((yield* cluster.leader) ?? "")
        const isOpen = Latch.makeUnsafe()
        const isAsked = Latch.makeUnsafe()
        let reads = 0
        const { workload } = yield* WorkloadSource.make({
          ...node,
          readStale: (query, options) => {
            reads++
            isAsked.openUnsafe()
            return Effect.andThen(isOpen.await, node.readStale(query, options))
          }
        })
        const first = yield* Effect.forkChild(workload)
        yield* isAsked.await
        assert.deepStrictEqual([yield* run(workload), yield* Fiber.join(first), reads], [undefined, undefined, 1])
        isOpen.openUnsafe()
        assert.deepStrictEqual(yield* run(workload), { queues: [], cron: [], locks: [], durations: [] })
        yield* run(Effect.flatMap(JobQueue.make({ name: "new" }), (queue) => queue.add("job")))
        yield* TestClock.adjust("10 seconds")
        assert.lengthOf((yield* run(workload))?.queues ?? [], 0)
        yield* TestClock.adjust("15 seconds")
        assert.lengthOf((yield* run(workload))?.queues ?? [], 1)
        // After a reading of 20 seconds, the pause has its greatest length.
        isOpen.closeUnsafe()
        yield* TestClock.adjust("10 seconds")
        yield* run(workload)
        yield* TestClock.adjust("20 seconds")
        isOpen.openUnsafe()
        yield* run(workload)
        yield* run(Effect.flatMap(JobQueue.make({ name: "newer" }), (queue) => queue.add("job")))
        yield* TestClock.adjust("2 minutes")
        assert.lengthOf((yield* run(workload))?.queues ?? [], 2)
      }),
    { tags: "slow" }
  )
})

describe("a whole server", () => {
  it.live("shows the names of locks only to callers with a token", () =>
    Effect.gen(function*() {
      const port = yield* freePorts(1)
      const root = yield* directory
      const reader = Tokens.create("prometheus", "read")
      const url = `http://127.0.0.1:${port}`
      const tokens = join(root, "tokens")
      writeFileSync(tokens, reader.line, { mode: 0o600 })
      const scrape = (headers: Record<string, string>) =>
        Effect.map(send(`${url}/metrics`, "GET", undefined, headers), ({ body }) => body.toString())
      const scraping = Lock.withLock("secret", () =>
        Effect.gen(function*() {
          assert.notInclude(yield* scrape({}), "secret")
          // On a busy machine, the first scrape may not wait for the reading.
          const text = yield* Effect.repeat(scrape({ authorization: `Bearer ${reader.token}` }), {
            until: (found) => found.includes("titan_lock_"),
            times: 20
          })
          assert.include(text, "\ntitan_lock_holders{kind=\"lock\",name=\"secret\"} 1\n")
        }))
      yield* Effect.provide(
        scraping,
        Server.layer({ id: "n1", peers: { n1: url }, directory: join(root, "n1"), tokens })
      )
    }).pipe(quietly))
})

describe("metrics of scheduled jobs", () => {
  it.effect("have the failures since the last success, and how long a job without a program is overdue", () =>
    Effect.gen(function*() {
      const { fork, run, scrape } = yield* start
      const program = yield* fork(
        CronJob.run("report", "*/5 * * * * *", ({ at }) => at.getTime() === 5000 ? Effect.void : Effect.fail("no"))
      )
      yield* TestClock.setTime(16_000)
      const before = yield* scrape
      assert.deepInclude(before, {
        "cron_failed_runs{name=\"report\"}": 2,
        "cron_overdue_seconds{name=\"report\"}": 0,
        "cron_programs{name=\"report\"}": 1
      })
      assert.closeTo(before["cron_last_success_timestamp_seconds{name=\"report\"}"] ?? 0, 5, 0.5)
      yield* run(Fiber.interrupt(program))
      yield* TestClock.setTime(37_000)
      assert.deepInclude(yield* scrape, {
        "cron_overdue_seconds{name=\"report\"}": 17,
        "cron_programs{name=\"report\"}": 0
      })
      yield* run(CronJob.pause("report"))
      assert.deepInclude(yield* scrape, {
        "cron_overdue_seconds{name=\"report\"}": 0,
        "cron_paused{name=\"report\"}": 1
      })
    }).pipe(quietly))
})

describe("metrics of locks", () => {
  it.effect("count holders and waiters, and don't count a wait as holding", () =>
    Effect.gen(function*() {
      const { fork, run, scrape } = yield* start
      const first = yield* fork(Lock.withLock("a/b", () => Effect.never))
      for (let i = 0; i < 3; i++) yield* fork(Semaphore.withPermits("a/b", { permits: 2 }, () => Effect.never))
      yield* TestClock.adjust("10 seconds")
      yield* fork(Lock.withLock("a/b", () => Effect.never))
      yield* TestClock.adjust("10 seconds")
      const lock = "{kind=\"lock\",name=\"a/b\"}"
      const seen = yield* scrape
      assert.deepInclude(seen, {
        [`lock_holders${lock}`]: 1,
        [`lock_waiters${lock}`]: 1,
        "lock_holders{kind=\"semaphore\",name=\"a/b\"}": 2,
        "lock_waiters{kind=\"semaphore\",name=\"a/b\"}": 1
      })
      assert.closeTo(seen[`lock_held_seconds${lock}`] ?? 0, 20, 1)
      assert.closeTo(seen[`lock_longest_wait_seconds${lock}`] ?? 0, 10, 1)
      yield* run(Fiber.interrupt(first))
      yield* TestClock.adjust("4 seconds")
      const later = yield* scrape
      assert.closeTo(later[`lock_held_seconds${lock}`] ?? 0, 4, 1)
      assert.strictEqual(later[`lock_longest_wait_seconds${lock}`], 0)
    }))
})
