import { assert, it } from "@effect/vitest"
import { Contention } from "../../../../src/features/sql/client/Contention.ts"

/** Returns how many of `count` transactions take no lock. */
const unlocked = (contention: Contention, count: number, hasConflict: boolean) =>
  Array.from({ length: count }).filter(() => {
    if (contention.needsLock()) return false
    contention.note(hasConflict)
    return true
  }).length

it("few transactions try without the lock while they conflict, and all once that has ended", () => {
  const contention = new Contention()
  assert.strictEqual(unlocked(contention, 7, true), 7)
  assert.strictEqual(unlocked(contention, 320, true), 10)
  assert.strictEqual(unlocked(contention, 96, false), 3)
  assert.strictEqual(unlocked(contention, 10, false), 10)
})

it("no transaction takes the lock once one of its kind has only read", () => {
  const contention = new Contention()
  contention.hasReaders = true
  assert.strictEqual(unlocked(contention, 100, true), 100)
})
