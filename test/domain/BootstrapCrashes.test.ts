/**
 * Servers of a new cluster crash while its log moves to its first index. Whichever majority is left
 * elects a leader and goes on.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Log from "../../src/domain/Log.ts"
import type { NodeId } from "../../src/domain/NodeId.ts"
import type { Numbering } from "../../src/domain/Numbering.ts"
import type { Settings } from "../../src/domain/Settings.ts"
import { randomBelow } from "./Given.ts"
import { type Packet, PureCluster, type Where } from "./PureCluster.ts"

const three = ["n1", "n2", "n3"]
const five = [...three, "n4", "n5"]
const counted: Numbering = { firstTerm: 20, clockTermMin: 20, indicesPerTerm: 1000 }
const start = 20_000

const newCluster = (voters: ReadonlyArray<NodeId>, settings: Partial<Settings> = {}) =>
  new PureCluster({ voters, settings, numberingOf: () => counted })

const isSnapshot = ({ message }: Packet): boolean => message._tag === "InstallSnapshot"

const isEntry = ({ message }: Packet): boolean => message._tag === "AppendEntries"

/** Lets `id` stand for election until it leads. Only messages that match `where` arrive. */
const lead = (cluster: PureCluster, id: NodeId, where: Where): void => {
  for (let left = 5; left > 0 && !cluster.leaders().includes(id); left--) {
    cluster.nowMs += cluster.settings.electionTimeoutMsMax
    cluster.timeout(id)
    cluster.settle(where)
  }
  assert.include(cluster.leaders(), id)
}

/** Elects `id`, which begins its log and crashes before any other server has its snapshot. */
const beginAndCrash = (cluster: PureCluster, id: NodeId): void => {
  lead(cluster, id, (packet) => !isSnapshot(packet))
  assert.isAtLeast(cluster.state(id).log.prev.index, start)
  cluster.crash(id)
  cluster.drop()
}

/** Checks that the servers that are up elect a leader, which commits a command. */
const goesOn = (cluster: PureCluster): void => {
  cluster.heal()
  cluster.run(4000)
  assert.lengthOf(cluster.leaders(), 1)
  const [leader = ""] = cluster.leaders()
  const [request = 0] = cluster.propose(leader, "a")
  cluster.run(1000)
  const reply = cluster.replies.get(request)
  const index = reply?._tag === "Accepted" ? reply.id.index : Infinity
  assert.isAbove(index, start)
  for (const id of cluster.ids) if (cluster.isUp(id)) assert.isAtLeast(cluster.state(id).commitIndex, index, id)
}

