/** The servers act on jobs for a token only within its rights. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as TestClock from "effect/testing/TestClock"
import { Buffer } from "node:buffer"
import { store as protocol } from "../../../../../src/features/KeyValueProtocol.ts"
import * as JobQueue from "../../../../../src/features/queue/JobQueue.ts"
import { flowKeysOf } from "../../../../../src/features/queue/model/FlowRecords.ts"
import type { FlowJob } from "../../../../../src/features/queue/model/JobCommands.ts"
import { keysOf } from "../../../../../src/features/queue/model/QueueKeys.ts"
import * as Txn from "../../../../../src/layers/kv/client/Txn.ts"
import { whileTimePasses } from "../../../../../src/testing/TestCluster.ts"
import { start } from "../../../../layers/kv/rights/limited.ts"
import { as, outcomeOf } from "../../../coordination/programs.ts"

const job = (id: string, parent?: string, index = 0): FlowJob => ({
  queue: "own",
  id,
  element: Buffer.from("1"),
  ticket: Buffer.from("[0,1,1,0,0,{\"children\":2}]"),
  ...parent !== undefined && { parent: { queue: "own", id: parent, index } }
})

it.effect("a token can't link its flow to the jobs of another queue", () =>
  Effect.gen(function*() {
    const { store } = yield* (yield* start()).program("one", "queue:own")
    const root = { queue: "own", id: "a" }
    const member = JSON.stringify({ root, children: 0, blocked: "payments/secret" })
    assert.strictEqual(yield* whileTimePasses(outcomeOf(store.put(flowKeysOf(root).member, member))), "Unauthorized")
    const queue = yield* as(store)(JobQueue.make({ name: "own" }))
    const adding = queue.add(1, { children: [{ queue: "other", payload: 2 }] })
    assert.strictEqual(yield* whileTimePasses(outcomeOf(adding)), "Unauthorized")
    assert.strictEqual((yield* whileTimePasses(queue.counts)).waiting, 0)
  }))

it.effect("a token sees its own job of a shared flow, and nothing of a child's error", () =>
  Effect.gen(function*() {
    const { program, store: all } = yield* start()
    const { store } = yield* program("one", "queue:own")
    const [own, whole, other] = yield* Effect.all([
      as(store)(JobQueue.make({ name: "own" })),
      as(all)(JobQueue.make({ name: "own" })),
      as(all)(JobQueue.make({ name: "other" }))
    ])
    const { id } = yield* whileTimePasses(whole.add(1, { children: [{ payload: 2, queue: "other", attempts: 1 }] }))
    assert.deepInclude(Option.getOrThrow(yield* whileTimePasses(own.get(id))), { id, children: [] })
    const failing = Effect.andThen(other.work(() => Effect.fail("secret")), Effect.never)
    const failure = yield* whileTimePasses(Effect.raceFirst(Effect.flip(own.result(id)), failing))
    assert.deepInclude(failure, {
      _tag: "JobFailed",
      queue: "other",
      error: "this token may not read its attempts or its error"
    })
  }))

it.effect("the servers refuse parts that make no tree", () =>
  Effect.gen(function*() {
    const { client, store } = yield* (yield* start()).program("one", "queue:own")
    const send = (id: string, ...jobs: ReadonlyArray<FlowJob>) =>
      whileTimePasses(
        protocol.on(client).propose({
          _tag: "Jobs",
          queue: "own",
          timeMs: 2000,
          action: { _tag: "Flow", step: { _tag: "Part", id, token: "t", jobs, isLast: false } }
        })
      )
    const parts = [
      [],
      [job("b")],
      [job("a"), job("b")],
      [job("a"), job("b", "b")],
      [job("a"), job("a", "a")],
      [job("a"), job("b", "a"), job("b", "a", 1)]
    ]
    for (const jobs of parts) assert.strictEqual((yield* send("a", ...jobs))._tag, "Invalid")
    assert.deepStrictEqual((yield* whileTimePasses(store.range(""))).items, [])
    for (const id of ["a", "b"]) assert.deepInclude(yield* send(id, job(id)), { flags: [true] })
    assert.deepInclude(yield* send("a", job("c", "b")), { flags: [false, false] })
  }))

it.effect("damaged keys of one queue don't hide the next queue from a new leader", () =>
  Effect.gen(function*() {
    const { cluster, store } = yield* start()
    const damaged = Array.from({ length: 100 }, (_, i) => Uint8Array.from([...Buffer.from(keysOf("a").root), 0xff, i]))
    yield* whileTimePasses(store.txn(Txn.all(...damaged.map((key) => Txn.put(key, "")))))
    const queue = yield* as(store)(JobQueue.make({ name: "b" }))
    yield* whileTimePasses(queue.add(1, { delay: "5 seconds" }))
    yield* whileTimePasses(Effect.andThen(cluster.crash("n1"), cluster.restart("n1")))
    yield* TestClock.adjust("10 seconds")
    assert.strictEqual((yield* whileTimePasses(store.range(keysOf("b").waiting))).items.length, 1)
  }))
