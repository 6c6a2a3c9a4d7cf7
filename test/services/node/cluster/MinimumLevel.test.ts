import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Struct from "effect/Struct"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import * as TransportMemory from "../../../../src/layers/peer/TransportMemory.ts"
import type { OwnTransport } from "../../../../src/services/adapters/OwnLayers.ts"
import { StateMachine } from "../../../../src/services/StateMachine.ts"
import * as Readiness from "../../../../src/services/status/Readiness.ts"
import { Transport } from "../../../../src/services/Transport.ts"
import { levelMax, levelMin, levelMinAdvice } from "../../../../src/support/Features.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { leaderOf, others } from "../../cluster.ts"
import { Counter } from "../../named-machines/deployments.ts"
import { decorated } from "../../ownLayers.ts"

const { whileTimePasses } = TestCluster

type Cluster = Effect.Success<ReturnType<typeof TestCluster.make>>
type Machine = StateMachine["Service"]

const changed = <E>(layer: Layer.Layer<StateMachine, E>, change: (machine: Machine) => Machine) =>
  Layer.provide(Layer.effect(StateMachine)(Effect.map(StateMachine, change)), layer)

/** These programs stand for a release that has none of Titan's feature levels. */
const oldStore = changed(KeyValueStore.layer, (machine) => Struct.omit(machine, ["levels", "timelines"]))
const oldCounter = changed(Counter.layer, (machine) => ({
  ...machine,
  nodeHooks: Struct.omit(machine.nodeHooks ?? {}, ["onTitanLevel"])
}))

const store = {
  name: "the store",
  old: oldStore,
  current: KeyValueStore.layer,
  write: ({ client }: Cluster) => Effect.asVoid(Effect.orDie(KeyValueClient.make(client).put("a", "1")))
}
const counter = {
  name: "a machine that runs alone",
  old: oldCounter,
  current: Counter.layer,
  write: ({ client }: Cluster) => Effect.asVoid(Effect.orDie(Counter.on(client).propose({ add: 1 })))
}

const settle = TestClock.adjust("4 seconds")

const levelOf = (cluster: Cluster, id: string) =>
  Effect.map(cluster.node(id).status, ({ level, titanLevel = level }) => titanLevel)

const problemOf = (cluster: Cluster, id: string) =>
  Effect.map(cluster.node(id).status, (status) => Readiness.firstFailure(Readiness.ready(status)))

describe.each([store, counter])("a cluster of $name below the minimum feature level", ({ current, old, write }) => {
  /** Writes with the old program, stops all servers, and starts n1 and n2 with the current one. */
  const upgraded = Effect.fnUntraced(function*(options: Partial<TestCluster.Options> = {}, holdUpgrades = false) {
    const cluster = yield* TestCluster.make({ size: 3, seed: 1, stateMachine: old, ...options })
    yield* whileTimePasses(write(cluster))
    yield* Effect.forEach(cluster.ids, cluster.crash)
    for (const id of ["n1", "n2"]) yield* cluster.restartWith(id, { stateMachine: current, holdUpgrades })
    return cluster
  })

  it.effect("reaches the minimum while a member is down, and higher levels only with that member", () =>
    Effect.gen(function*() {
      const cluster = yield* upgraded()
      yield* settle
      assert.strictEqual(yield* levelOf(cluster, "n1"), levelMin)
      assert.isUndefined(yield* problemOf(cluster, "n1"))
      yield* whileTimePasses(write(cluster))
      yield* cluster.restartWith("n3", { stateMachine: current })
      yield* settle
      assert.strictEqual(yield* levelOf(cluster, "n3"), levelMax)
    }))

  it.effect("refuses a member with the old release, which therefore gets no entry that it can't read", () =>
    Effect.gen(function*() {
      const cluster = yield* upgraded()
      yield* cluster.restart("n3")
      const before = yield* cluster.node("n3").status
      yield* settle
      assert.strictEqual(yield* levelOf(cluster, "n1"), levelMin)
      assert.deepInclude(yield* cluster.node("n3").status, { isStopped: false, lastLogIndex: before.lastLogIndex })
    }))

  it.effect("takes no command and is not ready while upgrades are held, and names the flag", () =>
    Effect.gen(function*() {
      const cluster = yield* upgraded({}, true)
      yield* settle
      const leader = cluster.node(yield* leaderOf(cluster))
      const { lastLogIndex } = yield* leader.status
      const refusal = yield* whileTimePasses(Effect.flip(leader.propose(new Uint8Array(1))))
      assert.strictEqual(refusal._tag, "Overloaded")
      assert.strictEqual((yield* leader.status).lastLogIndex, lastLogIndex)
      assert.include(yield* problemOf(cluster, "n1"), "restart n1 and n2 without --hold-upgrades")
      for (const id of ["n1", "n2"]) yield* cluster.restartWith(id, { stateMachine: current })
      yield* whileTimePasses(write(cluster))
    }))

  it.effect("waits and names the old member that a program's own transport doesn't refuse", () =>
    Effect.gen(function*() {
      const cluster = yield* upgraded({ transport: decorated.transport })
      yield* cluster.restart("n3")
      yield* settle
      assert.strictEqual(yield* levelOf(cluster, "n1"), 0)
      assert.include(yield* problemOf(cluster, "n1"), `which n3 can't run. ${levelMinAdvice}`)
      yield* cluster.crash("n3")
      yield* whileTimePasses(write(cluster))
      assert.strictEqual(yield* levelOf(cluster, yield* leaderOf(cluster)), levelMin)
    }))
})

