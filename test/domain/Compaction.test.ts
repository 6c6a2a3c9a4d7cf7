/** When a snapshot is due, and which entries the log drops after it (paper §7). */
import { assert, describe, it } from "@effect/vitest"
import * as Configuration from "../../src/domain/Configuration.ts"
import * as ConfigurationHistory from "../../src/domain/ConfigurationHistory.ts"
import { memoryBytes } from "../../src/domain/Entry.ts"
import type { Event } from "../../src/domain/Event.ts"
import * as Log from "../../src/domain/Log.ts"
import type { NodeState } from "../../src/domain/NodeState.ts"
import { packedBytes } from "../../src/domain/PackedEntries.ts"
import type { Settings } from "../../src/domain/Settings.ts"
import { after, entry, node, type Outcome, randomBelow, received, repeat, stepped } from "./Given.ts"
import { PureCluster } from "./PureCluster.ts"

const configuration = Configuration.ofVoters(["n1", "n2", "n3"])

const applied = (index: number): Event => ({ _tag: "Applied", index, logTimeMs: 0 })

/** Size of each entry in memory. */
const size = packedBytes(entry(1, 1))

const taken = (index: number, sizeBytes = 0, term = 1): Event => ({
  _tag: "SnapshotTaken",
  snapshot: { last: { term, index }, configuration, sizeBytes }
})

/** Returns a follower with `count` entries of term 1. The first `commit` of them are committed. */
const following = (count: number, settings: Partial<Settings>, commit = count): NodeState =>
  stepped(
    node({ terms: repeat(1, count), settings: { snapshotGrowthPercent: 0, ...settings } }),
    received("n2", {
      _tag: "AppendEntries",
      term: 1,
      prev: { term: 1, index: count },
      entries: [],
      leaderCommit: commit,
      round: 0
    }),
    1000
  ).state

const isAsked = ({ commands }: Outcome): boolean => commands.some((command) => command._tag === "TakeSnapshot")

/** Applies the entries one by one. Returns those after which a snapshot is requested. */
const askedAfter = (before: NodeState, indices: ReadonlyArray<number>): ReadonlyArray<number> => {
  let state = before
  return indices.filter((index) => {
    const outcome = stepped(state, applied(index), 1000)
    state = outcome.state
    return isAsked(outcome)
  })
}

const upTo = (last: number, first = 1) => Array.from({ length: last - first + 1 }, (_, i) => first + i)

describe("a log on a disk that is short of room", () => {
  const trim: Event = { _tag: "TrimLog", tailBytesMax: 2 * memoryBytes(entry(1, 1)) }
  const { state } = after(following(9, {}), [applied(8), taken(7)], 1000)

  it("keeps only a short tail before the snapshot", () => {
    assert.deepEqual([state.log.prev.index, stepped(state, trim, 1000).state.log.prev.index], [0, 5])
  })

  it("keeps all entries until a leader's snapshot is applied", () => {
    assert.strictEqual(stepped({ ...state, lastApplied: 6 }, trim, 1000).state.log.prev.index, 0)
  })
})

describe("§7: a snapshot is due", () => {
  it("once snapshotEntries entries were applied since the last one", () => {
    assert.deepEqual(askedAfter(following(9, { snapshotEntries: 5 }), upTo(4)), [])
    assert.deepEqual(askedAfter(following(9, { snapshotEntries: 5 }), upTo(5)), [5])
    const { state } = after(following(20, { snapshotEntries: 5 }), [applied(7), taken(7)], 1000)
    assert.deepEqual(askedAfter(state, upTo(20, 8)), [12])
  })

  it("once the applied entries take snapshotBytes", () => {
    const three = 3 * size
    assert.deepEqual(askedAfter(following(9, { snapshotBytes: three }), upTo(9)), [3])
    assert.deepEqual(askedAfter(following(9, { snapshotBytes: three + 1 }), upTo(9)), [4])
    const { state } = after(following(9, { snapshotBytes: three }), [applied(5), taken(4)], 1000)
    assert.deepEqual(
      askedAfter(state, upTo(9, 6)),
      [7],
      "entry 5 counts though it was applied before the snapshot was durable"
    )
  })

  it("only once the applied bytes reach snapshotGrowthPercent of the last snapshot, so a large state is written less often", () => {
    // A snapshot takes as many bytes as a hundred entries.
    const grown = (snapshotGrowthPercent: number) => {
      const before = following(20, { snapshotEntries: 1, snapshotGrowthPercent, logTailEntriesMax: 0 })
      return askedAfter(after(before, [applied(1), taken(1, 100 * size)], 1000).state, upTo(9, 2))
    }
    assert.deepEqual([grown(0), grown(1), grown(2), grown(3), grown(5)], [[2], [2], [3], [4], [6]])
  })

  it("only after the running snapshot has ended, counting from the end of that one", () => {
    const { state } = after(following(20, { snapshotEntries: 5 }), [applied(5)], 1000)
    assert.isTrue(state.isTakingSnapshot)
    assert.deepEqual(askedAfter(state, upTo(9, 6)), [])
    const { commands, state: next } = after(state, [applied(9), taken(5)], 1000)
    assert.isFalse(next.isTakingSnapshot || isAsked({ commands, state: next, sent: [], promised: [] }))
    assert.deepEqual(askedAfter(next, upTo(20, 10)), [10])
  })

  it("only for newly applied entries, even if the state machine reports old ones again", () => {
    const { state } = after(following(9, { snapshotEntries: 5 }), [applied(4)], 1000)
    for (const index of [4, 3, 0]) assert.strictEqual(stepped(state, applied(index), 1000).state, state)
  })

  it("after a restart, for entries that are applied after those in the snapshot", () => {
    const restarted = node({ prev: { term: 1, index: 10 }, terms: repeat(1, 9), settings: { snapshotEntries: 5 } })
    assert.deepEqual([restarted.lastApplied, restarted.commitIndex], [10, 10])
    const committed = stepped(
      restarted,
      received("n2", {
        _tag: "AppendEntries",
        term: 1,
        prev: { term: 1, index: 19 },
        entries: [],
        leaderCommit: 19,
        round: 0
      }),
      1000
    )
    assert.deepEqual(committed.commands.filter(({ _tag }) => _tag === "Apply"), [{ _tag: "Apply", from: 11, to: 19 }])
    assert.deepEqual(askedAfter(committed.state, upTo(19, 11)), [15])
  })

  it("on leaders and followers alike (§7: servers take snapshots independently)", () => {
    const cluster = new PureCluster({ voters: ["n1", "n2", "n3"], settings: { snapshotEntries: 3 } })
    cluster.elect("n1")
    cluster.propose("n1", "a", "b")
    cluster.run(200)
    assert.deepEqual(
      cluster.ids.map((id) => cluster.disk(id).snapshot.last),
      repeat(1, 3).map((term) => ({ term, index: 3 }))
    )
  })
})

