/** The receiver of InstallSnapshot, once the snapshot is complete (paper §7, Figure 13). */
import { assert, describe, it } from "@effect/vitest"
import { type Configuration, ofVoters } from "../../src/domain/Configuration.ts"
import { type Entry, type EntryId, noop, origin } from "../../src/domain/Entry.ts"
import { type Event, ticked } from "../../src/domain/Event.ts"
import { BrokenPromise } from "../../src/domain/Invariants.ts"
import * as Log from "../../src/domain/Log.ts"
import type { NodeState } from "../../src/domain/NodeState.ts"
import * as NodeStates from "../../src/domain/NodeState.ts"
import type { Snapshot } from "../../src/domain/Snapshot.ts"
import { after, entriesOf, entry, node, type Outcome, received, settingsWith, stepped } from "./Given.ts"
import { PureCluster } from "./PureCluster.ts"

const at = (term: number, index: number): EntryId => ({ term, index })

/** Differs from the configuration with which the followers of these tests start. */
const five: Configuration = ofVoters(["n1", "n2", "n3", "n4", "n5"])

const snapshotOf = (last: EntryId, configuration = five): Snapshot => ({ last, configuration, sizeBytes: 9 })

const installs = (last: EntryId, term = 5, from = "n2"): Event => ({
  _tag: "SnapshotReceived",
  from,
  term,
  snapshot: snapshotOf(last)
})

/** Has entries of the terms 1 1 2 2 2. The first two are committed. */
const follower = stepped(
  node({ terms: [1, 1, 2, 2, 2], term: 5 }),
  received("n2", { _tag: "AppendEntries", term: 5, prev: at(1, 2), entries: [], leaderCommit: 2, round: 0 }),
  1000
).state

const termsIn = ({ log }: NodeState): ReadonlyArray<number> =>
  Log.slice(log, { from: Log.firstIndex(log), to: log.lastIndex }).map((entry) => entry.term)

const writeOf = ({ commands }: Outcome) => commands.find((command) => command._tag === "Persist")?.write

const matchIn = (outcome: Outcome): ReadonlyArray<number> =>
  outcome.promised.flatMap(({ message }) =>
    message._tag === "AppendEntriesResponse" && message.result._tag === "Matched" ? [message.result.matchIndex] : []
  )

describe("§7, Figure 13: a snapshot that the follower needs", () => {
  it("keeps the later entries if the log holds the snapshot's last entry", () => {
    const outcome = stepped(follower, installs(at(2, 4)), 1000)
    assert.deepEqual(termsIn(outcome.state), [1, 1, 2, 2, 2])
    assert.deepEqual(writeOf(outcome), {
      hardState: undefined,
      install: { snapshot: snapshotOf(at(2, 4)), keepsLog: true },
      entries: []
    })
  })

  it("replaces a log that lacks its last entry, including later entries of another term", () => {
    for (const last of [at(2, 9), at(3, 4), at(3, 5)]) {
      const outcome = stepped(follower, installs(last), 1000)
      assert.deepEqual(outcome.state.log, Log.empty(last))
      assert.deepEqual(writeOf(outcome)?.install, { snapshot: snapshotOf(last), keepsLog: false })
    }
  })

  it("commits its last entry, puts its configuration in force (rule M2), and becomes the latest snapshot", () => {
    for (const last of [at(2, 4), at(2, 9)]) {
      const { state } = stepped(follower, installs(last), 1000)
      assert.strictEqual(state.commitIndex, last.index)
      assert.deepEqual(state.snapshot, snapshotOf(last))
    }
    assert.strictEqual(stepped(follower, installs(at(2, 9)), 1000).state.configuration.latest, five)
    const kept = stepped(follower, installs(at(2, 4)), 1000).state.configuration
    assert.strictEqual(kept, follower.configuration, "a log that is kept has its own configurations")
  })

  it("restores the state machine after the write, and no earlier entry is applied any more", () => {
    const { commands } = stepped(follower, installs(at(2, 9)), 1000)
    assert.deepEqual(commands.map(({ _tag }) => _tag), ["Persist", "Restore", "AnnounceConfiguration"])
    assert.deepEqual(commands[1], { _tag: "Restore", last: at(2, 9) })
  })

  it("advances lastApplied only once the state is restored", () => {
    const installed = stepped(follower, installs(at(2, 9)), 1000).state
    assert.strictEqual(installed.lastApplied, 0)
    const late = stepped(installed, { _tag: "Applied", index: 2, logTimeMs: 0 }, 1000)
    assert.deepEqual([late.state.lastApplied, late.commands], [2, []])
    assert.strictEqual(stepped(late.state, { _tag: "Applied", index: 9, logTimeMs: 0 }, 1000).state.lastApplied, 9)
  })

  it("rule L6: is acknowledged, up to its last entry, only after the write", () => {
    for (const last of [at(2, 4), at(2, 9)]) {
      const outcome = stepped(follower, installs(last), 1000)
      assert.deepEqual([outcome.sent, matchIn(outcome)], [[], [last.index]])
    }
  })

  it("is continued by the entries that follow it", () => {
    const entries = entriesOf([5, 5], 10)
    const append = received("n2", {
      _tag: "AppendEntries",
      term: 5,
      prev: at(2, 9),
      entries,
      leaderCommit: 11,
      round: 0
    })
    const { commands, state } = after(follower, [installs(at(2, 9)), append], 1000)
    assert.deepEqual([termsIn(state), state.commitIndex], [[5, 5], 11])
    assert.deepEqual(commands.filter(({ _tag }) => _tag === "Apply"), [{ _tag: "Apply", from: 10, to: 11 }])
  })

  it("is replaced by a second one that ends later", () => {
    const { state } = after(follower, [installs(at(2, 9)), installs(at(5, 20))], 1000)
    assert.deepEqual([state.log, state.commitIndex], [Log.empty(at(5, 20)), 20])
  })

  it("triggers no local snapshot for its entries, and supersedes a local one in progress", () => {
    const settings = { snapshotEntries: 3, logTailEntriesMax: 0 }
    const before = stepped(
      node({ terms: [1, 1, 2, 2, 2], term: 5, settings }),
      received("n2", { _tag: "AppendEntries", term: 5, prev: at(2, 5), entries: [], leaderCommit: 4, round: 0 }),
      1000
    ).state
    const asked = stepped(before, { _tag: "Applied", index: 4, logTimeMs: 0 }, 1000).state
    assert.isTrue(asked.isTakingSnapshot)
    const own: Event = { _tag: "SnapshotTaken", snapshot: snapshotOf(at(2, 4)) }
    const { commands, state } = after(
      asked,
      [installs(at(2, 9)), { _tag: "Applied", index: 9, logTimeMs: 0 }, own],
      1000
    )
    assert.deepEqual([commands, state.snapshot.last, state.log.prev], [[], at(2, 9), at(2, 9)])
    assert.isFalse(state.isTakingSnapshot)
  })
})

