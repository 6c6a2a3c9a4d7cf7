import { assert, describe, it } from "@effect/vitest"
import { makeSurvey } from "../../../src/cli/cluster/Survey.ts"
import { metricIn } from "../../../src/cli/doctor/ServerProbes.ts"
import * as Verdict from "../../../src/cli/doctor/Verdict.ts"
import type { Obstacle } from "../../../src/services/errors/Obstacle.ts"
import { report, type ServerStatus } from "../../../src/services/status/ServerStatus.ts"
import * as FakeNode from "../../layers/fakeNode.ts"

const server = (id: string, fields: Partial<ServerStatus> = {}): ServerStatus => ({
  ...report(FakeNode.make(id).status, () => undefined),
  ...fields
})

/** Returns the rows of these checks. The first server is the leader. */
const rows = (checks: ReadonlyArray<string>, statuses: ReadonlyArray<ServerStatus>, here = "0.8.0") =>
  Verdict.cluster(
    makeSurvey(statuses.map((status) => ({ _tag: "Up", url: status.id, status })), true),
    here,
    Verdict.clocks([])
  )
    .filter(({ check }) => checks.includes(check))

const row = (check: string, ...statuses: ReadonlyArray<ServerStatus>) => rows([check], statuses)[0]

const verdict = (finding: Verdict.Finding | undefined) => finding?.verdict

