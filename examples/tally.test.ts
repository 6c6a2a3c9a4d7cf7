import { assert, it } from "@effect/vitest"
import { Context, Effect, Layer } from "effect"
import { TestClock } from "effect/testing"
import { Configuration, Machine, RaftNode, StorageMemory, TransportMemory } from "titan-raft/engine"
import { TestCluster } from "titan-raft/testing"
import { Tally, TallyLive } from "./tally.ts"

// #region memory
const ids = ["n1", "n2", "n3"]
const network = TransportMemory.makeNetwork({ seed: 1 })

const inMemory = (id: string) =>
  Machine.serveAlone(TallyLive, RaftNode.layer({ configuration: Configuration.ofVoters(ids) })).pipe(
    Layer.provide(TransportMemory.layer({ id, network })),
    Layer.provide(StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "tally", nodeId: id }) }))
  )

it.effect("three nodes elect a leader, which counts", () =>
  Effect.gen(function*() {
    const nodes = yield* Effect.forEach(ids, (id) => Layer.build(inMemory(id)))
    yield* TestClock.adjust("1 second")
    const statuses = yield* Effect.forEach(nodes, (node) => Context.get(node, RaftNode.RaftNode).status)
    const leader = nodes[statuses.findIndex(({ role }) => role === "Leader")]
    assert.isDefined(leader)
    const tally = Context.get(leader, Tally.client)
    assert.strictEqual(yield* TestCluster.whileTimePasses(tally.Add({ by: 2 })), 2)
  }))
// #endregion
