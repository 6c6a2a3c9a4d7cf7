import { assert, describe, it } from "@effect/vitest"
import * as Configuration from "../../../../src/domain/Configuration.ts"
import { foreignProblem } from "../../../../src/layers/peer/membership/ForeignPeers.ts"

const diskOf = (n: number): string => String(n).repeat(32)

/** Returns the answer of n2, which has met no disk, to n3, which has met n1's disk. */
const problemAmong = (voters: ReadonlyArray<string>) => {
  const known = {
    id: "n2",
    identity: { clusterId: "a", diskId: diskOf(2) },
    addresses: { configuration: Configuration.ofVoters(voters), isMember: (id: string) => voters.includes(id) },
    disks: { known: new Map(), haveMet: () => false }
  }
  const greeting = { standing: "Member", disks: [["n1", diskOf(1)]] }
  return foreignProblem(known as never, "Member", "n3", diskOf(3), greeting as never)
}

describe("a server that shares no disk with its caller", () => {
  it("refuses it without advice to delete data while it is joining itself", () => {
    assert.strictEqual(problemAmong(["n1"])?.diagnosis, "StillJoining")
    assert.match(problemAmong(["n1"])?.message ?? "", /^n2 is still joining its cluster.* passes by itself/)
  })

  it("reports two clusters if it is a voter", () => {
    assert.strictEqual(problemAmong(["n2"])?.diagnosis, "SameClusterId")
    assert.include(problemAmong(["n2"])?.message, "Two clusters were begun")
  })
})
