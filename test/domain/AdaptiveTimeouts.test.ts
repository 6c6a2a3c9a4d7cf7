/** Grace postpones timeouts and pre-votes, and nothing that safety relies on. */
import { assert, describe, it } from "@effect/vitest"
import { origin } from "../../src/domain/Entry.ts"
import { type Event, ticked } from "../../src/domain/Event.ts"
import type { NodeState } from "../../src/domain/NodeState.ts"
import { nextDeadlineMs } from "../../src/domain/Step.ts"
import { after, answersTo, node, received, stepped } from "./Given.ts"
import { type Packet, PureCluster } from "./PureCluster.ts"

const grace = (graceMs: number): Event => ({ _tag: "GraceChanged", graceMs })
const heartbeat = received("n2", {
  _tag: "AppendEntries",
  term: 1,
  prev: origin,
  entries: [],
  leaderCommit: 0,
  round: 0
})

/** A follower that has heard its leader n2 at 1000 ms. */
const follower = (graceMs: number): NodeState => after(node({ term: 1 }), [heartbeat, grace(graceMs)], 1000).state

const grants = (state: NodeState, from: string, nowMs: number): boolean =>
  answersTo(stepped(state, received(from, { _tag: "RequestPreVote", term: 2, last: origin }), nowMs), from)
    .some((answer) => answer._tag === "RequestPreVoteResponse" && answer.voteGranted)

/** A leader since 1000 ms that no follower has answered. */
const leader = (graceMs: number): NodeState =>
  after(node({ term: 1 }), [
    ticked,
    received("n2", { _tag: "RequestPreVoteResponse", term: 2, voteGranted: true }),
    received("n1", { _tag: "RequestVoteResponse", term: 2, voteGranted: true }),
    received("n2", { _tag: "RequestVoteResponse", term: 2, voteGranted: true }),
    grace(graceMs)
  ], 1000).state

describe("a follower whose timeouts are extended by a grace period", () => {
  it("extends its random election timeout, even if the grace period is set later", () => {
    const drawnMs = nextDeadlineMs(follower(0)) - 1000
    const state = follower(900)
    assert.strictEqual(nextDeadlineMs(state), 1000 + 4 * drawnMs)
    assert.strictEqual(stepped(state, ticked, 999 + 4 * drawnMs).state.role._tag, "Follower")
    assert.strictEqual(stepped(state, ticked, 1000 + 4 * drawnMs).state.role._tag, "PreCandidate")
  })

  it("denies pre-votes during its shortest extended timeout, except to its own leader", () => {
    assert.isTrue(grants(follower(0), "n3", 1150))
    assert.isFalse(grants(follower(900), "n3", 1599))
    assert.isTrue(grants(follower(900), "n3", 1600))
    assert.isTrue(grants(follower(900), "n2", 1150))
  })

  it("uses the normal timeout after its leader's connection closes, until it hears that leader again", () => {
    const lost = (peer: string) => stepped(follower(900), { _tag: "PeerLost", peer }, 1010).state
    assert.strictEqual(nextDeadlineMs(lost("n3")), nextDeadlineMs(follower(900)))
    assert.strictEqual(nextDeadlineMs(lost("n2")), nextDeadlineMs(follower(0)))
    assert.isTrue(grants(lost("n2"), "n3", 1150))
    assert.isAtLeast(nextDeadlineMs(stepped(lost("n2"), heartbeat, 1020).state), 1620)
  })

  it("waits longer for its leader to confirm a read", () => {
    const cluster = new PureCluster({ voters: ["n1", "n2", "n3"] })
    cluster.elect("n1")
    cluster.run(60)
    const arrives = ({ message }: Packet): boolean => message._tag !== "RequestReadIndex"
    cluster.step("n3", grace(1000))
    const read = cluster.read("n3", "Leader")
    cluster.run(2 * cluster.settings.electionTimeoutMsMax + 999, arrives)
    assert.isUndefined(cluster.replies.get(read))
    cluster.run(cluster.settings.heartbeatIntervalMs, arrives)
    assert.strictEqual(cluster.replies.get(read)?._tag, "Refused")
  })

  it("does not extend the lease that it promises its leader", () => {
    assert.strictEqual(stepped(follower(900), heartbeat, 1100).state.leaseUntilMs, 1250)
  })
})

describe("in an election, the grace period", () => {
  it("does not delay a server that is waiting for no leader or candidate", () => {
    const started = stepped(node(), grace(900), 0).state
    assert.strictEqual(nextDeadlineMs(started), nextDeadlineMs(node()))
    const asking = stepped(follower(900), ticked, 3000).state
    assert.isBelow(nextDeadlineMs(asking), 3300)
    assert.isTrue(grants(asking, "n3", 3000))
  })

  it("gives a candidate and its voters more time", () => {
    const granted = received("n3", { _tag: "RequestPreVoteResponse", term: 2, voteGranted: true })
    const asked = received("n3", { _tag: "RequestVote", term: 2, last: origin, isTransfer: false })
    for (const events of [[ticked, granted], [asked]]) {
      const { state } = after(follower(900), events, 3000)
      assert.strictEqual(state.term, 2)
      assert.isAtLeast(nextDeadlineMs(state), 3600)
    }
  })
})

describe("a leader with a grace period", () => {
  it("waits longer by that period for a majority before it steps down", () => {
    assert.strictEqual(stepped(leader(0), ticked, 1300).state.role._tag, "Follower")
    assert.strictEqual(stepped(leader(900), ticked, 2199).state.role._tag, "Leader")
    assert.strictEqual(stepped(leader(900), ticked, 2200).state.role._tag, "Follower")
  })
})
