/** Rule M8: an empty server has none of the rights of a former server with its id. */
import { assert, describe, it } from "@effect/vitest"
import * as Compaction from "../../src/domain/Compaction.ts"
import { ofVoters, unknown } from "../../src/domain/Configuration.ts"
import { type Event, ticked } from "../../src/domain/Event.ts"
import * as Joining from "../../src/domain/Joining.ts"
import type { Message } from "../../src/domain/Message.ts"
import type { NodeState } from "../../src/domain/NodeState.ts"
import { add, configurationOf, leading, promote, remove, untilSnapshot, votersOf } from "./Changes.ts"
import { after, answersTo, entriesOf, node, received, stepped } from "./Given.ts"
import type { Packet, PureCluster } from "./PureCluster.ts"

const heartbeat = (term = 2): Event =>
  received("n2", { _tag: "AppendEntries", term, prev: { term: 0, index: 0 }, entries: [], leaderCommit: 0, round: 7 })

const snapshotAt = (index: number, term = 2): Event => ({
  _tag: "SnapshotReceived",
  from: "n2",
  term,
  snapshot: { last: { term: 1, index }, configuration: ofVoters(["n1"]), sizeBytes: 1 }
})

/** Returns the number with which a joiner asks its leader. */
const askOf = (state: NodeState): number => {
  const [message] = answersTo(stepped(state, heartbeat(), 1000), "n2")
  return message?._tag === "RequestReadIndex" ? message.ask : assert.fail("the server does not ask")
}

const answer = (ask: number, readIndex: number | undefined, term = 2): Event =>
  received("n2", { _tag: "RequestReadIndexResponse", term, ask, readIndex })

const lastIndexAfter = (state: NodeState, events: ReadonlyArray<Event>): number =>
  after(state, events, 1000).state.log.lastIndex

const joiners = {
  "without a configuration": () => node({ configuration: unknown }),
  "with a list of the other servers": () => node({ configuration: ofVoters(["n2", "n3"]) }),
  "that still asks which cluster its list belongs to": () => stepped(node(), { _tag: "AwaitBeginning" }, 0).state
}

describe.each(Object.entries(joiners))("an empty server %s", (_, joiner) => {
  it("grants neither a vote nor a pre-vote", () => {
    const last = { term: 1, index: 9 }
    const requests: ReadonlyArray<Message> = [
      { _tag: "RequestPreVote", term: 2, last },
      { _tag: "RequestVote", term: 2, last, isTransfer: true }
    ]
    const answers = requests.flatMap((request) => answersTo(stepped(joiner(), received("n2", request), 1000), "n2"))
    assert.deepEqual(answers.map((one) => "voteGranted" in one && one.voteGranted), [false, false])
  })

  it("neither stores nor acknowledges entries", () => {
    const prev = { term: 0, index: 0 }
    const message = {
      _tag: "AppendEntries",
      term: 2,
      prev,
      entries: entriesOf([1]),
      leaderCommit: 1,
      round: 7
    } as const
    const outcome = stepped(joiner(), received("n2", message), 1000)
    assert.strictEqual(outcome.state.log.lastIndex, 0)
    assert.deepEqual(answersTo(outcome, "n2").map(({ _tag }) => _tag), ["RequestReadIndex"])
  })

  it("does not stand for election when its leader falls silent", () => {
    const { state } = stepped(joiner(), heartbeat(), 1000)
    assert.strictEqual(stepped(state, ticked, 100_000).state.role._tag, "Follower")
  })

  it("does not stand for election when a leader hands over to its id", () => {
    const { state } = after(joiner(), [heartbeat(), received("n2", { _tag: "TimeoutNow", term: 2 })], 1000)
    assert.strictEqual(state.role._tag, "Follower")
  })

  it("installs only a snapshot that reaches the index which the leader has told it", () => {
    const told = [heartbeat(), answer(askOf(joiner()), 10)]
    assert.strictEqual(lastIndexAfter(joiner(), [heartbeat(), snapshotAt(10)]), 0)
    assert.strictEqual(lastIndexAfter(joiner(), [...told, snapshotAt(9)]), 0)
    assert.strictEqual(lastIndexAfter(joiner(), [...told, snapshotAt(10)]), 10)
  })
})

