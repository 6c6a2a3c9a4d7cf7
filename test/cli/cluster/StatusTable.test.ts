import { assert, describe, it } from "@effect/vitest"
import * as Overview from "../../../src/cli/cluster/StatusTable.ts"
import { makeSurvey } from "../../../src/cli/cluster/Survey.ts"
import * as ClusterHealth from "../../../src/server/health/ClusterHealth.ts"
import { explanation, type Obstacle } from "../../../src/services/errors/Obstacle.ts"
import type { EndpointStatus } from "../../../src/services/RaftClient.ts"
import { type Member, report, type ServerStatus } from "../../../src/services/status/ServerStatus.ts"
import * as FakeNode from "../../layers/fakeNode.ts"

const voter = (id: string): Member => ({ id, url: `http://${id}`, role: "voter" })
const members = ["n1", "n2", "n3"].map(voter)
const configuration = { voters: ["n1", "n2", "n3"], learners: [], joining: [], outgoing: [] }

const up = (id: string, fields: Partial<ServerStatus> = {}): EndpointStatus => ({
  _tag: "Up",
  url: `http://${id}`,
  status: {
    ...report(FakeNode.make(id).status, () => undefined),
    role: "Follower",
    leader: { id: "n1", url: "http://n1" },
    configuration,
    members,
    ...fields
  }
})

const down = (id: string, reason = "gone", obstacle?: Obstacle): EndpointStatus => ({
  _tag: "Down",
  url: `http://${id}`,
  ...explanation(reason, obstacle)
})

const followers = (n2AgeMs: number, n3AgeMs: number): ServerStatus["followers"] => [
  { id: "n2", progress: "Replicate", matchIndex: 90, contactAgeMs: n2AgeMs },
  { id: "n3", progress: "Probe", matchIndex: 40, contactAgeMs: n3AgeMs }
]

const leads = (fields: Partial<ServerStatus> = {}) =>
  up("n1", { role: "Leader", lastLogIndex: 100, followers: followers(12, 12), ...fields })

const text = (...endpoints: ReadonlyArray<EndpointStatus>) => Overview.text(makeSurvey(endpoints, true))

