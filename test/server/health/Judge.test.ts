/** `titan status`, `titan doctor` and the dashboard agree, and their advice fits each cause. */
import { assert, describe, it } from "@effect/vitest"
import * as Overview from "../../../src/cli/cluster/StatusTable.ts"
import * as Verdict from "../../../src/cli/doctor/Verdict.ts"
import type { ClusterView, ServerView } from "../../../src/server/ui/Protocol.ts"
import type { ServerStatus } from "../../../src/services/status/ServerStatus.ts"
import { findProblems, mayFail, presentTopic } from "../../../src/ui/dashboard/overview/Problems.ts"
import { blocked, down, leaderless, peer, silent, surveyOf, timeMs, up, view } from "../../ui/overview/views.ts"

/** Returns the lines of `titan status` below its table. */
const status = (cluster: ClusterView): string =>
  Overview.text(surveyOf(cluster)).split("\n").slice(1 + cluster.servers.length).join("\n")

it.each<[string, Partial<ServerStatus>]>([
  ["commits", { commitStalledMs: 6000 }],
  ["databases", { machines: [{ name: "sql.shop", bytes: 0, revision: 0, writeProblem: "no memory" }] }]
])("a server that fails the check %s has one problem, not two", (failedCheck, fields) => {
  const cluster = view([up("n1", { ...fields, failedCheck, notReady: "a reason" })])
  assert.deepStrictEqual(findProblems(cluster).map(({ level }) => level), ["fail"])
})

it("a new cluster without its third voter only waits for that voter", () => {
  const fields = { leader: null, leaderlessMs: 9000, term: 0, lastLogIndex: 0 }
  const said = status(view([up("n1", fields), up("n2", fields), down("n3", null)], null))
  assert.include(said, "no leader for 9 s, because this new cluster waits for n3: start n3")
  assert.notMatch(said, /stops writes|may fail|check the network and/)
})

describe("a symptom", () => {
  const ahead = (clockAheadMs: number) => ({ peers: [peer("n3", { clockAheadMs })] })
  const situations: ReadonlyArray<readonly ["warn" | "fail", string, Partial<ServerStatus>]> = [
    ["warn", "clocks differ: n3 is 1 s behind n1 and n2", ahead(-1000)],
    ["fail", "clocks differ: n3 is 2 h ahead of n1 and n2", ahead(7_200_000)],
    ["warn", "leader has changed 5 times in the last 15 minutes", { recent: { leaderChanges: 5 } }],
    ["warn", "disk of n1 and n2 is slow: 2 % of the writes", { recent: { logWrites: 1000, slowLogWrites: 20 } }],
    ["warn", "event loop of n1 and n2 was blocked", { recent: { longPauses: 3 } }],
    ["warn", "state machine of n1 and n2 is 10001 entries behind", { commitIndex: 10_101 }]
  ]
  for (const [level, text, fields] of situations) {
    it(`has one verdict everywhere: the ${text}`, () => {
      const cluster = view([up("n1", fields), up("n2", fields), up("n3")])
      const [shown] = findProblems(cluster)
      const findings = Verdict.cluster(surveyOf(cluster), "0.7.0", Verdict.clocks([]))
      const finding = findings.find(({ verdict }) => verdict !== "ok")
      const rows = Overview.json(surveyOf(cluster))
      assert.deepStrictEqual([shown?.level, finding?.verdict], [level, level])
      for (const said of [shown?.text, finding?.found, status(cluster), rows.flatMap((row) => row.warnings)[0]]) {
        assert.include(said, text)
      }
      assert.deepStrictEqual(rows.map(({ health }) => health), ["ok", "ok", "ok"])
    })
  }

  it("has the figure of the worst server, and doesn't claim it for the others", () => {
    const slow = (id: string, slowLogWrites: number, leaderChanges: number) =>
      up(id, { recent: { logWrites: 100, slowLogWrites, leaderChanges } })
    assert.deepStrictEqual(
      findProblems(view([slow("n1", 3, 8), slow("n2", 100, 8), slow("n3", 4, 9)])).map(({ text }) => text),
      [
        "The leader has changed 9 times in the last 15 minutes",
        "The disk of n2 is slow: 100 % of the writes in the last 5 minutes took more than 100 ms (fewer on n1 and n3)"
      ]
    )
  })

  it("is not reported below the threshold of its alert", () => {
    const fields = { ...ahead(999), recent: { logWrites: 1000, slowLogWrites: 10, leaderChanges: 4 } }
    assert.deepStrictEqual(findProblems(view([up("n1", fields), up("n2"), up("n3")])), [])
  })

  it("names a blocked event loop as the cause of elections only if there was one", () => {
    const said = (eventLoopBlocks: number) =>
      status(view([up("n1", { recent: { leaderChanges: 9, eventLoopBlocks } })]))
    assert.include(said(1), "the event loop of n1 was blocked")
    assert.notInclude(said(0), "event loop")
  })
})

