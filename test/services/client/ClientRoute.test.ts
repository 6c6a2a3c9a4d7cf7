/** Tests when the client in a server takes a refusal as final. */
import { assert, describe, it } from "@effect/vitest"
import { Unreachable } from "../../../src/services/client/ClientErrors.ts"
import { type Failure, Failures } from "../../../src/services/client/ClientRoute.ts"
import { Forbidden } from "../../../src/services/errors/RaftErrors.ts"

const toLeader = { _tag: "NotLeader", url: "leader" } as unknown as Failure

const after = (ofLeader: Failure, ofOther: Failure, ofOwn = toLeader): Failures => {
  const failures = new Failures({ own: "own" })
  failures.add("own", ofOwn)
  failures.add("leader", ofLeader)
  failures.add("other", ofOther)
  return failures
}

describe.each([
  ["a role", new Forbidden({ needed: "admin" })],
  ["a token", new Unreachable({ reason: "401", isUnauthorized: true })]
])("a refusal of %s", (_, refusal) => {
  it("is final if all other servers refuse, although the own one redirects", () => {
    assert.isTrue(after(refusal, refusal).areUnauthorized)
  })

  it("is repeated until the deadline if another server accepts, because the leader may soon too", () => {
    const failures = after(refusal, toLeader)
    assert.isFalse(failures.areUnauthorized)
    assert.strictEqual(failures.toError(5000, false)._tag, "Unauthorized")
  })

  it("is repeated while the own server knows no leader, because it may win the election", () => {
    assert.isFalse(after(refusal, refusal, { _tag: "NotLeader" } as unknown as Failure).areUnauthorized)
  })
})
