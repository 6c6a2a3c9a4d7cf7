import { assert, describe, it } from "@effect/vitest"
import * as RestoredId from "../../../src/layers/wire/RestoredId.ts"

const timeMs = Date.UTC(2026, 11, 21, 3)

describe("the id of a cluster", () => {
  it("tells when a restore or a recovery has made the cluster", () => {
    const ids = [RestoredId.make(timeMs, "b2b724baf0598940"), RestoredId.ofRecovery("00007c1e09aa", timeMs, "5d20f6c3")]
    assert.deepStrictEqual(ids, [
      "restored-2026-12-21T03:00:00Z-b2b724baf0598940-2",
      "7c1e09aa-recovered-2026-12-21T03:00:00Z-5d20f6c3"
    ])
    assert.deepStrictEqual(ids.map(RestoredId.beganMs), [timeMs, timeMs])
    assert.isTrue(ids.every(RestoredId.hasPresentFormat))
  })

  it("reveals a restore or a recovery by Titan 0.7.0, whose counters must not jump at an upgrade", () => {
    const ids = ["restored-2026-12-21T03:00:00Z-b2b724baf0598940", "7c1e09aa5d20f6c3"]
    assert.deepStrictEqual(ids.map(RestoredId.beganMs), [timeMs, undefined])
    assert.isFalse(ids.some(RestoredId.hasPresentFormat))
  })
})
