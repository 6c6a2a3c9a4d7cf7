import { assert, describe, it } from "@effect/vitest"
import { majority } from "../../../src/domain/Quorum.ts"
import { noFaults } from "../../../src/server/health/Tolerance.ts"
import {
  describeQuorum,
  describeVoters,
  judge,
  notesOn,
  type Situation,
  withFaults
} from "../../../src/ui/dashboard/members/ChangeEffects.ts"
import type { Voters } from "../../../src/ui/dashboard/members/MemberChange.ts"

const voters = (ids: string, learners = ""): Voters => {
  const all = ids.split(" ")
  const quorum = majority(all.length)
  return { voters: all, learners: learners.split(" ").filter((id) => id !== ""), quorum, mayFail: all.length - quorum }
}

const situation = (...silent: ReadonlyArray<string>): Situation => ({
  leader: "n1",
  viewedFrom: "n2",
  notStoring: new Set(),
  silent: new Set(silent),
  faults: { ...noFaults, failed: silent }
})

const describeChange = (before: Voters, after: Voters) => describeVoters({ before, after })

describe("Effects", () => {
  it("says that members can't change without a leader, instead of how many may fail", () => {
    assert.strictEqual(
      describeQuorum(voters("n1 n2 n3"), false, noFaults),
      "No server leads, so members can't be added or removed. 2 of 3 voters must run."
    )
  })

  it.each([
    [{}, "3 of 5 voters must run, so 2 may fail."],
    [{ failed: ["n2"] }, "3 of 5 voters must run and n2 has failed, so 1 may fail."],
    [{ withoutMemory: ["n2"] }, "3 of 5 voters must run and the memory of n2 is full, so 1 may fail."],
    [{ separated: [["n4", "n5"] as const] }, "3 of 5 voters must run and n4 is cut off from n5, so 1 may fail."]
  ])("counts the faults %j when it says how many may fail", (faults, text) => {
    assert.strictEqual(describeQuorum(voters("n1 n2 n3 n4 n5"), true, { ...noFaults, ...faults }), text)
  })

  it("counts a server that has failed since the leader sent its preview", () => {
    const preview = { before: voters("n1 n2 n3"), after: voters("n1 n2 n3", "n4") }
    assert.include(describeVoters(withFaults(preview, { ...noFaults, failed: ["n2"] })), "none may fail")
  })

  it("compares the quorum and the failures before and after", () => {
    const three = voters("n1 n2 n3")
    assert.strictEqual(
      describeChange(three, voters("n1 n2 n3 n4")),
      "3 of 4 servers must then run; still only 1 may fail."
    )
    assert.strictEqual(describeChange(three, voters("n1 n2")), "2 of 2 servers must then run; none may fail any more.")
    assert.strictEqual(
      describeChange(voters("n1 n2 n3 n4", "n5"), voters("n1 n2 n3 n4 n5")),
      "3 of 5 servers must then run; 2 may fail instead of 1."
    )
    assert.strictEqual(
      describeChange(voters("n1 n2 n3 n4 n5"), voters("n1 n2 n3 n4", "n5")),
      "3 of 4 voters must then run; only 1 may fail instead of 2."
    )
    assert.strictEqual(
      describeChange(voters("n1"), voters("n1 n2")),
      "2 of 2 servers must then run; still none may fail."
    )
    assert.strictEqual(describeChange(voters("n1 n2"), voters("n2")), "Only n2 then votes, and it must always run.")
    assert.strictEqual(
      describeChange(three, voters("n1 n2 n3", "n4")),
      "The number of voters stays the same: 2 of 3 must run, 1 may fail."
    )
  })

  it("counts servers that are down when it judges a change", () => {
    const three = voters("n1 n2 n3")
    const four = voters("n1 n2 n3 n4")
    const isSafe = (before: Voters, after: Voters, ...silent: ReadonlyArray<string>) =>
      judge({ before, after }, situation(...silent)).isSafe
    assert.isTrue(isSafe(three, four))
    assert.isFalse(isSafe(three, voters("n1 n2")))
    assert.isFalse(isSafe(voters("n1"), voters("n1 n2")))
    // The new server votes only once it runs.
    assert.isTrue(judge({ before: three, after: four }, { ...situation("n4"), faults: noFaults }).isSafe)
    assert.isTrue(isSafe(four, three, "n4"))
    assert.isFalse(isSafe(voters("n1 n2 n3 n4 n5"), four, "n4"))
    // One more failure would stop writes before the change, too.
    assert.isTrue(isSafe(three, voters("n1 n2"), "n3"))
    assert.include(judge({ before: four, after: three }, situation("n3")).text, "n3 does not answer now.")
    const hung = { ...situation(), notStoring: new Set(["n3"]) }
    assert.include(judge({ before: four, after: three }, hung).text, "n3 does not store entries now.")
  })

  it("warns before the server of this page or the leader is removed", () => {
    const notes = (id: string) => notesOn({ kind: "remove", id }, situation()).join(" ")
    assert.include(notes("n1"), "another server takes over first")
    assert.include(notes("n2"), "This page comes from n2")
    assert.notInclude(notes("n3"), "page")
  })
})
