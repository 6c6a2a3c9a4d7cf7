/** A leader with `keepVoters` replaces silent voters by spares. */
import { assert, describe, it } from "@effect/vitest"
import { ticked, type Troubles } from "../../src/domain/Event.ts"
import { add, ask, configurationOf, leading, promote, remove, votersOf } from "./Changes.ts"
import type { PureCluster, Where } from "./PureCluster.ts"

const replaceAfterMs = 3000

const join = (cluster: PureCluster, id: string, becomes?: "Voter" | "Learner") => {
  cluster.add(id)
  cluster.reconfigure(cluster.leaders()[0] ?? "", add(id, becomes))
  cluster.run(500)
}

/** Returns a cluster that n1 leads, and that `spares` have joined. */
const keeping = (spares: ReadonlyArray<string>, size = 3, keepVoters = size) => {
  const cluster = leading(size, { keepVoters, replaceAfterMs })
  for (const id of spares) join(cluster, id)
  return cluster
}

/** Returns the voters of each configuration that n1 has used, with the outgoing ones. */
const history = (cluster: PureCluster) =>
  cluster.records.flatMap(({ command, node }) =>
    node === "n1" && command._tag === "AnnounceConfiguration"
      ? [[command.configuration.voters.join(" "), command.configuration.outgoing.join(" ")]]
      : []
  )

describe("a leader that keeps the number of voters", () => {
  it("keeps an extra server as a spare learner, and does not report it as lagging", () => {
    const cluster = keeping(["n4"])
    cluster.run(40_000)
    assert.deepInclude(configurationOf(cluster), { voters: ["n1", "n2", "n3"], joining: ["n4"] })
    assert.isFalse(cluster.records.some(({ command }) => command._tag === "ReportLearner"))
  })

  it("promotes servers until the number is reached, also after an operator has removed a voter", () => {
    const cluster = keeping(["n2", "n3", "n4"], 1, 3)
    assert.deepEqual(votersOf(cluster), ["n1", "n2", "n3"])
    ask(cluster, remove("n2"))
    cluster.run(500)
    assert.deepEqual(votersOf(cluster), ["n1", "n3", "n4"])
  })

  it("replaces a voter in one joint change, only after it has been silent for the configured time", () => {
    const cluster = keeping(["n4"])
    cluster.crash("n3")
    cluster.run(replaceAfterMs - 100)
    assert.deepEqual(votersOf(cluster), ["n1", "n2", "n3"])
    cluster.run(300)
    assert.deepEqual(history(cluster).slice(1), [["n1 n2 n4", "n1 n2 n3"], ["n1 n2 n4", ""]])
    assert.deepEqual(configurationOf(cluster).learners, [])
  })

  it("keeps a dead voter until a spare has caught up", () => {
    const cluster = keeping([])
    cluster.crash("n3")
    cluster.run(3 * replaceAfterMs)
    cluster.stillWriting.add("n1")
    join(cluster, "n4")
    cluster.run(3 * replaceAfterMs)
    assert.deepInclude(configurationOf(cluster), { voters: ["n1", "n2", "n3"], joining: ["n4"] })
    cluster.stillWriting.clear()
    cluster.run(500)
    assert.deepEqual(votersOf(cluster), ["n1", "n2", "n4"])
  })

  it("begins the wait again if the voter answers in between", () => {
    const cluster = keeping(["n4"])
    for (let i = 0; i < 3; i++) {
      cluster.crash("n3")
      cluster.run(replaceAfterMs - 500)
      cluster.restart("n3")
      cluster.run(100)
    }
    assert.deepEqual(votersOf(cluster), ["n1", "n2", "n3"])
  })

  it("never promotes a read replica", () => {
    const cluster = keeping([])
    join(cluster, "n4", "Learner")
    cluster.crash("n3")
    cluster.run(3 * replaceAfterMs)
    assert.deepInclude(configurationOf(cluster), { voters: ["n1", "n2", "n3"], learners: ["n4"] })
  })

  it("passes over a dead spare, and removes silent learners of both kinds", () => {
    const cluster = keeping(["n4", "n5"])
    join(cluster, "n6", "Learner")
    for (const id of ["n3", "n4", "n6"]) cluster.crash(id)
    cluster.run(replaceAfterMs + 500)
    assert.deepInclude(configurationOf(cluster), { voters: ["n1", "n2", "n5"], learners: [] })
  })

  it("passes over a spare whose state has diverged", () => {
    const cluster = keeping(["n4", "n5"])
    const { commitIndex: index, term } = cluster.state("n1")
    cluster.step("n1", {
      _tag: "Compared",
      term,
      index,
      machines: [""],
      diverged: ["n4"],
      reordered: [],
      patienceMs: 0
    })
    cluster.crash("n3")
    cluster.run(replaceAfterMs + 500)
    assert.deepEqual(votersOf(cluster), ["n1", "n2", "n5"])
  })

  it("replaces two dead voters of five, one after the other", () => {
    const cluster = keeping(["n6", "n7"], 5)
    for (const id of ["n4", "n5"]) cluster.crash(id)
    cluster.run(replaceAfterMs + 500)
    assert.deepEqual(votersOf(cluster), ["n1", "n2", "n3", "n6", "n7"])
  })

  it("replaces a dead voter before it adds one", () => {
    const cluster = keeping([], 3, 5)
    cluster.crash("n3")
    cluster.run(replaceAfterMs + 500)
    join(cluster, "n4")
    assert.deepEqual(votersOf(cluster), ["n1", "n2", "n4"])
  })

  it("does not count its own pause as the silence of others", () => {
    const cluster = keeping(["n4", "n5"])
    cluster.crash("n5")
    cluster.run(1000)
    cluster.timeout("n1")
    cluster.settle(({ to }) => to !== "n1")
    cluster.nowMs += 10 * replaceAfterMs
    // The leader wakes up, and has read one of the waiting answers when its heartbeat is due.
    cluster.settle(({ from }) => from === "n2")
    cluster.step("n1", ticked)
    cluster.step("n1", ticked)
    assert.deepInclude(cluster.leaderState("n1").configuration.latest, { learners: ["n4", "n5"], outgoing: [] })
  })

  it("does not count a joining server as silent while that waits for the leader's answer", () => {
    const cluster = keeping([])
    cluster.add("n4")
    cluster.reconfigure("n1", add("n4"))
    cluster.run(2 * replaceAfterMs, ({ message }) => message._tag !== "RequestReadIndexResponse")
    assert.deepEqual(configurationOf(cluster).joining, ["n4"])
  })

  it("lets an operator promote a spare beyond the number", () => {
    const cluster = keeping(["n4"])
    ask(cluster, promote("n4"))
    cluster.run(3 * replaceAfterMs)
    assert.deepEqual(votersOf(cluster), ["n1", "n2", "n3", "n4"])
  })

  it("is not disturbed by a replaced voter that returns", () => {
    const cluster = keeping(["n4"])
    cluster.crash("n3")
    cluster.run(3 * replaceAfterMs)
    const { term } = cluster.state("n1")
    cluster.restart("n3")
    cluster.run(3 * replaceAfterMs)
    assert.deepEqual(
      [cluster.leaders(), cluster.state("n1").term, votersOf(cluster)],
      [["n1"], term, [
        "n1",
        "n2",
        "n4"
      ]]
    )
  })
})

