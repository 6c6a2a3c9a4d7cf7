import { assert, describe, it } from "@effect/vitest"
import type { Program } from "../../../src/testing/programs/Program.ts"
import type { Stage } from "../../../src/testing/programs/Stage.ts"
import { Troubles } from "../../../src/testing/programs/Troubles.ts"
import { Holdings } from "./Holdings.ts"

/** Programs wait for a lock, a second cluster replaces the first, and then the grants arrive. */
const findingsOf = (afterMs: number, grants: ReadonlyArray<{ cluster: number; token: number }>) => {
  const findings: Array<string> = []
  let nowMs = 0
  const troubles = new Troubles(() => nowMs)
  const stage = {
    get nowMs() {
      return nowMs
    },
    troubles,
    servers: { clusters: 2 },
    simulator: { after: () => {} },
    note: () => {},
    fail: (property: string) => findings.push(property)
  }
  const holdings = new Holdings(stage as unknown as Stage, "the lock", { permits: 1, ttlMs: 3000 })
  const claims = grants.map(({ cluster, token }) => {
    const program = { process: {}, troubles: new Troubles(() => nowMs), link: { latest: { cluster, sentMs: 1000 } } }
    return { token, claim: holdings.claim(program as Program, 1) }
  })
  nowMs = 1000
  troubles.begin("Replaced")()
  nowMs += afterMs
  for (const { claim, token } of claims) holdings.hold(claim, token)
  return findings
}

describe("after a cluster was replaced, the checker of locks", () => {
  const twoHolders = ["never more holders than permits"]

  it("finds two grants of the new cluster at once", () => {
    assert.deepStrictEqual(findingsOf(500, [{ cluster: 2, token: 8 }, { cluster: 2, token: 9 }]), twoHolders)
  })

  it("excuses a late grant of the old cluster, but only for one time to live", () => {
    const grants = [{ cluster: 2, token: 8 }, { cluster: 1, token: 3 }]
    assert.deepStrictEqual(findingsOf(2000, grants), [])
    assert.deepStrictEqual(findingsOf(5000, grants), twoHolders)
  })
})
