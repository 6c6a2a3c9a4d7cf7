/** The wait of entries for each disk, and the decisions that depend on it (rules L12, L13). */
import { assert, describe, it } from "@effect/vitest"
import * as DiskWaits from "../../src/domain/DiskWaits.ts"
import * as Membership from "../../src/domain/Membership.ts"
import * as Transfer from "../../src/domain/Transfer.ts"
import { PureCluster } from "./PureCluster.ts"

const led = (): PureCluster => {
  const cluster = new PureCluster({ voters: ["n1", "n2", "n3"] })
  cluster.elect("n1")
  return cluster
}

const hang = (cluster: PureCluster, ids: ReadonlyArray<string>, ms: number): PureCluster => {
  for (const id of ids) cluster.holdDisk(id)
  cluster.propose("n1", "a")
  cluster.run(ms)
  return cluster
}

/** Makes writes that take `ms` on the disks of `ids`, which finish in this order. */
const write = (cluster: PureCluster, ids: ReadonlyArray<string>, ms: number, count = 1): PureCluster => {
  for (let i = 0; i < count; i++) {
    hang(cluster, ids, ms)
    for (const id of ids) {
      cluster.releaseDisk(id)
      cluster.settle()
    }
  }
  return cluster
}

const stalled = (cluster: PureCluster): ReadonlyArray<string> =>
  cluster.ids.filter((id) => DiskWaits.isStalled(cluster.leaderState("n1"), id, cluster.nowMs))

const delays = (cluster: PureCluster): boolean => DiskWaits.delaysCommits(cluster.leaderState("n1"))

describe("a server that answers heartbeats but stores nothing", () => {
  it.each(["n1", "n2"])("counts as stalled once an entry has waited 2 s, until it has stored that entry: %s", (id) => {
    const cluster = led()
    cluster.run(3000)
    assert.deepEqual(stalled(hang(cluster, [id], 1999)), [])
    assert.deepEqual(stalled(hang(cluster, [id], 1)), [id])
    cluster.releaseDisk(id)
    cluster.settle()
    assert.deepEqual(stalled(cluster), [])
    assert.deepEqual(stalled(hang(cluster, [id], 1)), [])
  })

  it("stays stalled after it has stored only a part of its backlog", () => {
    const cluster = hang(hang(led(), ["n2"], 2000), [], 10)
    cluster.flush("n2", 1)
    cluster.settle()
    assert.strictEqual(cluster.leaderState("n1").role.progress.get("n2")?.matchIndex, 2)
    assert.deepEqual(stalled(cluster), ["n2"])
  })

  it("cannot take over the leadership", () => {
    const cluster = hang(led(), ["n2"], 2000)
    assert.deepEqual(cluster.ids.filter((id) => Transfer.isPossible(cluster.state("n1"), id, cluster.nowMs)), ["n3"])
  })

  it("may be removed, but a healthy voter beside it may not", () => {
    const cluster = hang(led(), ["n2"], 2000)
    const removal = (id: string) => Membership.preview(cluster.state("n1"), [{ _tag: "Remove", id }], cluster.nowMs)
    assert.property(removal("n2"), "next")
    assert.nestedPropertyVal(removal("n3"), "refusal.reason", "QuorumLost")
  })
})

it("the faster of two servers with the whole log becomes the successor", () => {
  const cluster = write(led(), ["n2"], 20)
  cluster.transfer("n1")
  cluster.settle()
  assert.deepEqual(cluster.leaders(), ["n3"])
})

describe("a leader's disk", () => {
  it("is blamed for delaying commits once it has been slow for 2 s", () => {
    const cluster = write(led(), ["n1"], 20, 99)
    assert.isFalse(delays(cluster))
    assert.isTrue(delays(write(cluster, ["n1"], 20)))
  })

  it("is not blamed for one long wait, which may be a pause of the process", () => {
    assert.isFalse(delays(hang(led(), ["n1"], 2000)))
  })

  it("is not blamed unless a majority of others is faster", () => {
    assert.isFalse(delays(write(led(), ["n3", "n2", "n1"], 300, 10)))
    assert.isFalse(delays(write(led(), ["n2", "n1"], 300, 10)))
  })

  it("is not blamed for hiccups or small differences", () => {
    assert.isFalse(delays(write(led(), ["n1"], 550, 4)))
    assert.isFalse(delays(write(led(), ["n1"], 9, 230)))
    const cluster = led()
    for (let i = 0; i < 10; i++) assert.isFalse(delays(write(write(cluster, [], 1), ["n1"], 300)))
  })

  it("may be slow for 20 s during a snapshot before it is blamed", () => {
    const cluster = new PureCluster({ voters: ["n1", "n2", "n3"], settings: { snapshotEntries: 2 } })
    cluster.elect("n1")
    cluster.stillWriting.add("n1")
    assert.isFalse(delays(write(cluster, ["n1"], 500, 39)))
    assert.isTrue(delays(write(cluster, ["n1"], 500)))
  })
})