/** Returns a cluster with the spares n4 and n5, whose leader n1 has got these reports. */
const reporting = (troubles: Partial<Troubles>) => {
  const cluster = keeping(["n4", "n5"])
  cluster.step("n1", { _tag: "TroublesReported", troubles: { cuts: [], failingDisks: [], ...troubles } })
  return cluster
}

describe("a leader that chooses a spare", () => {
  it.each(
    [
      ["passes over a spare that can't reach a voter", { cuts: [["n4", "n2"]] }, "n5"],
      ["passes over a spare that a voter can't reach", { cuts: [["n2", "n4"]] }, "n5"],
      ["ignores a cut to the dead voter", { cuts: [["n4", "n3"]] }, "n4"],
      ["takes a spare with a cut if there is no better one", { cuts: [["n4", "n2"], ["n5", "n2"]] }, "n4"],
      ["passes over a spare that reports a failing disk", { failingDisks: ["n4"] }, "n5"]
    ] as const
  )("%s", (_, troubles, spare) => {
    const cluster = reporting(troubles)
    cluster.crash("n3")
    cluster.run(replaceAfterMs + 500)
    assert.deepEqual(votersOf(cluster), ["n1", "n2", spare])
  })
})

describe("a member that answers but stores no entries", () => {
  /** The time after which entries that wait make a member count as stalled, with a margin. */
  const stallMs = 2500

  it("is replaced if it became a voter with a hung disk", () => {
    const cluster = keeping(["n4", "n5"])
    cluster.holdDisk("n4")
    cluster.crash("n3")
    cluster.run(replaceAfterMs + 500)
    assert.deepEqual(votersOf(cluster), ["n1", "n2", "n4"])
    cluster.run(stallMs + replaceAfterMs)
    assert.deepEqual(votersOf(cluster), ["n1", "n2", "n5"])
  })

  it("stays if it is a learner", () => {
    const cluster = keeping(["n4"])
    cluster.holdDisk("n4")
    cluster.propose("n1", "a")
    cluster.run(3 * replaceAfterMs)
    assert.deepEqual(configurationOf(cluster).joining, ["n4"])
  })

  it("stays a voter if it is only slow, and always behind", () => {
    const cluster = keeping(["n4"])
    const withoutAnswers: Where = ({ from }) => from !== "n3"
    for (let i = 0; i < 20; i++) cluster.propose("n1", "a")
    cluster.run(stallMs, withoutAnswers)
    for (let i = 0; i < 15; i++) {
      cluster.deliverOne(({ from }) => from === "n3")
      cluster.run(replaceAfterMs / 5, withoutAnswers)
    }
    assert.deepEqual(votersOf(cluster), ["n1", "n2", "n3"])
  })

  it.each([
    ["stays a voter while it gets a snapshot", [], "n3"],
    ["is replaced if it needs a snapshot, and reports a failing disk", ["n3"], "n4"]
  ])("%s", (_, failingDisks, third) => {
    const cluster = reporting({ failingDisks })
    cluster.isolate("n3")
    cluster.propose("n1", "a")
    cluster.run(500)
    cluster.takeSnapshot("n1")
    cluster.step("n1", { _tag: "TrimLog", tailBytesMax: 0 })
    cluster.heal()
    const withoutSnapshots: Where = ({ message }) => message._tag !== "InstallSnapshot"
    cluster.run(500, withoutSnapshots)
    assert.strictEqual(cluster.leaderState("n1").role.progress.get("n3")?._tag, "Snapshot")
    cluster.run(3 * replaceAfterMs, withoutSnapshots)
    assert.deepEqual(votersOf(cluster), ["n1", "n2", third])
  })
})

