/** @module-tag slow */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { failuresTolerated } from "../../../../src/server/metrics/FailuresTolerated.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { leaderOf, settled } from "../../cluster.ts"

const start = Effect.fnUntraced(function*(options: Parameters<typeof settled>[0] = {}) {
  const cluster = yield* settled(options)
  const leader = yield* leaderOf(cluster)
  const [follower = "", other = ""] = ["n1", "n2", "n3"].filter((id) => id !== leader)
  return { cluster, follower, other, status: cluster.node(leader).status }
})

describe("the leader's number of voters that may fail", () => {
  it.effect("counts a lasting one-way partition between two followers, until it ends", () =>
    Effect.gen(function*() {
      const { cluster, follower, other, status } = yield* start()
      cluster.network.cut(follower, other)
      yield* TestClock.adjust("6 seconds")
      assert.deepStrictEqual((yield* status).cuts, [{ id: follower, peer: other }])
      assert.strictEqual(failuresTolerated({ status: yield* status }), 0)
      cluster.network.heal()
      yield* TestClock.adjust("1 second")
      assert.strictEqual(failuresTolerated({ status: yield* status }), 1)
    }))

  it.effect("counts no partition when a voter returns, and a follower reconnects a moment after the leader", () =>
    Effect.gen(function*() {
      const { cluster, follower, other, status } = yield* start()
      yield* cluster.crash(other)
      yield* TestClock.adjust("6 seconds")
      cluster.network.cut(follower, other)
      yield* TestCluster.whileTimePasses(cluster.restart(other))
      yield* TestClock.adjust("1500 millis")
      assert.strictEqual(failuresTolerated({ status: yield* status }), 1)
    }))
})

it.effect.each(["is cut off from a voter", "has a full disk"])(
  "the leader replaces a dead voter by the second spare if the first one %s",
  (fault) =>
    Effect.gen(function*() {
      const { cluster, follower, other, status } = yield* start({ spares: 2, keepVoters: 3, replaceAfter: "6s" })
      for (const id of ["n4", "n5"]) {
        const added = cluster.client.reconfigure([{ _tag: "Add", id, address: undefined, becomes: "Voter" }])
        yield* TestCluster.whileTimePasses(added)
      }
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual((yield* status).keptVoters?.ready, ["n4", "n5"])
      if (fault === "has a full disk") (cluster.disks.get("n4") ?? assert.fail("no disk")).hasRoom = false
      else cluster.network.cut("n4", follower)
      yield* cluster.crash(other)
      yield* TestClock.adjust("7 seconds")
      assert.deepStrictEqual((yield* status).configuration.joining, ["n4"])
    })
)
