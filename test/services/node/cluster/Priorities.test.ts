import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as StatusTable from "../../../../src/cli/cluster/StatusTable.ts"
import { report } from "../../../../src/services/status/ServerStatus.ts"
import { type Cluster, during, leaderOf, others, settled } from "../../cluster.ts"
import { Register } from "../../register.ts"
import { inCluster, layer, Letters } from "../comparedCluster.ts"

/** Starts a cluster whose leader has the lowest priority. */
const ranked = Effect.gen(function*() {
  const cluster = yield* settled()
  const low = yield* leaderOf(cluster)
  const [high = "", middle = ""] = others(cluster, low)
  yield* during(cluster.restartWith(high, { leaderPriority: 2 }), 1000)
  yield* during(cluster.restartWith(middle, { settings: { leaderPriority: 1 } }), 1000)
  return { cluster, low, middle, high }
})

const leaderAfter = (cluster: Cluster, ms: number) => Effect.andThen(TestClock.adjust(ms), leaderOf(cluster))

const keepWriting = (cluster: Cluster) =>
  Effect.forkChild(Effect.forever(Effect.delay(Effect.ignore(Register.on(cluster.client).propose("a")), 300)))

describe("leaderPriority", () => {
  it.effect("moves leadership once, after a while, and shows in the status", () =>
    Effect.gen(function*() {
      const { cluster, high, low } = yield* ranked
      const { term } = yield* cluster.node(low).status
      assert.strictEqual(yield* leaderAfter(cluster, 5000), low)
      assert.strictEqual(yield* leaderAfter(cluster, 25_000), high)
      const status = report(yield* cluster.node(high).status, () => undefined)
      assert.strictEqual(status.term, term + 1)
      const servers = [{ id: high, url: undefined, member: "voter" as const, answer: { status } }]
      assert.include(StatusTable.text({ leader: status, servers, endpoints: [] }), `leader priorities: ${high}=2`)
    }))

  it.effect("works in a test that skips idle time", () =>
    Effect.gen(function*() {
      const { cluster, high } = yield* ranked
      assert.strictEqual(yield* leaderAfter(cluster, 60_000), high)
    }))

  it.effect("passes over a server that keeps restarting", () =>
    Effect.gen(function*() {
      const { cluster, high, middle } = yield* ranked
      const { term } = yield* cluster.node(middle).status
      for (let i = 0; i < 5; i++) yield* during(cluster.restartWith(high, { leaderPriority: 2 }), 6000)
      assert.deepInclude(yield* cluster.node(middle).status, { role: "Leader", term: term + 1 })
    }))

  it.effect("leaves an operator's transfer in place until the former leader restarts", () =>
    Effect.gen(function*() {
      const { cluster, high, low } = yield* ranked
      yield* TestClock.adjust(12_000)
      yield* during(cluster.node(high).transferLeadership(low), 500)
      assert.strictEqual(yield* leaderAfter(cluster, 30_000), low)
      yield* during(cluster.restartWith(high, { leaderPriority: 2 }), 500)
      assert.strictEqual(yield* leaderAfter(cluster, 25_000), high)
    }))

  it.effect("leaves a transfer from a leader without a priority in place, and the status tells of it", () =>
    Effect.gen(function*() {
      const { cluster, high, low, middle } = yield* ranked
      yield* during(cluster.node(low).transferLeadership(middle), 500)
      assert.strictEqual(yield* leaderAfter(cluster, 15_000), middle)
      const leader = report(yield* cluster.node(middle).status, () => undefined)
      const servers = [leader, report(yield* cluster.node(high).status, () => undefined)]
        .map((status) => ({ id: status.id, url: undefined, member: "voter" as const, answer: { status } }))
      assert.include(
        StatusTable.text({ leader, servers, endpoints: [] }),
        `${high} has a higher priority than the leader`
      )
    }))

  it.effect("counts again once the server that an operator chose has stopped leading", () =>
    Effect.gen(function*() {
      const { cluster, high, low, middle } = yield* ranked
      yield* TestClock.adjust(12_000)
      yield* during(cluster.node(high).transferLeadership(middle), 1000)
      yield* during(cluster.node(middle).transferLeadership(high), 1000)
      yield* during(cluster.node(high).transferLeadership(low), 500)
      yield* during(cluster.restartWith(high, { leaderPriority: 2 }), 500)
      assert.strictEqual(yield* leaderAfter(cluster, 25_000), high)
    }))

  it.effect("leaves a transfer to the present leader in place", () =>
    Effect.gen(function*() {
      const { cluster, low } = yield* ranked
      yield* during(cluster.node(low).transferLeadership(low), 500)
      assert.strictEqual(yield* leaderAfter(cluster, 15_000), low)
    }))

  it.effect("still counts after a transfer that has failed", () =>
    Effect.gen(function*() {
      const { cluster, high, low, middle } = yield* ranked
      yield* cluster.crash(high)
      yield* during(Effect.flip(cluster.node(low).transferLeadership(high)), 2000)
      assert.strictEqual(yield* leaderAfter(cluster, 10_000), middle)
      yield* during(cluster.restartWith(high, { leaderPriority: 2 }), 500)
      assert.strictEqual(yield* leaderAfter(cluster, 12_000), high)
    }))

  it.effect(
    "moves no leadership while states are disputed",
    inCluster({ stateMachine: layer }, function*(cluster, { leader, odd }) {
      yield* cluster.restartWith(odd, { leaderPriority: 1 })
      yield* Letters.on(cluster.client).propose({ n1: "x", n2: "y" })
      yield* Effect.sleep(15_000)
      assert.strictEqual(yield* cluster.awaitLeader, leader)
    })
  )

  it.effect("passes over a server for as long as its disk is slow", () =>
    Effect.gen(function*() {
      const { cluster, high } = yield* ranked
      for (const [id, disk] of cluster.disks) disk.syncDelayMs = id === high ? 200 : 0
      yield* keepWriting(cluster)
      for (let i = 0; i < 25; i++) assert.notStrictEqual(yield* leaderAfter(cluster, 1000), high)
      for (const disk of cluster.disks.values()) disk.syncDelayMs = 0
      assert.strictEqual(yield* leaderAfter(cluster, 12_000), high)
    }))

  it.effect("moves leadership to a distant server", () =>
    Effect.gen(function*() {
      const { cluster, high, low } = yield* ranked
      cluster.network.slow(low, high, 110)
      yield* keepWriting(cluster)
      assert.strictEqual(yield* leaderAfter(cluster, 25_000), high)
    }))

  it.effect("chooses the successor at a planned stop", () =>
    Effect.gen(function*() {
      const { cluster, low, middle } = yield* ranked
      yield* during(cluster.restartWith(middle, { leaderPriority: 3 }), 2000)
      yield* during(cluster.node(low).handOver, 500)
      assert.strictEqual(yield* leaderOf(cluster), middle)
    }))

  it.effect("keeps leadership from a server that has handed over for its slow disk", () =>
    Effect.gen(function*() {
      const { cluster, high } = yield* ranked
      assert.strictEqual(yield* leaderAfter(cluster, 12_000), high)
      for (const [id, disk] of cluster.disks) disk.syncDelayMs = id === high ? 40 : 0
      yield* Effect.forkChild(Effect.forever(Effect.delay(Register.on(cluster.client).propose("a"), 100)))
      yield* TestClock.adjust(3000)
      for (let i = 0; i < 16; i++) assert.notStrictEqual(yield* leaderAfter(cluster, 1000), high)
    }))
})