describe("a new cluster with a program's own transport reaches the highest level", () => {
  const check = Effect.fnUntraced(function*(transport: OwnTransport) {
    const cluster = yield* TestCluster.make({ size: 3, seed: 1, stateMachine: Counter.layer, transport })
    yield* whileTimePasses(counter.write(cluster))
    assert.strictEqual(yield* levelOf(cluster, yield* leaderOf(cluster)), levelMax)
  })

  it.effect("if the transport clones the levels, as for a worker thread", () => {
    const cloning = Effect.map(Transport, (inner): Transport["Service"] => ({
      ...inner,
      useLevels: (levels) => inner.useLevels?.(structuredClone(levels))
    }))
    return check((_, standard) => Layer.provide(Layer.effect(Transport)(cloning), standard))
  })

  it.effect("if its network in memory doesn't store the levels", () => {
    const network = Struct.omit(TransportMemory.makeNetwork({ seed: 1 }), ["machines", "supportedLevels"])
    return check((id) => TransportMemory.layer({ network, id }))
  })
})

it.effect("entries that were uncommitted when the old release stopped keep its rules", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.make({ size: 3, seed: 1, stateMachine: oldStore })
    const kv = KeyValueClient.make(cluster.client)
    yield* whileTimePasses(kv.put("a", "committed"))
    const leader = yield* leaderOf(cluster)
    const followers = others(cluster, leader)
    yield* Effect.forEach(followers, cluster.crash)
    const writing = yield* Effect.forkChild(Effect.ignore(kv.put("a", "uncommitted")))
    yield* TestClock.adjust("50 millis")
    const { commitIndex, lastLogIndex } = yield* cluster.node(leader).status
    assert.strictEqual(lastLogIndex, commitIndex + 1)
    writing.interruptUnsafe()
    for (const id of [leader, ...followers.slice(1)]) {
      yield* cluster.restartWith(id, { stateMachine: KeyValueStore.layer })
    }
    yield* whileTimePasses(kv.put("a", "later"))
    // At level 0, every write counts as the creation of its key. At later levels, only the first.
    const { items } = yield* whileTimePasses(kv.range({ prefix: "a" }))
    assert.deepInclude(items[0], { createRevision: lastLogIndex, version: 3 })
  }))

it.effect("a server that restarts alone with a current log doesn't advise stopping all servers", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.make({ size: 3, seed: 1, stateMachine: KeyValueStore.layer })
    yield* whileTimePasses(store.write(cluster))
    yield* Effect.forEach(cluster.ids, cluster.crash)
    yield* cluster.restart("n1")
    assert.notInclude(Readiness.verbose("readyz", Readiness.ready(yield* cluster.node("n1").status)), levelMinAdvice)
  }))

it.effect("a machine without Titan's levels takes requests at level 0", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.make({ size: 3, seed: 1, stateMachine: oldCounter })
    yield* cluster.crash("n3")
    yield* whileTimePasses(counter.write(cluster))
    yield* settle
    assert.strictEqual(yield* levelOf(cluster, "n1"), 0)
    assert.isUndefined(yield* problemOf(cluster, "n1"))
  }))
