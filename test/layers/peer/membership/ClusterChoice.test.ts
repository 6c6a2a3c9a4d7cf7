/** Which cluster a new server chooses, given the answers of the servers on its list. */
import { assert, describe, it } from "@effect/vitest"
import { ofVoters } from "../../../../src/domain/Configuration.ts"
import { ClusterChoice, type Report } from "../../../../src/layers/peer/membership/ClusterChoice.ts"

const newWith = (...voters: ReadonlyArray<string>): Report => ({ standing: "New", isMember: true, voters })
const memberOf = (voters: ReadonlyArray<string>, isMember: boolean): Report => ({
  standing: "Member",
  isMember,
  voters
})
const waiting: Report = { standing: "Waiting" }

/** Returns the verdict of n2 after the others have answered. */
const verdict = (voters: ReadonlyArray<string>, answers: Readonly<Record<string, Report>>): string => {
  const choice = new ClusterChoice("n2", ofVoters(voters))
  for (const [peer, report] of Object.entries(answers)) choice.record(peer, report)
  return choice.verdict
}

const three = ["n1", "n2", "n3"]
const five = ["n1", "n2", "n3", "n4", "n5"]
const agrees = newWith(...three)

describe("a new cluster", () => {
  it("begins once all voters of the list agree, whatever the order of their lists", () => {
    assert.strictEqual(verdict(three, { n1: newWith("n3", "n1", "n2"), n3: agrees }), "Begins")
  })

  it("does not begin while a voter is silent, even if a majority agrees", () => {
    assert.strictEqual(verdict(three, { n3: agrees }), "Asking")
    assert.strictEqual(verdict(three, {}), "Asking")
    assert.strictEqual(verdict(["n1", "n2"], {}), "Asking")
  })

  it("does not begin while a voter has a different list", () => {
    const differs = newWith("n1", "n2")
    assert.strictEqual(verdict(three, { n1: differs, n3: agrees }), "Asking")
    assert.strictEqual(verdict(["n1", "n2"], { n1: agrees }), "Asking")
  })

  it("accepts a late server immediately if exactly the listed voters have begun it", () => {
    assert.strictEqual(verdict(three, { n1: memberOf(three, true) }), "Begins")
  })
})

describe("a server that is not on the list", () => {
  it("can neither begin a cluster nor keep one from beginning", () => {
    assert.strictEqual(verdict(three, { n4: agrees, n5: memberOf(three, true) }), "Asking")
    for (const n4 of [waiting, memberOf(["n4"], false)]) {
      assert.strictEqual(verdict(three, { n4, n1: agrees, n3: agrees }), "Begins")
    }
  })

  it("makes this server join for as long as it counts it as a member", () => {
    const choice = new ClusterChoice("n2", ofVoters(three))
    choice.record("n4", memberOf(["n4"], true))
    assert.strictEqual(choice.verdict, "Joins")
    choice.record("n4", memberOf(["n4"], false))
    choice.record("n3", agrees)
    assert.strictEqual(choice.verdict, "Asking")
    choice.record("n1", agrees)
    assert.strictEqual(choice.verdict, "Begins")
  })
})

describe("an existing cluster", () => {
  const grown = [
    ["from one to three", three, ["n1"]],
    ["from one to two", ["n1", "n2"], ["n1"]],
    ["from three to five", five, ["n1", "n3", "n4"]],
    ["by a renamed server", ["n1", "n2", "n3"], ["n1", "x2", "n3"]]
  ] as const
  for (const [how, list, voters] of grown) {
    it(`makes a new server wait whose list has grown ${how}, whatever other new servers answer`, () => {
      const others = Object.fromEntries(list.map((id) => [id, newWith(...list)]))
      assert.strictEqual(verdict(list, { ...others, n1: memberOf(voters, false) }), "Waits")
    })
  }

  it("lets a server join that it has added; until the configuration is known, only its members are heard", () => {
    const choice = new ClusterChoice("n2", ofVoters(three))
    choice.record("n1", memberOf(["n1"], false))
    assert.deepStrictEqual([choice.verdict, choice.isCountedBy("n1")], ["Waits", false])
    choice.record("n1", memberOf(["n1"], true))
    choice.record("n3", agrees)
    assert.deepStrictEqual(
      [choice.verdict, choice.isCountedBy("n1"), choice.isCountedBy("n3")],
      ["Joins", true, false]
    )
  })

  it("is assumed if another new server waits to be added to one", () => {
    assert.strictEqual(verdict(five, { n1: newWith(...five), n3: newWith(...five), n4: waiting }), "Asking")
  })

  it("with another id makes a new server wait; a new server with another id only does not agree", () => {
    const verdictAfter = (standing: "Member" | "New" | undefined) => {
      const choice = new ClusterChoice("n2", ofVoters(three))
      choice.record("n3", agrees)
      choice.recordOtherCluster("n1", standing === undefined ? {} : { standing })
      return choice.verdict
    }
    assert.deepStrictEqual(
      [verdictAfter("Member"), verdictAfter(undefined), verdictAfter("New")],
      ["Waits", "Waits", "Asking"]
    )
  })
})
