/**
 * Queues whose servers are upgraded while they run. Other tests run at the earlier feature levels
 * with `alsoAtLevels`.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as TestClock from "effect/testing/TestClock"
import { Buffer } from "node:buffer"
import * as JobQueue from "../../../../../src/features/queue/JobQueue.ts"
import { connection } from "../../../../../src/layers/kv/client/StoreAccess.ts"
import { extensionKind } from "../../../../../src/layers/kv/full-path/Messages.ts"
import { KeyValueClient } from "../../../../../src/layers/kv/KeyValueClient.ts"
import { unreadable } from "../../../../../src/services/machine/encoding/Reply.ts"
import * as TestCluster from "../../../../../src/testing/TestCluster.ts"
import { inBackground, Link, queueOver, startQueuesWith, storeUpTo } from "../../QueueProcesses.ts"

const { whileTimePasses } = TestCluster

it.effect.each([1, 2])("jobs in every state run once while the level rises from %i", (first) =>
  Effect.gen(function*() {
    let level = first
    const cluster = yield* TestCluster.make({ size: 3, stateMachine: storeUpTo(() => level), seed: first })
    yield* TestClock.adjust("2 seconds")
    let executed = 0
    const client: typeof cluster.client = {
      ...cluster.client,
      propose: (command) =>
        Effect.tap(
          cluster.client.propose(command),
          (reply) =>
            Effect.succeed(executed += Number(command[0] === extensionKind && !Buffer.from(reply).equals(unreadable)))
        )
    }
    const link = new Link()
    const queue = yield* queueOver(client, link)
    const other = yield* queueOver(client, link)
    const added: Array<string> = []
    const done: Array<string> = []
    let inGroup = 0
    const work = Effect.fnUntraced(function*(text: string) {
      const isGrouped = text.startsWith("grouped")
      if (isGrouped && ++inGroup > 1) {
        done.push("two of the group")
      }
      yield* Effect.sleep(text.startsWith("long") ? 3000 : 300)
      inGroup -= Number(isGrouped)
      done.push(text)
    })
    for (const worker of [queue, other]) {
      yield* inBackground(worker.work(work, { concurrency: 3 }))
    }
    const addSome = Effect.gen(function*() {
      const kinds = [
        ["long", {}],
        ["delayed", { delay: 3000 }],
        ["grouped", { group: "g" }],
        ["grouped", {
          group: "g"
        }]
      ] as const
      for (const [kind, options] of kinds) {
        const id = `${kind} ${added.length}`
        added.push(id)
        yield* whileTimePasses(queue.add(id, { id, ...options }))
      }
    })
    yield* addSome
    assert.strictEqual(executed, 0)
    level = 3
    for (const id of cluster.ids) {
      yield* addSome
      yield* cluster.crash(id)
      yield* cluster.restart(id)
      yield* TestClock.adjust("1 second")
    }
    for (let i = 0; i < 3; i++) {
      yield* Effect.andThen(addSome, TestClock.adjust("3 seconds"))
    }
    yield* TestClock.adjust("3 seconds")
    assert.sameMembers(done, added)
    assert.isAbove(executed, 0)
    assert.deepInclude(yield* whileTimePasses(queue.counts), { completed: added.length, running: 0, workers: 2 })
    // The workers have stopped asking for jobs.
    const { writes } = link
    yield* TestClock.adjust("2 seconds")
    assert.strictEqual(link.writes, writes)
  }))

it.effect("many jobs that are due at once begin soon below feature level 3", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.make({ size: 1, stateMachine: storeUpTo(() => 2), seed: 1 })
    yield* TestClock.adjust("2 seconds")
    const queue = yield* queueOver(cluster.client, new Link())
    yield* whileTimePasses(queue.addMany(Array.from({ length: 80 }, () => ({ payload: "text", delay: 1000 }))))
    yield* inBackground(queue.work(() => Effect.never))
    yield* TestClock.adjust("2 seconds")
    assert.deepInclude(yield* whileTimePasses(queue.counts), { delayed: 0, waiting: 79 })
  }))

it.effect("a job that ends in a transaction leaves no errors or steps for a later job with its id", () =>
  Effect.gen(function*() {
    const { queue, store } = yield* startQueuesWith({ size: 1 })
    const jobs = yield* queue({ attempts: 1, keep: 0 })
    const failWith = Effect.fnUntraced(function*(message: string) {
      const worker = yield* inBackground(
        jobs.workflow((_, job) => Effect.andThen(job.step("pay", Effect.void), Effect.die(new Error(message))))
      )
      yield* whileTimePasses(jobs.add("", { id: "a" }))
      yield* TestClock.adjust("2 seconds")
      yield* whileTimePasses(Fiber.interrupt(worker))
      return Option.getOrThrow(yield* whileTimePasses(jobs.get("a"))).errors?.map((error) => error.message)
    })
    assert.deepStrictEqual(yield* failWith("first"), ["first"])

    const withoutCommands = { ...store, [connection]: undefined }
    const other = yield* Effect.provideService(JobQueue.make({ name: "jobs" }), KeyValueClient, withoutCommands)
    const worker = yield* inBackground(other.work(() => Effect.void))
    yield* whileTimePasses(jobs.retry("a"))
    yield* TestClock.adjust("10 seconds")
    yield* whileTimePasses(Fiber.interrupt(worker))
    const { items } = yield* whileTimePasses(store.range({ prefix: "_titan/" }))

    assert.deepStrictEqual(yield* failWith("second"), ["second"])
    assert.deepStrictEqual(items.map(({ key }) => key).filter((key) => /\/a(\/|$)/.test(key)), [])
  }))
