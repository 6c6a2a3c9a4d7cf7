import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as PlainMachine from "../../../../src/services/named-machines/PlainMachine.ts"
import { HeapSource } from "../../../../src/services/node/memory/Heap.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import * as Archived from "../../../simulation/archivedCluster.ts"
import { leaderOf, others } from "../../cluster.ts"
import * as Versions from "../../machine/typed/versions.ts"
import { FakeHeap } from "../memory/fakeHeap.ts"

const { whileTimePasses } = TestCluster

type Cluster = Effect.Success<ReturnType<typeof TestCluster.make>>

const first = {
  initial: { text: "" },
  apply: (state: { text: string }, count: number) => (state.text += "x".repeat(count)).length
}
const second = { initial: { size: 500 }, apply: (state: { size: number }, count: number) => state.size += 10 * count }

const upgraded = (onConversion = (): void => {}) =>
  PlainMachine.upgrade(
    first,
    { ...second, version: 2 },
    {
      isKnown: () => true,
      state: ({ text }) => {
        onConversion()
        return { size: text.length }
      }
    }
  )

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
      yield* deploy(cluster, PlainMachine.upgrade(first, { ...second, version: 2 }, { state: () => ({ size: -1 }) }))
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
    const heap = new FakeHeap()
    return Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 1, seed: 1, ...program(first) })
      yield* add(cluster, first, 450_000)
      const third = PlainMachine.upgrade(
        PlainMachine.upgrade(first, first),
        { ...second, version: 3 },
        { state: ({ text }) => ({ size: text.length }) }
      )
      yield* TestCluster.whileTimePasses(cluster.node("n1").takeSnapshot)
      yield* deploy(cluster, third)
      const status = (yield* cluster.node("n1").status).machineVersions?.[0]
      assert.strictEqual(status?.running, 2)
      assert.include(status?.failure, "--max-old-space-size")
      // A forced collection shows that most of the usage was garbage.
      Object.assign(heap, { collectNow: () => void (heap.usedShare = 0.3) })
      yield* deploy(cluster, third)
      assert.strictEqual(yield* add(cluster, third), 450_010)
    }).pipe(Effect.provideService(HeapSource, () => Effect.as(Effect.sync(() => heap.collect(600_000)), heap)))
  })
})

describe.each([{ name: undefined }, { name: "sum" }])(
  "the switch of $name with timers",
  { tags: "slow" },
  ({ name }) => {
    const { chainOf, commandOf, conversionsTo, convertAdd, convertTotal, rule, versionOf } = Versions
    const Old = versionOf(1)
    const New = chainOf(1, 2)
    const running = (machine: Versions.Numbers) =>
      name === undefined ? { stateMachine: machine.layer } : { machines: { [name]: machine } }

    it.effect.each(["succeeds", "fails"])(
      "fires a timer once that falls due in a trial that %s",
      (outcome) =>
        Effect.gen(function*() {
          const cluster = yield* TestCluster.make({ size: 3, seed: 1, ...running(Old) })
          yield* whileTimePasses(Old.on(cluster.client, name).propose(commandOf(1, 1)))
          for (const id of ["n1", "n2"]) yield* whileTimePasses(cluster.restartWith(id, running(New)))
          yield* cluster.crash("n3")
          yield* TestClock.adjust("3 seconds")
          const id = yield* leaderOf(cluster)
          const leader = cluster.node(id)
          const total = yield* whileTimePasses(Old.on(cluster.client, name).propose(commandOf(1, 7, 3000)))
          let trials = 0
          const Slow = StateMachine.upgrade(Old, versionOf(2), {
            ...conversionsTo(2),
            state: (old) => {
              if (trials++ === 0) Effect.runSync(Effect.forEach(others(cluster, id), cluster.pause))
              if (outcome === "fails") throw new Error("no such account")
              return conversionsTo(2).state(old)
            }
          })
          yield* cluster.restartWith("n3", running(Slow))
          yield* TestClock.adjust("2 seconds")
          const { commitIndex } = yield* leader.status
          yield* TestClock.adjust("2 seconds")
          const waiting = yield* leader.status
          assert.deepStrictEqual([trials, waiting.commitIndex], [1, commitIndex])
          assert.strictEqual(waiting.machineVersions?.[0]?.running, 1)
          assert.isUndefined(waiting.machineVersions?.[0]?.failure)
          yield* Effect.forEach(cluster.ids, cluster.resume)
          yield* TestClock.adjust("2 seconds")
          const expected = outcome === "fails" ? rule(1, total, 7) : rule(2, convertTotal(total), convertAdd(7))
          assert.strictEqual(yield* whileTimePasses(New.on(cluster.client, name).read()), expected)
        })
    )

    it.effect("is replayed by a restore from the archive, with each entry under the rule of its time", () =>
      Effect.gen(function*() {
        const options = { size: 1, seed: 1 }
        const { archive, cluster, kill, restartWith } = yield* Archived.start({ ...options, ...running(Old) })
        const write = Effect.fnUntraced(function*(version: number, add: number, againMs = 0) {
          yield* whileTimePasses(chainOf(1, version).on(cluster.client, name).propose(commandOf(version, add, againMs)))
          yield* TestClock.adjust("2 seconds")
          return (yield* cluster.node("n1").status).commitIndex
        })
        yield* TestClock.adjust("2 seconds")
        const before = yield* write(1, 3)
        yield* write(1, 5, 5000)
        const early = new Set(archive.objects.keys())
        yield* kill("n1")
        yield* whileTimePasses(restartWith("n1", running(New)))
        yield* TestClock.adjust("6 seconds")
        const after = yield* write(2, 7)
        const expected = rule(2, rule(2, convertTotal(rule(1, rule(1, 1, 3), 5)), convertAdd(5)), 7)
        const restored = Effect.fnUntraced(function*(index: number, machine: Versions.Numbers) {
          const client = yield* Archived.restore(archive, index, { ...options, ...running(machine) })
          return yield* whileTimePasses(machine.on(client, name).read())
        }, Effect.scoped)
        assert.strictEqual(yield* restored(after, New), expected)
        // Without the base of the new program, the replay must cross the switch.
        for (const key of archive.objects.keys()) {
          if (key.endsWith(".snapshot") && !early.has(key)) {
            archive.objects.delete(key)
          }
        }
        assert.strictEqual(yield* restored(after, New), expected)
        assert.strictEqual(yield* restored(before, Old), rule(1, 1, 3))
        assert.strictEqual(yield* restored(before, New), convertTotal(rule(1, 1, 3)))
        assert.include(String(yield* Effect.catchDefect(restored(after, Old), Effect.succeed)), "needs version 2")
      }))
  }
)
