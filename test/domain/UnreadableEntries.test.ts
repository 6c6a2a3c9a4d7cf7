/** A follower whose program can't read an entry of the leader. */
import { assert, describe, it } from "@effect/vitest"
import { ofVoters } from "../../src/domain/Configuration.ts"
import type { Event } from "../../src/domain/Event.ts"
import type { NodeState } from "../../src/domain/NodeState.ts"
import { after, answersTo, entriesOf, node, stepped } from "./Given.ts"

/** Returns a message with two entries after `prevIndex`. The second is unreadable. */
const unreadable = (prevIndex: number, leaderCommit: number, term = 1): Event => ({
  _tag: "Received",
  from: "n2",
  message: {
    _tag: "AppendEntries",
    term,
    prev: { term: 1, index: prevIndex },
    entries: entriesOf([1, 1], prevIndex + 1),
    leaderCommit,
    round: 7
  },
  unreadableIndex: prevIndex + 2
})

const snapshotAt = (index: number): Event => ({
  _tag: "SnapshotReceived",
  from: "n2",
  term: 1,
  snapshot: { last: { term: 1, index }, configuration: ofVoters(["n1", "n2", "n3"]), sizeBytes: 1 }
})

const follower = node({ terms: [1] })

const answers = (state: NodeState, ...events: ReadonlyArray<Event>) => answersTo(after(state, events, 1000), "n2")

const needs = (prevIndex: number, term = 1) =>
  [{ _tag: "AppendEntriesResponse", term, round: 0, result: { _tag: "NeedsSnapshot", prevIndex } }] as const

describe("a follower that can't read an entry", () => {
  it("neither stores nor answers the message while the entry is not committed", () => {
    const outcome = stepped(follower, unreadable(1, 2), 1000)
    assert.deepEqual([outcome.state.log.lastIndex, answersTo(outcome, "n2")], [1, []])
  })

  it("asks for a snapshot once the entry is committed, and for the same one while the leader goes on", () => {
    assert.deepEqual(answers(follower, unreadable(1, 5)), needs(5))
    assert.deepEqual(answers(follower, unreadable(1, 5), unreadable(1, 9)), needs(5))
  })

  it("applies the usual rules for terms to the message", () => {
    assert.deepEqual(answers(follower, unreadable(1, 5, 2)), needs(5, 2))
    assert.deepEqual(answers(node({ terms: [1], term: 3 }), unreadable(1, 5)), [
      { _tag: "AppendEntriesResponse", term: 3, round: 0, result: { _tag: "Stale" } }
    ])
  })

  it("asks for no further snapshot if one has covered the entry meanwhile", () => {
    assert.deepEqual(answers(follower, unreadable(1, 5), snapshotAt(5), unreadable(1, 9)), [])
  })

  it("stores such an entry after three snapshots, so that its driver can stop with a reason", () => {
    const two = [unreadable(1, 3), snapshotAt(3), unreadable(3, 5), snapshotAt(5)]
    assert.deepEqual(answers(follower, ...two, unreadable(5, 7), unreadable(5, 7)), needs(7))
    const { state } = after(follower, [...two, unreadable(5, 7), snapshotAt(7), unreadable(7, 9)], 1000)
    assert.strictEqual(state.log.lastIndex, 9)
  })
})
