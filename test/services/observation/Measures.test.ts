import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Histogram } from "../../../src/services/observation/Histogram.ts"
import { during, leaderOf, on, others, settled } from "../cluster.ts"

const countOf = ({ counts }: Histogram): number => counts.reduce((sum, count) => sum + count, 0)

describe("RaftNode.measures", () => {
  it.effect("counts answered commands, their duration, and refused requests", () =>
    Effect.gen(function*() {
      const cluster = yield* settled({ network: { delayMsMin: 20, delayMsMax: 20 } })
      const leader = yield* leaderOf(cluster)
      const [follower = ""] = others(cluster, leader)
      for (const text of ["a", "b", "c"]) yield* during(on(cluster, leader).propose(text), 200)
      assert.isTrue(Result.isFailure(yield* during(on(cluster, follower).propose("d"), 200)))
      const { counts, sessions, waiting } = yield* cluster.node(leader).measures
      assert.strictEqual(countOf(counts.proposalSeconds), 3)
      // A round trip to a follower takes 40 ms.
      assert.closeTo(counts.proposalSeconds.sum, 3 * 0.04, 1e-6)
      assert.deepStrictEqual([sessions, waiting], [0, { requests: 0, bytes: 0 }])
      assert.deepStrictEqual([counts.elections, counts.leaderChanges], [1, 1])
      const refused = (yield* cluster.node(follower).measures).counts
      assert.deepInclude(refused.refused, { NotLeader: 1, Overloaded: 0 })
      assert.strictEqual(countOf(refused.proposalSeconds), 0)
    }))

  it.effect("counts neither the first leader nor a transfer as an unplanned change", () =>
    Effect.gen(function*() {
      const cluster = yield* settled()
      const leader = yield* leaderOf(cluster)
      const [successor = "", third = ""] = others(cluster, leader)
      const unplanned = (id: string) =>
        Effect.map(cluster.node(id).measures, ({ counts }) => counts.unplannedLeaderChanges)
      yield* during(cluster.node(leader).transferLeadership(successor), 1000)
      assert.strictEqual(yield* leaderOf(cluster), successor)
      assert.deepStrictEqual(yield* Effect.forEach([leader, successor, third], unplanned), [0, 0, 0])
      yield* cluster.crash(successor)
      yield* during(Effect.void, 5000)
      assert.deepStrictEqual(yield* Effect.forEach([leader, third], unplanned), [1, 1])
    }))
})
