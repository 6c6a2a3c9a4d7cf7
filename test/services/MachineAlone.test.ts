/** Tests a `Machine` on bare Layers. */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import { Configuration, Machine, RaftNode, StateMachine, StorageMemory, TransportMemory } from "../../src/engine.ts"
import * as KeyValueStore from "../../src/features/KeyValueStore.ts"
import { whileTimePasses } from "../../src/testing/TestCluster.ts"

const Door = Machine.make("door", {
  commands: [Rpc.make("Enter", { payload: { name: Schema.String }, success: Schema.Int, primaryKey: (p) => p.name })],
  queries: [Rpc.make("Count", { success: Schema.Int })],
  event: Schema.String
})

const DoorLive = Door.implement({ state: Schema.Int, initial: 0 })({
  Enter: (count, { name }) => Result.succeed({ state: count + 1, result: count + 1, events: [name] }),
  Count: (count) => Result.succeed(count)
})

const ids = ["n1", "n2", "n3"]
const node = RaftNode.layer({ configuration: Configuration.ofVoters(ids) })
const single = RaftNode.layer({ configuration: Configuration.ofVoters(["n1"]) })

describe("serveAlone", () => {
  it.effect("gives each node its own machine, with keys and a consumer", () =>
    Effect.gen(function*() {
      const network = TransportMemory.makeNetwork({ seed: 1 })
      const seen: Array<string> = []
      const guests = () =>
        Door.layerConsumer("guests", { start: "oldest" }, (name) => Effect.sync(() => void seen.push(name)))
      const served = Machine.serveAlone(DoorLive, node)
      const nodes = yield* Effect.forEach(ids, (id) =>
        Layer.build(
          guests().pipe(
            Layer.provideMerge(served),
            Layer.provide(TransportMemory.layer({ id, network })),
            Layer.provide(StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "door", nodeId: id }) }))
          )
        ))
      yield* TestClock.adjust("2 seconds")
      const statuses = yield* Effect.forEach(nodes, (one) => Context.get(one, RaftNode.RaftNode).status)
      const leader = nodes[statuses.findIndex(({ role }) => role === "Leader")]
      assert.isDefined(leader)
      const door = Context.get(leader, Door.client)

      const replies = yield* whileTimePasses(Effect.forEach(["Ada", "Bo", "Ada"], (name) => door.Enter({ name })))
      assert.deepStrictEqual(replies, [1, 2, 1])
      yield* TestClock.adjust("1 second")
      assert.strictEqual(yield* whileTimePasses(door.Count()), 2)
      assert.deepStrictEqual(seen, ["Ada", "Bo"])
    }))

  it.effect("builds one node for each storage, even if one graph uses the same Layer for several", () =>
    Effect.gen(function*() {
      const served = Machine.serveAlone(DoorLive, single)
      const clients: Array<typeof Door.client.Service> = []
      const user = () => Layer.effectDiscard(Effect.map(Door.client, (client) => clients.push(client)))
      const clusterOf = (clusterId: string) =>
        Layer.merge(Layer.provide(user(), served), Layer.provide(user(), served)).pipe(
          Layer.provide(TransportMemory.layer({ id: "n1", network: TransportMemory.makeNetwork({ seed: 1 }) })),
          Layer.provide(StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId, nodeId: "n1" }) }))
        )
      yield* Layer.build(Layer.merge(clusterOf("front"), clusterOf("back")))
      const doors = [...new Set(clients)]
      assert.deepStrictEqual([clients.length, doors.length], [4, 2])
      yield* TestClock.adjust("2 seconds")
      const counts = yield* whileTimePasses(Effect.forEach(doors, (door, i) => door.Enter({ name: `guest ${i}` })))
      assert.deepStrictEqual(counts, [1, 1])
    }))

  /** Serves `DoorLive` on a node that has `machine` already. */
  const serveOn = (machine: Layer.Layer<StateMachine.StateMachine, never, StateMachine.StateMachine>) =>
    Machine.serveAlone(DoorLive, Layer.provide(single, machine)).pipe(
      Layer.provide(TransportMemory.layer({ id: "n1", network: TransportMemory.makeNetwork({ seed: 1 }) })),
      Layer.provide(StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "door", nodeId: "n1" }) })),
      Layer.build
    )

  const wrapper = (wrap: (inner: StateMachine.StateMachine["Service"]) => StateMachine.StateMachine["Service"]) =>
    Layer.effect(StateMachine.StateMachine, Effect.map(StateMachine.StateMachine, wrap))

  const spreading = wrapper((inner) => ({ ...inner, apply: (commands) => inner.apply(commands) }))

  const Doubling = Door.implement({ state: Schema.Int, initial: 0 })({
    Enter: (count) => Result.succeed({ state: count + 2, result: count + 2 }),
    Count: (count) => Result.succeed(count)
  })

  it.effect.each(
    [
      ["other handlers", Doubling.layer],
      ["a wrapper of other handlers", Layer.provide(spreading, Doubling.layer)],
      ["the key-value store", KeyValueStore.layer]
    ] as const
  )("refuses a node that has %s", ([, machine]) =>
    Effect.gen(function*() {
      const error = yield* Effect.flip(serveOn(machine))
      assert.strictEqual(error._tag, "SettingsError")
      assert.include(error.message, "serveAlone got the machine door, but its node already has another StateMachine")
    }))

  it.effect.each(
    [
      ["the same machine", DoorLive.layer],
      ["a wrapper", spreading],
      ["a wrapper that brings the same machine", Layer.provide(spreading, DoorLive.layer)],
      ["a wrapper that embeds the machine", StateMachine.embedded(DoorLive.layer)]
    ] as const
  )("accepts a node that has %s", ([, machine]) =>
    Effect.gen(function*() {
      const door = Context.get(yield* serveOn(machine), Door.client)
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual(yield* whileTimePasses(door.Count()), 0)
    }))

  it("refuses a definition without handlers", () => {
    assert.throws(() => Machine.serveAlone(Door as never, node), TypeError, "serveAlone needs machines with their")
  })
})
