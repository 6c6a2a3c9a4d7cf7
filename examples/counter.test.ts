import { assert, it } from "@effect/vitest"
import { Context, Effect, Layer } from "effect"
import { TestClock } from "effect/testing"
import { Configuration, RaftNode, StorageMemory, TransportMemory } from "titan-raft/engine"
import { Simulation, TestCluster } from "titan-raft/testing"
import { Counter } from "./counter.ts"

// #region memory
const ids = ["n1", "n2", "n3"]
const network = TransportMemory.makeNetwork({ seed: 1 })

const inMemory = (id: string) =>
  RaftNode.layer({ configuration: Configuration.ofVoters(ids) }).pipe(
    Layer.provide(Counter.layer),
    Layer.provide(TransportMemory.layer({ id, network })),
    Layer.provide(StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "counter", nodeId: id }) }))
  )

it.effect("three nodes elect a leader, which counts", () =>
  Effect.gen(function*() {
    const contexts = yield* Effect.forEach(ids, (id) => Layer.build(inMemory(id)))
    const nodes = contexts.map(Context.get(RaftNode.RaftNode))
    yield* TestClock.adjust("1 second")
    const [leader] = yield* Effect.filter(nodes, (node) => Effect.map(node.status, ({ role }) => role === "Leader"))
    assert.isDefined(leader)
    assert.strictEqual(yield* TestCluster.whileTimePasses(Counter.on(leader).propose({ add: 2 })), 2)
  }))
// #endregion

it.effect("acknowledged commands survive a crash of the leader", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.make({ size: 3, stateMachine: Counter.layer, seed: 1 })
    const counter = Counter.on(cluster.client)
    yield* TestCluster.whileTimePasses(counter.propose({ add: 2 }))

    const first = (yield* cluster.leader) ?? "none"
    yield* cluster.crash(first)
    yield* TestClock.adjust("1 second")
    assert.notStrictEqual(yield* cluster.leader, first)
    assert.strictEqual(yield* TestCluster.whileTimePasses(counter.propose({ add: 3 })), 5)

    yield* cluster.restart(first)
    yield* TestClock.adjust("1 second")
    assert.strictEqual(yield* Counter.on({ ...cluster.client, read: cluster.machine(first).query }).read(), 5)
  }))

it.effect("clusters never miscount under random faults", () =>
  Simulation.check(Counter, {
    command: (draws) => ({ add: draws.between(1, 9) }),
    query: () => undefined,
    invariant: (total, { before, command, result }) => total - before === command.add && result === total
  }, { seeds: 3 }), 120_000)