describe("a new leader", () => {
  const votersAt = (cluster: PureCluster, id: string) => cluster.state(id).configuration.latest.voters

  const handOver = (cluster: PureCluster, to: string): void => {
    cluster.transfer(cluster.leaders()[0] ?? "", to)
    cluster.settle()
  }

  it.each(["is dead", "stores nothing"])("continues the wait of its predecessors for a voter that %s", (fault) => {
    const cluster = keeping(["n4"])
    if (fault === "is dead") cluster.crash("n3")
    else cluster.holdDisk("n3")
    cluster.propose("n1", "a")
    for (const to of ["n2", "n1", "n2"]) {
      cluster.run(replaceAfterMs - 500)
      handOver(cluster, to)
    }
    assert.deepEqual(votersAt(cluster, "n2"), ["n1", "n2", "n4"])
  })

  it("waits for the first answer of a voter that was overdue, and has returned", () => {
    const cluster = keeping([])
    cluster.crash("n3")
    cluster.run(2 * replaceAfterMs)
    cluster.add("n4")
    cluster.reconfigure("n1", add("n4"))
    cluster.step("n1", { _tag: "TroublesReported", troubles: { cuts: [], failingDisks: ["n4"] } })
    cluster.run(500)
    handOver(cluster, "n2")
    cluster.run(400)
    cluster.restart("n3")
    cluster.run(replaceAfterMs)
    assert.deepEqual(votersAt(cluster, "n2"), ["n1", "n2", "n3"])
  })

  it("waits the whole time for a voter that has answered its predecessor in between", () => {
    const cluster = keeping(["n4"])
    cluster.crash("n3")
    cluster.run(replaceAfterMs - 500)
    cluster.restart("n3")
    cluster.run(200)
    cluster.crash("n3")
    handOver(cluster, "n2")
    cluster.run(replaceAfterMs - 100)
    assert.deepEqual(votersAt(cluster, "n2"), ["n1", "n2", "n3"])
  })

  it("does not rely on a measurement from long ago", () => {
    const cluster = keeping(["n6"], 5)
    cluster.crash("n5")
    cluster.run(replaceAfterMs - 1000)
    cluster.isolate("n2")
    cluster.restart("n5")
    cluster.run(replaceAfterMs - 200)
    for (const id of ["n1", "n5"]) cluster.crash(id)
    cluster.heal()
    cluster.elect("n2")
    cluster.restart("n1")
    cluster.run(replaceAfterMs - 100)
    assert.include(votersAt(cluster, "n2"), "n5")
  })
})

it("a leader without the setting promotes every joiner, and removes no member", () => {
  const cluster = leading()
  join(cluster, "n4")
  join(cluster, "n5", "Learner")
  for (const id of ["n3", "n5"]) cluster.crash(id)
  cluster.run(310_000)
  assert.deepInclude(configurationOf(cluster), { voters: ["n1", "n2", "n3", "n4"], learners: ["n5"] })
})
