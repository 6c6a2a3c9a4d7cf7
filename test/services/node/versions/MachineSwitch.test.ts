import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as PlainMachine from "../../../../src/services/named-machines/PlainMachine.ts"
import { HeapSource } from "../../../../src/services/node/memory/Heap.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { leaderOf, others } from "../../cluster.ts"

const { whileTimePasses } = TestCluster

type Cluster = Effect.Success<ReturnType<typeof TestCluster.make>>

const first = {
  initial: { text: "" },
  apply: (state: { text: string }, count: number) => (state.text += "x".repeat(count)).length
}
const second = { initial: { size: 500 }, apply: (state: { size: number }, count: number) => state.size += 10 * count }

const upgraded = (onConversion = (): void => {}) =>
  PlainMachine.upgrade(first, second, {
    state: ({ text }) => {
      onConversion()
      return { size: text.length }
    }
  })

const program = (machine: PlainMachine.PlainMachine) => ({ machines: { sum: PlainMachine.make(machine) } })

const add = ({ client }: Cluster, machine: PlainMachine.PlainMachine, count = 1) =>
  whileTimePasses(PlainMachine.on(client, "sum", machine).propose(count))

const deploy = Effect.fnUntraced(function*(cluster: Cluster, machine: PlainMachine.PlainMachine, ids = cluster.ids) {
  for (const id of ids) {
    yield* whileTimePasses(cluster.restartWith(id, program(machine)))
    yield* TestClock.adjust("2 seconds")
  }
})

describe("the switch of a plain object", { tags: "slow" }, () => {
  it.effect("outlives a leader that crashes in the trial and is rolled back, and a changed conversion", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 3, seed: 1, ...program(first) })
      yield* add(cluster, first)
      yield* deploy(cluster, upgraded(), ["n1", "n2"])
      yield* cluster.crash("n3")
      yield* TestClock.adjust("2 seconds")
      const leader = yield* leaderOf(cluster)
      let trials = 0
      yield* deploy(cluster, upgraded(() => void (trials++ === 0 && Effect.runSync(cluster.pause(leader)))), ["n3"])
      assert.strictEqual(trials, 1)
      yield* cluster.crash(leader)
      // Broken connections tell a dead leader from one that converts.
      for (const id of others(cluster, leader)) cluster.network.reconnect(leader, id)
      yield* TestClock.adjust("2 seconds")
      assert.isDefined(yield* cluster.leader)
      yield* cluster.resume(leader)
      yield* deploy(cluster, first, [leader])
      assert.strictEqual(yield* add(cluster, first), 2)
      yield* deploy(cluster, upgraded(), [leader])
      assert.strictEqual(yield* add(cluster, first), 12)
      yield* deploy(cluster, PlainMachine.upgrade(first, second, { state: () => ({ size: -1 }) }))
      assert.strictEqual(yield* add(cluster, upgraded()), 22)
      yield* deploy(cluster, { ...second, version: 2 })
      assert.strictEqual(yield* add(cluster, upgraded()), 32)
    }))

  it.effect("lets a server join that lacks the old version", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 1, spares: 1, seed: 1, ...program(first) })
      yield* add(cluster, first)
      yield* deploy(cluster, upgraded(), ["n1"])
      yield* deploy(cluster, { ...second, version: 2 })
      const joining = cluster.node("n1").reconfigure([{
        _tag: "Add",
        id: "n2",
        address: undefined,
        becomes: "Learner"
      }])
      yield* whileTimePasses(joining)
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual((yield* cluster.node("n2").status).machineVersions?.[0]?.running, 2)
    }))

  it.effect("converts what a program has applied before its first start", () =>
    Effect.gen(function*() {
      const command = StateMachine.codec(Schema.String).encode("7")
      const layer = Layer.effect(
        StateMachine.StateMachine,
        Effect.tap(StateMachine.StateMachine, ({ apply }) => apply([{ index: 0, term: 0, command }]))
      ).pipe(Layer.provide(PlainMachine.make(upgraded()).layer))
      const cluster = yield* TestCluster.make({ size: 1, seed: 1, machines: { sum: { layer } } })
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual(yield* add(cluster, upgraded()), 17)
    }))

  it.effect("waits for a heap with room for the copies, unless only rules change", () => {
    const heap = { bytesMax: 400_000, usedBytes: () => 0, takeCollected: () => undefined, collect: () => {} }
    return Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 1, seed: 1, ...program(first) })
      yield* add(cluster, first, 90_000)
      const third = PlainMachine.upgrade(PlainMachine.upgrade(first, first), second, {
        state: ({ text }) => ({ size: text.length })
      })
      yield* deploy(cluster, third)
      const status = (yield* cluster.node("n1").status).machineVersions?.[0]
      assert.strictEqual(status?.running, 2)
      assert.include(status?.failure, "--max-old-space-size")
      heap.bytesMax *= 2
      yield* deploy(cluster, third)
      assert.strictEqual(yield* add(cluster, third), 90_010)
    }).pipe(Effect.provideService(HeapSource, () => Effect.succeed(heap)))
  })
})
