import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import * as Readiness from "../../../../src/services/status/Readiness.ts"
import { levelMax, levelMinAdvice } from "../../../../src/support/Features.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { Counter } from "../../named-machines/deployments.ts"

type Cluster = Effect.Success<ReturnType<typeof TestCluster.make>>

/** Starts three servers, and crashes n3 before the first election. */
const withoutThird = (stateMachine: NonNullable<TestCluster.Options["stateMachine"]>) =>
  Effect.tap(TestCluster.make({ size: 3, seed: 1, stateMachine }), (cluster) => cluster.crash("n3"))

/** Lets the cluster settle, and returns why n1 and n2 are not ready. */
const problems = Effect.fnUntraced(function*(cluster: Cluster) {
  yield* TestClock.adjust("10 seconds")
  const statuses = yield* Effect.forEach(["n1", "n2"], (id) => cluster.node(id).status)
  return statuses.map((status) => Readiness.firstFailure(Readiness.ready(status)))
})

const restart = (cluster: Cluster, id: string) => Effect.andThen(cluster.crash(id), cluster.restart(id))

const assertWaiting = Effect.fnUntraced(function*(cluster: Cluster) {
  for (const problem of yield* problems(cluster)) assert.include(problem, "all its members once, and waits for n3")
})

const assertReady = Effect.fnUntraced(function*(cluster: Cluster) {
  assert.deepStrictEqual(yield* problems(cluster), [undefined, undefined])
})

describe("a new cluster whose third server crashes before the first election", () => {
  it.effect.each([
    { name: "the store", layer: KeyValueStore.layer },
    { name: "a machine of its own", layer: Counter.layer }
  ])("is not ready with $name until that server has returned once", ({ layer }) =>
    Effect.gen(function*() {
      const cluster = yield* withoutThird(layer)
      yield* assertWaiting(cluster)
      yield* restart(cluster, "n1")
      yield* assertWaiting(cluster)
      yield* cluster.restart("n3")
      yield* assertReady(cluster)
      yield* cluster.crash("n3")
      yield* assertReady(cluster)
      const { level, titanLevel = level } = yield* cluster.node("n1").status
      assert.strictEqual(titanLevel, levelMax)
    }))

  it.effect("begins at the highest level if a client's request has waited in vain for that server", () =>
    Effect.gen(function*() {
      const cluster = yield* withoutThird(KeyValueStore.layer)
      yield* TestCluster.whileTimePasses(KeyValueClient.make(cluster.client).put("a", "1"))
      yield* assertReady(cluster)
      assert.strictEqual((yield* cluster.node("n1").status).level, levelMax)
    }))

  it.effect("starts the work of whileLeading, although no client sends a request", () =>
    Effect.gen(function*() {
      const cluster = yield* withoutThird(Counter.layer)
      let runs = 0
      const work = () => Effect.sync(() => void runs++)
      for (const id of ["n1", "n2"]) yield* Effect.forkChild(cluster.node(id).whileLeading(work))
      yield* TestClock.adjust("4 seconds")
      assert.strictEqual(runs, 1)
    }))

  it.effect("gets no advice that is meant for the data of an old release", () =>
    Effect.gen(function*() {
      const cluster = yield* withoutThird(KeyValueStore.layer)
      yield* assertWaiting(cluster)
      assert.notInclude(Readiness.verbose("readyz", Readiness.ready(yield* cluster.node("n1").status)), levelMinAdvice)
    }))

  it.effect("becomes ready when the operator removes that server", () =>
    Effect.gen(function*() {
      const cluster = yield* withoutThird(KeyValueStore.layer)
      yield* assertWaiting(cluster)
      yield* TestCluster.whileTimePasses(cluster.client.reconfigure([{ _tag: "Remove", id: "n3" }]))
      yield* assertReady(cluster)
    }))

  it.effect("doesn't wait for that server while a member holds upgrades, because only the minimum level can follow", () =>
    Effect.gen(function*() {
      const cluster = yield* withoutThird(KeyValueStore.layer)
      yield* assertWaiting(cluster)
      yield* cluster.restartWith("n1", { stateMachine: KeyValueStore.layer, holdUpgrades: true })
      yield* assertReady(cluster)
    }))
})
