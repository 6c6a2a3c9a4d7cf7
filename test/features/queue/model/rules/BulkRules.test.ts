/** Commands that remove or retry many jobs. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { codecs } from "../../../../../src/features/queue/model/JobCodecs.ts"
import { keysOf } from "../../../../../src/features/queue/model/QueueKeys.ts"
import * as Txn from "../../../../../src/layers/kv/client/Txn.ts"
import { unreadable } from "../../../../../src/services/machine/encoding/Reply.ts"
import { whileTimePasses as run } from "../../../../../src/testing/TestCluster.ts"
import { make } from "../../../../layers/kv/store/coordinated.ts"
import { inBackground, Link, queueOver, startQueuesWith } from "../../QueueProcesses.ts"

const start = Effect.gen(function*() {
  const { cluster, store } = yield* startQueuesWith({ size: 1 })
  const link = new Link()
  const left = Effect.map(run(Stream.runCollect(store.scan("_titan/"))), (all) => all.map(({ key }) => key))
  return { cluster, left, link, store, queue: yield* queueOver(cluster.client, link) }
})

const mixed = (length: number) =>
  Array.from({ length }, (_, i) => ({
    payload: `${i}`,
    priority: i % 3 - 1,
    ...i % 4 === 0 && { group: `g${i % 20}` },
    ...i % 5 === 0 && { delay: 3_600_000 }
  }))

describe("many jobs", () => {
  it.effect("are drained with a command for every few hundred, and leave nothing", () =>
    Effect.gen(function*() {
      const { left, link, queue } = yield* start
      yield* run(queue.addMany(mixed(2000)))
      const before = link.writes
      assert.strictEqual(yield* run(queue.drain), 2000)
      assert.isBelow(link.writes - before, 20)
      assert.deepStrictEqual(yield* left, [])
    }))

  it.effect("are drained with smaller commands if they have many steps", () =>
    Effect.gen(function*() {
      const { link, queue, store } = yield* start
      const keys = keysOf("jobs")
      const ids = Array.from({ length: 200 }, (_, i) => `${i}`)
      yield* run(queue.addMany(ids.map((id) => ({ id, payload: id }))))
      const stepsOf = (id: string) => Array.from({ length: 15 }, (_, i) => `${keys.stepsOf(id)}step/${i}`)
      const fill = (id: string) => store.txn(Txn.all(...[keys.log(id), ...stepsOf(id)].map((key) => Txn.put(key, ""))))
      yield* run(Effect.forEach(ids, fill, { concurrency: "unbounded" }))
      const before = link.writes
      assert.strictEqual(yield* run(queue.drain), 200)
      assert.isAbove(link.writes - before, 6)
    }))

  it.effect("are retried, removed and deleted after their end", () =>
    Effect.gen(function*() {
      const { left, queue } = yield* start
      yield* run(queue.addMany(Array.from({ length: 400 }, (_, i) => ({ payload: `${i}`, id: `${i}`, attempts: 1 }))))
      const work = Effect.scoped(Effect.gen(function*() {
        yield* Effect.forkScoped(queue.work((n) => Number(n) < 300 ? Effect.fail(n) : Effect.void, { concurrency: 64 }))
        yield* Effect.sleep("1 second")
      }))
      yield* run(work)
      assert.strictEqual(yield* run(queue.retryFailed), 300)
      assert.deepInclude(yield* run(queue.counts), { waiting: 300, failed: 0, completed: 100 })
      yield* run(work)
      assert.strictEqual(yield* run(queue.removeFailed), 300)
      assert.deepInclude(yield* run(queue.counts), { waiting: 0, failed: 0, completed: 100 })
      assert.strictEqual(yield* run(queue.delete()), 100)
      assert.deepStrictEqual(yield* left, [])
    }))

  it.effect("are retried and deleted beside damaged records", () =>
    Effect.gen(function*() {
      const { left, queue, store } = yield* start
      const keys = keysOf("jobs")
      const deep = `${"[".repeat(50_000)}${"]".repeat(50_000)}`
      const damaged = ["{", "null", `{"terms":{"a":${deep}}}`, `{"elementBytes":${deep}}`]
      for (const [i, text] of damaged.entries()) {
        yield* run(store.put(keys.failedAt(0, `${i}`), text))
        yield* run(store.put(keys.endOf(`r${i}`), `completed 1 [1,1,${text.replace("\"a\"", "\"keepMs\"")}]`))
      }
      yield* run(queue.add("good", { attempts: 1 }))
      yield* run(Effect.timeoutOption(queue.work(Effect.fail), 500))
      assert.strictEqual(yield* run(queue.retryFailed), 1)
      yield* run(queue.delete())
      assert.deepStrictEqual(yield* left, [])
    }))

  it.effect("that a new worker begins during a drain stay", () =>
    Effect.gen(function*() {
      const { cluster, queue } = yield* start
      yield* run(queue.addMany(Array.from({ length: 600 }, () => ({ payload: "" }))))
      const slow = {
        ...cluster.client,
        propose: (bytes: Uint8Array) => Effect.delay(cluster.client.propose(bytes), 200)
      }
      const draining = yield* inBackground((yield* queueOver(slow)).drain)
      yield* TestClock.adjust(100)
      yield* inBackground(queue.work(() => Effect.never, { concurrency: 5 }))
      assert.strictEqual(yield* run(Fiber.join(draining)), 595)
      assert.deepInclude(yield* run(queue.counts), { waiting: 0, running: 5 })
    }))

  it.effect("that are added during a drain stay", () =>
    Effect.gen(function*() {
      const { queue } = yield* start
      yield* run(queue.addMany(mixed(1000)))
      const draining = yield* inBackground(queue.drain)
      yield* run(Effect.repeat(queue.counts, { until: ({ waiting }) => waiting < 800 }))
      yield* run(queue.addMany(mixed(20)))
      yield* TestClock.adjust("1 second")
      assert.strictEqual(yield* Fiber.join(draining), 1000)
      assert.deepInclude(yield* run(queue.counts), { waiting: 16, delayed: 4 })
    }))
})

it.effect("a command for many jobs is unreadable at level 3, as for servers that know no higher one", () =>
  Effect.gen(function*() {
    const action = { _tag: "Bulk", state: "waiting", isRetry: false, addedUpTo: 9, placedUpTo: 9 } as const
    const command = codecs.command.encode({ _tag: "Jobs", queue: "jobs", timeMs: 0, action })
    assert.deepStrictEqual(yield* make({ level: 3 }).machine.apply([{ index: 1, term: 1, command }]), [unreadable])
  }))
