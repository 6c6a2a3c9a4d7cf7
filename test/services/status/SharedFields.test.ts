import { assert, it } from "@effect/vitest"
import { pickShared } from "../../../src/services/status/SharedFields.ts"

it("a server sends the shared fields that have a value, but no empty list of machines", () => {
  const sent = { titanLevel: 0, withoutMemory: ["n2"], limits: [] }
  const empty = { machines: [], machineVersions: [], ownMachines: [], unfitStates: [] }
  const status = { ...sent, ...empty, timeline: undefined, isStopped: false }
  assert.deepStrictEqual(pickShared(status), sent)
})