describe("a joiner, which is an empty server that waits for its first snapshot,", () => {
  const joiner = node({ configuration: unknown })
  const told = () => [heartbeat(), answer(askOf(joiner), 10)]
  const request = { _tag: "NeedsSnapshot", prevIndex: 10 } as const

  it("asks for a snapshot at the index of the leader's first answer, and confirms no read with that message", () => {
    const outcome = after(joiner, [...told(), answer(askOf(joiner), 20), heartbeat()], 1000)
    assert.deepEqual(answersTo(outcome, "n2"), [{ _tag: "AppendEntriesResponse", term: 2, round: 0, result: request }])
  })

  it("ignores an answer to an earlier process with its id", () => {
    const earlier = askOf(node({ configuration: unknown, seed: 2 }))
    assert.strictEqual(lastIndexAfter(joiner, [heartbeat(), answer(earlier, 10), snapshotAt(10)]), 0)
  })

  it("ignores an answer to an earlier process even if both have the same seed", () => {
    assert.notStrictEqual(askOf(node({ configuration: unknown, nowMs: 1 })), askOf(joiner))
  })

  it("asks a new leader again, whose log may be shorter", () => {
    assert.strictEqual(lastIndexAfter(joiner, [...told(), heartbeat(3), snapshotAt(10, 3)]), 0)
    const again = [...told(), heartbeat(3), answer(askOf(joiner), 8, 3), snapshotAt(8, 3)]
    assert.strictEqual(lastIndexAfter(joiner, again), 8)
  })
})

const change = (cluster: PureCluster, leader: string, ...changes: Parameters<PureCluster["reconfigure"]>[1][]) => {
  const request = cluster.reconfigure(leader, ...changes)
  cluster.run(1000)
  assert.strictEqual(cluster.replies.get(request)?._tag, "Completed")
}

const wantedBy = (cluster: PureCluster, id: string) => Joining.wantedIndex(cluster.state(id))

