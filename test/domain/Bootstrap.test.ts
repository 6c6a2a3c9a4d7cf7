/**
 * The log of a new cluster moves to indices that no other cluster has used, and a crash of any
 * server loses nothing.
 */
import { assert, describe, it } from "@effect/vitest"
import { ticked } from "../../src/domain/Event.ts"
import * as Numbering from "../../src/domain/Numbering.ts"
import { add } from "./Changes.ts"
import { PureCluster } from "./PureCluster.ts"
import { walk } from "./Walk.ts"

const voters = ["n1", "n2", "n3"]
const counted: Numbering.Numbering = { firstTerm: 20, clockTermMin: 20, indicesPerTerm: 100 }
const newCluster = () => new PureCluster({ voters, numberingOf: () => counted })

/** Returns the ids of the entries that clients were told of. */
const accepted = (cluster: PureCluster): ReadonlyArray<string> =>
  [...cluster.replies.values()].flatMap((reply) =>
    reply._tag === "Accepted" ? [`${reply.id.term}.${reply.id.index}`] : []
  )

describe("a new cluster that derives its first term and log index from the clock", () => {
  it("starts in the term that the clock gives, and every server's log jumps to the matching index", () => {
    const cluster = newCluster()
    assert.strictEqual(cluster.elect("n1").term, 20)
    cluster.run(1000)
    cluster.propose("n1", "a")
    cluster.run(1000)
    assert.deepStrictEqual(accepted(cluster), ["20.2002"])
    for (const id of voters) {
      assert.deepStrictEqual(cluster.disk(id).prev, { term: 20, index: 2000 }, id)
      assert.deepStrictEqual(cluster.server(id).applied.at(-1)?.index, 2002, id)
    }
  })

  it("derives the term anew at each start of a sole voter, which may run on an old copy of its disk", () => {
    for (const [ids, term] of [[["n1"], 500], [voters, 21]] as const) {
      let numbering = counted
      const cluster = new PureCluster({ voters: ids, numberingOf: () => numbering })
      cluster.elect("n1")
      cluster.run(1000)
      numbering = { ...counted, firstTerm: 500 }
      cluster.crash("n1")
      cluster.restart("n1")
      assert.strictEqual(cluster.elect("n1").term, term)
    }
  })

  it("accepts no command before its log has jumped to its first index", () => {
    const cluster = newCluster()
    cluster.holdDisk("n1")
    cluster.nowMs += 10_000
    cluster.step("n1", ticked)
    cluster.settle()
    // The vote of n1 is durable, but its first entry is not.
    cluster.flush("n1")
    cluster.settle()
    assert.strictEqual(cluster.leaderState("n1").log.lastIndex, 1)
    const [early = 0] = cluster.propose("n1", "early")
    assert.deepStrictEqual(cluster.replies.get(early), { _tag: "Refused", refusal: { _tag: "Overloaded" } })
    cluster.releaseDisk("n1")
    cluster.run(100)
    cluster.propose("n1", "late")
    assert.deepStrictEqual(accepted(cluster), ["20.2002"])
  })

  it("continues from the same index if the first leader is lost before the others have a command", () => {
    const cluster = newCluster()
    cluster.elect("n1")
    cluster.crash("n1")
    const { term } = cluster.elect("n2")
    cluster.run(1000)
    cluster.propose("n2", "a")
    cluster.run(1000)
    assert.isAbove(term, 20)
    assert.deepStrictEqual(accepted(cluster), [`${term}.2003`])
    cluster.restart("n1")
    cluster.converge()
  })

  it("refuses membership changes until it has committed an entry after the jump", () => {
    const cluster = newCluster()
    cluster.nowMs += cluster.settings.electionTimeoutMsMax
    cluster.timeout("n1")
    cluster.settle(({ message }) => message._tag !== "InstallSnapshot")
    assert.strictEqual(cluster.leaderState("n1").log.lastIndex, 2001)
    cluster.add("n4")
    const early = cluster.replies.get(cluster.reconfigure("n1", add("n4")))
    assert.strictEqual(
      early?._tag === "Refused" && early.refusal._tag === "Impossible" && early.refusal.reason,
      "NotReady"
    )
    cluster.run(1000)
    const later = cluster.reconfigure("n1", add("n4"))
    cluster.run(1000)
    assert.deepStrictEqual(cluster.replies.get(later), { _tag: "Completed" })
  })

  it("starts above every index that an earlier cluster has written", () => {
    const [before, now] = [Date.UTC(2030, 0, 1), Date.UTC(2030, 0, 1, 0, 0, 1)].map(Numbering.at)
    assert.strictEqual(before?.firstTerm, (365 * 4 + 1) * 86_400 * 4)
    assert.strictEqual(now?.firstTerm, (before?.firstTerm ?? 0) + 4)
    const [last = 0, next = 0] = [before, now].map((one) => (one?.firstTerm ?? 0) * (one?.indicesPerTerm ?? 0))
    assert.strictEqual(next - last, 131_072)
  })

  it("counts from 1 if the clock is implausible, or if numbering by the clock is off", () => {
    for (const at of [0, Date.UTC(2025, 11, 31), Date.UTC(2026, 0, 1), Date.UTC(2100, 0, 1)]) {
      assert.strictEqual(Numbering.at(at).firstTerm, 0)
    }
    const cluster = new PureCluster({ voters })
    cluster.elect("n1")
    cluster.propose("n1", "a")
    assert.deepStrictEqual(accepted(cluster), ["1.2"])
  })

  it("measures a learner's lag from the log's first index, and not from 1", () => {
    const cluster = new PureCluster({ voters, numberingOf: () => Numbering.at(Date.UTC(2030, 0, 1)) })
    cluster.elect("n1")
    cluster.run(1000)
    cluster.add("n4")
    cluster.isolate("n4")
    cluster.reconfigure("n1", add("n4"))
    cluster.run(101 * cluster.settings.electionTimeoutMsMax)
    const missing = cluster.records.flatMap(({ command }) => command._tag === "ReportLearner" ? [command.missing] : [])
    // The log holds the leader's no-op and the configuration with n4.
    assert.deepStrictEqual(missing, [2])
  })

  it("works with servers that count from 1, under any first leader", () => {
    for (const [leader, expected] of [["n1", "20.2002"], ["n2", "1.2"]] as const) {
      const cluster = new PureCluster({
        voters,
        numberingOf: (id) => id === "n1" ? counted : Numbering.countingFromOne
      })
      cluster.elect(leader)
      cluster.run(1000)
      cluster.propose(leader, "a")
      assert.deepStrictEqual(accepted(cluster), [expected])
      cluster.converge()
    }
  })

  it("serves no read on a server whose log has jumped, if its leader counts from 1", () => {
    const cluster = new PureCluster({
      voters,
      numberingOf: (id) => id === "n1" ? counted : Numbering.countingFromOne
    })
    cluster.nowMs += cluster.settings.electionTimeoutMsMax
    cluster.timeout("n1")
    cluster.settle(({ message }) => message._tag !== "InstallSnapshot")
    assert.strictEqual(cluster.state("n1").log.prev.index, 2000)
    cluster.crash("n1")
    cluster.drop()
    cluster.elect("n2")
    cluster.propose("n2", "a")
    cluster.run(1000)
    cluster.restart("n1")
    cluster.run(1000)
    const read = cluster.read("n1", "Leader")
    cluster.run(1000)
    // n1 lacks the command, so only the leader can answer.
    assert.deepStrictEqual(cluster.server("n1").applied, [])
    assert.deepStrictEqual(cluster.replies.get(read), {
      _tag: "Refused",
      refusal: { _tag: "NotLeader", leaderId: "n2" }
    })
  })

  it(
    "keeps Raft's safety properties (Figure 3) while its log jumps, and converges",
    { tags: "slow", timeout: 60_000 },
    () => {
      const done = { twice: 0 }
      for (let seed = 0; seed < 1800; seed++) {
        const indicesPerTerm = 3 + seed % 50
        try {
          const cluster = walk(seed, 50 + seed % 300, () => ({ ...counted, indicesPerTerm }))
          cluster.converge()
          // A leader that hands over moves its log only afterwards.
          if (cluster.leaders().some((id) => cluster.state(id).log.prev.index === 0)) cluster.run(1000)
          const beginnings = cluster.records.flatMap(({ command }) =>
            command._tag === "TakeSnapshot" && command.standsFor !== undefined ? [command.standsFor.index] : []
          )
          assert.strictEqual(new Set(beginnings).size, 1)
          if (beginnings.length > 1) done.twice++
        } catch (error) {
          throw new Error(`seed ${seed}: ${String(error)}`, { cause: error })
        }
      }
      assert.isAbove(done.twice, 20)
    }
  )
})
