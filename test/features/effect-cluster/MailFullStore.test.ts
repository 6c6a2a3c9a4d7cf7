import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { ClusterKeys } from "../../../src/features/effect-cluster/ClusterKeys.ts"
import { Mail } from "../../../src/features/effect-cluster/Mail.ts"
import * as MessageDriver from "../../../src/features/effect-cluster/MessageDriver.ts"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { exit, request } from "./messages.ts"

const { whileTimePasses } = TestCluster

const shards: [string] = ["default:1"]

it.effect("saves a reply as soon as a full store has room, so that the request does not run again", () =>
  Effect.gen(function*() {
    const stateMachine = KeyValueStore.layerWithLimits({ storeBytesMax: 1 << 20 })
    const cluster = yield* TestCluster.make({ size: 1, stateMachine, seed: 1 })
    yield* TestClock.adjust("1 second")
    const store = KeyValueClient.make(cluster.client)
    const storage = MessageDriver.make(new Mail(store, new ClusterKeys("test"), undefined))
    const first = request()
    const second = request("b")
    yield* whileTimePasses(
      Effect.forEach(
        [first, second],
        (envelope) => storage.saveEnvelope({ envelope, primaryKey: null, deliverAt: null })
      )
    )
    for (const bytes of [1 << 16, 1 << 12, 1]) {
      const fill = (i: number) => Effect.exit(store.put(`${bytes}-${i}`, "x".repeat(bytes)))
      for (let i = 0; (yield* whileTimePasses(fill(i)))._tag === "Success";) i++
    }
    const direct = yield* Effect.forkChild(storage.saveReply(exit(first)))
    const together = yield* Effect.forkChild(storage.withTransaction(storage.saveReply(exit(second))))
    const stopped = yield* Effect.forkChild(storage.saveReply(exit(second)))
    yield* TestClock.adjust("10 seconds")
    assert.deepStrictEqual([direct.pollUnsafe(), together.pollUnsafe()], [undefined, undefined])
    yield* Fiber.interrupt(stopped)
    yield* whileTimePasses(store.deleteRange(`${1 << 16}-`))
    yield* whileTimePasses(Effect.all([Fiber.join(direct), Fiber.join(together)]))
    yield* whileTimePasses(storage.resetShards(shards))
    assert.deepStrictEqual(yield* whileTimePasses(storage.unprocessedMessages(shards, 0)), [])
  }))