describe("the overview of titan status", () => {
  it("has a row for each server, including those that do not answer, and says how many may fail now", () => {
    assert.strictEqual(
      text(leads({ followers: followers(12, 250_000) }), up("n2", { lastLogIndex: 95 }), down("n3")),
      [
        "ID  ROLE      TERM  LAST  COMMIT  APPLIED  SNAPSHOT  LAG  CONTACT  VERSION  URL        HEALTH",
        "n1  Leader    1     100   0       0        0         0    -        0.8.0    http://n1  ok",
        "n2  Follower  1     95    0       0        0         10   12 ms    0.8.0    http://n2  ok",
        "n3  Voter     -     -     -       -        -         60   4.2 min  -        http://n3  does not answer: gone",
        "2 of 3 voters are up, and 2 must be, so none may fail now",
        "n3 has not answered for 4 min; one more failure stops writes: start the servers that are down, and check the network to them"
      ].join("\n")
    )
    assert.include(text(leads(), up("n2"), up("n3")), "3 of 3 voters are up, and 2 must be, so 1 may fail now")
  })

  it("does not advise to start servers of a cluster that was replaced", () => {
    const alone = leads({ configuration: { ...configuration, voters: ["n1"] }, members: [voter("n1")] })
    assert.match(
      text(alone, down("n2")),
      /\nno answer from http:\/\/n2, and no member of the cluster has this URL: correct --endpoint or TITAN_ENDPOINTS$/
    )
  })

  it("finds the leader although a restored server of another cluster has a later term", () => {
    const restored = up("n3", { clusterId: "restored", term: 99, leader: null, leaderlessMs: 5000 })
    const shown = text(leads({ followers: followers(12, 9000) }), up("n2"), restored)
    assert.include(shown, "2 of 3 voters are up, and 2 must be, so none may fail now\nthese are servers of different")
  })

  it("shows no lag until a server has answered the leader, and then counts from the beginning of the log", () => {
    const begins = 4_000_000_000_000
    const lags = (matchIndex: number, contactAgeMs: number | null) => {
      const n2 = { id: "n2", progress: "Probe" as const, matchIndex, contactAgeMs }
      const leader = leads({ prevLogIndex: begins, lastLogIndex: begins + 30, followers: [n2] })
      return Overview.json(makeSurvey([leader, up("n2")], true)).find(({ id }) => id === "n2")?.lag
    }
    assert.deepStrictEqual([lags(0, null), lags(0, 5), lags(1, 5), lags(begins + 10, 5)], [null, 30, 30, 20])
  })

  it("counts the servers that answer if no leader is known, and says that writes need a majority", () => {
    const alone = text(up("n1", { leader: null, notReady: "no leader for 9.0 s" }), down("n2"), down("n3"))
    assert.include(alone, "no leader for 9.0 s")
    assert.include(
      alone,
      "1 of 3 voters is up, and 2 must be, so nothing can be written until more are up\nno leader, and nothing can be written until 2 of 3 servers run"
    )
  })

  it("requires both majorities during a joint change", () => {
    const joint = {
      configuration: { ...configuration, outgoing: ["n3", "n4", "n5"] },
      members: [...members, { ...voter("n4"), role: "leaving" as const }, { ...voter("n5"), role: "leaving" as const }]
    }
    const survey = makeSurvey([leads(joint), up("n2", joint), up("n3", joint), down("n4"), down("n5")], true)
    assert.strictEqual(ClusterHealth.failuresTolerated(survey), -1)
  })

  it("reports stalled state machines with advice, even for kinds of work that only a later version knows", () => {
    const stalled = { work: "Query", from: 7, to: 7, ms: 12_300 }
    const seen = text(leads(), up("n2", { stalled }), up("n3", { stalled: { ...stalled, work: "New" } }))
    assert.include(seen, "the state machine has stalled: answering a query for 12.3 s")
    assert.include(seen, "the state machine has stalled: busy for 12.3 s")
    assert.include(seen, "the state machine of n3 has stalled while busy for 12.3 s: find out what")
  })

  it("advises to renew a certificate that has expired, and not to check the token", () => {
    const expired = text(leads(), up("n2"), down("n3", "its certificate is not trusted: it has expired", "Expired"))
    assert.include(expired, "the certificate of n3 or its CA has expired: renew it")
    assert.notInclude(expired, "--token-file")
  })

  it("distinguishes servers that refuse this client from servers that are down", () => {
    const shut = text(leads(), up("n2"), down("n3", "it requires a valid token", "Refused"))
    assert.include(shut, "n3 refused this client: check --token-file, --ca and the URL")
    assert.notInclude(shut, "start the servers")
  })

  it("warns of limits that are nearly reached and of certificates that expire, with advice", () => {
    const store = (used: number, isReached?: boolean) => ({
      limits: [{ name: "store-bytes", used, max: 100 << 20, ...(isReached === undefined ? {} : { isReached }) }]
    })
    const near = text(leads(store(85 << 20)), up("n2", store(90 << 20)), up("n3", store(10 << 20)))
    assert.include(
      near,
      "the store is 90 % full (90 MiB of 100 MiB) on n1 and n2: a full store refuses writes that need more room than is left"
    )
    assert.notInclude(near, "store full")
    assert.include(text(leads(store(100 << 20))), "store full: refuses writes that need more room than is left")
    const full = text(leads(store(70 << 20, true)), up("n2", store(70 << 20)), up("n3", store(85 << 20)))
    assert.include(full, "store full: refuses")
    assert.include(full, "the store is full (70 MiB of 100 MiB) on n1 and n3")
    assert.notInclude(text(leads(store(79 << 20))), "the store is")
    // Only a later version knows this limit.
    assert.include(text(leads({ limits: [{ name: "new", used: 95, max: 100 }] })), "new is 95 % full (95 of 100) on n1")
    const timeMs = 1_700_000_000_000
    const certificates = [
      { name: "server", validUntilMs: timeMs + 5 * 86_400_000 },
      { name: "ca", validUntilMs: timeMs }
    ]
    const expiring = text(leads({ timeMs, certificates }))
    assert.include(expiring, "the certificate of n1 expires in 5 days: renew it")
    assert.include(expiring, "the CA of n1 has expired: renew it")
  })

  it("shows the version that a server has told the others, if it does not answer this client", () => {
    const peers = [{ id: "n2", problem: null, reason: null, contactAgeMs: 0, roundTripMs: null, version: "0.7.0" }]
    assert.match(text(leads({ peers }), down("n2")), /^n2 .* 0\.7\.0 /m)
  })

  it("names servers of different versions or clusters", () => {
    const mixed = text(leads(), up("n2", { version: "0.1.0" }), up("n3", { clusterId: "d" }))
    assert.include(mixed, "versions differ: 0.8.0 (n1 and n3), 0.1.0 (n2)")
    assert.include(mixed, "different clusters: c (n1 and n2), d (n3)")
  })

  it("shows an endpoint that does not answer only if the user gave it", () => {
    const one = { configuration: { ...configuration, voters: ["n1"] }, members: [voter("n1")] }
    const ids = (areNamed: boolean) => makeSurvey([leads(one), down("n9")], areNamed).servers.map(({ url }) => url)
    assert.deepStrictEqual(ids(true), ["http://n1", "http://n9"])
    assert.deepStrictEqual(ids(false), ["http://n1"])
  })
})
