/** A leader with `keepVoters` replaces silent voters by spares. */
import { assert, describe, it } from "@effect/vitest"
import { ticked } from "../../src/domain/Event.ts"
import { add, ask, configurationOf, leading, promote, remove, votersOf } from "./Changes.ts"
import type { PureCluster } from "./PureCluster.ts"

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
  it("lets a further server wait as a learner, and does not report it as lagging", () => {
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

  it("replaces a voter after the time of silence and not before, in one joint change", () => {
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

  it("does not take a joiner for silent while it waits for the leader's answer", () => {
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

it("a leader without the setting promotes every joiner, and removes no member", () => {
  const cluster = leading()
  join(cluster, "n4")
  join(cluster, "n5", "Learner")
  for (const id of ["n3", "n5"]) cluster.crash(id)
  cluster.run(310_000)
  assert.deepInclude(configurationOf(cluster), { voters: ["n1", "n2", "n3", "n4"], learners: ["n5"] })
})
