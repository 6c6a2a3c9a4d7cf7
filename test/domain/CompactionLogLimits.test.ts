/**
 * The limits of a log: snapshots in time, a leader that refuses commands, and followers that accept
 * no more entries than they can compact.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Log from "../../src/domain/Log.ts"
import type { AppendEntriesResponse } from "../../src/domain/Message.ts"
import type { NodeId } from "../../src/domain/NodeId.ts"
import { leading } from "./Changes.ts"
import { answersTo, entry, node, received, repeat, stepped } from "./Given.ts"
import type { PureCluster, Reply, Where } from "./PureCluster.ts"

const overloaded: Reply = { _tag: "Refused", refusal: { _tag: "Overloaded" } }

const isTaken = (cluster: PureCluster): boolean => {
  const [request = 0] = cluster.propose("n1", "x")
  return cluster.replies.get(request)?._tag === "Accepted"
}

const lengthOf = (cluster: PureCluster, id: NodeId): number => Log.length(cluster.state(id).log)

/**
 * Proposes one command after the other until the leader refuses one. Returns how many it accepted.
 */
const fill = (cluster: PureCluster, most = 1000): number => {
  for (let taken = 0; taken < most; taken++) {
    if (!isTaken(cluster)) return taken
    cluster.settle()
  }
  return most
}

/**
 * Returns true if a snapshot is due after `count` applied entries, when the last one takes
 * `sizeBytes`.
 */
const isDue = (count: number, sizeBytes: number, settings = {}): boolean => {
  const before = node({ terms: repeat(1, count), settings })
  const grown = { ...before, commitIndex: count, snapshot: { ...before.snapshot, sizeBytes } }
  return stepped(grown, { _tag: "Applied", index: count, logTimeMs: 0 }, 1).state.isTakingSnapshot
}

/** Returns the memory of so many applied entries. */
const bytesOf = (count: number): number =>
  Log.countPackedBytes(node({ terms: repeat(1, count) }).log, { from: 1, to: count })

describe("a snapshot", () => {
  const settings = { snapshotEntries: 10, logTailEntriesMax: 0 }

  it("is postponed if the last one was large, but not beyond half of logEntriesMax", () => {
    const limited = { ...settings, logEntriesMax: 200 }
    assert.deepEqual([10, 99, 100].map((count) => isDue(count, 2 ** 40, limited)), [false, false, true])
  })

  it("is not postponed beyond half of logBytesMax, which counts memory", () => {
    const limited = { ...settings, logBytesMax: 2 * bytesOf(20_000) }
    assert.deepEqual([10, 19_999, 20_000].map((count) => isDue(count, 2 ** 40, limited)), [false, false, true])
  })

  it("is due once the applied entries take as much memory as the last one on disk", () => {
    assert.deepEqual([999, 1000].map((count) => isDue(count, bytesOf(1000), settings)), [false, true])
  })
})

describe("a leader whose log is full", () => {
  const settings = { logEntriesMax: 50, logTailEntriesMax: 5 }

  it("refuses commands and new sessions as Overloaded until a snapshot has made room", () => {
    const cluster = leading(3, settings)
    assert.strictEqual(fill(cluster), 49)
    assert.deepEqual(cluster.replies.get(cluster.propose("n1", "x")[0] ?? 0), overloaded)
    const session = 10_000
    cluster.step("n1", { _tag: "OpenSession", requestId: session })
    assert.deepEqual(cluster.replies.get(session), overloaded)
    cluster.run(100)
    assert.isTrue(isTaken(cluster))
    assert.isAtMost(lengthOf(cluster, "n1"), 10)
  })

  it("refuses them too when it has reached logBytesMax", () => {
    const logBytesMax = 20_000
    const cluster = leading(3, { logBytesMax, snapshotBytes: 10_000 })
    const taken = fill(cluster)
    assert.isAtLeast(cluster.state("n1").log.bytes, logBytesMax)
    assert.isBelow(taken, logBytesMax / 350)
    cluster.run(100)
    assert.isTrue(isTaken(cluster))
  })

  it("keeps no tail that would fill the log again, whatever snapshotBytes allows", () => {
    const cluster = leading(3, { logBytesMax: 20_000 })
    fill(cluster)
    cluster.run(100)
    assert.isTrue(isTaken(cluster))
  })

  it("can still be elected, commits its entries, and accepts commands again", () => {
    const cluster = leading(3, settings)
    fill(cluster)
    cluster.elect("n2")
    cluster.run(200)
    const [request = 0] = cluster.propose("n2", "x")
    cluster.settle()
    assert.strictEqual(cluster.replies.get(request)?._tag, "Accepted")
  })

  it("requests a snapshot again if it failed, because no more entries are applied that would trigger it", () => {
    const cluster = leading(3, settings)
    fill(cluster)
    for (let i = 0; i < 3; i++) {
      const before = cluster.state("n1")
      assert.isTrue(before.isTakingSnapshot)
      const { commands } = stepped(before, { _tag: "SnapshotFailed" }, cluster.nowMs)
      assert.deepEqual(commands, [{ _tag: "TakeSnapshot" }])
    }
  })

  it("takes another snapshot at once if so much was applied during the last one that it is still full", () => {
    const cluster = leading(3, settings)
    for (let i = 0; i < 2; i++) {
      assert.isTrue(isTaken(cluster))
      cluster.settle()
    }
    cluster.captureSnapshot("n1")
    fill(cluster)
    cluster.saveSnapshot("n1")
    cluster.run(500)
    assert.isTrue(isTaken(cluster))
  })

  it("accepts commands again even if the tail of the log could fill it", () => {
    const cluster = leading(3, { logBytesMax: 20_000 })
    fill(cluster)
    cluster.run(100)
    assert.isTrue(isTaken(cluster))
  })

  it("does not keep entries for a follower that still receives the previous snapshot", () => {
    const cluster = leading(3, settings)
    const isEntries: Where = ({ message }) => message._tag !== "InstallSnapshot"
    cluster.isolate("n3")
    fill(cluster, 30)
    cluster.run(400)
    cluster.heal()
    cluster.run(200, isEntries)
    assert.strictEqual(cluster.leaderState("n1").role.progress.get("n3")?._tag, "Snapshot")
    cluster.propose("n1", ...Array.from({ length: 80 }, () => "x"))
    cluster.run(200, isEntries)
    assert.isTrue(isTaken(cluster))
    cluster.converge()
  })
})

