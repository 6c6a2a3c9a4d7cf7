import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as TestClock from "effect/testing/TestClock"
import * as SymptomReport from "../../../src/layers/server/SymptomReport.ts"
import * as Histogram from "../../../src/services/status/Histogram.ts"
import { report } from "../../../src/services/status/ServerStatus.ts"
import * as Symptoms from "../../../src/services/status/Symptoms.ts"
import * as FakeNode from "../fakeNode.ts"
import { withLog } from "../peerNode.ts"

describe("a server", () => {
  it.effect("reports each symptom at once, and until the window of its alert has passed", () =>
    Effect.gen(function*() {
      const fake = FakeNode.make()
      const seconds = Histogram.make(Histogram.secondsBounds)
      fake.measures = { ...fake.measures, writes: { seconds, bytes: Histogram.make([]) } }
      let [blocks, refused] = [0, 0]
      const node = yield* SymptomReport.watched(fake.service, {
        eventLoopBlocks: () => blocks,
        connectionsRefused: () => refused
      })
      const after = Effect.fnUntraced(function*(minutes: number) {
        yield* TestClock.adjust(minutes * 60_000)
        return Symptoms.find([report(yield* node.status, () => undefined)]).map(({ check }) => check).join(", ")
      })
      const { counts } = fake.measures
      Object.assign(counts, { leaderChanges: 4, unknown: 30 })
      counts.refused.Overloaded = 300
      blocks = 2
      for (const took of [0.1, 0.1, 0.2, 30]) Histogram.add(seconds, took)
      assert.strictEqual(yield* after(0), "")
      Object.assign(counts, { leaderChanges: 5, unknown: 31, snapshotsFailed: 1 })
      counts.refused.Overloaded++
      blocks++
      refused++
      Histogram.add(seconds, 0.11)
      const all = "elections, slow disks, pauses, snapshots, unknown outcomes, overload, connections"
      assert.deepStrictEqual([yield* after(0), yield* after(4.5)], [all, all])
      assert.strictEqual(yield* after(1), "elections, pauses, snapshots")
      assert.strictEqual(yield* after(5), "elections, snapshots")
      assert.strictEqual(yield* after(5), "")
    }))

  it.effect("logs once that the clock of a peer differs, and once that it agrees again", () =>
    withLog((lines) =>
      Effect.gen(function*() {
        const fake = FakeNode.make()
        yield* SymptomReport.watched(fake.service, { eventLoopBlocks: () => 0, connectionsRefused: () => 0 })
        for (const clockAheadMs of [999, -1500, -900, undefined, -1500, 0, 0]) {
          const peer = { id: "n2", problem: undefined, reason: undefined, ageMs: 0, roundTripMs: 1, clockAheadMs }
          fake.status = { ...fake.status, peers: [peer] }
          yield* TestClock.adjust("5 seconds")
        }
        assert.deepStrictEqual((yield* Queue.takeAll(lines)).map(({ level, text }) => [level, text.split(";")[0]]), [
          ["Warn", "the clocks differ: n2 is 1.5 s behind n1"],
          ["Info", "the clocks of n2 and n1 agree again"]
        ])
      })
    ))
})
