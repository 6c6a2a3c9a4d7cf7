import { assert, describe, it } from "@effect/vitest"
import * as Configuration from "../../../src/domain/Configuration.ts"
import type { Status } from "../../../src/services/RaftNode.ts"
import { LeaderlessClock } from "../../../src/services/status/LeaderlessClock.ts"
import * as Readiness from "../../../src/services/status/Readiness.ts"
import type { Contact, ContactProblem } from "../../../src/services/Transport.ts"
import * as FakeNode from "../../layers/fakeNode.ts"

const peer = (id: string, problem?: ContactProblem): Contact => ({
  id,
  problem,
  reason: problem,
  ageMs: problem === undefined ? 0 : 10,
  roundTripMs: undefined
})

/** The status of n1, a follower among `voters`. */
const follower = (voters: ReadonlyArray<string>, fields: Partial<Status> = {}): Status => ({
  ...FakeNode.make("n1").status,
  role: "Follower",
  leaderId: "n2",
  configuration: Configuration.ofVoters(voters),
  ...fields
})

const problem = (status: Status) => Readiness.firstFailure(Readiness.ready(status))

describe("the readiness of a server", () => {
  it("says that a state is lost only if the server needs a snapshot from another one", () => {
    const behind = follower(["n1", "n2"], { prevLogIndex: 5, lastApplied: 0 })
    const snapshot = { ...behind.snapshot, last: { term: 1, index: 5 } }
    assert.include(problem(behind), "n1 has lost its state")
    assert.strictEqual(problem({ ...behind, snapshot }), "n1 is loading its state")
    assert.strictEqual(problem({ ...behind, leaderId: "n1" }), "n1 is loading its state")
  })

  it("says that a new server waits to be added only until a leader has contacted it", () => {
    const joiner = follower([], { configuration: Configuration.unknown })
    const receiving = { from: "n2", index: 9, offset: 1, sizeBytes: 2 }
    assert.strictEqual(problem({ ...joiner, leaderId: undefined }), "n1 is waiting to be added to its cluster")
    assert.strictEqual(problem(joiner), "n1 was added, and is waiting for its first snapshot from n2")
    assert.strictEqual(problem({ ...joiner, receiving }), "n1 was added, and is receiving its first snapshot from n2")
  })

  it("reports without a leader how long that lasts, how many voters are reachable, and why others are not", () => {
    const leaderless = { forMs: 3210, wasLed: true }
    const three = follower(["n1", "n2", "n3"], { leaderId: undefined, leaderless, role: "PreCandidate", term: 7 })
    const refused = [peer("n2", "ConnectionRefused"), peer("n3", "ConnectionRefused")]
    assert.strictEqual(
      problem({ ...three, peers: refused, lastLogIndex: 5 }),
      "no leader for 3.2 s: 1 of 3 voters reachable, n2 and n3 refused the connection; n1 is a precandidate in term 7"
    )
    assert.strictEqual(
      Readiness.describeReachability({ ...three, peers: [peer("n2", "Silent"), peer("n3", "Unwanted")] }),
      "1 of 3 voters reachable, n2 did not answer, n3 refused this server"
    )
    assert.strictEqual(
      Readiness.describeReachability({ ...three, peers: [peer("n2"), peer("n3")] }),
      "3 of 3 voters reachable"
    )
  })

  it("explains a removal and what to do, even if the server was down at the time", () => {
    const removed = problem(follower(["n2", "n3"])) ?? ""
    assert.include(removed, "n1 was removed from its cluster. Stop it")
    const leaderless = { forMs: 60_000, wasLed: false }
    const unwanted = follower(["n1", "n2"], { leaderId: undefined, leaderless, peers: [peer("n2", "Unwanted")] })
    assert.include(problem({ ...unwanted, lastLogIndex: 5 }) ?? "", "It may have been removed: run titan member list")
    const isNew = problem({ ...unwanted, lastLogIndex: 0 }) ?? ""
    assert.include(isNew, "All servers of a new cluster need the same list of peers")
    assert.notInclude(isNew, "removed")
  })

  it("waits after a recovery until the recovered state is saved", () => {
    const leader = follower(["n1"], { role: "Leader", leaderId: "n1" })
    assert.isUndefined(problem(leader))
    assert.include(problem({ ...leader, isRecovering: true }) ?? "", "n1 was recovered, and takes no requests until")
  })

  it("ignores learners when it counts reachable voters", () => {
    const configuration = Configuration.make({ voters: ["n1", "n2"], learners: ["n9"] })
    assert.strictEqual(
      Readiness.describeReachability(follower([], { configuration, peers: [peer("n2"), peer("n9", "Silent")] })),
      "2 of 2 voters reachable"
    )
  })

  it("lasts through a short election, but begins only when a new server knows its first leader", () => {
    const at = (forMs: number, wasLed: boolean) =>
      problem(follower(["n1", "n2"], { leaderId: undefined, leaderless: { forMs, wasLed } }))
    assert.isUndefined(at(1499, true))
    assert.include(at(1500, true), "no leader for 1.5 s")
    assert.include(at(1, false), "no leader for 1 ms")
  })

  it("ends with a stalled state machine only if there is no other leader for the clients", () => {
    const stalled = (ms: number, fields: Partial<Status> = {}) =>
      follower(["n1", "n2"], { stalled: { work: "Apply", from: 5, to: 7, ms }, ...fields })
    assert.isUndefined(problem(stalled(60_000)))
    assert.include(
      Readiness.verbose("readyz", Readiness.ready(stalled(60_000))),
      "[+]machine ok: the state machine has stalled: applying entries 5 to 7 for 60 s"
    )
    assert.isUndefined(problem(stalled(1499, { leaderId: "n1", role: "Leader" })))
    assert.include(problem(stalled(1500, { leaderId: "n1", role: "Leader" })), "entries 5 to 7 for 1.5 s")
    const leaderless = { forMs: 60_000, wasLed: true }
    assert.include(problem(stalled(60_000, { leaderId: undefined, leaderless })), "the state machine has stalled")
  })

  it("does not end with a full disk, which is only reported", () => {
    const status = follower(["n1", "n2"], { disk: "full" })
    assert.isUndefined(problem(status))
    assert.include(Readiness.verbose("readyz", Readiness.ready(status)), "[+]disk ok: full")
  })

  it("ends if a server with a full disk is behind, and names the disk", () => {
    const full = follower(["n1", "n2"], { disk: "full", lastApplied: 5 })
    const receiving = { from: "n2", index: 9, offset: 0, sizeBytes: 100 }
    assert.strictEqual(problem({ ...full, receiving }), "n1 is catching up with a snapshot from n2; its disk is full")
    assert.include(problem({ ...full, catchingUp: { entries: 4 } }), "4 entries left to apply; its disk is full")
  })

  it("ends if commits stall although a full disk has room for the log", () => {
    const full = { disk: "full", commitStalledMs: 6000 } as const
    assert.isUndefined(problem(follower(["n1", "n2"], full)))
    assert.include(problem(follower(["n1", "n2"], { ...full, hasDiskReserve: true })), "committed nothing for 6 s")
  })
})

