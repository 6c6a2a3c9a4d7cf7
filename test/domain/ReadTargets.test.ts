import { assert, describe, it } from "@effect/vitest"
import { nextDeadlineMs } from "../../src/domain/Step.ts"
import { PureCluster } from "./PureCluster.ts"

/** Returns a cluster in which the followers of `fast` have confirmed a read after `tookMs`. */
const afterRead = (fast: ReadonlyArray<string>, tookMs = 0.5) => {
  const cluster = new PureCluster({ voters: Array.from({ length: 2 * fast.length + 1 }, (_, i) => `n${i + 1}`) })
  cluster.elect("n1")
  cluster.run(60)
  cluster.read("n1")
  cluster.nowMs += tookMs
  cluster.settle(({ to }) => to === "n1" || fast.includes(to))
  cluster.settle()
  return cluster
}

/** Reads once, and returns the followers that were asked. */
const asked = (cluster: PureCluster) => {
  const read = cluster.read("n1")
  const targets = cluster.packets.map(({ to }) => to)
  assert.isUndefined(cluster.replies.get(read))
  cluster.settle()
  assert.strictEqual(cluster.replies.get(read)?._tag, "Served")
  return targets
}

describe("the heartbeat round that confirms reads", () => {
  it.each([[["n3"]], [["n2", "n5"]]])("asks only the majority that was fastest before: %j", (fast) => {
    const cluster = afterRead(fast)
    assert.deepStrictEqual([asked(cluster), asked(cluster)], [fast, fast])
    assert.strictEqual(nextDeadlineMs(cluster.state("n1")), cluster.state("n1").deadlineMs)
  })

  it("asks the other followers if no answer comes within 1/25 of the heartbeat interval", () => {
    const cluster = afterRead(["n3"])
    cluster.silence("n3")
    const read = cluster.read("n1")
    cluster.run(1)
    assert.isUndefined(cluster.replies.get(read))
    cluster.run(1)
    assert.strictEqual(cluster.replies.get(read)?._tag, "Served")
  })

  it.each([0, 2])("asks all followers if the previous round took %d ms", (tookMs) => {
    assert.deepStrictEqual(asked(afterRead(["n3"], tookMs)), ["n2", "n3"])
  })

  it("asks all followers again after a regular heartbeat", () => {
    const cluster = afterRead(["n3"])
    cluster.run(50)
    assert.deepStrictEqual(asked(cluster), ["n2", "n3"])
  })

  it("goes to all followers if the commit index has advanced", () => {
    const cluster = afterRead(["n3"])
    cluster.propose("n1", "a")
    cluster.settle()
    asked(cluster)
    assert.strictEqual(cluster.state("n2").commitIndex, 2)
  })
})