describe("a follower whose log is full", () => {
  const settings = { logEntriesMax: 50, logTailEntriesMax: 5 }

  /** Returns a cluster in which n3 never finishes a snapshot. The others do. */
  const withSlow = () => {
    const cluster = leading(3, settings)
    cluster.stillWriting.add("n3")
    for (let i = 0; i < 100; i++) {
      for (let k = 0; k < 2; k++) assert.isTrue(isTaken(cluster))
      cluster.run(10)
    }
    return cluster
  }

  it("takes no more entries, and the others go on without it", () => {
    const cluster = withSlow()
    assert.isAtMost(lengthOf(cluster, "n3"), 60)
    assert.isAtLeast(cluster.state("n1").commitIndex, 200)
    assert.deepEqual(cluster.leaders(), ["n1"])
  })

  it("is not sent the same entries again and again meanwhile", () => {
    const cluster = withSlow()
    const sent = cluster.records.flatMap(({ command }) =>
      command._tag === "Send" && command.to === "n3" && command.message._tag === "AppendEntries"
        ? command.message.entries.slice(0, 1).map(({ index }) => index)
        : []
    )
    assert.strictEqual(new Set(sent).size, sent.length)
  })

  it("continues where it stopped once it has room", () => {
    const cluster = withSlow()
    cluster.stillWriting.clear()
    cluster.run(1000)
    assert.strictEqual(cluster.state("n3").lastApplied, cluster.state("n1").lastApplied)
  })

  it("accepts uncommitted entries whatever its length, because a majority may need them", () => {
    const cluster = leading(3, settings)
    cluster.isolate("n3")
    for (let i = 0; i < 45; i++) assert.isTrue(isTaken(cluster))
    cluster.drop()
    cluster.isolate("n1")
    const disk = cluster.state("n2")
    assert.strictEqual(disk.commitIndex, disk.snapshot.last.index + 1)
    cluster.heal()
    cluster.run(1000)
    assert.strictEqual(cluster.state("n3").lastApplied, cluster.state("n1").log.lastIndex)
  })

  it("takes a snapshot when it refuses entries: a new leader may need this follower to commit its first entry", () => {
    const cluster = leading(3, settings)
    fill(cluster, 9)
    cluster.run(100)
    for (let i = 0; i < 40; i++) cluster.propose("n1", "x")
    cluster.settle(({ from }) => from === "n1")
    cluster.drop()
    assert.strictEqual(lengthOf(cluster, "n3"), 50)
    cluster.crash("n1")
    cluster.elect("n2")
    cluster.run(1000)
    assert.strictEqual(cluster.state("n2").commitIndex, 51)
  })

  it("accepts entries if it has lost its state, because it cannot take a snapshot", () => {
    const follower = node({
      prev: { term: 1, index: 10 },
      snapshot: { term: 0, index: 0 },
      terms: repeat(1, 50),
      settings
    })
    const message = {
      _tag: "AppendEntries",
      term: 1,
      prev: { term: 1, index: 60 },
      entries: [entry(1, 61)],
      leaderCommit: 10,
      round: 1
    } as const
    const { result } = answersTo(stepped(follower, received("n2", message), 1), "n2")[0] as AppendEntriesResponse
    assert.deepEqual(result, { _tag: "Matched", matchIndex: 61 })
  })
})
