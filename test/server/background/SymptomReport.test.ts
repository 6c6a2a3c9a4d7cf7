import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as TestClock from "effect/testing/TestClock"
import * as SymptomReport from "../../../src/server/background/SymptomReport.ts"
import { judge } from "../../../src/server/health/Judge.ts"
import * as Histogram from "../../../src/services/observation/Histogram.ts"
import type { Status } from "../../../src/services/RaftNode.ts"
import type { Backups } from "../../../src/services/status/NodeStatus.ts"
import { report } from "../../../src/services/status/ServerStatus.ts"
import * as FakeNode from "../../layers/fakeNode.ts"
import { withLog } from "../../layers/peerNode.ts"

const quiet = { eventLoop: { blocked: () => 0, longPauses: () => 0 }, connectionsRefused: () => 0 }

const symptomsOf = (own: Status) => {
  const status = report(own, () => undefined)
  return judge({ leader: status, servers: [{ id: own.id, url: undefined, member: "voter", answer: { status } }] })
    .filter(({ check }) => check !== "servers")
}

describe("a server", () => {
  it.effect("reports each symptom at once, and until the window of its alert has passed", () =>
    Effect.gen(function*() {
      const fake = FakeNode.make()
      const seconds = Histogram.make(Histogram.secondsBounds)
      fake.measures = { ...fake.measures, writes: { seconds, bytes: Histogram.make([]) } }
      let blocks = 0
      let refused = 0
      const node = yield* SymptomReport.watched(fake.service, {
        // A busy machine has many short blocks, which are no symptom.
        eventLoop: { blocked: () => 50 * blocks, longPauses: () => blocks },
        connectionsRefused: () => refused
      })
      const after = Effect.fnUntraced(function*(minutes: number) {
        yield* TestClock.adjust(minutes * 60_000)
        return symptomsOf(yield* node.status).map(({ check }) => check).join(", ")
      })
      const { counts } = fake.measures
      Object.assign(counts, { unplannedLeaderChanges: 4, unknown: 30 })
      counts.refused.Overloaded = 300
      blocks = 2
      for (const took of [0.1, 0.1, 0.2, 30]) Histogram.add(seconds, took)
      assert.strictEqual(yield* after(0), "")
      Object.assign(counts, { unplannedLeaderChanges: 5, unknown: 31, snapshotsFailed: 1, sessionsRefused: 1 })
      counts.refused.Overloaded++
      blocks++
      refused++
      Histogram.add(seconds, 0.11)
      const all = "elections, slow disks, pauses, snapshots, unknown outcomes, overload, connections, sessions"
      assert.deepStrictEqual([yield* after(0), yield* after(4.5)], [all, all])
      assert.strictEqual(yield* after(1), "elections, pauses, snapshots, sessions")
      assert.strictEqual(yield* after(5), "elections, snapshots, sessions")
      assert.strictEqual(yield* after(5), "")
    }))

  it.effect("reports backups that fail, with the cause, and backups that are two intervals late", () =>
    Effect.gen(function*() {
      const good: Backups = { everyMs: 3_600_000, ageMs: 7_200_000, sizeBytes: 1, failures: 0 }
      const textsOf = Effect.fnUntraced(function*(backups: Backups) {
        const sources = { ...quiet, backups: () => backups }
        const node = yield* SymptomReport.watched(FakeNode.make().service, sources)
        return symptomsOf(yield* node.status).map(({ text }) => text)
      })
      assert.deepStrictEqual([yield* textsOf(good), yield* textsOf({ ...good, everyMs: 1000, ageMs: 5000 })], [[], []])
      assert.deepStrictEqual(yield* textsOf({ ...good, ageMs: 7_200_001 }), [
        "the automatic backups of n1 are late, and its latest is 2 h old"
      ])
      assert.deepStrictEqual(yield* textsOf({ everyMs: 3_600_000, ageMs: 500, failures: 1, problem: "no room" }), [
        "the automatic backups of n1 fail (no room), and it has saved none since its start 500 ms ago"
      ])
    }))

  it.effect("logs once that the clock of a peer differs, and once that it agrees again", () =>
    withLog((lines) =>
      Effect.gen(function*() {
        const fake = FakeNode.make()
        yield* SymptomReport.watched(fake.service, quiet)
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
