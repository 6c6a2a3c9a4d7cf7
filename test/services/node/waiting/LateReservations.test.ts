import { assert, it } from "@effect/vitest"
import { LateReservations } from "../../../../src/services/node/waiting/LateReservations.ts"

it("releases a command of an earlier term at once, and others when they are applied", () => {
  const late = new LateReservations()
  const released: Array<string> = []
  late.applied({ index: 5, term: 3 })
  late.add({ index: 9, term: 2 }, () => released.push("lost"))
  late.add({ index: 6, term: 3 }, () => released.push("slow"))
  assert.deepStrictEqual(released, ["lost"])
  late.applied({ index: 6, term: 3 })
  assert.deepStrictEqual(released, ["lost", "slow"])
})
