/** Servers that want to lead the same term: who yields, and when a split vote ends the grace. */
import { assert, describe, it } from "@effect/vitest"
import { ofVoters } from "../../src/domain/Configuration.ts"
import { type EntryId, origin } from "../../src/domain/Entry.ts"
import { type Event, ticked } from "../../src/domain/Event.ts"
import type { NodeState } from "../../src/domain/NodeState.ts"
import { nextDeadlineMs } from "../../src/domain/Step.ts"
import { after, type GivenNode, node, received, stepped } from "./Given.ts"
import { PureCluster } from "./PureCluster.ts"

const five = ["n1", "n2", "n3", "n4", "n5"]
const grace: Event = { _tag: "GraceChanged", graceMs: 900 }
const asks = (from: string, last: EntryId = origin, term = 2) => received(from, { _tag: "RequestPreVote", term, last })
const grants = (from: string) => received(from, { _tag: "RequestPreVoteResponse", term: 2, voteGranted: true })
const stands = (from: string) => received(from, { _tag: "RequestVote", term: 2, last: origin, isTransfer: false })
const votes = (from: string, voteGranted: boolean) =>
  received(from, { _tag: "RequestVoteResponse", term: 2, voteGranted })

/** Returns n2 after `events`. It has asked for pre-votes at 1000 ms. */
const asking = (events: ReadonlyArray<Event>, given: GivenNode = {}): NodeState =>
  after(node({ id: "n2", term: 1, ...given }), [grace, ticked, ...events], 1000).state

const goesAhead = (state: NodeState, nowMs = 1000): boolean =>
  stepped(state, grants("n3"), nowMs).state.role._tag === "Candidate"

describe("a pre-candidate", () => {
  it("yields to a rival with a lower id or a longer log, and to no other", () => {
    assert.isFalse(goesAhead(asking([asks("n1")])))
    assert.isFalse(goesAhead(asking([asks("n3", { term: 1, index: 1 })])))
    assert.isTrue(goesAhead(asking([asks("n3")])))
    assert.isTrue(goesAhead(asking([asks("n1")], { terms: [1] })), "a shorter log")
    assert.isTrue(goesAhead(asking([asks("n1", origin, 3)])), "another term")
  })

  it("yields for one extended election timeout, however often both ask for pre-votes", () => {
    const again = after(asking([asks("n1")]), [ticked, asks("n1")], 2199).state
    assert.deepStrictEqual([goesAhead(again, 2199), goesAhead(again, 2200)], [false, true])
  })

  it("yields again in a later election", () => {
    const heartbeat = { _tag: "AppendEntries", term: 1, prev: origin, entries: [], leaderCommit: 0, round: 0 } as const
    const led = stepped(asking([asks("n1")]), received("n3", heartbeat), 1100).state
    assert.isFalse(goesAhead(after(led, [ticked, asks("n1")], 9000).state, 9000))
  })

  it("stops yielding when the connection to its rival breaks", () => {
    const lost = (peer: string) => asking([asks("n1"), { _tag: "PeerLost", peer }, asks("n1")])
    assert.deepStrictEqual([goesAhead(lost("n3")), goesAhead(lost("n1"))], [false, true])
  })

  it("is elected although a rival that cannot win asks in each of its rounds", () => {
    const cluster = new PureCluster({ voters: five })
    for (const id of ["n2", "n3", "n4"]) cluster.cutOneWay(id, "n1")
    cluster.isolate("n5")
    for (let round = 0; round < 4 && cluster.leaders().length === 0; round++) {
      for (const id of ["n1", "n2"]) cluster.timeout(id)
      cluster.settle()
    }
    assert.deepStrictEqual(cluster.leaders(), ["n2"])
  })
})

describe("a candidate whose timeout is extended by a grace period", () => {
  const hasGrace = (state: NodeState): boolean => nextDeadlineMs(state) >= 1600
  const ofFive = (...events: ReadonlyArray<Event>) =>
    asking([grants("n3"), grants("n4"), votes("n2", true), ...events], { configuration: ofVoters(five) })

  it("drops the extension if it has a rival, and only one voter has not answered", () => {
    assert.isFalse(hasGrace(asking([grants("n3"), stands("n3")])))
    assert.isFalse(hasGrace(ofFive(votes("n3", true), votes("n4", false), stands("n1"))))
    assert.isFalse(hasGrace(ofFive(stands("n1"), votes("n3", true), votes("n4", false))))
  })

  it("drops the extension if it has lost the election", () => {
    assert.isFalse(hasGrace(asking([grants("n3"), votes("n1", false), votes("n3", false)])))
  })

  it("keeps the extension while slow voters may still elect it", () => {
    assert.isTrue(hasGrace(ofFive(stands("n1"), votes("n3", true))))
    assert.isTrue(hasGrace(asking([grants("n3"), votes("n1", false)])), "a denial without a rival")
    const yielded = asking([asks("n1"), { _tag: "PeerLost", peer: "n1" }, grants("n3"), votes("n2", true)])
    assert.isTrue(hasGrace(yielded), "a rival of the pre-vote only")
  })

  it("keeps the extension if pre-vote is off", () => {
    assert.isTrue(hasGrace(asking([stands("n3")], { settings: { preVote: false } })))
  })

  it("asks again at once after a split vote with a dead leader, and one of the two is elected", () => {
    const cluster = new PureCluster({ voters: ["n1", "n2", "n3"] })
    cluster.isolate("n3")
    cluster.nowMs += 1000
    for (const id of ["n1", "n2"]) for (const event of [grace, ticked]) cluster.step(id, event)
    // The grants overtake the requests, so neither server learns of its rival in time.
    cluster.drop()
    cluster.step("n1", received("n2", { _tag: "RequestPreVoteResponse", term: 1, voteGranted: true }))
    cluster.step("n2", received("n1", { _tag: "RequestPreVoteResponse", term: 1, voteGranted: true }))
    cluster.run(cluster.settings.electionTimeoutMsMax)
    assert.deepStrictEqual(cluster.leaders().map((id) => cluster.state(id).term), [2])
  })
})