describe("§7, Figure 13: a snapshot that the follower does not need", () => {
  it("at or below the commit index it changes nothing, and is acknowledged so that the leader continues (rule L7)", () => {
    for (const last of [at(1, 1), at(1, 2)]) {
      const outcome = stepped(follower, installs(last), 1000)
      assert.strictEqual(outcome.state.log, follower.log)
      assert.deepEqual([outcome.state.commitIndex, outcome.state.snapshot.last], [2, origin])
      assert.deepEqual(matchIn(outcome), [2])
      assert.deepEqual(outcome.commands.filter(({ _tag }) => _tag === "DiscardSnapshot"), [{
        _tag: "DiscardSnapshot",
        last
      }])
    }
  })

  it("is discarded if its term is older, and its sender gets no answer", () => {
    const { commands, state } = stepped(follower, installs(at(2, 9), 4), 1000)
    assert.deepEqual(commands, [{ _tag: "DiscardSnapshot", last: at(2, 9) }])
    assert.strictEqual(state, follower)
  })

  it("is discarded if its term is implausibly high", () => {
    const { commands, state } = stepped(follower, installs(at(2, 9), 2 ** 47), 1000)
    assert.deepEqual([commands, state === follower], [[{ _tag: "DiscardSnapshot", last: at(2, 9) }], true])
  })

  it("is kept if it is a new cluster's first snapshot, because this server may be writing one with the same name", () => {
    const numbering = { firstTerm: 4, clockTermMin: 4, indicesPerTerm: 100 }
    const { log, ...others } = node({ term: 5 })
    const blank: NodeState = { ...others, numbering, log: Log.append(log, [{ term: 4, index: 1, payload: noop }]) }
    assert.deepEqual(stepped(blank, installs(at(4, 400), 4), 1000).commands, [])
    assert.deepEqual(stepped(blank, installs(at(4, 402), 4), 1000).commands, [
      { _tag: "DiscardSnapshot", last: at(4, 402) }
    ])
  })

  it("is kept if it duplicates one that is being installed, because that write needs the file", () => {
    const cluster = new PureCluster({ voters: ["n1", "n2", "n3"], settings: { logTailEntriesMax: 0 } })
    cluster.elect("n1")
    cluster.isolate("n3")
    cluster.propose("n1", "a", "b")
    cluster.settle()
    cluster.takeSnapshot("n1")
    cluster.heal()
    cluster.holdDisk("n3")
    cluster.timeout("n1")
    cluster.settle(({ message }) => message._tag !== "InstallSnapshot")
    const [sent] = cluster.packets
    assert.strictEqual(sent?.message._tag, "InstallSnapshot")
    if (sent !== undefined) { for (let i = 0; i < 3; i++) cluster.hand(sent) }
    cluster.releaseDisk("n3")
    assert.strictEqual(cluster.server("n3").appliedIndex, 3)
    if (sent !== undefined) cluster.hand(sent)
    assert.deepEqual([...cluster.disk("n3").received], [], "once it is installed, a copy is of no use")
  })
})

