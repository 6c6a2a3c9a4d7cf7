import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import { Lock } from "../../src/index.ts"
import { Simulation, TestCluster } from "../../src/testing.ts"
import * as KeyValueWorkload from "../../src/testing/simulation/KeyValueWorkload.ts"
import { decorated, features, replaced, useFeatures, Visits } from "../services/ownLayers.ts"

describe.each([["decorated", () => decorated], ["replaced", replaced]])("a test cluster with %s Layers", (_, make) => {
  it.effect("runs every feature through a partition and crashes", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      yield* useFeatures(1)
      const first = yield* cluster.awaitLeader
      yield* cluster.isolate(first)
      yield* TestClock.adjust("2 seconds")
      assert.notStrictEqual(yield* cluster.awaitLeader, first)
      yield* useFeatures(2)
      yield* cluster.heal
      yield* Effect.forEach(cluster.ids, (id) => cluster.crash(id))
      yield* Effect.forEach(cluster.ids, cluster.restart)
      yield* useFeatures(3)
    }).pipe(Effect.provide(TestCluster.layer({ ...features, ...make() }))))
})

/** Returns options that keep the state of each run apart, and count the open storages. */
const perRun = () => {
  const runs = new Map<object, typeof decorated>()
  let open = 0
  const of = (cluster: object): typeof decorated => {
    const layers = runs.get(cluster) ?? replaced()
    runs.set(cluster, layers)
    return layers
  }
  const counted = Layer.effectDiscard(Effect.acquireRelease(Effect.sync(() => open++), () => Effect.sync(() => open--)))
  const layers: typeof decorated = {
    storage: (id, standard, cluster) => Layer.merge(of(cluster).storage(id, standard, cluster), counted),
    transport: (id, standard, cluster) => of(cluster).transport(id, standard, cluster)
  }
  return { layers, counts: () => ({ runs: runs.size, open }) }
}

describe("a simulation with a user's Layers", { tags: "slow" }, () => {
  it("tells its runs apart, and closes their Layers", () => {
    const { counts, layers } = perRun()
    const overrides = { ...layers, size: 3, faultyMs: 1000 }
    assert.isUndefined(Simulation.hunt(KeyValueWorkload.workload, { seeds: [1, 2], overrides }).failure?.detail)
    assert.deepStrictEqual(counts(), { runs: 2, open: 0 })
  })

  it.effect("names them in the call that repeats a failure", () =>
    Effect.gen(function*() {
      const workload = { command: () => 1, query: () => undefined, invariant: (total: number) => total < 1 }
      const error = yield* Effect.flip(Simulation.check(Visits, workload, { ...decorated, size: 1, faultyMs: 100 }))
      assert.include(error.message, "workload, {storage,transport,\"size\":1,")
    }))

  it.effect("runs a service", () =>
    Effect.gen(function*() {
      const { counts, layers } = perRun()
      yield* Simulation.checkService(
        {
          world: () => ({}),
          layer: () => Layer.empty,
          request: () => Lock.withLock("report", () => Effect.void),
          rules: { holds: () => true }
        },
        { ...layers, seeds: 1, size: 3, faultyMs: 3000, settleMs: 1000 }
      )
      assert.deepStrictEqual(counts(), { runs: 1, open: 0 })
    }))
})
