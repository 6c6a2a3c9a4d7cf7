/** The texts in this file are those of released servers. Never change them. */
import { assert, describe, it } from "@effect/vitest"
import { databaseReason, phrases as ofDatabases } from "../../../src/features/sql/model/ReleasedTexts.ts"
import { hasDiagnosis, interruptionOf, phrases } from "../../../src/services/errors/ReleasedTexts.ts"

describe("the texts of released servers", () => {
  it("are still sent, because released clients search for them", () => {
    assert.deepStrictEqual(
      { ...phrases, ...ofDatabases },
      {
        levelTooLow: "needs feature level",
        noDatabase: "has no database",
        unusableFile: "this server cannot use its database",
        overLimit: "",
        largeResult: "the result has more than",
        ofConnection: "belongs",
        sameClusterId: ". Two clusters were begun",
        readOnly: "titan-read-only",
        stillJoining: "is still joining its cluster",
        subscribe: "; subscribe "
      }
    )
  })

  it.each([
    ["SubscriptionFailed", "Refused", "this server has no database \"shop\". Check the name", "NoDatabase"],
    ["SubscriptionFailed", "Refused", "this state machine has no subscriptions", undefined],
    ["Failed", "Full", "", "OverLimit"],
    ["Failed", "Full", "database or disk is full", undefined],
    ["Failed", "Constraint", "", undefined],
    ["Failed", "Refused", "last_insert_rowid() or changes() belongs to one connection", "NeedsWriter"],
    ["Failed", "Refused", "total_changes() belongs to one connection", undefined],
    ["Forbidden", "", "the header titan-read-only allows one statement that only reads", "ReadOnly"],
    ["Forbidden", "", "this needs a token with the role write", undefined]
  ])("%s %s %j has the reason %s", (_tag, reason, message, expected) => {
    assert.strictEqual(databaseReason({ _tag, reason, message }), expected)
  })

  it("distinguish a second cluster from a server that was not added", () => {
    const start = "so neither takes anything from the other."
    const reason = `${start} Two clusters were begun. Decide which one to keep`
    assert.isTrue(hasDiagnosis({ reason }, "SameClusterId"))
    assert.isFalse(hasDiagnosis({ reason: `${start} If n4 is new, add it` }, "SameClusterId"))
    assert.isFalse(hasDiagnosis({ reason, diagnosis: "StillJoining" }, "SameClusterId"))
  })

  it("name the problem that has interrupted a subscription", () => {
    const problem = "this server is stopping"
    assert.strictEqual(interruptionOf({ message: `${problem}; subscribe at another server` }), problem)
    assert.strictEqual(interruptionOf({ message: "other words", problem }), problem)
    assert.isUndefined(interruptionOf({ message: "the servers have no subscriptions; upgrade them" }))
  })
})