it("LeaderlessClock measures how long no leader has been known, including failed elections", () => {
  let nowMs = 100
  const leaderless = new LeaderlessClock(() => nowMs)
  nowMs = 150
  assert.deepStrictEqual(leaderless.gap(), { forMs: 50, wasLed: false })
  leaderless.led("n2")
  assert.isUndefined(leaderless.gap())
  leaderless.led(undefined)
  nowMs = 400
  leaderless.led(undefined)
  assert.deepStrictEqual(leaderless.gap(), { forMs: 250, wasLed: true })
})

it("reports a full store, but the server stays ready, because reads and deletes work", () => {
  const store = (used: number) => follower(["n1"], { limits: [{ name: "store-bytes", used, max: 100 }] })
  assert.isUndefined(problem(store(100)))
  assert.include(
    Readiness.verbose("readyz", Readiness.ready(store(100))),
    "[+]store ok: full: the cluster refuses writes that need more room"
  )
  assert.include(Readiness.verbose("readyz", Readiness.ready(store(99))), "[+]store ok: has room")
})

it("a hold below the minimum level advises a stale backup, because the leader takes no other read", () => {
  const advice = Readiness.describeLowLevel({ isOldData: true, holders: ["n1"], outdated: [] })
  assert.include(advice, "titan snapshot save FILE --consistency stale, and restart n1 without --hold-upgrades")
})
