import { assert, describe, it } from "@effect/vitest"
import type { ClusterView } from "../../../src/server/ui/Protocol.ts"
import { describeHealthy, findLostServer, findProblems, mayFail } from "../../../src/ui/dashboard/overview/Problems.ts"
import { down, peer, timeMs, up, view } from "./views.ts"

/** Returns the sentence of the most serious problem, after its level. */
const worst = (cluster: ClusterView): string => {
  const [problem] = findProblems(cluster)
  return problem === undefined ? "none" : `${problem.level}: ${problem.text}`
}

const dayMs = 86_400_000

describe("the most serious problem of a cluster", () => {
  it("is absent in a healthy cluster, which says how many servers may fail", () => {
    const three = view([up("n1"), up("n2"), up("n3")])
    assert.deepStrictEqual(findProblems(three), [])
    assert.strictEqual(describeHealthy(three), "All 3 servers work; if one fails, the others go on and nothing is lost")
    assert.strictEqual(describeHealthy(view([up("n1")])), "The only server works; if it fails, reads and writes stop")
    assert.strictEqual(describeHealthy(view([up("n1"), up("n2")])), "Both servers work; if one fails, writes stop")
  })

  it("is a server that is down, with how many more may fail", () => {
    assert.strictEqual(
      worst(view([up("n1"), up("n2"), down("n3", 12_000)])),
      "warn: n3 has not answered for 12 s; one more failure stops writes"
    )
    assert.strictEqual(
      worst(view([up("n1"), up("n2"), up("n3"), up("n4"), down("n5", null)])),
      "warn: n5 has not answered; 1 more may fail before writes stop"
    )
    assert.strictEqual(
      worst(view([up("n1"), { ...down("n2", 300_000), member: "learner" }])),
      "warn: n2 has not answered for 5 min; writes go on"
    )
  })

  it("is a former leader that is down, with the time since its successor reached it", () => {
    const next = up("n2", { peers: [peer("n1", { problem: "ConnectionRefused", contactAgeMs: 7000 })] })
    assert.strictEqual(
      worst(view([down("n1", null), next, up("n3")], "n2")),
      "warn: n1 has not answered for 7 s; one more failure stops writes"
    )
  })

  it("is a follower that answers this page's server, but not the leader", () => {
    const cluster = view([up("n1"), up("n2"), { ...up("n3"), silentMs: 5000 }])
    assert.strictEqual(worst(cluster), "warn: n3 has not answered the leader n1 for 5 s; one more failure stops writes")
  })

  it("is a lost quorum", () => {
    const cluster = view([up("n1", { leaderlessMs: 4000 }), down("n2", 4000), down("n3", 90_000)], null)
    assert.strictEqual(worst(cluster), "fail: No leader for 4 s, and nothing can be written until 2 of 3 servers run")
    assert.strictEqual(
      worst(view([up("n1"), down("n2", 4000), down("n3", 90_000)])),
      "fail: Only 1 of 3 servers can take part, and nothing can be written until 2 do"
    )
  })

  it("is a missing leader, which is normal for a moment", () => {
    const leaderless = (leaderlessMs: number) =>
      worst(view([...["n1", "n2"].map((id) => up(id, { leader: null, leaderlessMs })), down("n3", leaderlessMs)], null))
    assert.strictEqual(leaderless(400), "warn: No leader; the servers choose one, and writes wait")
    assert.strictEqual(
      leaderless(9000),
      "fail: No leader for 9 s, and nothing can be written, although 2 of 3 servers run"
    )
  })

  it("is no step of a transfer, unless the transfer takes too long", () => {
    const waiting = (leaderlessMs: number) => ({ term: 8, leader: null, leaderlessMs, transfer: "Pending" } as const)
    const following = { term: 8, leader: { id: "n2", url: null }, transfer: "Done" } as const
    const steps = [
      view([up("n1", waiting(5)), up("n2"), up("n3")], null),
      view([up("n1", following), up("n2"), up("n3")], null),
      view([up("n1", { role: "Leader" }), up("n2", following), up("n3")], "n2")
    ]
    assert.deepStrictEqual(steps.flatMap(findProblems), [])
    assert.include(worst(view(["n1", "n2", "n3"].map((id) => up(id, waiting(9000))), null)), "fail: No leader")
  })

  it("is a leader that doesn't know of its successor", () => {
    assert.strictEqual(
      worst(view([up("n1", { role: "Leader", term: 7 }), up("n2"), up("n3")], "n2")),
      "warn: n1 still acts as leader, but n2 has replaced it, and writes to n1 fail"
    )
  })

  it("is a server that is far behind", () => {
    const cluster = view([up("n1", { lastLogIndex: 20_100 }), up("n2", { lastLogIndex: 20_100 }), up("n3")])
    assert.strictEqual(worst(cluster), "warn: n3 is 20000 entries behind the leader")
  })

  it("is a full disk, which stops writes if it is the leader's", () => {
    assert.strictEqual(
      worst(view([up("n1", { disk: "full" }), up("n2"), down("n3", 5000)])),
      "fail: The disk of n1 is full, and no data can be added until there is room"
    )
    assert.strictEqual(
      worst(view([up("n1"), up("n2", { disk: "full" }), up("n3")])),
      "warn: The disk of n2 is full, and it takes no more data while it leads"
    )
  })

  it("is a store that is nearly full, or has refused a write", () => {
    const store = (used: number) => worst(view([up("n1", { limits: [{ name: "store-bytes", used, max: 1000 }] })]))
    assert.strictEqual(store(700), "none")
    assert.strictEqual(store(850), "warn: The store is 85 % full (850 bytes of 1000 bytes) on n1")
    assert.strictEqual(store(1000), "fail: The store is full (1000 bytes of 1000 bytes) on n1")
  })

  it("is a certificate that expires", () => {
    const certificates = [{ name: "server", validUntilMs: timeMs + 5 * dayMs }]
    assert.strictEqual(worst(view([up("n1", { certificates })])), "warn: The certificate of n1 expires in 5 days")
  })

  it("is a difference between versions", () => {
    assert.strictEqual(
      worst(view([up("n1"), up("n2", { version: "0.1.0" })])),
      "warn: The versions differ: 0.7.0 (n1), 0.1.0 (n2)"
    )
  })

  it("is a state machine that has stalled", () => {
    assert.strictEqual(
      worst(view([up("n1", { stalled: { work: "Apply", from: 5, to: 5, ms: 3200 } })])),
      "warn: The state machine of n1 has stalled while applying entry 5 for 3.2 s"
    )
  })

  it("is the lost server of the page, once its view is old", () => {
    const cluster = view([up("n1")])
    assert.strictEqual(findLostServer(cluster, 900, "lost"), undefined)
    assert.strictEqual(findLostServer(cluster, 2900, "connected"), undefined)
    assert.strictEqual(
      findLostServer(cluster, 12_000, "connected")?.text,
      "n1, which sends this page, has not answered for 12 s: you see its last report"
    )
  })

  it("puts problems that stop writes first", () => {
    const limits = [{ name: "store-bytes", used: 1000, max: 1000 }]
    const found = findProblems(view([up("n1", { limits }), up("n2"), down("n3", 5000)]))
    assert.deepStrictEqual(found.map(({ topic }) => topic), ["limits", "server-down"])
  })
})

describe("the number of servers that may fail", () => {
  it("counts servers that a new leader has not heard yet, if they answer", () => {
    const cluster = view([{ ...up("n1") }, { ...up("n2"), silentMs: null }, up("n3")])
    assert.strictEqual(mayFail(cluster), 1)
  })
})
