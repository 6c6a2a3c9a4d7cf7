import { assert, describe, it } from "@effect/vitest"
import * as StatusTable from "../../../src/cli/cluster/StatusTable.ts"
import type { Survey } from "../../../src/cli/cluster/Survey.ts"
import { judge } from "../../../src/server/health/Judge.ts"
import type { ServerView } from "../../../src/server/ui/Protocol.ts"
import type { KeptVoters } from "../../../src/services/status/KeptVoters.ts"
import { blocked, down, surveyOf, up, view } from "../../ui/overview/views.ts"

const keptVoters = { count: 3, replaceAfterMs: 300_000 }

const keeping = (id: string): ServerView => up(id, { keptVoters })

/** Returns a cluster in which n1 leads, and n4 has joined beside three voters. */
const withSpare = (third: ServerView, seen: Partial<KeptVoters>, spare = keeping("n4")) => {
  const leader = up("n1", { keptVoters: { ...keptVoters, ready: ["n4"], silent: [], ...seen } })
  const survey = surveyOf(view([leader, keeping("n2"), third, { ...spare, member: "joining" }]))
  const configuration = { voters: ["n1", "n2", "n3"], learners: ["n4"], joining: ["n4"], outgoing: [] }
  return { ...survey, leader: survey.leader && { ...survey.leader, configuration } }
}

const said = (survey: Survey): ReadonlyArray<string> =>
  judge(survey).filter(({ name }) => name !== "down").map(({ advice, text }) => `${text}: ${advice}`)

describe("a cluster that keeps its voters", () => {
  it("has no problem while a spare waits, and shows it as a spare", () => {
    const survey = withSpare(keeping("n3"), {})
    assert.deepStrictEqual(judge(survey), [])
    assert.match(StatusTable.text(survey), /\nn4 +Spare [^]*after 5 min of silence; spares: n4$/)
  })

  it("has no problem if a member was only late once", () => {
    assert.deepStrictEqual(judge(withSpare(keeping("n3"), { silent: [{ id: "n3", leftMs: 299_700 }] })), [])
  })

  it("says when a member goes, and who takes its place", () => {
    const [voter] = said(withSpare(down("n3", 60_000), { silent: [{ id: "n3", leftMs: 240_000, spare: "n4" }] }))
    assert.match(voter ?? "", /^n3 is replaced by n4 in 4 min, unless it answers/)
    const [spare] = said(withSpare(keeping("n3"), { silent: [{ id: "n4", leftMs: 9000 }] }, down("n4", 291_000)))
    assert.match(spare ?? "", /^n4 is removed in 9 s, unless it answers/)
  })

  it("announces the replacement of a voter that answers but stores nothing", () => {
    const survey = withSpare(keeping("n3"), { silent: [{ id: "n3", leftMs: 240_000, spare: "n4" }] })
    const leader = survey.leader && { ...survey.leader, notStoring: [{ id: "n3", ms: 60_000 }] }
    assert.match(said({ ...survey, leader }).join(), /n3 is replaced by n4 in 4 min, unless it stores.*repair its disk/)
  })

  it("advises to start a server only if no spare is catching up", () => {
    const overdue = { id: "n3", leftMs: 0 }
    const [waiting] = said(withSpare(down("n3", 400_000), { ready: [], silent: [overdue] }))
    assert.match(waiting ?? "", /^n3 is due to be replaced now, but no spare is ready: .* wait for n4 to catch up/)
    const silent = [overdue, { id: "n4", leftMs: 9000 }]
    const [missing] = said(withSpare(down("n3", 400_000), { ready: [], silent }, down("n4", 291_000)))
    assert.include(missing, "start a server with a new id")
  })

  it("advises no repair by hand for a server that has forgotten entries, or whose address was taken", () => {
    const followers = [{ id: "n3", progress: "Probe", matchIndex: 0, contactAgeMs: 9000, hasForgotten: true }] as const
    const forgotten = surveyOf(view([up("n1", { keptVoters, followers }), keeping("n2"), down("n3", 9000)]))
    assert.match(said(forgotten).join(), /^n3 has forgotten .*: leave it stopped/)
    assert.include(said(withSpare(blocked("n3", "OtherServer"), {})).join(), "taken over the address of a dead one")
  })

  it("warns of members with other values, but not of a server that is no member", () => {
    const survey = withSpare(up("n3", { keptVoters: { count: 3, replaceAfterMs: 90_000 } }), {}, up("n4"))
    assert.include(
      said(survey).join(),
      "--keep-voters 3 --replace-after 5min (n1 and n2), --keep-voters 3 --replace-after 90s (n3), no --keep-voters (n4)"
    )
    assert.deepStrictEqual(judge(surveyOf(view([keeping("n1"), { ...up("n9"), member: null }]))), [])
  })
})
