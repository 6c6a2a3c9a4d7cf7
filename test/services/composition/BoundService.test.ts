/**
 * Services that are instances of classes, alone and in a node.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { ofVoters } from "../../../src/domain/Configuration.ts"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as TransportMemory from "../../../src/layers/peer/TransportMemory.ts"
import * as StorageMemory from "../../../src/layers/storage/StorageMemory.ts"
import { bound } from "../../../src/services/composition/BoundService.ts"
import * as RaftClient from "../../../src/services/RaftClient.ts"
import * as RaftNode from "../../../src/services/RaftNode.ts"
import { StateMachine } from "../../../src/services/StateMachine.ts"
import { Storage } from "../../../src/services/Storage.ts"
import { Transport } from "../../../src/services/Transport.ts"
import { connect } from "../../../src/testing/cluster/Connection.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { instanceOf } from "../instanceOf.ts"

const { whileTimePasses } = TestCluster

describe("a service that is an instance of a class", () => {
  it("keeps its methods, and what its fields and getters return later", () => {
    interface Service {
      readonly add: () => number
      readonly count: number
      readonly latest: Effect.Effect<number>
    }
    class Counter implements Service {
      #count = 0
      step = 1
      add(): number {
        return this.#count += this.step
      }
      get count(): number {
        return this.#count
      }
      get latest(): Effect.Effect<number> {
        return Effect.succeed(this.#count)
      }
    }
    const counter = new Counter()
    const copy = bound<Service>(counter)
    const { latest } = { ...copy }
    counter.step = 2
    const { add } = copy
    assert.strictEqual(add(), 2)
    assert.strictEqual(copy.count, 2)
    assert.strictEqual(Effect.runSync(latest), 2)
  })

  it.effect("serves a node as its state machine, storage and transport", () =>
    Effect.gen(function*() {
      const disk = StorageMemory.makeDisk({ clusterId: "test", nodeId: "n1" })
      const services = Layer.mergeAll(
        Layer.effect(StateMachine, Effect.map(StateMachine, instanceOf)).pipe(Layer.provide(KeyValueStore.layer)),
        Layer.effect(Storage, Effect.map(Storage, instanceOf)).pipe(Layer.provide(StorageMemory.layer({ disk }))),
        Layer.effect(Transport, Effect.map(Transport, instanceOf)).pipe(
          Layer.provide(TransportMemory.layer({ network: TransportMemory.makeNetwork({ seed: 1 }), id: "n1" }))
        )
      )
      const layer = RaftNode.layer({ configuration: ofVoters(["n1"]) }).pipe(Layer.provide(services))
      const node = Context.get(yield* Layer.build(layer), RaftNode.RaftNode)
      yield* TestClock.adjust("1 second")
      yield* whileTimePasses(node.takeSnapshot)
      assert.strictEqual((yield* node.status).role, "Leader")
    }))

  it.effect("serves the store as its client, and the client as its connection", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 1, seed: 1, stateMachine: KeyValueStore.layer })
      const client = yield* RaftClient.make(
        { endpoints: ["n1"] },
        (url) => Effect.map(connect(cluster)(url), instanceOf)
      )
      const store = KeyValueClient.make(instanceOf(client))
      const { revision } = yield* whileTimePasses(store.put("a", "1"))
      const found = yield* whileTimePasses(store.get("a", { consistency: "stale", minIndex: revision }))
      assert.strictEqual(Option.getOrThrow(found).revision, revision)
      const changes = store.watchRevisions("a", { from: revision }).pipe(Stream.take(1), Stream.runCollect)
      assert.lengthOf(yield* whileTimePasses(changes), 1)
    }))
})
