/**
 * Tests the checks of membership changes with leaders that are no longer voters.
 */
import { assert, describe, it } from "@effect/vitest"
import { type Configuration, ofVoters } from "../../../src/domain/Configuration.ts"
import { joint } from "../../../src/domain/ConfigurationChanges.ts"
import type { LeaderState } from "../../../src/domain/NodeState.ts"
import type { Transfer } from "../../../src/domain/Role.ts"
import { Figure3 } from "../../../src/testing/rules/Figure3.ts"
import { MembershipRules } from "../../../src/testing/rules/MembershipRules.ts"
import { node } from "../../domain/Given.ts"
import { propertyOf } from "../violations.ts"

const handingOver: Transfer = { to: "n2", requestId: 1, deadlineMs: 300, isSent: false }

/** Returns what is wrong with a leader `n1` that has committed an entry of its term. */
const problemOf = (configuration: Configuration, transfer?: Transfer) => {
  const before = node({ id: "n1", term: 1, terms: [1], configuration })
  const leader: LeaderState = {
    ...before,
    commitIndex: 1,
    role: {
      _tag: "Leader",
      progress: new Map(),
      termStartIndex: 1,
      round: 0,
      pendingReads: [],
      waitingReads: [],
      waitingAsks: [],
      sentRounds: [],
      readLeaseUntilMs: -Infinity,
      uncommittedBytes: 0,
      announceMs: Infinity,
      reconfiguring: [],
      catchUps: new Map(),
      transfer,
      hasHandedOver: false
    }
  }
  const rules = new MembershipRules(new Figure3(() => undefined), () => undefined)
  rules.sawStart(before)
  return propertyOf(() => rules.saw({ before, event: { _tag: "Ticked" }, after: leader, commands: [], nowMs: 0 }))
}

describe("a leader that is not a voter", () => {
  const stepsDown = "a leader that is removed steps down once that is committed (M6)"
  const moving = joint(ofVoters(["n3"]), ofVoters(["n2"]))

  it("steps down once its removal is committed, even if it hands over", () => {
    assert.strictEqual(problemOf(ofVoters(["n2", "n3"])), stepsDown)
    assert.strictEqual(problemOf(ofVoters(["n2", "n3"]), handingOver), stepsDown)
    assert.strictEqual(problemOf(ofVoters(["n1", "n2"])), "nothing")
  })

  it("stays in a joint configuration only while it hands over", () => {
    assert.strictEqual(problemOf(moving), stepsDown)
    assert.strictEqual(problemOf(moving, handingOver), "nothing")
  })
})
