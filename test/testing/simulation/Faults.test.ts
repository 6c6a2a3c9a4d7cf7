/**
 * Checks that each kind of fault has its effect from its beginning to its end, and not afterwards.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { describe as textOf, type Fault } from "../../../src/testing/simulation/Faults.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { leaderOf, on as onServer, others } from "../../services/cluster.ts"
import {
  blocked,
  diskOf,
  everyLink,
  fatesWithin,
  inject,
  isUp,
  onNode,
  probe,
  processOf,
  type Stage,
  stage
} from "../stage.ts"

describe("a network fault cuts the links that it names, and none after its end", () => {
  const cuts: ReadonlyArray<readonly [Fault, string]> = [
    [{ _tag: "CutOneWay", from: "n1", to: "n2" }, "n1>n2"],
    [{ _tag: "Cut", a: "n1", b: "n2" }, "n1>n2 n2>n1"],
    [{ _tag: "Isolate", node: "n2" }, "n1>n2 n2>n1 n2>n3 n3>n2"],
    [{ _tag: "Deaf", node: "n2" }, "n1>n2 n3>n2"],
    [{ _tag: "Mute", node: "n2" }, "n2>n1 n2>n3"],
    [{ _tag: "Partition", groups: [["n2"], ["n3", "n1"]] }, "n1>n2 n2>n1 n2>n3 n3>n2"],
    [{ _tag: "Partition", groups: [["n1"], ["n2"], ["n3"]] }, everyLink],
    [{ _tag: "Chain", order: ["n2", "n1", "n3"] }, "n2>n3 n3>n2"],
    [{ _tag: "Loss", probability: 1 }, everyLink],
    [{ _tag: "Delay", delayMsMin: 30, delayMsMax: 30 }, everyLink],
    [{ _tag: "SlowLink", from: "n3", to: "n1", byMs: 30 }, "n3>n1"]
  ]
  for (const [fault, links] of cuts) {
    it.effect(textOf(fault), () =>
      Effect.gen(function*() {
        const on = yield* stage()
        assert.strictEqual(yield* blocked(on), "")
        yield* inject(on, fault, 50)
        assert.strictEqual(yield* blocked(on), links)
        yield* TestClock.adjust(48)
        assert.strictEqual(yield* blocked(on), links)
        yield* TestClock.adjust(50)
        assert.strictEqual(yield* blocked(on), "")
      }))
  }
})

describe("a network fault", () => {
  it.effect("begins at its planned time, and not before", () =>
    Effect.gen(function*() {
      const on = yield* stage()
      const planned = { number: 7, fromMs: 30, toMs: 60, fault: { _tag: "Deaf", node: "n1" } } as const
      const fiber = yield* Effect.forkChild(on.injector.inject(planned), { startImmediately: true })
      yield* TestClock.adjust(28)
      assert.strictEqual(yield* blocked(on), "")
      assert.deepStrictEqual(on.told, [])
      yield* TestClock.adjust(1)
      assert.strictEqual(yield* blocked(on), "n2>n1 n3>n1")
      yield* TestClock.adjust(29)
      yield* Fiber.join(fiber)
      assert.deepStrictEqual(on.told, ["fault 7 begins: Deaf n1", "fault 7 ends: Deaf n1"])
      assert.strictEqual(yield* blocked(on), "")
    }))

  it.effect("Duplication delivers messages twice until its end", () =>
    Effect.gen(function*() {
      const on = yield* stage()
      yield* inject(on, { _tag: "Duplication", probability: 1 }, 20)
      assert.strictEqual((yield* fatesWithin(on, 1)).length, 12)
      yield* TestClock.adjust(50)
      assert.strictEqual((yield* fatesWithin(on, 1)).length, 6)
    }))

  it.effect("Stragglers delays some messages, even beyond the end of the fault, and not the others", () =>
    Effect.gen(function*() {
      const on = yield* stage()
      yield* inject(on, { _tag: "Stragglers", probability: 0.5, delayMsMax: 1000 }, 20)
      for (let i = 0; i < 10; i++) yield* fatesWithin(on, 1)
      const inTime = on.fates.length
      assert.isAbove(inTime, 15)
      assert.isBelow(inTime, 45)
      yield* TestClock.adjust(400)
      assert.isAbove(on.fates.length, inTime)
      assert.isBelow(on.fates.length, 60)
      yield* TestClock.adjust(600)
      assert.strictEqual(on.fates.length, 60)
    }))

  it.effect("Reconnect loses the messages that are under way between two nodes, and cuts no link", () =>
    Effect.gen(function*() {
      const lost: Array<string> = []
      const on = yield* stage({
        observe: ({ after, event }) => void (event._tag === "PeerLost" && lost.push(`${after.id} lost ${event.peer}`))
      })
      for (const [from, to] of [["n1", "n2"], ["n2", "n1"], ["n3", "n1"]] as const) {
        yield* on.cluster.network.send(from, to, probe)
      }
      yield* inject(on, { _tag: "Reconnect", a: "n1", b: "n2" }, 20)
      assert.strictEqual(yield* blocked(on), "")
      assert.sameMembers(on.fates.slice(0, 3), ["n1>n2 Cut", "n2>n1 Cut", "n3>n1 Delivered"])
      assert.sameMembers(lost, ["n1 lost n2", "n2 lost n1"])
    }))
})

describe("a node fault", () => {
  it.effect("Crash keeps the node down until the end of the fault, and then restarts it", () =>
    Effect.gen(function*() {
      const on = yield* stage()
      yield* inject(on, { _tag: "Crash", node: "n2", keepUnits: 0 }, 500)
      assert.isFalse(isUp(on, "n2"))
      yield* TestClock.adjust(499)
      assert.isFalse(isUp(on, "n2"))
      yield* TestClock.adjust(2)
      assert.isTrue(isUp(on, "n2"))
    }))

  it.effect("Crash keeps the first units of the data that the disk was writing", () =>
    Effect.gen(function*() {
      for (const [keepUnits, kept] of [[0, 0], [2, 2], [1000, 4]] as const) {
        const on = yield* stage({ size: 1 })
        // The first command comes with the declaration of its schema, and each batch with the time.
        yield* TestCluster.whileTimePasses(onNode(on.cluster, "first"))
        const disk = diskOf(on, "n1")
        const before = disk.durable().entries.length
        disk.syncDelayMs = 20
        const { cluster } = on
        const writes = ["a", "b", "c"].map((text) => Effect.result(onNode(cluster, text)))
        yield* Effect.forkChild(Effect.all(writes, { concurrency: "unbounded" }), { startImmediately: true })
        yield* TestClock.adjust(1)
        yield* TestClock.adjust(1)
        yield* inject(on, { _tag: "Crash", node: "n1", keepUnits }, 100)
        assert.strictEqual(disk.durable().entries.length - before, kept)
      }
    }))

  it.effect("UnreadableSector crashes the node, which cannot start until the fault has ended", () =>
    Effect.gen(function*() {
      const on = yield* stage()
      yield* inject(on, { _tag: "UnreadableSector", node: "n2", keepUnits: 0 }, 100)
      yield* TestClock.adjust(1)
      assert.isFalse(isUp(on, "n2"))
      assert.match(on.told.join(), /n2 does not start: a sector cannot be read/)
      assert.strictEqual((yield* Effect.flip(on.cluster.restart("n2"))).reason, "Corrupt")
      yield* TestClock.adjust(100)
      assert.isTrue(isUp(on, "n2"))
      assert.isFalse(diskOf(on, "n2").isUnreadable)
    }))

  it.effect("Pause stops only this node, and resumes it at the end", () =>
    Effect.gen(function*() {
      const on = yield* stage()
      yield* inject(on, { _tag: "Pause", node: "n2" }, 100)
      assert.deepStrictEqual(on.cluster.ids.map((id) => processOf(on, id).isPaused), [false, true, false])
      yield* TestClock.adjust(101)
      assert.isFalse(processOf(on, "n2").isPaused)
    }))

  it.effect("Busy pauses a node again and again, and ends no Pause", () =>
    Effect.gen(function*() {
      const on = yield* stage()
      const sample = Effect.map(TestClock.adjust(1), () => processOf(on, "n2").isPaused ? "p" : "r")
      const samples = (count: number) => Effect.map(Effect.replicateEffect(sample, count), (all) => all.join(""))
      yield* inject(on, { _tag: "Busy", node: "n2", pauseMsMax: 40 }, 400)
      assert.match(yield* samples(200), /(p+r+){3}/)
      yield* inject(on, { _tag: "Pause", node: "n2" }, 100)
      assert.notInclude(yield* samples(99), "r")
      yield* TestClock.adjust(101)
      assert.notInclude(yield* samples(100), "p")
    }))

  it.effect("SlowApply slows down the state machine until the end of the fault", () =>
    Effect.gen(function*() {
      const on = yield* stage()
      yield* inject(on, { _tag: "SlowApply", node: "n2", applyMs: 70 }, 100)
      assert.deepStrictEqual(on.cluster.ids.map((id) => processOf(on, id).applyMs), [0, 70, 0])
      yield* TestClock.adjust(101)
      assert.strictEqual(processOf(on, "n2").applyMs, 0)
    }))

  it.effect("ClockRate changes the rate of the clock, and restores the normal rate at the end", () =>
    Effect.gen(function*() {
      const on = yield* stage({}, { clockRates: new Map([["n2", 0.5]]) })
      const process = processOf(on, "n2")
      const passing = Effect.fnUntraced(function*(ms: number) {
        const from = process.nowMs
        yield* TestClock.adjust(ms)
        return Math.round(process.nowMs - from)
      })
      assert.strictEqual(yield* passing(10), 5)
      yield* inject(on, { _tag: "ClockRate", node: "n2", rate: 4 }, 100)
      assert.strictEqual(yield* passing(100), 400)
      assert.strictEqual(yield* passing(10), 5)
    }))

  it.effect("ClockJump and WallClock move the clocks once, and do not move them back at the end", () =>
    Effect.gen(function*() {
      const on = yield* stage()
      const process = processOf(on, "n2")
      const monotonic = process.nowMs
      const wall = process.wallMs
      yield* inject(on, { _tag: "ClockJump", node: "n2", byMs: 70 }, 10)
      assert.deepStrictEqual([process.nowMs - monotonic, process.wallMs - wall], [70, 70])
      yield* inject(on, { _tag: "WallClock", node: "n2", byMs: -1000 }, 10)
      assert.deepStrictEqual([process.nowMs - monotonic, process.wallMs - wall], [70, -930])
      yield* TestClock.adjust(20)
      assert.deepStrictEqual([process.nowMs - monotonic, process.wallMs - wall], [90, -910])
    }))

  it.effect("with the target `leader` affects the node that leads when the fault begins, until its end", () =>
    Effect.gen(function*() {
      const on = yield* stage()
      const leader = yield* leaderOf(on.cluster)
      yield* inject(on, { _tag: "Isolate", node: "leader" }, 1000)
      yield* TestClock.adjust(900)
      assert.notStrictEqual(yield* leaderOf(on.cluster), leader)
      const cut = yield* blocked(on)
      for (const other of others(on.cluster, leader)) assert.include(cut, `${leader}>${other}`)
      assert.match(on.told[0] ?? "", new RegExp(`begins: Isolate leader \\(${leader}\\)$`))
    }))
})

describe("a disk fault", () => {
  it.effect("SlowDisk slows down syncs, and restores their normal time at the end", () =>
    Effect.gen(function*() {
      const on = yield* stage({}, { syncDelayMs: 3 })
      const delays = () => on.cluster.ids.map((id) => diskOf(on, id).syncDelayMs)
      assert.deepStrictEqual(delays(), [3, 3, 3])
      yield* inject(on, { _tag: "SlowDisk", node: "n2", syncMs: 80 }, 50)
      assert.deepStrictEqual(delays(), [3, 80, 3])
      yield* TestClock.adjust(50)
      assert.deepStrictEqual(delays(), [3, 3, 3])
    }))

  it.effect("SlowDisk without a limit stores nothing until its end, and then everything", () =>
    Effect.gen(function*() {
      const on = yield* stage({ size: 1 })
      yield* TestCluster.whileTimePasses(onNode(on.cluster, "first"))
      const stored = () => diskOf(on, "n1").durable().entries.length
      const before = stored()
      yield* inject(on, { _tag: "SlowDisk", node: "n1", syncMs: Infinity }, 500)
      yield* Effect.forkChild(onServer(on.cluster, "n1").propose("x"))
      yield* TestClock.adjust(490)
      assert.strictEqual(stored(), before)
      yield* TestClock.adjust(100)
      // The leader logs its time before the command.
      assert.strictEqual(stored(), before + 2)
    }))

  it.effect("FailedSync stops the node at its next write, and the node is restarted", () =>
    Effect.gen(function*() {
      const on = yield* stage({ size: 1 })
      yield* inject(on, { _tag: "FailedSync", node: "n1" }, 50)
      assert.deepInclude(yield* Effect.flip(onNode(on.cluster, "x")), { outcome: "unknown" })
      yield* TestClock.adjust(10)
      assert.isFalse(isUp(on, "n1"))
      assert.include(on.told.join("\n"), "n1 has stopped: a sync failed")
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual(yield* onNode(on.cluster, "y"), 1)
    }))

  it.effect("FullDisk stops the node at its next write, and keeps it down until the end of the fault", () =>
    Effect.gen(function*() {
      const on = yield* stage({ size: 1 })
      yield* inject(on, { _tag: "FullDisk", node: "n1" }, 1000)
      assert.isTrue(isUp(on, "n1"))
      yield* Effect.flip(onNode(on.cluster, "x"))
      yield* TestClock.adjust(900)
      assert.isFalse(isUp(on, "n1"))
      assert.include(on.told.join("\n"), "n1 has stopped: the disk is full")
      yield* TestClock.adjust("1 second")
      assert.isTrue(isUp(on, "n1"))
      assert.strictEqual(yield* onNode(on.cluster, "y"), 1)
    }))

  it.effect("NoRoom makes a leader refuse writes and give up its leadership, but stops no node", () =>
    Effect.gen(function*() {
      const on = yield* stage()
      const leader = yield* leaderOf(on.cluster)
      const propose = (text: string) => onServer(on.cluster, leader).propose(text)
      yield* inject(on, { _tag: "NoRoom", node: "leader" }, 1000)
      assert.deepInclude(yield* Effect.flip(propose("x")), { _tag: "DiskFull", outcome: "not-applied" })
      yield* TestClock.adjust(900)
      assert.notStrictEqual(yield* leaderOf(on.cluster), leader)
      assert.strictEqual((yield* on.cluster.node(leader).status).disk, "full")
      yield* TestClock.adjust(100)
      assert.strictEqual((yield* on.cluster.node(leader).status).disk, "ok")
      assert.deepStrictEqual(on.cluster.running(), on.cluster.ids)
      assert.notInclude(on.told.join("\n"), "has stopped")
    }))

  it.effect("is gone at its end, even if no write has met it", () =>
    Effect.gen(function*() {
      for (const _tag of ["FailedSync", "FullDisk"] as const) {
        const on = yield* stage({ size: 1 })
        yield* inject(on, { _tag, node: "n1" }, 10)
        assert.isDefined(diskOf(on, "n1").nextFailure)
        yield* TestClock.adjust(10)
        assert.strictEqual(yield* onNode(on.cluster, "x"), 1)
      }
    }))
})

describe("when one of two overlapping faults ends, the other still applies", () => {
  const first = 50
  const second = 90
  /**
   * Returns the results of `look` during both faults, during the second one alone, and afterwards.
   */
  const overlap = Effect.fnUntraced(
    function*<A>(faults: readonly [Fault, Fault], look: (on: Stage) => Effect.Effect<A>) {
      const on = yield* stage()
      yield* inject(on, faults[0], first)
      yield* inject(on, faults[1], second)
      const both = yield* look(on)
      yield* TestClock.adjust(first)
      const one = yield* look(on)
      yield* TestClock.adjust(second)
      return [both, one, yield* look(on)]
    }
  )

  it.effect("on links: the same cut twice, and cuts that share a link", () =>
    Effect.gen(function*() {
      const isolate = { _tag: "Isolate", node: "n1" } as const
      const alone = "n1>n2 n1>n3 n2>n1 n3>n1"
      assert.deepStrictEqual(yield* overlap([isolate, isolate], blocked), [alone, alone, ""])
      const cut = { _tag: "Cut", a: "n1", b: "n2" } as const
      assert.deepStrictEqual(yield* overlap([isolate, cut], blocked), [alone, "n1>n2 n2>n1", ""])
      const parted = { _tag: "Partition", groups: [["n3"], ["n1", "n2"]] } as const
      assert.deepStrictEqual(yield* overlap([cut, parted], blocked), [everyLink, "n1>n3 n2>n3 n3>n1 n3>n2", ""])
    }))

  it.effect("on the network: two losses", () =>
    Effect.gen(function*() {
      const loss = { _tag: "Loss", probability: 1 } as const
      assert.deepStrictEqual(yield* overlap([loss, loss], blocked), [everyLink, everyLink, ""])
    }))

  it.effect("on a node: two crashes, and two pauses", () =>
    Effect.gen(function*() {
      const crash = { _tag: "Crash", node: "n1", keepUnits: 0 } as const
      const up = (on: Stage) => Effect.sync(() => isUp(on, "n1"))
      assert.deepStrictEqual(yield* overlap([crash, crash], up), [false, false, true])
      const pause = { _tag: "Pause", node: "n1" } as const
      const paused = (on: Stage) => Effect.sync(() => processOf(on, "n1").isPaused)
      assert.deepStrictEqual(yield* overlap([pause, pause], paused), [true, true, false])
    }))

  it.effect("on a disk and on a clock", () =>
    Effect.gen(function*() {
      const slow = (syncMs: number): Fault => ({ _tag: "SlowDisk", node: "n1", syncMs })
      const delay = (on: Stage) => Effect.sync(() => diskOf(on, "n1").syncDelayMs)
      assert.deepStrictEqual(yield* overlap([slow(10), slow(20)], delay), [20, 20, 0])
      const rate = (at: number): Fault => ({ _tag: "ClockRate", node: "n1", rate: at })
      const pace = (on: Stage) =>
        Effect.gen(function*() {
          const from = processOf(on, "n1").nowMs
          yield* TestClock.adjust(1)
          return Math.round(processOf(on, "n1").nowMs - from)
        })
      assert.deepStrictEqual(yield* overlap([rate(3), rate(2)], pace), [2, 2, 1])
    }))
})

describe("Injector.calm", () => {
  it.effect("restores all links, and starts the nodes that are down", () =>
    Effect.gen(function*() {
      const on = yield* stage()
      yield* on.cluster.isolate("n1")
      on.cluster.network.setFaults({ lossProbability: 1 })
      diskOf(on, "n3").syncDelayMs = 1000
      yield* on.cluster.crash("n2")
      yield* on.injector.calm
      yield* TestClock.adjust(1)
      assert.isTrue(isUp(on, "n2"))
      assert.strictEqual(yield* blocked(on), "")
      assert.strictEqual(diskOf(on, "n3").syncDelayMs, 0)
    }))
})