describe("a new cluster whose leaders crash while its log jumps to its first index", () => {
  it("continues with the first of two crashed leaders, if the second one is lost", () => {
    const cluster = newCluster(three)
    cluster.cut("n1", "n3")
    beginAndCrash(cluster, "n1")
    assert.strictEqual(cluster.state("n2").log.lastIndex, 1)
    beginAndCrash(cluster, "n2")
    assert.strictEqual(cluster.state("n3").log.lastIndex, 2)
    cluster.restart("n1")
    goesOn(cluster)
    cluster.converge()
  })

  it("elects another leader if the first has no room for the initial snapshot", () => {
    const cluster = newCluster(three)
    cluster.nowMs += cluster.settings.electionTimeoutMsMax
    cluster.timeout("n1")
    cluster.settle(({ message }) => message._tag !== "AppendEntriesResponse")
    cluster.drop()
    assert.strictEqual(cluster.leaderState("n1").log.prev.index, 0)
    cluster.step("n1", { _tag: "SnapshotFailed" })
    assert.deepStrictEqual(cluster.leaders(), [])
    goesOn(cluster)
    cluster.converge()
  })

  it("continues with three of five servers if the log of one of them has jumped", () => {
    const cluster = newCluster(five)
    beginAndCrash(cluster, "n1")
    beginAndCrash(cluster, "n2")
    cluster.crash("n5")
    cluster.restart("n1")
    goesOn(cluster)
    cluster.converge()
  })

  it("continues under a leader whose log has not jumped, if its majority needs a server whose log has", () => {
    // Without check-quorum, this leader never steps down by itself.
    const cluster = newCluster(five, { checkQuorum: false })
    beginAndCrash(cluster, "n1")
    lead(cluster, "n2", (packet) => !isEntry(packet))
    cluster.drop()
    cluster.crash("n4")
    cluster.crash("n5")
    cluster.restart("n1")
    cluster.run(2000)
    assert.strictEqual(cluster.leaderState("n2").log.prev.index, start)
    goesOn(cluster)
    cluster.converge()
  })

  it("elects no server that has only a later no-op, once the logs of a majority have jumped", () => {
    const cluster = newCluster(five)
    // n1 leads term 20 and n4 leads term 21, but no other server gets their first no-ops.
    for (const id of ["n1", "n4"]) {
      lead(cluster, id, (packet) => !isEntry(packet))
      cluster.drop()
    }
    for (const id of ["n4", "n5"]) cluster.isolate(id)
    cluster.crash("n1")
    cluster.restart("n1")
    lead(cluster, "n1", (packet) => !isSnapshot(packet))
    cluster.settle(isSnapshot)
    cluster.crash("n1")
    cluster.drop()
    cluster.heal()
    // The snapshot ends with the first term of n1, which is lower than the term of n4's no-op.
    const ends = ["n2", "n3", "n4"].map((id) => Log.lastId(cluster.state(id).log))
    assert.deepStrictEqual(ends, [{ term: 20, index: start }, { term: 20, index: start }, { term: 21, index: 1 }])
    cluster.nowMs += cluster.settings.electionTimeoutMsMax
    for (let i = 0; i < 3; i++) {
      cluster.timeout("n4")
      cluster.settle()
    }
    assert.deepStrictEqual(cluster.leaders(), [])
    goesOn(cluster)
    cluster.converge()
  })

  it("elects a leader and stays safe, for any order of crashes and any remaining majority", {
    tags: "slow"
  }, () => {
    const done = { begun: 0, led: 0 }
    for (let seed = 1; seed <= 250; seed++) {
      try {
        const below = randomBelow(seed)
        const voters = seed % 2 === 0 ? three : five
        const cluster = newCluster(voters)
        for (let i = 0; i < 60; i++) disturb(cluster, voters[below(voters.length)] ?? "n1", below)
        if (voters.some((id) => cluster.isUp(id) && cluster.state(id).log.prev.index > 0)) done.begun++
        const left = new Set(voters.toSorted(() => below(3) - 1).slice(0, (voters.length >> 1) + 1))
        for (const id of voters) {
          if (!left.has(id)) cluster.crash(id)
          else if (!cluster.isUp(id)) cluster.restart(id)
        }
        goesOn(cluster)
        cluster.converge()
        done.led++
      } catch (error) {
        throw new Error(`seed ${seed}: ${String(error)}`, { cause: error })
      }
    }
    assert.strictEqual(done.led, 250)
    assert.isAbove(done.begun, 60)
  })
})

/** Lets `id` stand for election, crash or restart, or delivers or loses some messages. */
const disturb = (cluster: PureCluster, id: NodeId, below: (max: number) => number): void => {
  const what = below(20)
  const toIt = ({ to }: Packet): boolean => to === id
  if (!cluster.isUp(id)) {
    if (what < 4) cluster.restart(id)
  } else if (what < 5) {
    cluster.nowMs += cluster.settings.electionTimeoutMsMax
    cluster.timeout(id)
  } else if (what < 8) cluster.crash(id)
  else if (what < 10) cluster.drop(toIt)
  else if (what < 11) cluster.propose(cluster.leaders()[0] ?? id, "x")
  else if (what < 15) { for (let left = below(8); left >= 0; left--) cluster.deliverOne(toIt) }
  else for (let left = below(12); left >= 0; left--) cluster.deliverOne()
}
