import { assert, describe, it } from "@effect/vitest"
import type { Member, ServerStatus } from "../../../src/services/status/ServerStatus.ts"
import { progressOf } from "../../../src/ui/dashboard/members/Progress.ts"
import { status } from "../overview/views.ts"

const joining: Member = { id: "n4", url: "http://n4", role: "joining" }

const progress = (matchIndex: number, contactAgeMs: number | null, fields: Partial<ServerStatus> = {}) => {
  const followers = [{ id: "n4", progress: "Replicate", matchIndex, contactAgeMs } as const]
  const leaderStatus = status("n1", { role: "Leader", prevLogIndex: 1000, lastLogIndex: 2000, followers, ...fields })
  return progressOf(joining, { leaderStatus, silent: new Set(contactAgeMs === null ? ["n4"] : []) })
}

describe("Progress", () => {
  it("says how much of the log a new server has", () => {
    assert.deepStrictEqual(progress(0, null), { text: "does not answer", share: undefined, hasAnswered: false })
    assert.deepStrictEqual(progress(1250, 10), { text: "has 25 % of the data", share: 0.25, hasAnswered: true })
    assert.deepStrictEqual(progress(2000, 10), { text: "up to date", share: undefined, hasAnswered: true })
  })

  it("says how much of a snapshot has arrived", () => {
    const sending = [{ to: "n4", index: 1500, offset: 30, sizeBytes: 40 }]
    assert.strictEqual(progress(0, 10, { sending }).text, "has 75 % of the data")
  })

  it("takes a spare under load for up to date, and says when a silent one is removed", () => {
    const keptVoters = { count: 3, replaceAfterMs: 300_000 }
    assert.strictEqual(progress(1990, 10, { keptVoters: { ...keptVoters, ready: ["n4"] } }).text, "up to date")
    assert.strictEqual(
      progress(0, null, { keptVoters: { ...keptVoters, silent: [{ id: "n4", leftMs: 9000 }] } }).text,
      "does not answer; n4 is removed in 9 s, unless it answers the leader"
    )
  })

  it("says why a server can't join", () => {
    const peer = { id: "n4", problem: "Unwanted", reason: "it belongs to another cluster" } as const
    const peers = [{ ...peer, contactAgeMs: null, roundTripMs: null }]
    assert.strictEqual(progress(0, null, { peers }).text, "cannot join: it belongs to another cluster")
  })
})
