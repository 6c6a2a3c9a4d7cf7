/**
 * Tests `keepVoters` in the clusters of users' tests, whose nodes' clocks stand still while idle.
 *
 * @module-tag slow
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { Counter } from "../../examples/counter.ts"
import * as Simulation from "../../src/testing/Simulation.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"

type Cluster = TestCluster.TestCluster

const options = { size: 3, spares: 1, seed: 1, settings: { keepVoters: 3, replaceAfterMs: 30_000 } }

const addSpare = ({ client }: Cluster) =>
  client.reconfigure([{ _tag: "Add", id: "n4", address: undefined, becomes: "Voter" }])

const membersOf = ({ figure3 }: Cluster) => {
  const { learners = [], voters = [] } = figure3.committedConfiguration ?? {}
  return { voters: voters.toSorted(), learners }
}

const waiting = { voters: ["n1", "n2", "n3"], learners: ["n4"] }

it.effect.each(["leader", "follower"])(
  "a spare replaces a crashed %s in skipped time, but not too early",
  (role) =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      yield* addSpare(cluster)
      yield* TestClock.adjust("1 day")
      const leader = yield* cluster.awaitLeader
      const victim = waiting.voters.find((id) => (id === leader) === (role === "leader")) ?? assert.fail()
      yield* cluster.crash(victim)
      yield* TestClock.adjust("29 seconds")
      assert.deepStrictEqual(membersOf(cluster), waiting)
      yield* TestClock.adjust("10 minutes")
      assert.deepStrictEqual(membersOf(cluster), { voters: cluster.ids.filter((id) => id !== victim), learners: [] })
    }).pipe(Effect.provide(TestCluster.layer(options)))
)

it.effect("a cluster with a dead voter skips a month, and then gives a new spare its place at once", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.TestCluster
    yield* cluster.crash("n3")
    yield* TestClock.adjust("30 days")
    yield* addSpare(cluster)
    yield* TestClock.adjust("5 seconds")
    assert.deepStrictEqual(membersOf(cluster), { voters: ["n1", "n2", "n4"], learners: [] })
  }).pipe(Effect.provide(TestCluster.layer(options))))

it.effect("a dead spare is removed on Effect's own TestClock", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.make(options)
    yield* TestCluster.whileTimePasses(addSpare(cluster))
    yield* cluster.crash("n4")
    yield* TestClock.adjust("10 minutes")
    assert.deepStrictEqual(membersOf(cluster), { ...waiting, learners: [] })
  }))

it.effect("Simulation.check accepts spares that wait", () =>
  Effect.gen(function*() {
    const { totals } = yield* Simulation.check(
      Counter,
      { command: (draws) => ({ add: draws.between(1, 9) }), query: () => undefined },
      { size: 3, operator: true, faultyMs: 2000, commands: 0, seeds: 3, settings: { keepVoters: 3 } }
    )
    assert.isAbove(totals.changed, 0)
  }))