describe("the advice of status and doctor", () => {
  const follows = up("n2", { leader: { id: "n1", url: "http://n1" }, peers: [peer("n1"), peer("n3")] })
  const lost = { problem: "Silent" } as const
  const withThird = (third: ServerView) => view([up("n1"), up("n2"), third])
  const situations: ReadonlyArray<readonly [string, ClusterView, string]> = [
    [
      "a server that only this client can't reach",
      withThird(silent("n3", "ECONNREFUSED", 0)),
      "check the network to n3"
    ],
    ["a server that hangs", withThird(blocked("n3", "Timeout")), "a process that hangs"],
    ["a member without TLS", withThird(blocked("n3", "NotAsked")), "with --endpoint"],
    ["a shared URL", withThird(blocked("n3", "OtherServer")), "a URL of its own"],
    [
      "a server that the leader can't reach",
      withThird({ ...up("n3"), silentMs: 9000 }),
      "n3 has not answered the leader n1"
    ],
    [
      "a leader that only this client can't reach",
      view([silent("n1", "ECONNREFUSED"), follows, silent("n3", "ECONNREFUSED")], null),
      "the cluster may work"
    ],
    [
      "servers that run and can't reach each other",
      view([leaderless("n1", peer("n2", lost)), leaderless("n2", peer("n1", lost))], null),
      "n1 cannot reach n2 and n2 cannot reach n1: check the network"
    ],
    ["an election", view([up("n1", { leader: null, leaderlessMs: 400 })], null), "takes a moment"]
  ]
  for (const [situation, cluster, advice] of situations) {
    it(`for ${situation} is not to start servers`, () => {
      for (const said of [status(cluster), Verdict.servers(surveyOf(cluster), true).advice ?? ""]) {
        assert.include(said, advice)
        assert.notMatch(said, /start (the )?servers|titan recover|nothing can be written until|refused this client/)
      }
    })
  }

  it("for a lost majority is to start servers, and to recover only if they are lost", () => {
    const cluster = view([leaderless("n1"), down("n2", 9000), down("n3", 9000)], null)
    for (const said of [status(cluster), Verdict.servers(surveyOf(cluster), true).advice ?? ""]) {
      assert.match(said, /lost for good, use titan recover.*start the servers that are down/s)
    }
  })

  it("for a member that is behind and down is not that it catches up by itself", () => {
    const far = { lastLogIndex: 20_100 }
    const cluster = view([up("n1", far), up("n2", far), { ...up("n3"), silentMs: 9000 }])
    assert.include(status(cluster), "n3 is 20000 entries behind the leader: it catches up once it answers the leader")
  })

  it("for a CA that expires is not only to replace its file", () => {
    const said = (name: string) => status(view([up("n1", { certificates: [{ name, validUntilMs: timeMs + 1 }] })]))
    assert.include(said("ca"), "all servers and clients must trust the new CA")
    assert.include(said("server"), "reads the new file by itself, but a pod of Kubernetes needs a restart")
  })

  it("for a failed disk test follows the error", () => {
    const advice = (code?: string) => Verdict.fsyncFailed("/d", { message: "open /ENOSPC", code }).advice
    assert.include(advice("EACCES"), "the server's user")
    assert.include(advice("ENOSPC"), "free some space")
    assert.include(advice("EROFS"), "writable")
    assert.include(advice(), "too slow")
  })
})

