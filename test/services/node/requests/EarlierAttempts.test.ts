/**
 * Tests what a node says about a command of a session that it refuses.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { leaderOf, others, settled } from "../../cluster.ts"
import { bytes, journal, text } from "../../journal.ts"

/** Starts a cluster of three whose state takes no commands while `room.isFull`. */
const started = Effect.fnUntraced(function*() {
  const room = { isFull: false }
  const cluster = yield* settled({ stateMachine: journal({ isFullFor: () => room.isFull }) })
  const leader = yield* leaderOf(cluster)
  const session = yield* whileTimePasses(cluster.node(leader).openSession)
  const send = (id: string, sequence: number) =>
    cluster.node(id).proposeInSession(bytes(String(sequence)), { session, sequence, firstUnanswered: 1 })
  return { cluster, leader, room, send }
})

describe("a refused command of a session", () => {
  it.effect("has an unknown outcome while an earlier attempt is in the log, and is applied later", () =>
    Effect.gen(function*() {
      const { cluster, leader, room, send } = yield* started()
      yield* cluster.isolate(leader)
      const first = yield* Effect.forkChild(send(leader, 1), { startImmediately: true })
      yield* TestClock.adjust(20)
      room.isFull = true
      const repeated = yield* Effect.flip(send(leader, 1))
      assert.deepInclude(repeated, { _tag: "OutcomeUnknown", outcome: "unknown" })
      assert.match(
        repeated.message,
        /^unknown: .* this one was refused \(the command needs more room than the limit on stored data leaves/
      )
      const other = yield* Effect.flip(send(leader, 2))
      assert.deepInclude(other, { _tag: "DiskFull", outcome: "not-applied" })
      yield* cluster.heal
      yield* TestClock.adjust(500)
      assert.strictEqual(text(yield* Fiber.join(first)), "1")
      assert.strictEqual(text(yield* whileTimePasses(send(leader, 1))), "1")
    }))

  it.effect("has an unknown outcome while the first attempt waits for its place in the log", () =>
    Effect.gen(function*() {
      const { cluster, leader, room, send } = yield* started()
      // The leader holds proposals back while its disk writes.
      for (const disk of cluster.disks.values()) disk.syncDelayMs = 50
      yield* Effect.forkChild(send(leader, 1), { startImmediately: true })
      yield* TestClock.adjust(10)
      const { lastLogIndex } = yield* cluster.node(leader).status
      const first = yield* Effect.forkChild(send(leader, 2), { startImmediately: true })
      yield* TestClock.adjust(10)
      assert.strictEqual((yield* cluster.node(leader).status).lastLogIndex, lastLogIndex)
      room.isFull = true
      assert.deepInclude(yield* Effect.flip(send(leader, 2)), { _tag: "OutcomeUnknown", outcome: "unknown" })
      assert.strictEqual(text(yield* whileTimePasses(Fiber.join(first))), "2")
    }))

  it.effect("was not applied if the leader knows of no earlier attempt", () =>
    Effect.gen(function*() {
      const { cluster, leader, room, send } = yield* started()
      yield* whileTimePasses(send(leader, 1))
      room.isFull = true
      assert.deepInclude(yield* Effect.flip(send(leader, 2)), { _tag: "DiskFull", outcome: "not-applied" })
      assert.strictEqual(text(yield* whileTimePasses(send(leader, 1))), "1")
      const [follower = ""] = others(cluster, leader)
      assert.strictEqual((yield* Effect.flip(send(follower, 2)))._tag, "NotLeader")
    }))
})