describe("§7: compaction after a snapshot", () => {
  const prevAfter = (before: NodeState, events: ReadonlyArray<Event>): number =>
    after(before, events, 1000).state.log.prev.index

  it("drops only entries that the snapshot holds, and that are committed and applied", () => {
    const before = following(10, { logTailEntriesMax: 0 }, 8)
    const { commands, state } = after(before, [applied(7), taken(5)], 1000)
    assert.deepEqual(state.log.prev, { term: 1, index: 5 })
    assert.deepEqual([state.log.lastIndex, state.commitIndex, state.lastApplied], [10, 8, 7])
    assert.deepEqual(commands, [{ _tag: "Compact", start: { prev: { term: 1, index: 5 }, configuration } }])
  })

  it("keeps the last logTailEntriesMax entries as a tail", () => {
    for (const logTailEntriesMax of [0, 1, 4, 7]) {
      assert.strictEqual(prevAfter(following(9, { logTailEntriesMax }), [applied(8), taken(8)]), 8 - logTailEntriesMax)
    }
    const { commands, state } = after(following(9, { logTailEntriesMax: 8 }), [applied(8), taken(8)], 1000)
    assert.deepEqual([commands, state.log.prev.index, state.snapshot.last.index], [[], 0, 8])
  })

  it("keeps a tail of at most a quarter of snapshotBytes", () => {
    const tail = (snapshotBytes: number) =>
      9 - prevAfter(following(9, { snapshotBytes, snapshotEntries: 99 }), [applied(9), taken(9)])
    const each = memoryBytes(entry(1, 1))
    assert.deepEqual([4 * each - 1, 4 * each, 12 * each - 1, 12 * each].map(tail), [0, 1, 2, 3])
  })

  it("keeps the longest tail that fits both limits (300 seeds)", () => {
    for (let seed = 0; seed < 300; seed++) {
      const below = randomBelow(seed)
      const settings = { logTailEntriesMax: below(12), snapshotBytes: 1 + below(50 * size) }
      let state = after(following(40, settings, 35), [applied(30)], 1000).state
      for (const index of [1 + below(15), 16 + below(14)]) {
        const { log } = state
        const fits = (kept: number) =>
          kept <= settings.logTailEntriesMax
          && Log.countBytes(log, { from: index - kept + 1, to: index }) <= settings.snapshotBytes / 4
        const tail = upTo(index - log.prev.index).filter(fits).length
        state = stepped(state, taken(index), 1000).state
        assert.strictEqual(state.log.prev.index, Math.max(index - tail, log.prev.index), `seed ${seed}`)
        assert.strictEqual(state.log.lastIndex, 40)
      }
    }
  })

  it("drops nothing if the snapshot is not later than the present one", () => {
    const before = after(following(9, { logTailEntriesMax: 0 }), [applied(8), taken(6)], 1000).state
    for (const index of [3, 6]) {
      const { commands, state } = stepped({ ...before, isTakingSnapshot: true }, taken(index), 1000)
      assert.deepEqual([commands, state], [[], before])
    }
  })

  it("rule M2: records the configuration that is in force at the log's new start", () => {
    const five = Configuration.make({ voters: ["n1", "n2", "n3", "n4", "n5"], learners: ["n6"] })
    const before = {
      ...following(9, { logTailEntriesMax: 2 }),
      configuration: ConfigurationHistory.beginning({ index: 0, configuration: five })
    }
    const { commands } = after(before, [applied(8), taken(8)], 1000)
    assert.deepEqual(commands, [{ _tag: "Compact", start: { prev: { term: 1, index: 6 }, configuration: five } }])
  })
})