describe("a leader that gets a joiner's request", () => {
  /** n4 has been added, and has heard nothing yet. */
  const withJoiner = (settings = {}) => {
    const cluster = leading(3, settings)
    cluster.add("n4")
    cluster.reconfigure("n1", add("n4"))
    cluster.settle(({ to }) => to !== "n4")
    return cluster
  }

  it("answers only after a majority has committed an entry that is newer than the request", () => {
    const cluster = withJoiner()
    const { lastIndex } = cluster.state("n1").log
    for (const id of ["n2", "n3"]) cluster.holdDisk(id)
    cluster.run(500)
    assert.isUndefined(wantedBy(cluster, "n4"))
    cluster.stillWriting.add("n1")
    cluster.releaseDisk("n2")
    cluster.run(500)
    assert.deepEqual([wantedBy(cluster, "n4"), cluster.state("n1").log.lastIndex], [lastIndex + 1, lastIndex + 1])
  })

  it("appends another entry if another process of that id asks", () => {
    const cluster = withJoiner()
    cluster.stillWriting.add("n1")
    cluster.run(500)
    const first = wantedBy(cluster, "n4") ?? assert.fail("no answer")
    cluster.empty("n4")
    cluster.run(500)
    assert.strictEqual(wantedBy(cluster, "n4"), first + 1)
  })

  it("appends nothing during a transfer", () => {
    const cluster = withJoiner()
    const { lastIndex } = cluster.state("n1").log
    cluster.transfer("n1", "n2")
    cluster.timeout("n1")
    cluster.settle(({ to }) => to !== "n2")
    assert.strictEqual(cluster.state("n1").log.lastIndex, lastIndex)
  })

  it("appends nothing before the log of a recovered cluster has jumped to its new indices", () => {
    const cluster = withJoiner()
    const state = { ...cluster.state("n1"), movesTo: 1000, isTakingSnapshot: true }
    const ask = askOf(node({ configuration: unknown }))
    const asked = stepped(state, received("n4", { _tag: "RequestReadIndex", term: state.term, ask }), cluster.nowMs)
    assert.strictEqual(asked.state.log.lastIndex, state.log.lastIndex)
  })

  it("takes no snapshot before it has applied the entry that a follower asks for", () => {
    const cluster = leading()
    const { commitIndex, term } = cluster.state("n1")
    const needs = (prevIndex: number) => {
      const result = { _tag: "NeedsSnapshot", prevIndex } as const
      cluster.step("n1", received("n2", { _tag: "AppendEntriesResponse", term, round: 0, result }))
      return cluster.server("n1").isAskedForSnapshot
    }
    assert.deepEqual([needs(commitIndex + 1), needs(commitIndex)], [false, true])
  })

  describe("and takes more snapshots, because other servers join too,", () => {
    const isNoSnapshot = ({ message }: Packet): boolean => message._tag !== "InstallSnapshot"

    /** Keeps n4's snapshot under way while `others` ask for theirs, which have `sizeBytes`. */
    const overtakenBy = (others: ReadonlyArray<string>, sizeBytes: number) => {
      const cluster = withJoiner({ logTailEntriesMax: 0 })
      cluster.run(500, isNoSnapshot)
      const [sent] = cluster.drop(({ to }) => to === "n4")
      for (const id of others) {
        cluster.add(id)
        cluster.reconfigure("n1", add(id, "Learner"))
        cluster.stillWriting.add("n1")
        cluster.run(500, isNoSnapshot)
        cluster.captureSnapshot("n1")
        const leader = cluster.server("n1")
        leader.captured &&= { ...leader.captured, sizeBytes }
        cluster.saveSnapshot("n1")
      }
      cluster.drop((packet) => !isNoSnapshot(packet))
      cluster.hand(sent ?? assert.fail("no snapshot was sent"))
      cluster.run(500, isNoSnapshot)
      return { caughtUp: cluster.state("n4").commitIndex === cluster.state("n1").commitIndex }
    }

    it("keeps the entries that the first joiner needs after its snapshot", () => {
      assert.isTrue(overtakenBy(["n5"], 1).caughtUp)
    })

    it("keeps them for more than one snapshot only while they are smaller than a snapshot", () => {
      assert.isTrue(overtakenBy(["n5", "n6"], 1 << 20).caughtUp)
      assert.isFalse(overtakenBy(["n5", "n6"], 1).caughtUp)
    })
  })

  it.each([
    { logEntriesMax: 40 },
    { logBytesMax: 40_000, snapshotBytes: 20_000 }
  ])("has room for commands during its snapshots, although the joiner has died, with %o", (limits) => {
    const cluster = withJoiner({ ...limits, logTailEntriesMax: 0 })
    cluster.run(500, ({ message }) => message._tag !== "InstallSnapshot")
    cluster.isolate("n4")
    for (let count = 0; count < 100; count++) {
      cluster.propose("n1", "x".repeat(1000))
      cluster.settle()
      assert.isFalse(Compaction.isFull(cluster.state("n1")), `after ${count} commands`)
      for (const id of ["n1", "n2", "n3"]) if (cluster.state(id).isTakingSnapshot) cluster.takeSnapshot(id)
    }
  })

  it("catches up two of the five founding members that start late", () => {
    const cluster = leading(5)
    for (const id of ["n4", "n5"]) cluster.empty(id)
    assert.strictEqual(cluster.converge(), "n1")
  })

  it("steps down if it has lost its majority, although an empty voter asks it", () => {
    const cluster = leading()
    cluster.crash("n2")
    cluster.empty("n3")
    cluster.run(1000)
    assert.deepEqual([cluster.leaders(), cluster.state("n3").log.lastIndex], [[], 0])
  })
})