describe("Figure 2, Rules for Servers: the term of a snapshot", () => {
  it("a follower adopts a newer term, writes it with the snapshot, and follows the sender", () => {
    const outcome = stepped(follower, installs(at(2, 9), 7, "n3"), 1000)
    assert.deepEqual(outcome.state.role, { _tag: "Follower", leaderId: "n3" })
    assert.deepEqual([outcome.state.term, outcome.state.votedFor], [7, undefined])
    assert.deepEqual(writeOf(outcome), {
      hardState: { term: 7, votedFor: undefined },
      install: { snapshot: snapshotOf(at(2, 9)), keepsLog: false },
      entries: []
    })
    assert.deepEqual(matchIn(outcome), [9])
  })

  it("a candidate follows the leader of its term, and keeps its vote (rule V2)", () => {
    const candidate = stepped(node({ term: 4, settings: { preVote: false } }), ticked, 1000).state
    assert.strictEqual(candidate.role._tag, "Candidate")
    const { state } = stepped(candidate, installs(at(2, 9)), 1000)
    assert.deepEqual([state.role, state.votedFor], [{ _tag: "Follower", leaderId: "n2" }, "n1"])
  })

  it("two leaders of a term are impossible, so a leader that gets a snapshot of its term stops", () => {
    const cluster = new PureCluster({ voters: ["n1", "n2", "n3"] })
    cluster.elect("n1")
    const snapshot = snapshotOf(at(1, 9), ofVoters(["n1", "n2", "n3"]))
    assert.throws(() => cluster.receiveSnapshot("n1", "n2", { term: 1, snapshot }), BrokenPromise, "Election Safety")
    cluster.step("n1", { _tag: "SnapshotPieceReceived", from: "n2", term: 0 })
    const piece: Event = { _tag: "SnapshotPieceReceived", from: "n2", term: 1 }
    assert.throws(() => cluster.step("n1", piece), BrokenPromise, "Election Safety")
  })

  it("a leader steps down for a snapshot of a later term", () => {
    const cluster = new PureCluster({ voters: ["n1", "n2", "n3"] })
    cluster.elect("n1")
    cluster.step("n1", { _tag: "SnapshotPieceReceived", from: "n2", term: 3 })
    assert.deepEqual(cluster.state("n1").role, { _tag: "Follower", leaderId: "n2" })
    assert.strictEqual(cluster.state("n1").term, 3)
  })

  it("rule V10: chunks from the current leader reset the election timer; an older leader's chunks and the snapshot's end do not", () => {
    const resets = (event: Event) => stepped(follower, event, 1100).state.deadlineMs !== follower.deadlineMs
    assert.isTrue(resets({ _tag: "SnapshotPieceReceived", from: "n2", term: 5 }))
    assert.isTrue(resets({ _tag: "SnapshotPieceReceived", from: "n3", term: 6 }))
    assert.isFalse(resets({ _tag: "SnapshotPieceReceived", from: "n3", term: 4 }))
    assert.isFalse(resets(installs(at(2, 9))))
  })
})

describe("rule M2: a server after a restart", () => {
  const three = ofVoters(["n1", "n2", "n3"])
  const restarted = (last: EntryId, prev: EntryId, entries = entriesOf([1, 1, 1], prev.index + 1)): Configuration =>
    NodeStates.make({
      id: "n1",
      settings: settingsWith({}),
      configuration: three,
      hardState: { term: 3, votedFor: undefined },
      snapshot: { last, configuration: five, sizeBytes: 9 },
      prev,
      entries,
      logTimeMs: 0,
      random: 1,
      nowMs: 0
    }).configuration.latest

  it("has the latest configuration that its log holds, or the one at the log's start if it holds none", () => {
    const changes: ReadonlyArray<Entry> = [entry(1, 6), {
      term: 1,
      index: 7,
      payload: { _tag: "Configuration", configuration: five }
    }]
    assert.deepEqual(restarted(at(1, 7), at(1, 5), changes), five)
    assert.deepEqual(restarted(origin, at(1, 5), changes), five, "committed or not")
    assert.deepEqual(restarted(at(1, 7), at(1, 5)), three)
    assert.deepEqual(restarted(origin, at(1, 5)), three, "the snapshot is lost")
    assert.deepEqual(restarted(origin, origin), three, "without a snapshot")
  })

  it("treats the entries in its snapshot as committed and applied, and compacted entries as committed", () => {
    const counters = (given: Parameters<typeof node>[0]) => {
      const { commitIndex, lastApplied } = node(given)
      return [commitIndex, lastApplied]
    }
    const terms = [1, 1, 1, 1]
    assert.deepEqual(counters({ prev: at(1, 5), snapshot: at(1, 7), terms }), [7, 7])
    assert.deepEqual(counters({ prev: at(1, 5), terms }), [5, 5])
    assert.deepEqual(counters({ prev: at(1, 5), snapshot: origin, terms }), [5, 0])
  })

  it("has the same configuration as before the crash", () => {
    const { state } = stepped(follower, installs(at(2, 9)), 1000)
    const again = node({ prev: at(2, 9), term: 5, configuration: state.configuration.latest })
    assert.deepEqual([again.configuration.latest, again.commitIndex, again.lastApplied], [five, 9, 9])
  })
})
