import { assert, describe, it } from "@effect/vitest"
import {
  add,
  ask,
  configurationOf,
  demote,
  leading,
  promote,
  refusal,
  remove,
  untilSnapshot,
  votersOf
} from "./Changes.ts"
import type { Packet } from "./PureCluster.ts"

describe("thesis §4.2.1, rule M5: a new server", () => {
  it("joins as a learner from a snapshot, catches up, and becomes a voter automatically", () => {
    const cluster = leading()
    cluster.propose("n1", "a", "b", "c")
    cluster.settle()
    cluster.add("n4")
    cluster.reconfigure("n1", add("n4"))
    assert.deepEqual(configurationOf(cluster).learners, ["n4"])
    cluster.run(1000)
    assert.deepEqual(votersOf(cluster), ["n1", "n2", "n3", "n4"])
    assert.deepEqual(votersOf(cluster, "n4"), ["n1", "n2", "n3", "n4"])
    assert.strictEqual(configurationOf(cluster).addresses.get("n4"), "http://n4")
    assert.strictEqual(cluster.state("n4").lastApplied, cluster.state("n1").lastApplied)
  })

  it("stays a learner on request, until it is promoted manually", () => {
    const cluster = leading()
    cluster.add("n4")
    cluster.reconfigure("n1", add("n4", "Learner"))
    cluster.run(2000)
    assert.deepEqual(configurationOf(cluster).learners, ["n4"])
    assert.strictEqual(ask(cluster, promote("n4")), "waits")
    cluster.settle()
    assert.include(votersOf(cluster), "n4")
  })

  it("is not promoted before it has caught up, automatically or manually", () => {
    const cluster = leading()
    cluster.propose("n1", ...Array.from({ length: 10 }, (_, i) => `${i}`))
    cluster.settle()
    cluster.add("n4")
    cluster.reconfigure("n1", add("n4"))
    cluster.settle(({ to }) => to !== "n4")
    assert.strictEqual(ask(cluster, promote("n4")), "NotCaughtUp")
    for (let i = 0; i < 10; i++) cluster.run(100, ({ to }) => to !== "n4")
    assert.deepEqual(configurationOf(cluster).learners, ["n4"])
    cluster.run(1000)
    assert.include(votersOf(cluster), "n4")
  })

  it("is not promoted while it has no entries, however short the log is", () => {
    const cluster = leading()
    cluster.add("n4")
    cluster.isolate("n4")
    cluster.reconfigure("n1", add("n4"))
    cluster.run(100)
    assert.strictEqual(ask(cluster, promote("n4")), "NotCaughtUp")
    assert.deepEqual(configurationOf(cluster).learners, ["n4"])
  })

  it("can be removed before it has caught up, and is not promoted after that", () => {
    const cluster = leading()
    cluster.add("n4")
    cluster.isolate("n4")
    cluster.reconfigure("n1", add("n4"))
    cluster.settle()
    assert.strictEqual(ask(cluster, remove("n4")), "waits")
    cluster.heal()
    cluster.run(1000)
    const { joining, learners, voters } = configurationOf(cluster)
    assert.deepEqual([voters, learners, joining], [["n1", "n2", "n3"], [], []])
  })

  it("is promoted by a later leader too, because the log says that it should become a voter", () => {
    const cluster = leading()
    cluster.add("n4")
    cluster.cut("n1", "n4")
    cluster.reconfigure("n1", add("n4"))
    cluster.run(200)
    cluster.isolate("n1")
    cluster.elect("n2")
    cluster.run(1000, ({ from, to }) => from !== "n1" && to !== "n1")
    assert.include(votersOf(cluster, "n2"), "n4")
  })

  it("is not promoted if entries arrive faster than it stores them, and is reported repeatedly after 100 election timeouts", () => {
    const cluster = leading()
    cluster.add("n4")
    cluster.reconfigure("n1", add("n4"))
    cluster.run(500)
    assert.include(configurationOf(cluster).voters, "n4", "with nothing else to do it keeps up")
    cluster.add("n5")
    cluster.reconfigure("n1", add("n5"))
    const timeoutMs = cluster.settings.electionTimeoutMsMax
    const reports = () => cluster.records.flatMap(({ command }) => command._tag === "ReportLearner" ? [command.id] : [])
    /** Adds `count` entries, whose acknowledgements from n5 take an election timeout each. */
    const answerLate = (count: number) => {
      for (let i = 0; i < count; i++) {
        cluster.propose("n1", `${i}`)
        cluster.run(timeoutMs, ({ from }) => from !== "n5")
        cluster.settle()
      }
    }
    answerLate(60)
    assert.deepEqual([reports(), configurationOf(cluster).learners], [[], ["n5"]])
    answerLate(60)
    assert.deepEqual([reports(), configurationOf(cluster).learners], [["n5"], ["n5"]])
    cluster.run(1000)
    assert.include(votersOf(cluster), "n5", "it is promoted once it answers in time")
  })

  it("is also reported if it never runs", () => {
    const cluster = leading()
    cluster.add("n4")
    cluster.isolate("n4")
    cluster.reconfigure("n1", add("n4"))
    cluster.run(201 * cluster.settings.electionTimeoutMsMax)
    const reports = cluster.records.flatMap(({ command }) => command._tag === "ReportLearner" ? [command.id] : [])
    assert.deepEqual(reports, ["n4", "n4"])
  })

  it("stays a learner if it is added again as one before its promotion", () => {
    const cluster = leading()
    cluster.add("n4")
    cluster.isolate("n4")
    cluster.reconfigure("n1", add("n4", "Voter"))
    cluster.run(100)
    cluster.reconfigure("n1", add("n4", "Learner"))
    cluster.heal()
    cluster.run(2000)
    assert.deepEqual([configurationOf(cluster).learners, configurationOf(cluster).joining], [["n4"], []])
  })

  it("becomes a voter if it is a permanent learner and is added again as a voter", () => {
    const cluster = leading()
    cluster.add("n4")
    cluster.reconfigure("n1", add("n4", "Learner"))
    cluster.run(500)
    assert.deepEqual(configurationOf(cluster).learners, ["n4"])
    cluster.reconfigure("n1", add("n4", "Voter"))
    cluster.run(1000)
    assert.include(votersOf(cluster), "n4")
  })

  it.each([2, 3])("that lacks three entries is promoted only if promotionLagEntriesMax allows it: %d", (max) => {
    const cluster = leading(3, { promotionLagEntriesMax: max })
    cluster.add("n4")
    cluster.reconfigure("n1", add("n4", "Learner"))
    cluster.run(500)
    cluster.isolate("n4")
    cluster.propose("n1", "a", "b", "c")
    cluster.settle()
    cluster.reconfigure("n1", promote("n4"))
    assert.strictEqual(votersOf(cluster).includes("n4"), max === 3)
    cluster.reconfigure("n1", add("n4"))
    cluster.run(50)
    assert.strictEqual(votersOf(cluster).includes("n4"), max === 3)
    cluster.heal()
    cluster.run(1000)
    assert.include(votersOf(cluster), "n4")
  })

  it("is refused promotion with the number of committed entries that it lacks", () => {
    const cluster = leading(3, { promotionLagEntriesMax: 1 })
    cluster.add("n4")
    cluster.reconfigure("n1", add("n4", "Learner"))
    cluster.run(500)
    cluster.isolate("n4")
    cluster.propose("n1", "a", "b")
    cluster.settle()
    cluster.isolate("n1")
    cluster.propose("n1", "uncommitted")
    const reply = cluster.replies.get(cluster.reconfigure("n1", promote("n4")))
    assert.include(JSON.stringify(reply), "n4 lacks 2 committed entries")
  })

  it("is promoted under load, though it always lacks entries", () => {
    const cluster = leading()
    cluster.add("n4")
    cluster.reconfigure("n1", add("n4"))
    const isAnswer = ({ from, to }: Packet) => from === "n4" && to === "n1"
    for (let ms = 0; configurationOf(cluster).joining.length > 0; ms += 10) {
      assert.isBelow(ms, 2000, "it keeps up, and is not promoted")
      cluster.propose("n1", "a", "b", "c")
      // Its answers to earlier entries arrive only after new ones were appended.
      const late = cluster.drop(isAnswer)
      cluster.run(10, (packet) => !isAnswer(packet))
      for (const packet of late) cluster.hand(packet)
      assert.isAbove(
        cluster.state("n1").log.lastIndex,
        cluster.leaderState("n1").role.progress.get("n4")?.matchIndex ?? 0
      )
    }
    assert.include(votersOf(cluster), "n4")
  })

  it("is not promoted while a round trip to it takes an election timeout, automatically or manually, though it has all entries", () => {
    const cluster = leading()
    cluster.add("n4")
    cluster.reconfigure("n1", add("n4"))
    const isAnswer = ({ from }: Packet) => from === "n4"
    let late: ReadonlyArray<ReadonlyArray<Packet>> = []
    /** Continues heartbeats. Each answer takes as long as six of them. */
    const beat = () => {
      cluster.run(cluster.settings.heartbeatIntervalMs, (packet) => !isAnswer(packet))
      late = [...late, cluster.drop(isAnswer)]
      if (late.length <= 6) return
      for (const packet of late[0] ?? []) cluster.hand(packet)
      late = late.slice(1)
    }
    for (let i = 0; i < 100; i++) beat()
    assert.strictEqual(cluster.leaderState("n1").role.progress.get("n4")?.matchIndex, cluster.state("n1").log.lastIndex)
    assert.deepEqual(configurationOf(cluster).joining, ["n4"])
    assert.strictEqual(ask(cluster, promote("n4")), "NotCaughtUp")
    cluster.run(500)
    assert.include(votersOf(cluster), "n4", "it is promoted once it answers sooner")
  })

  it("is not promoted, automatically or manually, if it has stopped since it caught up", () => {
    const cluster = leading()
    for (const id of ["n4", "n5"]) cluster.add(id)
    cluster.reconfigure("n1", add("n4"))
    untilSnapshot(cluster, "n4")
    // Another change is in progress for as long as n4 keeps up.
    for (const id of ["n2", "n3"]) cluster.holdDisk(id)
    assert.strictEqual(ask(cluster, add("n5", "Learner")), "waits")
    cluster.run(200, ({ to }) => to !== "n5")
    assert.isTrue(cluster.leaderState("n1").role.catchUps.get("n4")?.hasKeptUp)
    cluster.isolate("n4")
    cluster.run(cluster.settings.electionTimeoutMsMax)
    for (const id of ["n2", "n3"]) cluster.releaseDisk(id)
    cluster.settle()
    assert.deepEqual(configurationOf(cluster).learners, ["n4", "n5"])
    assert.strictEqual(ask(cluster, promote("n4")), "NotCaughtUp")
    cluster.heal()
    cluster.run(1000)
    assert.include(votersOf(cluster), "n4")
  })

  it("is not promoted while its disk is stalled, though it answers heartbeats", () => {
    const cluster = leading()
    cluster.add("n4")
    cluster.reconfigure("n1", add("n4", "Learner"))
    cluster.run(500)
    cluster.holdDisk("n4")
    cluster.propose("n1", "a")
    cluster.run(2 * cluster.settings.electionTimeoutMsMax)
    assert.strictEqual(ask(cluster, promote("n4")), "NotCaughtUp")
    cluster.releaseDisk("n4")
    cluster.run(500)
    assert.strictEqual(ask(cluster, promote("n4")), "waits")
  })

  it("can be promoted by a new leader only after its first catch-up round", () => {
    const cluster = leading()
    cluster.add("n4")
    cluster.reconfigure("n1", add("n4", "Learner"))
    cluster.run(500)
    cluster.transfer("n1", "n2")
    cluster.settle()
    const promoted = () => refusal(cluster.replies.get(cluster.reconfigure("n2", promote("n4"))))
    assert.strictEqual(promoted(), "NotReady")
    cluster.run(3 * cluster.settings.heartbeatIntervalMs)
    assert.strictEqual(promoted(), "waits")
  })

  it("can be promoted again at once if it was a voter until now", () => {
    const cluster = leading()
    assert.strictEqual(ask(cluster, demote("n3")), "waits")
    cluster.settle()
    assert.strictEqual(ask(cluster, promote("n3")), "waits")
  })

  it("is not promoted while it has lost its state", () => {
    const cluster = leading(3, { snapshotEntries: 1000, logTailEntriesMax: 0 })
    cluster.add("n4")
    cluster.reconfigure("n1", add("n4", "Learner"))
    cluster.run(1000)
    cluster.takeSnapshot("n4")
    cluster.crash("n4")
    cluster.damageSnapshot("n4")
    cluster.restart("n4")
    const isPiece = ({ message }: { readonly message: { readonly _tag: string } }) => message._tag === "InstallSnapshot"
    for (let i = 0; i < 10; i++) {
      // The learner still accepts entries.
      cluster.propose("n1", `${i}`)
      cluster.run(50, (packet) => !isPiece(packet))
    }
    assert.isTrue(cluster.leaderState("n1").role.progress.get("n4")?.needsState)
    assert.strictEqual(ask(cluster, promote("n4")), "NotCaughtUp")
    cluster.run(1000)
    assert.strictEqual(ask(cluster, promote("n4")), "waits")
  })

  it("is not promoted while too many voters are silent for the larger majority", () => {
    // With check-quorum the leader would step down first.
    const cluster = leading(3, { checkQuorum: false })
    cluster.add("n4")
    cluster.reconfigure("n1", add("n4"))
    untilSnapshot(cluster, "n4")
    for (const id of ["n2", "n3"]) cluster.isolate(id)
    cluster.run(400, ({ to }) => to !== "n4")
    cluster.run(1000)
    assert.isTrue(cluster.leaderState("n1").role.catchUps.get("n4")?.hasKeptUp)
    assert.deepEqual(configurationOf(cluster).learners, ["n4"], "two of four are not three")
    cluster.heal()
    cluster.run(1000)
    assert.include(votersOf(cluster), "n4")
  })
})