it("a candidate cannot win with a vote from before the voter lost its disk and returned empty", () => {
  const cluster = leading(5, { checkQuorum: false, leaderStickiness: false, preVote: false })
  cluster.timeout("n4")
  cluster.settle(({ from, to }) => [from, to].includes("n5"))
  const late = cluster.drop(({ from }) => from === "n4")
  cluster.silence("n4")
  cluster.empty("n5")
  const heartbeat = () => {
    cluster.timeout("n1")
    cluster.settle()
    cluster.takeSnapshot("n1")
  }
  for (let i = 0; i < 5; i++) heartbeat()
  assert.isAbove(cluster.state("n5").log.lastIndex, 0)
  cluster.heal()
  for (const packet of late) cluster.hand(packet)
  cluster.settle()
  assert.notInclude(cluster.leaders(), "n4")
})

describe("a removed server that returns empty", () => {
  it("does not elect itself from an old snapshot in which it was the only voter", () => {
    const cluster = leading(1)
    cluster.takeSnapshot("n1")
    const { snapshot } = cluster.disk("n1")
    for (const id of ["n2", "n3"]) {
      cluster.add(id)
      change(cluster, "n1", add(id))
    }
    change(cluster, "n1", remove("n1"))
    const [leader = ""] = cluster.leaders()
    cluster.empty("n1")
    cluster.receiveSnapshot("n1", leader, { snapshot, term: cluster.state(leader).term })
    cluster.run(2000)
    assert.deepEqual(cluster.leaders(), [leader])

    cluster.reconfigure(leader, add("n1"))
    untilSnapshot(cluster, "n1")
    cluster.crash("n1")
    cluster.restart("n1")
    cluster.isolate("n1")
    cluster.run(2000)
    assert.deepEqual(cluster.leaders(), [leader])
    cluster.converge()
    cluster.run(1000)
    assert.sameMembers([...votersOf(cluster, leader)], ["n1", "n2", "n3"])
  })

  /** `absent` misses its own replacement by n4, and the removal of n3, which then starts empty. */
  const besideAbsent = (absent: string, other: string) => {
    const cluster = leading(3, { checkQuorum: false })
    cluster.isolate(absent)
    cluster.add("n4")
    cluster.isolate(absent)
    cluster.run(2000)
    const leader = cluster.leaders().find((id) => id !== absent) ?? ""
    if (leader !== other) cluster.transfer(leader, other)
    cluster.run(1000)
    change(cluster, other, add("n4", "Learner"))
    change(cluster, other, promote("n4"), remove(absent), remove("n3"))
    cluster.empty("n3")
    cluster.heal()
    for (const id of [absent, "n3"]) for (const current of [other, "n4"]) cluster.cut(id, current)
    return cluster
  }

  it("helps to elect no candidate that has an outdated configuration", () => {
    const cluster = besideAbsent("n2", "n1")
    cluster.run(3000)
    assert.deepEqual(cluster.leaders(), ["n1"])
  })

  it("commits nothing for a deposed leader", () => {
    const cluster = besideAbsent("n1", "n2")
    const { commitIndex } = cluster.leaderState("n1")
    cluster.run(1000)
    cluster.propose("n1", "lost")
    cluster.run(2000)
    assert.deepEqual([cluster.state("n1").commitIndex, cluster.state("n3").log.lastIndex], [commitIndex, 0])
  })

  it("is not refused for forgetting entries when a late acknowledgement from before its removal arrives", () => {
    const cluster = leading()
    const isHeld = ({ from }: Packet) => from === "n3"
    cluster.reconfigure("n1", remove("n3"))
    cluster.propose("n1", "after the removal")
    cluster.settle((packet) => !isHeld(packet))
    const late = cluster.drop(isHeld)
    cluster.empty("n3")
    cluster.reconfigure("n1", add("n3"))
    for (const packet of late) cluster.hand(packet)
    assert.isAbove(cluster.leaderState("n1").role.progress.get("n3")?.matchIndex ?? 0, 0)
    cluster.run(2000)
    assert.deepEqual(configurationOf(cluster).voters, ["n1", "n2", "n3"])
  })
})
