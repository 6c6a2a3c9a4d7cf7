/**
 * Linearizable reads while the leader is removed, demoted or replaced, or hands over. It answers
 * them until that is done.
 */
import { assert, describe, it } from "@effect/vitest"
import type { Change } from "../../src/domain/Configuration.ts"
import * as Configuration from "../../src/domain/Configuration.ts"
import type { NodeId } from "../../src/domain/NodeId.ts"
import { ask, configurationOf, demote, leadingWithLearners, promote, remove } from "./Changes.ts"
import type { PureCluster } from "./PureCluster.ts"

const served = (cluster: PureCluster, id: NodeId, by: "Round" | "Lease" | "Leader") => {
  const { nowMs } = cluster
  const read = cluster.read(id, by)
  cluster.settle()
  assert.strictEqual(cluster.nowMs, nowMs, "at once")
  return cluster.replies.get(read)?._tag ?? "waits"
}

/**
 * Changes that stay uncommitted in these tests, because no majority of the new voters has them on
 * disk.
 */
const changes: ReadonlyArray<readonly [what: string, changes: ReadonlyArray<Change>]> = [
  ["removes itself", [remove("n1")]],
  ["demotes itself", [demote("n1")]],
  ["is replaced jointly", [promote("n4"), remove("n1")]]
]

describe("while a leader", () => {
  for (const [what, asked] of changes) {
    for (const leaseReads of [false, true]) {
      it(`${what}, all servers serve reads ${leaseReads ? "with" : "without"} leases`, () => {
        const cluster = leadingWithLearners({ leaseReads })
        cluster.holdDisk("n3")
        cluster.holdDisk("n2")
        assert.strictEqual(ask(cluster, ...asked), "waits")
        cluster.settle()
        assert.deepEqual(cluster.leaders(), ["n1"])
        assert.notDeepEqual(configurationOf(cluster, "n2").voters, ["n1", "n2", "n3"])
        for (const by of ["Round", "Lease"] as const) assert.strictEqual(served(cluster, "n1", by), "Served")
        for (const id of ["n2", "n3", "n4", "n5"]) assert.strictEqual(served(cluster, id, "Leader"), "Served", id)
      })
    }
  }

  it("leaves a joint configuration and is no longer a member, all servers serve reads", () => {
    const cluster = leadingWithLearners()
    assert.strictEqual(ask(cluster, promote("n4"), remove("n1")), "waits")
    const isLeft = () => !Configuration.isMember(configurationOf(cluster), "n1")
    while (!isLeft()) assert.isTrue(cluster.deliverOne())
    for (const id of ["n2", "n3", "n4"]) cluster.holdDisk(id)
    cluster.settle()
    assert.isFalse(Configuration.isMember(configurationOf(cluster, "n2"), "n1"))
    assert.deepEqual(cluster.leaders(), ["n1"])
    for (const by of ["Round", "Lease"] as const) assert.strictEqual(served(cluster, "n1", by), "Served")
    for (const id of ["n2", "n3", "n4", "n5"]) assert.strictEqual(served(cluster, id, "Leader"), "Served", id)
  })

  it("hands over to a successor that starts no election, all servers serve reads", () => {
    const cluster = leadingWithLearners({ leaseReads: true })
    cluster.transfer("n1", "n2")
    cluster.drop(({ message }) => message._tag === "TimeoutNow")
    cluster.settle(({ message }) => message._tag !== "TimeoutNow")
    assert.isTrue(cluster.leaderState("n1").role.hasHandedOver)
    for (const by of ["Round", "Lease"] as const) assert.strictEqual(served(cluster, "n1", by), "Served")
    for (const id of ["n2", "n3", "n4"]) assert.strictEqual(served(cluster, id, "Leader"), "Served", id)
  })
})

describe("once the leader has left", () => {
  it("a follower that asks it is told at once to ask another server", () => {
    const cluster = leadingWithLearners()
    const isToBest = ({ message }: { readonly message: { readonly _tag: string } }) => message._tag === "TimeoutNow"
    assert.strictEqual(ask(cluster, remove("n1")), "waits")
    cluster.settle((packet) => !isToBest(packet))
    assert.deepEqual(cluster.leaders(), [])
    const read = cluster.read("n3", "Leader")
    cluster.settle((packet) => !isToBest(packet))
    assert.deepEqual(cluster.replies.get(read), {
      _tag: "Refused",
      refusal: { _tag: "NotLeader", leaderId: undefined }
    })
  })
})
