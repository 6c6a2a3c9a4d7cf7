import { assert, describe, it } from "@effect/vitest"
import type { Contender } from "../../../src/features/coordination/Contender.ts"
import type { Lock } from "../../../src/ui/dashboard/locks/LockIndex.ts"
import {
  effectOn,
  heldSince,
  holdersText,
  labelsByLease,
  queueText,
  search
} from "../../../src/ui/dashboard/locks/Words.ts"
import { setServerTime } from "../../../src/ui/dashboard/state/ServerClock.ts"

const program = (token: number, label = `web-${token}`): Contender => ({
  token,
  label,
  key: `_titan/locks/report/write/${token}-mxybjj7z-1`,
  lease: token,
  kind: "write"
})

const lock = (holders: ReadonlyArray<Contender>, waiters: ReadonlyArray<Contender>): Lock => ({
  kind: "lock",
  name: "report",
  prefix: "_titan/locks/report/",
  size: undefined,
  holders,
  waiters,
  heldSinceMs: new Map(),
  taken: 0
})

describe("Words", () => {
  it("names the holders and the queue", () => {
    assert.strictEqual(holdersText(lock([program(1)], [])), "web-1")
    assert.strictEqual(holdersText(lock([program(1, "")], [])), "unnamed program (lease 1)")
    assert.strictEqual(holdersText(lock([program(1), program(2)], [])), "web-1 and 1 other")
    assert.strictEqual(
      holdersText({ ...lock([program(1)], []), kind: "semaphore", size: 5, taken: 2 }),
      "web-1 (2 of 5 permits)"
    )
    assert.strictEqual(
      holdersText({ ...lock([], [program(1)]), kind: "barrier", size: 3 }),
      "1 of 3 programs have arrived"
    )
    assert.strictEqual(queueText([program(1), program(2), program(3)]), "web-1, then web-2, then web-3")
    assert.strictEqual(queueText([1, 2, 3, 4].map((one) => program(one))), "web-1, then web-2, then 2 more")
  })

  it("lists each label of a lease once", () => {
    const locks = [lock([program(1)], [program(2, "")]), lock([program(1)], [program(1, "mail")])]
    assert.deepStrictEqual(labelsByLease(locks), new Map([["1", new Set(["web-1", "mail"])]]))
  })

  it("leaves out the date on the day that the servers have, whatever the browser's clock says", () => {
    const sinceMs = new Date(2031, 4, 6, 12, 30).getTime()
    const held = { ...lock([program(1)], []), heldSinceMs: new Map([[1, sinceMs]]) }
    assert.include(heldSince(held, program(1)), "2031")
    setServerTime(sinceMs)
    assert.notInclude(heldSince(held, program(1)), "2031")
  })

  it("says what the end of a lease does", () => {
    const report = lock([program(1)], [program(2), program(3)])
    assert.strictEqual(effectOn(report, "1"), "lock “report”: web-1 loses it, and web-2 gets it")
    assert.strictEqual(effectOn(report, "3"), "lock “report”: web-3 no longer waits")
    assert.strictEqual(effectOn(lock([program(1), program(2)], [program(3)]), "1"), "lock “report”: web-1 loses it")
  })

  it("finds locks by name, program and lease", () => {
    const all = [lock([program(1)], [program(2, "Mail")])]
    for (const text of ["", "REP", " mail ", "1", "web"]) assert.deepStrictEqual(search(all, text), all, text)
    for (const text of ["other", "3"]) assert.deepStrictEqual(search(all, text), [], text)
  })
})