describe("titan doctor", () => {
  it("warns if no server runs on this machine, and fails if a server refuses the client", () => {
    const found = (obstacle: Obstacle) =>
      verdict(
        Verdict.servers(
          makeSurvey([{ _tag: "Down", url: "http://127.0.0.1:7101", reason: "", obstacle }], false),
          false
        )
      )
    assert.strictEqual(found("NotListening"), "warn")
    assert.strictEqual(found("Refused"), "fail")
  })

  it("warns of a disk from 10 ms on, fails at the election timeout, and ignores one slow write in 200", () => {
    const fsync = (...tookMs: ReadonlyArray<number>) => verdict(Verdict.fsync({ directory: "/d", tookMs }, 150))
    assert.deepStrictEqual([fsync(9.9), fsync(10), fsync(150)], ["ok", "warn", "fail"])
    assert.strictEqual(fsync(...Array.from({ length: 199 }, () => 1), 500), "ok")
  })

  it("requires free space for two more snapshots and a reserve", () => {
    const space = (freeMiB: number, snapshotMiB: number) =>
      verdict(Verdict.space("/d", freeMiB * 2 ** 20, snapshotMiB * 2 ** 20))
    assert.deepStrictEqual([space(1025, 0), space(1024, 0), space(128, 0)], ["ok", "warn", "fail"])
    assert.deepStrictEqual([space(5025, 2000), space(4100, 2000)], ["ok", "fail"])
  })

  it("compares all clocks with each other, and ignores differences that network delays may explain", () => {
    const clocks = (n1Ms: number, n2Ms: number, errorMs: number) =>
      Verdict.clocks([{ id: "n1", aheadMs: n1Ms, errorMs }, { id: "n2", aheadMs: n2Ms, errorMs }])
    assert.deepInclude(clocks(700, -700, 1), { verdict: "warn", found: "the clocks differ: n1 is 1.4 s ahead of n2" })
    assert.deepInclude(clocks(700, -700, 800), { verdict: "ok", found: "no measurable difference" })
    assert.strictEqual(clocks(0, 70_000, 5).verdict, "fail")
  })

  it("requires an election timeout of at least ten round trips, and ignores servers that are down", () => {
    const peer = { id: "n2", problem: null, reason: null, contactAgeMs: 0 }
    const leader = (roundTripMs: number, problem: "Silent" | null = null) =>
      row("round trips", server("n1", { peers: [{ ...peer, problem, roundTripMs }] }))
    assert.deepStrictEqual([leader(14), leader(15), leader(75)].map(verdict), ["ok", "warn", "fail"])
    assert.include(leader(30)?.advice, "at least 300-600")
    assert.isUndefined(leader(75, "Silent"))
  })

  it("warns if versions or timeouts differ, and says which server has which", () => {
    const mixed = [server("n1"), server("n2", { version: "0.1.0", electionTimeoutMsMax: 500 })]
    assert.deepInclude(row("versions", ...mixed), {
      verdict: "warn",
      found: "the versions differ: 0.8.0 (n1), 0.1.0 (n2)"
    })
    assert.deepInclude(row("timeouts", ...mixed), {
      verdict: "warn",
      found: "the election timeouts differ: 150-300 ms (n1), 150-500 ms (n2)"
    })
    assert.deepStrictEqual(["0.8.0", "0.9.0"].map((here) => verdict(rows(["versions"], [server("n1")], here)[0])), [
      "ok",
      "warn"
    ])
    assert.isUndefined(row("timeouts", server("n1"), server("n2")))
  })

  it("reports stalled state machines and refused sessions; servers of earlier versions report neither", () => {
    const at = (ms: number) => server("n1", { stalled: { work: "Apply", from: 5, to: 5, ms } })
    assert.deepStrictEqual(
      [row("state machine", at(9999)), row("state machine", server("n2"), at(10_000))].map(verdict),
      ["warn", "fail"]
    )
    assert.include(row("state machine", at(700))?.found, "the state machine of n1 has stalled while applying entry 5")
    const refusing = row(
      "sessions",
      server("n1", { sessionsRefused: 40, recent: { sessionsRefused: 12 } }),
      server("n2")
    )
    assert.deepInclude(refusing, {
      verdict: "warn",
      advice: "raise --sessions on every server, or let programs share a client"
    })
    assert.include(refusing?.found, "n1 refused 12 sessions")
    assert.isUndefined(row("sessions", server("n1", { sessionsRefused: 40, recent: { sessionsRefused: 0 } })))
    const { sessionsRefused: _, stalled: __, ...earlier } = server("n1")
    assert.deepStrictEqual(rows(["state machine", "sessions"], [earlier]), [])
  })

  it("warns of limits before they are reached, and of followers that are far behind", () => {
    const sessions = (used: number) => server("n1", { limits: [{ name: "sessions", used, max: 100 }] })
    const verdicts = (status: ServerStatus) =>
      rows(["limits", "certificates"], [status]).map(({ check, verdict }) => [check, verdict])
    assert.deepStrictEqual(
      [89, 90, 100].map((used) => verdicts(sessions(used))),
      [[["limits", "ok"]], [["limits", "warn"]], [["limits", "fail"]]]
    )
    assert.deepStrictEqual(verdicts(server("n1")), [])
    const day = 86_400_000
    const expiring = (days: number) =>
      verdicts(server("n1", { timeMs: day, certificates: [{ name: "ca", validUntilMs: (days + 1) * day }] }))
    assert.deepStrictEqual([31, 29, 0].flatMap(expiring), [
      ["certificates", "ok"],
      ["certificates", "warn"],
      ["certificates", "fail"]
    ])
    const behind = (entries: number) => {
      const follower = { id: "n2", progress: "Probe" as const, matchIndex: 20_000 - entries, contactAgeMs: 5 }
      return row("replication", server("n1", { lastLogIndex: 20_000, followers: [follower] }))
    }
    assert.strictEqual(behind(9999)?.verdict, "ok")
    assert.deepInclude(behind(10_000), { verdict: "warn", found: "n2 is 10000 entries behind the leader" })
  })

  it("judges the slowest event loop and the limit of open files", () => {
    const loops = (...delaysMs: ReadonlyArray<number>) =>
      verdict(Verdict.loops("event loops", delaysMs.map((delayMs) => ({ of: "n1", delayMs })), 160))
    assert.deepStrictEqual([loops(1, 39), loops(40, 1), loops(1, 160)], ["ok", "warn", "fail"])
    const files = [undefined, 12_384, 12_383, 1024, 1023].map((max) => verdict(Verdict.openFiles(max)))
    assert.deepStrictEqual(files, ["ok", "ok", "warn", "warn", "fail"])
  })
})

it("metricIn finds a metric by its name and labels", () => {
  const text = "# TYPE a gauge\na{q=\"0.5\"} 1\na{q=\"0.99\"} 0.25 1700000000\nabc 7\nab 3\n"
  assert.strictEqual(metricIn(text, "a{q=\"0.99\"}"), 0.25)
  assert.strictEqual(metricIn(text, "ab"), 3)
  assert.isUndefined(metricIn(text, "a"))
})
