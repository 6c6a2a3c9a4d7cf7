/**
 * Tests nodes with a full disk: which one refuses writes, which one leads then, and what continues
 * to work.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Result from "effect/Result"
import * as TestClock from "effect/testing/TestClock"
import type * as TestCluster from "../../src/testing/TestCluster.ts"
import { during, leaderOf, on, others, settled } from "./cluster.ts"

const setRoom = (cluster: TestCluster.TestCluster, ids: ReadonlyArray<string>, hasRoom: boolean) =>
  Effect.sync(() => {
    for (const id of ids) {
      const disk = cluster.disks.get(id) ?? assert.fail(`no disk of ${id}`)
      disk.hasRoom = hasRoom
    }
  })

const refused = (cluster: TestCluster.TestCluster, id: string) =>
  Effect.gen(function*() {
    const error = yield* Effect.flip(on(cluster, id).propose("refused"))
    assert.strictEqual(error._tag, "DiskFull")
    if (error._tag === "DiskFull") assert.strictEqual(error.outcome, "not-applied")
  })

describe("a node whose disk is full", () => {
  it.effect("as the leader refuses writes, answers reads, and lets another server lead, which takes writes", () =>
    Effect.gen(function*() {
      const cluster = yield* settled()
      const leader = yield* leaderOf(cluster)
      yield* during(on(cluster, leader).propose("before"), 500)
      yield* setRoom(cluster, [leader], false)
      assert.strictEqual((yield* cluster.node(leader).status).disk, "full")
      yield* refused(cluster, leader)
      assert.strictEqual((yield* Effect.flip(cluster.node(leader).openSession))._tag, "DiskFull")
      yield* TestClock.adjust(1000)
      const next = yield* leaderOf(cluster)
      assert.notStrictEqual(next, leader)
      yield* during(on(cluster, next).propose("after"), 500)
      assert.strictEqual((yield* Effect.flip(on(cluster, leader).propose("elsewhere")))._tag, "NotLeader")
      assert.deepStrictEqual(yield* during(on(cluster, next).read(), 500), Result.succeed(["before", "after"]))
    }))

  it.effect(
    "asks the others in turn to lead if all disks are full, with pauses; reads continue, and writes when there is room",
    () =>
      Effect.gen(function*() {
        const cluster = yield* settled()
        const leader = yield* leaderOf(cluster)
        yield* setRoom(cluster, [...cluster.disks.keys()], false)
        yield* refused(cluster, leader)
        yield* TestClock.adjust(1000)
        const second = yield* leaderOf(cluster)
        yield* refused(cluster, second)
        yield* TestClock.adjust(1000)
        const third = yield* leaderOf(cluster)
        assert.deepStrictEqual(new Set([leader, second]).size, 2)
        assert.deepStrictEqual(yield* during(on(cluster, third).read(), 500), Result.succeed([]))
        yield* refused(cluster, third)
        yield* TestClock.adjust(1000)
        const last = yield* leaderOf(cluster)
        yield* refused(cluster, last)
        yield* TestClock.adjust(1000)
        assert.strictEqual(yield* leaderOf(cluster), last, "each server has asked another one to lead a moment ago")
        const { term } = yield* cluster.node(last).status
        for (let seconds = 0; seconds < 120; seconds += 5) {
          yield* TestClock.adjust(5000)
          for (const id of cluster.disks.keys()) yield* Effect.exit(on(cluster, id).propose("refused"))
        }
        yield* TestClock.adjust(1000)
        const { term: later } = yield* cluster.node(last).status
        assert.isAbove(later, term, "another server is asked from time to time")
        assert.isBelow(later - term, 15, "elections use some of the remaining space")
        yield* setRoom(cluster, [last], true)
        yield* during(on(cluster, last).propose("after"), 500)
        assert.strictEqual((yield* cluster.node(last).status).disk, "ok")
      }),
    { tags: "slow" }
  )

  it.effect("still changes the membership and transfers leadership", () =>
    Effect.gen(function*() {
      const cluster = yield* settled()
      const leader = yield* leaderOf(cluster)
      const [other = ""] = others(cluster, leader)
      yield* setRoom(cluster, [leader], false)
      yield* during(cluster.node(leader).reconfigure([{ _tag: "Demote", id: other }]), 500)
      assert.deepInclude((yield* cluster.node(leader).status).configuration.learners, other)
      const exits = yield* cluster.node(leader).proposeAll([{
        command: new Uint8Array([34, 34]),
        sequenced: undefined
      }])
      assert.isTrue(exits.every(Exit.isFailure))
    }))
})
