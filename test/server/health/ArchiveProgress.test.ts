/** The archive as operators see it: its lag, its problems, and what a limited token may know. */
import { assert, describe, it } from "@effect/vitest"
import * as StatusTable from "../../../src/cli/cluster/StatusTable.ts"
import { visibleStatus } from "../../../src/layers/teams/VisibleStatus.ts"
import { judge } from "../../../src/server/health/Judge.ts"
import { report, type ServerStatus } from "../../../src/services/status/ServerStatus.ts"
import * as FakeNode from "../../layers/fakeNode.ts"
import { surveyOf, up, view } from "../../ui/overview/views.ts"

type Reports = ReadonlyArray<ServerStatus["archive"]>

const hidden = { lagMs: 0, failures: 0 }
const good = { location: "s3://b/p", ...hidden }

const survey = (reports: Reports) =>
  surveyOf(view(reports.map((archive, i) => up(`n${i + 1}`, archive === undefined ? {} : { archive }))))

const texts = (...reports: Reports): ReadonlyArray<string> => judge(survey(reports)).map(({ text }) => text)

describe("the archive in the status", () => {
  it("has the highest index of all servers, and the lag of those that know it", () => {
    assert.include(
      StatusTable.text(survey([{ ...good, index: 57, lagMs: 400 }, { ...good, index: 30, lagMs: 9000 }, good])).split(
        "\n"
      ),
      "the archive s3://b/p has a lag of 400 ms, and can restore up to revision 57"
    )
    assert.notInclude(StatusTable.text(survey([undefined, undefined, undefined])), "archive")
  })

  it("has no location for a limited token", () => {
    const status = visibleStatus({ ...FakeNode.make("n1").status, archive: good }, { name: "shop", rights: [] })
    assert.deepStrictEqual(report(status, () => undefined).archive, hidden)
  })

  it("has no cause of a failure for a limited token, because causes name paths and hosts", () => {
    const failing = { failures: 1, problem: "could not write s3://b/p/log" }
    const backups = { everyMs: 1, ageMs: 1, ...failing }
    const status = { ...FakeNode.make("n1").status, archive: { ...good, ...failing }, backups }
    const visible = visibleStatus(status, { name: "shop", rights: [] })
    const problem = "a limited token can't see the cause"
    assert.deepStrictEqual([visible.archive?.problem, visible.backups], [problem, { ...backups, problem }])
  })

  it("reports servers that keep the archive for different times", () => {
    const keeping = (days: number) => ({ ...good, keepMs: days * 86_400_000 })
    assert.isEmpty(texts(keeping(30), keeping(30), good))
    assert.deepStrictEqual(texts(keeping(30), keeping(7), keeping(30)), [
      "the archives differ: --archive-keep 30d (n1 and n3), --archive-keep 7d (n2)"
    ])
    assert.deepStrictEqual(texts(keeping(30), { ...good, keepMs: 30 * 86_400_000 + 60_000 }, good), [
      "the archives differ: --archive-keep 30d (n1), --archive-keep 43201min (n2)"
    ])
  })

  it("has one problem for uploads that lag or fail", () => {
    assert.isEmpty(texts({ ...good, lagMs: 60_000 }, good, good))
    assert.deepStrictEqual(texts({ ...good, lagMs: 90_000 }, good, good), [
      "the archive is 90 s behind the log of n1"
    ])
    assert.deepStrictEqual(texts({ ...good, lagMs: 90_000, failures: 3, problem: "no room" }, good, good), [
      "the uploads of n1 to the archive fail, and are 90 s behind (no room)"
    ])
  })

  it("reports servers whose list lacked a snapshot that another server knew before", () => {
    const seeing = (index: number, timeMs: number, listAgeMs = 0) => ({
      ...good,
      index,
      listAgeMs,
      snapshot: { index, timeMs, knownMs: 60_000 }
    })
    const reports = [seeing(9, 2), seeing(5, 3), { ...good, listAgeMs: 0 }]
    assert.deepStrictEqual(texts(...reports), [
      "the archive of n2 lacks a snapshot that another server sees there, and can restore up to revision 5",
      "the archive of n3 lacks a snapshot that another server sees there, and can restore nothing"
    ])
    assert.include(StatusTable.text(survey(reports)), "up to revision 9, but not from every server")
    assert.lengthOf(texts(seeing(9, 2), seeing(9, 2), seeing(9, 1)), 1)
    // One server may have listed before the upload, and one runs an earlier version.
    assert.isEmpty(texts(seeing(9, 2), seeing(5, 1, 55_000), good))
  })

  it("reports a gap once, for a day", () => {
    const gap = (ageMs: number) => ({ ...good, gap: { afterIndex: 7, ageMs } })
    assert.deepStrictEqual(texts(gap(5000), gap(1000), gap(86_400_000)), [
      "the archive has a gap after revision 7, which n1 and n2 found 5 s ago"
    ])
  })

  it("reports servers with another archive or none", () => {
    assert.deepStrictEqual(texts(good, { ...good, location: "/a" }, undefined), [
      "the archives differ: s3://b/p (n1), /a (n2), none (n3)"
    ])
    assert.isEmpty(texts(hidden, good, good))
    assert.deepStrictEqual(texts(hidden, hidden, undefined), ["the archives differ: an archive (n1 and n2), none (n3)"])
  })
})
