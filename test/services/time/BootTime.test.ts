import { assert, describe, it } from "@effect/vitest"
import * as os from "node:os"
import { bootTimeMs, make } from "../../../src/services/time/BootTime.ts"

/** A machine that started at 1,000 ms of its wall clock, and whose uptime has steps of `stepMs`. */
const machine = (stepMs = 10) => {
  let monotonicMs = 0
  let suspendedMs = 0
  let wallAheadMs = 1000
  let reads = 0
  return {
    nowMs: make({
      monotonicMs: () => monotonicMs,
      wallMs: () => Math.floor(monotonicMs + suspendedMs + wallAheadMs),
      uptimeMs: () => {
        reads++
        return Math.floor((monotonicMs + suspendedMs) / stepMs) * stepMs
      }
    }),
    run: (ms: number) => void (monotonicMs += ms),
    suspend: (ms: number) => void (suspendedMs += ms),
    setWallClock: (byMs: number) => void (wallAheadMs += byMs),
    reads: () => reads
  }
}

describe("the boot time", () => {
  it("fails each time while the uptime can't be read", () => {
    const nowMs = make({ monotonicMs: () => 0, wallMs: () => 0, uptimeMs: () => assert.fail("denied") })
    assert.throws(nowMs, "denied")
    assert.throws(nowMs, "denied")
  })

  it("ignores changes of the wall clock", () => {
    const { nowMs, run, setWallClock } = machine()
    for (const byMs of [0, 3_600_000, -7_200_000, 40]) {
      const beganMs = nowMs()
      setWallClock(byMs)
      run(100)
      assert.strictEqual(nowMs() - beganMs, 100)
    }
  })

  it("counts the time that the machine was suspended, also while somebody sets the wall clock", () => {
    const { nowMs, run, setWallClock, suspend } = machine()
    const beganMs = nowMs()
    suspend(30_000)
    assert.strictEqual(nowMs() - beganMs, 30_000)
    suspend(10_000)
    setWallClock(-3_600_000)
    run(10)
    assert.strictEqual(nowMs() - beganMs, 40_010)
  })

  it("never goes back, and is wrong by the resolution of the uptime at most", () => {
    for (const stepMs of [10, 1000]) {
      const { nowMs, run, setWallClock } = machine(stepMs)
      run(stepMs * 0.9)
      const beganMs = nowMs()
      let lastMs = beganMs
      for (let ranMs = 0; ranMs < 10 * stepMs;) {
        run(stepMs * 0.3)
        ranMs += stepMs * 0.3
        setWallClock(1000)
        const now = nowMs()
        assert.isAtLeast(now, lastMs)
        assert.isAtMost(now - beganMs - ranMs, stepMs)
        assert.isAtLeast(now - beganMs - ranMs, -1e-6)
        lastMs = now
      }
    }
  })

  it("reads the uptime only after the wall clock has moved", () => {
    const { nowMs, reads, run, setWallClock } = machine()
    for (let i = 0; i < 1000; i++) {
      run(7.3)
      nowMs()
    }
    assert.strictEqual(reads(), 1)
    setWallClock(1000)
    nowMs()
    assert.strictEqual(reads(), 2)
  })

  it("is the monotonic time where that counts suspension", () => {
    const nowMs = make({ monotonicMs: () => 7, wallMs: () => 9, uptimeMs: undefined })
    assert.strictEqual(nowMs(), 7)
  })

  it.runIf(process.platform === "linux")("is the uptime of a Linux machine", () => {
    const beforeMs = os.uptime() * 1000
    const nowMs = bootTimeMs()
    const afterMs = os.uptime() * 1000
    // Both are rounded down, by a second at most.
    assert.isAtLeast(nowMs, beforeMs - 1000)
    assert.isAtMost(nowMs, afterMs + 1000)
  })
})
