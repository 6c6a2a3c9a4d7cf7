import { assert, describe, it } from "@effect/vitest"
import { otherId } from "../../../src/layers/peer/ClusterMismatch.ts"
import * as RestoredId from "../../../src/layers/wire/RestoredId.ts"

describe("the advice for servers of two clusters", () => {
  const timeMs = Date.UTC(2026, 11, 21, 3)
  const hash = "0123456789abcdef"
  const otherHash = "fedcba9876543210"
  const between = (one: string, other: string) => otherId({ id: "n1", clusterId: one }, { id: "n2", clusterId: other })

  it("names what differs if both were restored with a time", () => {
    assert.match(
      between(RestoredId.make(timeMs, hash), RestoredId.make(timeMs + 250, otherHash)),
      /^n1 was restored with --restored-at 2026-12-21T03:00:00Z, and n2 with --restored-at 2026-12-21T03:00:00\.250Z\. /
    )
    assert.match(
      between(RestoredId.make(timeMs, hash), RestoredId.make(timeMs, otherHash)),
      /^Both were restored with --restored-at 2026-12-21T03:00:00Z, but from different files, or with different --peer /
    )
  })

  it("is to restore the server that has missed a restore", () => {
    const restored = RestoredId.make(timeMs, hash)
    const advice = (id: string) =>
      new RegExp(`If ${id} has kept its directory .* --restored-at 2026-12-21T03:00:00Z\\.`)
    assert.match(between(otherHash, restored), advice("n1"))
    assert.match(between(restored, RestoredId.make(timeMs - 1000, otherHash)), advice("n2"))
    assert.notInclude(between(hash, otherHash), "has kept its directory")
  })

  it("is to remove a server before it joins the other cluster", () => {
    assert.match(between(hash, otherHash), /titan member remove ID .* --join URL.* admin token .* TITAN_JOIN/)
  })

  it("names the possible causes otherwise", () => {
    for (const other of [otherHash, RestoredId.make(timeMs, hash)]) {
      assert.match(
        between(hash, other),
        /^Check the addresses.* If both were restored .* --restored-at\. If one .* begun by/
      )
    }
  })
})
