/**
 * Queues whose workers and servers fail.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Queue from "../../../src/features/queue/PersistedQueueStore.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { warnings } from "../../layers/warnings.ts"
import { cuttable } from "../coordination/programs.ts"
import { fill, inBackground, startCluster, startProgram } from "./QueueProcesses.ts"

const { whileTimePasses } = TestCluster

describe("a worker that is cut off", () => {
  for (const end of ["complete", "fail"] as const) {
    it.effect(`loses its job to a waiting worker, and can't ${end} it afterwards`, () =>
      Effect.gen(function*() {
        const { program, run } = yield* startCluster()
        const lost = yield* program
        const other = yield* program
        const first = yield* lost.texts({ maxAttempts: 2 })
        const second = yield* other.texts()
        yield* whileTimePasses(first.offer("text", { id: "a" }))
        const isOver = yield* Deferred.make<void, string>()
        const late = yield* Effect.forkChild(Effect.exit(first.take(() => Deferred.await(isOver))))
        yield* TestClock.adjust("1 second")
        const taken: Array<number> = []
        const another = yield* Effect.forkChild(second.take((_, { attempts }) => {
          taken.push(attempts)
          return Effect.never
        }))
        yield* TestClock.adjust("1 second")
        lost.link.cut()
        yield* TestClock.adjust("15 seconds")
        assert.deepStrictEqual(taken, [2])

        lost.link.restore()
        yield* end === "complete" ? Deferred.succeed(isOver, undefined) : Deferred.fail(isOver, "boom")
        yield* whileTimePasses(Fiber.join(late))
        assert.deepStrictEqual(yield* run(Queue.countJobs("jobs")), { waiting: 0, running: 1, delayed: 0, failed: 0 })
        yield* whileTimePasses(Fiber.interrupt(another))
        const again = second.take((text, { attempts }) => Effect.succeed([text, attempts]))
        assert.deepStrictEqual(yield* whileTimePasses(again), ["text", 2])
      }))
  }

  it.effect("leaves a dead letter if that was the last attempt", () =>
    Effect.gen(function*() {
      const { program, run } = yield* startCluster()
      const lost = yield* program
      const other = yield* program
      const queue = yield* lost.texts({ maxAttempts: 1 })
      yield* whileTimePasses(queue.offer("text", { id: "a" }))
      yield* inBackground(queue.take(() => Effect.never))
      yield* inBackground((yield* other.texts()).take(() => Effect.never))
      yield* TestClock.adjust("1 second")
      lost.link.cut()
      yield* TestClock.adjust("15 seconds")
      const [job] = yield* run(Stream.runCollect(Queue.failedJobs("jobs")))
      assert.deepInclude(job, { id: "a", attempts: 1, error: "the worker stopped during the last attempt" })
      lost.link.restore()
    }))
})

describe("when the leader of the cluster crashes", () => {
  for (const afterMs of [0, 10, 20, 40, 80, 160]) {
    it.effect(`${afterMs} ms after a job was added, the job is completed once`, () =>
      Effect.gen(function*() {
        const { cluster, program, run } = yield* startCluster(1, { size: 3 })
        const queue = yield* (yield* program).texts()
        const taken: Array<string> = []
        yield* inBackground(Effect.forever(queue.take((text) => Effect.sync(() => taken.push(text)))))
        yield* TestClock.adjust("1 second")
        const texts = ["1", "2", "3"]
        for (const text of texts) {
          const offer = yield* Effect.forkChild(queue.offer(text, { id: text }))
          yield* TestClock.adjust(afterMs)
          const leader = (yield* cluster.leader) ?? "n1"
          yield* cluster.crash(leader)
          yield* whileTimePasses(Fiber.join(offer))
          yield* TestClock.adjust("2 seconds")
          yield* cluster.restart(leader)
        }
        yield* TestClock.adjust("5 seconds")
        assert.deepStrictEqual(taken, texts)
        assert.deepStrictEqual(yield* run(Queue.countJobs("jobs")), { waiting: 0, running: 0, delayed: 0, failed: 0 })
      }))
  }
})

describe("a queue", () => {
  it.effect("warns in lines without stack traces while the cluster does not answer", () =>
    Effect.gen(function*() {
      const { lines, logged } = warnings()
      const { cluster } = yield* startCluster()
      const { client, network } = cuttable(cluster.client)
      const start = whileTimePasses(logged(startProgram(client)))
      const former = yield* start
      const later = yield* start
      yield* inBackground((yield* former.texts()).take(() => Effect.void))
      yield* TestClock.adjust("1 second")
      network.isCut = true
      for (const one of [former, later]) {
        yield* inBackground((yield* one.texts({ name: "others" })).take(() => Effect.void))
      }
      yield* TestClock.adjust("20 seconds")
      network.isCut = false
      yield* TestClock.adjust("20 seconds")
      const found = lines.filter((line) => line.includes("a job queue has failed, and starts again"))
      assert.isNotEmpty(found)
      for (const line of found) assert.match(line, /^.* again: not applied: .*$/)
    }))

  it.effect("does not warn when a closed client interrupts its requests", () =>
    Effect.gen(function*() {
      const { lines, logged } = warnings()
      const { cluster } = yield* startCluster()
      const closed = { ...cluster.client, propose: () => Effect.interrupt }
      const program = yield* whileTimePasses(logged(startProgram(closed)))
      yield* inBackground((yield* program.texts()).take(() => Effect.void))
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual(lines, [])
    }))

  it.effect("runs a job once, although the cluster is down for longer than the lease of its worker", () =>
    Effect.gen(function*() {
      const { cluster, program, run } = yield* startCluster()
      const first = yield* (yield* program).texts()
      const second = yield* (yield* program).texts()
      const taken: Array<number> = []
      const work = (_: string, { attempts }: { readonly attempts: number }) =>
        Effect.andThen(Effect.sync(() => taken.push(attempts)), Effect.sleep("1 minute"))
      yield* whileTimePasses(first.offer("text"))
      yield* inBackground(first.take(work))
      yield* TestClock.adjust("1 second")
      yield* inBackground(second.take(work))
      yield* TestClock.adjust("1 second")
      for (const id of cluster.ids) yield* cluster.crash(id)
      yield* TestClock.adjust("20 seconds")
      for (const id of cluster.ids) yield* cluster.restart(id)
      yield* TestClock.adjust("1 minute")
      assert.deepStrictEqual(taken, [1])
      assert.deepStrictEqual(yield* run(Queue.countJobs("jobs")), { waiting: 0, running: 0, delayed: 0, failed: 0 })
    }))

  it.effect("runs a job once, although the store is full when it ends", () =>
    Effect.gen(function*() {
      const { cluster, store } = yield* startCluster(1, { size: 1, storeBytesMax: 1 << 20 })
      const queue = yield* (yield* whileTimePasses(startProgram(cluster.client))).texts()
      yield* whileTimePasses(queue.offer("text", { id: "a" }))
      const taken: Array<number> = []
      const work = (_: string, { attempts }: { readonly attempts: number }) =>
        Effect.andThen(Effect.sync(() => taken.push(attempts)), Effect.sleep("5 seconds"))
      yield* inBackground(Effect.forever(queue.take(work)))
      yield* TestClock.adjust("1 second")
      yield* whileTimePasses(fill(store))
      yield* TestClock.adjust("20 seconds")
      yield* whileTimePasses(store.deleteRange("filler/"))
      yield* TestClock.adjust("20 seconds")
      assert.deepStrictEqual(taken, [1])
    }))

  it.effect("runs a job once, although the store becomes full while others run and wait", () =>
    Effect.gen(function*() {
      const { cluster, store } = yield* startCluster(1, { size: 1, storeBytesMax: 1 << 20 })
      const queue = yield* (yield* whileTimePasses(startProgram(cluster.client))).texts({
        retrySchedule: Schedule.spaced("5 seconds")
      })
      const started: Array<string> = []
      const work = (text: string, { attempts }: { readonly attempts: number }) =>
        Effect.gen(function*() {
          started.push(`${text.trim()}${attempts}`)
          if (text === "fails" && attempts === 1) return yield* Effect.fail("boom")
          yield* Effect.sleep("3 seconds")
        })
      yield* whileTimePasses(queue.offer("fails"))
      for (let i = 0; i < 3; i++) yield* inBackground(Effect.forever(Effect.ignore(queue.take(work))))
      yield* TestClock.adjust("1 second")
      for (const text of ["a", "b", "c", "d"]) yield* whileTimePasses(queue.offer(text.padEnd(2000)))
      yield* whileTimePasses(fill(store))
      yield* TestClock.adjust("30 seconds")
      yield* whileTimePasses(store.deleteRange("filler/"))
      yield* TestClock.adjust("30 seconds")
      assert.deepStrictEqual(started.toSorted(), ["a1", "b1", "c1", "d1", "fails1", "fails2"])
    }))

  it.effect("takes few commands to go on after somebody has deleted the keys of all its workers", () =>
    Effect.gen(function*() {
      const { program, store } = yield* startCluster()
      const workers = [yield* program, yield* program]
      const taken: Array<string> = []
      for (const worker of workers) {
        yield* inBackground((yield* worker.texts()).take((text) => Effect.sync(() => taken.push(text))))
        yield* TestClock.adjust("1 second")
      }
      const before = workers.map(({ link }) => link.writes)
      yield* whileTimePasses(store.deleteRange("_titan/queues/jobs/workers/"))
      const source = yield* (yield* program).texts()
      for (const text of ["a", "b"]) yield* whileTimePasses(source.offer(text))
      yield* TestClock.adjust("5 seconds")
      for (const [i, { link }] of workers.entries()) assert.isBelow(link.writes - (before[i] ?? 0), 10)
      assert.sameMembers(taken, ["a", "b"])
    }))

  it.effect("goes on after somebody has deleted the key of its only worker", () =>
    Effect.gen(function*() {
      const { program, store } = yield* startCluster()
      const queue = yield* (yield* program).texts()
      const taken = yield* Effect.forkChild(queue.take((text) => Effect.succeed(text)))
      yield* TestClock.adjust("2 seconds")
      yield* whileTimePasses(store.deleteRange("_titan/queues/jobs/workers/"))
      yield* whileTimePasses(queue.offer("text"))
      yield* TestClock.adjust("20 seconds")
      assert.strictEqual(taken.pollUnsafe()?._tag, "Success")
    }))
})
