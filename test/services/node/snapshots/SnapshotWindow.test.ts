/**
 * Tests the transfer of a snapshot over a long link: how many pieces are in flight, and what queues
 * up behind them.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import type { Passage } from "../../../../src/layers/peer/TransportMemory.ts"
import { SnapshotWindow } from "../../../../src/services/node/snapshots/SnapshotWindow.ts"
import { during, equalLogs, leaderOf, on, others, settled } from "../../cluster.ts"

/**
 * Sends `count` pieces over a link that carries one piece in `pieceMs` and has a round trip of
 * `delayMs`. Returns when the last one was acknowledged, and the most pieces that were queued at a
 * time.
 */
const transfer = (
  count: number,
  { delayMs, pieceBytes, pieceMs }: Record<"delayMs" | "pieceBytes" | "pieceMs", number>
) => {
  const window = new SnapshotWindow({ pieceBytes, queueMs: 25 })
  window.expects(0, 0)
  const answers: Array<{ readonly atMs: number; readonly offset: number }> = []
  let nowMs = 0
  let freeAtMs = 0
  let queued = 0
  while (window.acknowledged < count * pieceBytes) {
    while (window.hasRoom && window.next < count * pieceBytes) {
      window.sent(pieceBytes, nowMs)
      freeAtMs = Math.max(freeAtMs, nowMs) + pieceMs
      queued = Math.max(queued, Math.round((freeAtMs - nowMs) / pieceMs))
      answers.push({ atMs: freeAtMs + delayMs, offset: window.next })
    }
    const answer = answers.shift()
    if (answer === undefined) break
    nowMs = answer.atMs
    window.expects(answer.offset, nowMs)
  }
  return { nowMs, queued }
}

describe("the window of a snapshot", () => {
  const pieceBytes = 256 << 10

  it("fills a long and fast link: 100 pieces take 12 round trips instead of 100", () => {
    const { nowMs } = transfer(100, { delayMs: 80, pieceBytes, pieceMs: 1 })
    assert.isAtMost(nowMs, 12 * 81)
  })

  it("lets few pieces queue up on a slow link, which heartbeats share, and still uses nearly all of it", () => {
    const { nowMs, queued } = transfer(100, { delayMs: 40, pieceBytes, pieceMs: 20 })
    assert.isAtMost(queued, 5)
    assert.isAtMost(nowMs, 2100)
  })

  it("is one piece if a piece is as large as the limit in flight", () => {
    const window = new SnapshotWindow({ pieceBytes: 8 << 20, queueMs: 25 })
    window.expects(0, 0)
    for (let i = 1; i <= 5; i++) {
      assert.isTrue(window.hasRoom)
      window.sent(8 << 20, i)
      assert.isFalse(window.hasRoom)
      window.expects(i * (8 << 20), i)
    }
  })
})

describe("a follower 40 ms away that needs a snapshot of 100 pieces", () => {
  it.effect("gets it within two seconds", () =>
    Effect.gen(function*() {
      const pieces: Array<number> = []
      const tap = ({ message }: Passage) => {
        if (message._tag === "InstallSnapshot" && message.bytes.length > 0) pieces.push(message.offset)
      }
      const settings = { snapshotEntries: 10, logTailEntriesMax: 2, snapshotGrowthPercent: 0, snapshotChunkBytes: 1000 }
      const cluster = yield* settled({ settings, tap })
      const leader = yield* leaderOf(cluster)
      const [away = "n1"] = others(cluster, leader)
      yield* cluster.crash(away)
      for (let i = 0; i < 20; i++) yield* during(Effect.orDie(on(cluster, leader).propose("x".repeat(5000))), 100)
      yield* during(Effect.orDie(cluster.node(leader).takeSnapshot), 500)
      for (const [from, to] of [[leader, away], [away, leader]] as const) cluster.network.slow(from, to, 40)
      yield* cluster.restart(away)
      yield* TestClock.adjust("2 seconds")
      assert.isAtLeast(pieces.length, 90)
      assert.isAtMost(pieces.length, 110, "no piece is sent twice")
      yield* equalLogs(cluster)
    }))
})
