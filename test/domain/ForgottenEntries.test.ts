/** A leader proves that a follower has forgotten entries before it refuses its disk (rule L11). */
import { assert, describe, it } from "@effect/vitest"
import { ofVoters } from "../../src/domain/Configuration.ts"
import type { Event } from "../../src/domain/Event.ts"
import type { AppendEntriesResult } from "../../src/domain/Message.ts"
import { isLeader, type NodeState } from "../../src/domain/NodeState.ts"
import { after, answersTo, type GivenNode, node, received, stepped } from "./Given.ts"

const answer = (round: number, result: AppendEntriesResult, from = "n2"): Event =>
  received(from, { _tag: "AppendEntriesResponse", term: 3, round, result })

const matched = (round: number, matchIndex: number, from = "n2"): Event =>
  answer(round, { _tag: "Matched", matchIndex }, from)

const endsAt = (round: number, lastIndex: number): Event =>
  answer(round, { _tag: "Rejected", prevIndex: 5, conflict: { term: undefined, index: lastIndex + 1 } })

const tick: Event = { _tag: "Ticked" }

/** Returns n1, the idle leader of five servers in term 3, whose log ends at index 5. */
const lead = (given: GivenNode = { terms: [1, 1, 2, 2] }) => {
  const configuration = ofVoters(["n1", "n2", "n3", "n4", "n5"])
  const votes = ["n1", "n2", "n3"].map((id) =>
    received(id, { _tag: "RequestVoteResponse", term: 3, voteGranted: true })
  )
  let nowMs = 10_000
  let { state } = after(node({ ...given, configuration, settings: { preVote: false } }), [tick, ...votes], nowMs)
  const refused: Array<string> = []
  const handle = (...events: ReadonlyArray<Event>) =>
    events.flatMap((event) => {
      if (event === tick) nowMs = state.deadlineMs
      const outcome = stepped(state, event, nowMs)
      state = outcome.state
      for (const one of outcome.commands) if (one._tag === "RefuseDisk") refused.push(`${one.id} ${one.matchIndex}`)
      return answersTo(outcome, "n2")
    })
  const heartbeat = (follower: NodeState): void => {
    const outcome = after(follower, handle(tick).map((message) => received("n1", message)), nowMs)
    handle(...answersTo(outcome, "n1").map((message) => received("n2", message)))
  }
  return { handle, heartbeat, refused, state: () => isLeader(state) ? state : assert.fail("n1 does not lead") }
}

describe("rule L11: a follower that has forgotten entries", () => {
  it.each([
    { log: "is shorter", terms: [1, 1, 2, 2] },
    { log: "has entries of an earlier leader", terms: [1, 1, 1, 1, 1, 1] }
  ])("is refused once, after two heartbeats, if its log $log", ({ terms }) => {
    const { handle, heartbeat, refused } = lead()
    const old = node({ id: "n2", terms })
    handle(matched(0, 5))
    heartbeat(old)
    assert.deepStrictEqual(refused, [])
    heartbeat(old)
    assert.deepStrictEqual(refused, ["n2 5"])
    heartbeat(old)
    assert.deepStrictEqual(refused, ["n2 5"])
  })

  it("is refused although the leader has compacted these entries", () => {
    const { handle, heartbeat, refused } = lead({ prev: { term: 2, index: 4 } })
    const old = node({ id: "n2", terms: [1] })
    handle(matched(0, 2))
    heartbeat(old)
    heartbeat(old)
    assert.deepStrictEqual(refused, ["n2 2"])
  })

  it("counts towards no commit, with neither an earlier nor a later answer", () => {
    const { handle, state } = lead()
    handle(matched(0, 5), endsAt(0, 2), tick, endsAt(1, 2), { _tag: "PeerLost", peer: "n2" })
    handle(matched(1, 5), matched(0, 5, "n1"), matched(1, 5, "n3"))
    assert.strictEqual(state().commitIndex, 0)
    handle(matched(1, 5, "n4"))
    assert.strictEqual(state().commitIndex, 5)
  })
})

describe("rule L11: a follower that has forgotten nothing", () => {
  it("is not refused for a delayed and repeated rejection, which only costs one heartbeat round", () => {
    const { handle, refused, state } = lead()
    const late = endsAt(0, 2)
    handle(matched(0, 5), late, late, tick, late, tick, matched(1, 5), late, tick)
    assert.deepStrictEqual(refused, [])
    assert.strictEqual(state().role.round, 1)
  })

  it("is not refused for entries that it acknowledged after the round began", () => {
    const { handle, refused } = lead()
    // Acknowledgements wait for the disk, so a later one may echo an earlier round.
    handle(matched(0, 4), endsAt(0, 2), tick, matched(0, 5), endsAt(1, 4))
    assert.deepStrictEqual(refused, [])
  })
})
