/**
 * Queues whose servers are upgraded while they run. Other tests run at the earlier feature levels
 * with `alsoAtLevels`.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { Buffer } from "node:buffer"
import { extensionKind } from "../../../../../src/layers/kv/v2/Messages.ts"
import { unreadable } from "../../../../../src/services/machine/encoding/Reply.ts"
import * as TestCluster from "../../../../../src/testing/TestCluster.ts"
import { inBackground, Link, queueOver, storeUpTo } from "../../QueueProcesses.ts"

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
        Effect.tap(cluster.client.propose(command), (reply) =>
          Effect.succeed(executed += Number(command[0] === extensionKind && !Buffer.from(reply).equals(unreadable))))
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
      const kinds = [["long", {}], ["delayed", { delay: 3000 }], ["grouped", { group: "g" }], ["grouped", {
        group: "g"
      }]] as const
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
