/**
 * The only server of a recovered cluster applies its old log at the old indices, and then moves the
 * log to indices that the lost servers cannot have used.
 */
import { assert, describe, it } from "@effect/vitest"
import { command, type Entry, noop } from "../../src/domain/Entry.ts"
import type { Settings } from "../../src/domain/Settings.ts"
import { add } from "./Changes.ts"
import { bytesOf } from "./Given.ts"
import { PureCluster } from "./PureCluster.ts"

const movesTo = 1000

const old: ReadonlyArray<Entry> = [
  { term: 1, index: 1, payload: noop },
  { term: 1, index: 2, payload: command(bytesOf("a")) },
  { term: 2, index: 3, payload: noop },
  { term: 2, index: 4, payload: command(bytesOf("b")) }
]

const recovered = (entries = old, settings: Partial<Settings> = {}) =>
  new PureCluster({
    voters: ["n1"],
    settings,
    disks: { n1: { hardState: { term: 7, votedFor: undefined }, entries, movesTo } }
  })

const repliesOf = (cluster: PureCluster, ids: ReadonlyArray<number>) => ids.map((id) => cluster.replies.get(id))

describe("a recovered cluster", () => {
  it("applies its old entries at their old indices, and appends new ones after its first index", () => {
    const cluster = recovered()
    cluster.run(1000)
    assert.deepStrictEqual(cluster.server("n1").applied.slice(0, 4), old)
    assert.deepStrictEqual(cluster.disk("n1").prev, { term: 8, index: movesTo })
    assert.deepStrictEqual(repliesOf(cluster, cluster.propose("n1", "c")), [
      { _tag: "Accepted", id: { term: 8, index: movesTo + 2 } }
    ])
    cluster.crash("n1")
    cluster.restart("n1")
    cluster.run(1000)
    assert.strictEqual(cluster.disk("n1").prev.index, movesTo)
    assert.strictEqual(cluster.state("n1").commitIndex, movesTo + 3)
  })

  it("jumps to new indices even if its old log holds only no-ops", () => {
    const cluster = recovered(old.filter(({ index }) => index === 1))
    cluster.run(1000)
    assert.strictEqual(cluster.disk("n1").prev.index, movesTo)
  })

  it("refuses commands and membership changes, and delays reads, until its log has jumped to new indices", () => {
    const cluster = recovered()
    cluster.stillWriting.add("n1")
    cluster.run(1000)
    assert.strictEqual(cluster.state("n1").commitIndex, 5)
    const [early = 0] = cluster.propose("n1", "early")
    assert.deepStrictEqual(cluster.replies.get(early), { _tag: "Refused", refusal: { _tag: "Overloaded" } })
    cluster.add("n2")
    const change = cluster.replies.get(cluster.reconfigure("n1", add("n2")))
    assert.strictEqual(
      change?._tag === "Refused" && change.refusal._tag === "Impossible" && change.refusal.reason,
      "NotReady"
    )
    assert.deepStrictEqual(cluster.replies.get(cluster.read("n1")), { _tag: "Served", index: movesTo + 1 })
    cluster.stillWriting.delete("n1")
    cluster.step("n1", { _tag: "SnapshotFailed" })
    cluster.run(1000)
    const later = cluster.reconfigure("n1", add("n2"))
    cluster.run(1000)
    assert.deepStrictEqual(cluster.replies.get(later), { _tag: "Completed" })
    cluster.converge()
  })

  it("takes no requests as long as its state can't be written", () => {
    const cluster = recovered()
    cluster.stillWriting.add("n1")
    cluster.run(1000)
    cluster.step("n1", { _tag: "SnapshotFailed", isUnwritable: true })
    const [request = 0] = cluster.propose("n1", "c")
    assert.deepStrictEqual(cluster.replies.get(request), { _tag: "Refused", refusal: { _tag: "Overloaded" } })
  })

  it("takes no other snapshot before its log has jumped, so that old entries keep their indices after a crash", () => {
    const indices = new Set<number>()
    for (let crashAt = 0;; crashAt++) {
      const cluster = recovered(old, { snapshotEntries: 1, snapshotBytes: 1 })
      cluster.crashAt = crashAt
      cluster.run(1000)
      if (cluster.boundaries <= crashAt) break
      indices.add(cluster.disk("n1").snapshot.last.index)
    }
    assert.deepStrictEqual([...indices].filter((index) => index < movesTo), [0])
    assert.isAbove(Math.max(...indices), movesTo)
  })

  it("jumps to the same index with the same state after a power loss at any point", () => {
    let crashes = 0
    for (let crashAt = 0;; crashAt++) {
      const cluster = recovered()
      cluster.crashAt = crashAt
      cluster.run(1000)
      const isDone = cluster.boundaries <= crashAt
      if (!isDone) {
        crashes++
        cluster.restart("n1")
        const { prev } = cluster.disk("n1")
        cluster.run(1000)
        // Either everything is applied again, or the snapshot has it.
        const again = cluster.server("n1").applied.filter(({ index }) => index < movesTo).slice(0, 4)
        assert.deepStrictEqual(again, prev.index === 0 ? old : [])
      }
      assert.strictEqual(cluster.disk("n1").prev.index, movesTo, `power loss at ${crashAt}`)
      assert.strictEqual(cluster.disk("n1").snapshot.last.index, movesTo)
      if (isDone) break
    }
    assert.isAbove(crashes, 10)
  })
})