describe("titan doctor", () => {
  const failures = (cluster: ClusterView) =>
    [Verdict.servers(surveyOf(cluster), true), ...Verdict.cluster(surveyOf(cluster), "0.7.0", Verdict.clocks([]))]
      .filter(({ verdict }) => verdict === "fail").map(({ check }) => check)

  /** Returns a server without the fields that the first release lacks. */
  const earlier = (server: ServerView): ServerView => {
    const fields = Object.entries(server.status ?? {})
    const first = fields.slice(0, fields.findIndex(([name]) => name === "version"))
    return { ...server, status: { ...Object.fromEntries(first), version: "0.1.0" } as ServerStatus }
  }

  it("names the servers that hold back Titan's level for a machine that runs alone", () => {
    const leader = up("n1", { titanLevel: 0, supportedTitanLevels: { n1: 5, n2: 5, n3: 0 } })
    const findings = status(view([leader, up("n2"), up("n3")]))
    assert.include(findings, "feature level 0 of Titan is in force; level 5 follows once n3")
  })

  it("does not fail for a single server, or at any step of an upgrade", () => {
    const upgraded = up("n1", { level: 0, supportedLevels: { n1: 3, n2: 0, n3: 0 } })
    const clusters = [
      view([up("n1")]),
      view([earlier(up("n1"))]),
      view([earlier(up("n1")), earlier(up("n2")), down("n3", 9000)]),
      view([earlier(up("n1")), earlier(up("n2")), up("n3", { notReady: "n3 is loading its state" })]),
      view([upgraded, { ...earlier(up("n2")), silentMs: null }, { ...earlier(up("n3")), silentMs: null }])
    ]
    assert.deepStrictEqual(clusters.flatMap(failures), [])
    assert.deepStrictEqual(findProblems(view(["n1", "n2", "n3"].map((id) => earlier(up(id))))), [])
  })

  it("fails during an election, and if a new leader can't reach a majority", () => {
    assert.deepStrictEqual(failures(view([up("n1", { leader: null, leaderlessMs: 10 })], null)), ["servers"])
    const cut = up("n1", { peers: [peer("n2", { problem: "Silent" })] })
    assert.deepStrictEqual(failures(view([cut, { ...up("n2"), silentMs: null }])), ["servers"])
  })
})

describe("an election", () => {
  const waiting = (id: string, leaderlessMs: number) => up(id, { leader: null, leaderlessMs })
  const worst = (...servers: ReadonlyArray<ServerView>) => findProblems(view(servers, null))[0]
  const short = { level: "warn", text: "No leader for 1 s; the servers choose one, and writes wait" } as const

  it("is short, although a removed server has had no leader for an hour", () => {
    assert.deepInclude(worst(waiting("n1", 1000), { ...waiting("n2", 3_600_000), member: null }), short)
  })

  it("counts from when a majority has lost its leader, not from when one server was cut off", () => {
    assert.deepInclude(worst(waiting("n1", 1000), waiting("n2", 900), waiting("n3", 3_600_000)), short)
    assert.include(worst(waiting("n1", 10), waiting("n2", 9000), waiting("n3", 9500))?.text, "No leader for 9 s, and")
    assert.include(worst(up("n1"), up("n2"), up("n3", { term: 99, leader: null, leaderlessMs: 9000 }))?.text, "for 9 s")
  })
})

describe("the help of the dashboard", () => {
  it("says what to do without a majority, also on a page that was opened for one server", () => {
    const cluster = view([leaderless("n1"), down("n2", 9000), down("n3", 9000)], null)
    assert.deepStrictEqual(findProblems(cluster).map(({ topic }) => topic), ["lost-quorum", "lost-quorum"])
    assert.strictEqual(presentTopic(cluster, "server-down"), "lost-quorum")
    assert.strictEqual(presentTopic(view([up("n1"), up("n2"), down("n3", 9000)]), "server-down"), "server-down")
  })

  it("says that writes stop if the disks of both followers are full", () => {
    const cluster = view([up("n1"), up("n2", { disk: "full" }), up("n3", { disk: "full" })])
    assert.deepInclude(findProblems(cluster)[0], {
      level: "fail",
      text: "The disk of n2 and n3 is full, and no data can be added until there is room"
    })
    assert.include(Verdict.servers(surveyOf(cluster), true).advice, "no data can be added until there is room")
  })

  it("counts on no server that its full disk has left behind", () => {
    const beside = (third: ReturnType<typeof up>) => mayFail(view([up("n1"), up("n2"), third]))
    assert.strictEqual(beside(up("n3", { disk: "full" })), 1)
    assert.strictEqual(beside(up("n3", { disk: "full", failedCheck: "log" })), 0)
  })

  it.each(["log", "state"])("advises room, not deletes or patience, if a full follower fails the check %s", (check) => {
    const full = { disk: "full", limits: [{ name: "disk-bytes", used: 60, max: 60 }] } as const
    const behind = up("n3", { ...full, failedCheck: check, notReady: "n3 is behind" })
    const said = status(view([up("n1"), up("n2"), behind]))
    assert.include(said, "the disk of n3 is full, and it is behind the others: free some space, or use a larger disk")
    assert.notMatch(said, /delete data|wait before/)
    assert.include(status(view([up("n1"), up("n2"), up("n3", full)])), "while it leads: delete data")
  })

  it("points to the network if a silent server answers others", () => {
    const advice = (third: ServerView) => findProblems(view([up("n1"), up("n2"), third]))[0]?.advice
    assert.include(advice({ ...up("n3"), silentMs: 9000 }), "check the network and the addresses between them")
    assert.include(advice(down("n3", 9000)), "Start the servers that are down")
  })
})
