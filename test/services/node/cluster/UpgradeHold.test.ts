import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { levelMax } from "../../../../src/support/Features.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { leaderOf, others } from "../../cluster.ts"
import { Counter, counter, failureOf, named } from "../../named-machines/deployments.ts"

const { whileTimePasses } = TestCluster

type Cluster = Effect.Success<ReturnType<typeof TestCluster.make>>

const Signed = counter(named, 0, { levels: [({ by }) => by !== undefined] })

const signed = { add: 1, by: "Ada" }

const deploy = Effect.fnUntraced(
  function*(cluster: Cluster, changes: Parameters<Cluster["restartWith"]>[1], ids = cluster.ids) {
    for (const id of ids) {
      yield* whileTimePasses(cluster.restartWith(id, changes))
      yield* TestClock.adjust("2 seconds")
    }
  }
)

const statusOf = (cluster: Cluster) => Effect.flatMap(leaderOf(cluster), (id) => cluster.node(id).status)

describe.each([{ name: undefined }, { name: "counter" }])("a deployment of the machine $name", ({ name }) => {
  const program = (machine: typeof Counter) =>
    name === undefined ? { stateMachine: machine.layer } : { machines: { [name]: machine } }
  const begun = Effect.tap(
    TestCluster.make({ size: 3, seed: 1, ...program(Counter) }),
    ({ client }) => whileTimePasses(Counter.on(client, name).propose({ add: 1 }))
  )

  it.effect("can be rolled back until its new command is used", () =>
    Effect.gen(function*() {
      const cluster = yield* begun
      const { propose } = Signed.on(cluster.client, name)
      yield* deploy(cluster, program(Signed))
      assert.strictEqual(yield* whileTimePasses(propose({ add: 1 })), 2)
      yield* whileTimePasses(cluster.node("n1").takeSnapshot)
      yield* deploy(cluster, {})
      yield* deploy(cluster, program(Signed))
      assert.strictEqual(yield* whileTimePasses(propose(signed)), 3)
      assert.include((yield* failureOf(cluster.restartWith("n1", {}))).message, "supports only level 0")
    }))

  it.effect("is held by one follower, and a refused command doesn't end the way back", () =>
    Effect.gen(function*() {
      const cluster = yield* begun
      const { propose } = Signed.on(cluster.client, name)
      yield* deploy(cluster, program(Signed))
      const holders = others(cluster, yield* leaderOf(cluster)).slice(0, 1)
      yield* deploy(cluster, { ...program(Signed), holdUpgrades: true }, holders)
      const refusal = yield* failureOf(propose(signed))
      assert.deepInclude(refusal, { reason: "TooNew", outcome: "not-applied", servers: holders })
      assert.include(refusal.message, `restart ${holders[0]} without --hold-upgrades`)
      assert.deepStrictEqual((yield* statusOf(cluster)).upgradesHeldBy, holders)
      yield* deploy(cluster, program(Signed), holders)
      assert.isUndefined((yield* statusOf(cluster)).upgradesHeldBy)
      yield* deploy(cluster, {})
      yield* deploy(cluster, { ...program(Signed), holdUpgrades: true })
      assert.strictEqual(yield* whileTimePasses(propose({ add: 1 })), 2)
    }))

  it.effect.each([1, 3])("is not held in a new cluster of %i", (size) =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size, seed: 1, ...program(Signed), holdUpgrades: true })
      yield* TestClock.adjust("2 seconds")
      yield* deploy(cluster, {})
      assert.strictEqual(yield* whileTimePasses(Signed.on(cluster.client, name).propose(signed)), 1)
      const { level, titanLevel = level, upgradesHeldBy } = yield* statusOf(cluster)
      assert.strictEqual(titanLevel, levelMax)
      assert.deepStrictEqual(upgradesHeldBy, cluster.ids)
    }))
})

it.effect("a held deployment opens no new machine, so a program without it can come back", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.make({ size: 3, seed: 1 })
    yield* TestClock.adjust("2 seconds")
    const machines = { counter: Counter }
    const add = (name: string) => Counter.on(cluster.client, name).propose({ add: 1 })
    yield* deploy(cluster, { machines, holdUpgrades: true })
    assert.include((yield* failureOf(add("counter"))).message, "restart n1 n2 n3 without --hold-upgrades")
    assert.include((yield* failureOf(add("other"))).message, "the servers have counter. Check")
    yield* deploy(cluster, {})
    yield* deploy(cluster, { machines })
    assert.strictEqual(yield* whileTimePasses(add("counter")), 1)
  }))
