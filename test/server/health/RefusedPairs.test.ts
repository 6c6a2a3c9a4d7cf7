/** "N may fail" is true while members refuse each other, or can't reach each other. */
import { assert, describe, it } from "@effect/vitest"
import * as StatusTable from "../../../src/cli/cluster/StatusTable.ts"
import { makeSurvey } from "../../../src/cli/cluster/Survey.ts"
import { judge } from "../../../src/server/health/Judge.ts"
import type { Pair } from "../../../src/server/health/RefusedPairs.ts"
import { seenBy, spareDespite, summarize } from "../../../src/server/health/Tolerance.ts"
import type { ServerView } from "../../../src/server/ui/Protocol.ts"
import type { ServerStatus } from "../../../src/services/status/ServerStatus.ts"
import { mayFail } from "../../../src/ui/dashboard/overview/Problems.ts"
import { down, leaderless, peer, surveyOf, up, view } from "../../ui/overview/views.ts"

const refusing = (id: string, other: string): ServerView =>
  up(id, { peers: [peer(other, { problem: "Unwanted", reason: `${id} knows ${other} with another disk` })] })

const five = (fourth: ServerView, fifth: ServerView, first = up("n1")) =>
  view([first, up("n2"), up("n3"), fourth, fifth])

describe("members that refuse each other", () => {
  it.each<[string, number]>([["", 3], ["ab", 2], ["ab ac ad", 2], ["ab cd", 1], ["ab bc ac", 1], ["ab cd ef gh", 0]])(
    "in the pairs '%s' leave %i of 3 failures",
    (pairs, left) => {
      const parsed = (pairs.match(/\w\w/g) ?? []).map(([a = "", b = ""]): Pair => [a, b])
      assert.strictEqual(spareDespite(parsed, 3), left)
    }
  )

  it("lower the number, and are named with the reason, although the leader hears both", () => {
    const cluster = five(up("n4"), refusing("n5", "n4"))
    const text = StatusTable.text(surveyOf(cluster))
    assert.include(text, "5 of 5 voters are up, and 3 must be, so 1 may fail now")
    assert.match(text, /n4 and n5 refuse each other; 1 more may fail.*n5 knows n4 with another disk/)
    assert.strictEqual(mayFail(cluster), 1)
  })

  it("count if only the leader's status tells of them", () => {
    assert.strictEqual(mayFail(five(up("n4"), up("n5"), up("n1", { refusals: [{ id: "n5", peer: "n4" }] }))), 1)
  })

  it("don't count twice if one of them is down", () => {
    const cluster = five(down("n4", 9000), refusing("n5", "n4"))
    assert.strictEqual(mayFail(cluster), 1)
    assert.deepStrictEqual(judge(surveyOf(cluster)).map(({ name }) => name), ["down"])
  })

  it("are no problem if one of them has only just joined, and doesn't know the other yet", () => {
    const reason = "n4 is still joining its cluster, and does not know n5 yet"
    const cluster = five(up("n4", { peers: [peer("n5", { problem: "Unwanted", reason })] }), up("n5"))
    assert.deepStrictEqual([mayFail(cluster), judge(surveyOf(cluster))], [2, []])
  })

  it("are no problem if the diagnosis says that one has only just joined, whatever the words", () => {
    const refused = peer("n5", { problem: "Unwanted", reason: "any wording", diagnosis: "StillJoining" })
    assert.deepStrictEqual(judge(surveyOf(five(up("n4", { peers: [refused] }), up("n5")))), [])
  })

  it("are no problem while one of them is still joining", () => {
    const cluster = five({ ...up("n4"), member: "joining" }, refusing("n5", "n4"))
    assert.deepStrictEqual(judge(surveyOf(cluster)), [])
  })
})

describe("voters that can't reach each other", () => {
  const leader = up("n1", { cuts: [{ id: "n5", peer: "n4" }] })

  it("lower the number, and are named, even if only one direction is cut", () => {
    const cluster = five(up("n4"), up("n5"), leader)
    const text = StatusTable.text(surveyOf(cluster))
    assert.include(text, "5 of 5 voters are up, and 3 must be, so 1 may fail now")
    assert.include(text, "n5 cannot reach n4, although the leader reaches them; 1 more may fail")
    assert.strictEqual(mayFail(cluster), 1)
  })

  it("don't count twice if one of them is down", () => {
    const cluster = five(down("n4", 9000), up("n5"), leader)
    assert.deepStrictEqual([mayFail(cluster), judge(surveyOf(cluster)).map(({ name }) => name)], [1, ["down"]])
  })

  it("count in the preview of a change only if both remain voters", () => {
    const faults = seenBy(surveyOf(five(up("n4"), up("n5"), leader)).leader ?? assert.fail("no leader"))
    const mayFailWith = (...voters: ReadonlyArray<string>) => summarize({ voters, learners: [] }, faults).mayFail
    assert.deepStrictEqual([mayFailWith("n1", "n4", "n5"), mayFailWith("n1", "n2", "n5")], [0, 1])
  })
})

describe("a removed server that has returned", () => {
  const statuses = (...servers: ReadonlyArray<ServerView>): ReadonlyArray<ServerStatus> =>
    view(servers).servers.flatMap(({ status }) => status ?? [])
  const answer = (url: string, status: ServerStatus) => ({ _tag: "Up", url, status }) as const
  const removed = statuses(down("n1", null), down("n2", null), leaderless("n3"))
    .map((status) => answer("http://old", { ...status, removedBy: "n2" }))

  it("gets no advice to recover the cluster, even if no other server answers", () => {
    assert.deepStrictEqual(judge(makeSurvey(removed, true)).map(({ name }) => name), ["removed"])
  })

  it("doesn't answer for the member that has its id now", () => {
    const members = statuses(up("n1"), up("n2"), up("n3")).map((status) => answer(`http://${status.id}`, status))
    const survey = makeSurvey([...removed, ...members], true)
    assert.deepStrictEqual(
      survey.servers.slice(2).map(({ member, url }) => [url, member]),
      [["http://n3", "voter"], ["http://old", undefined]]
    )
    assert.include(StatusTable.text(survey), "3 of 3 voters are up")
  })
})
