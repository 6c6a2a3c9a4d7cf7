import { assert, it } from "@effect/vitest"
import { visibleStatus } from "../../../src/layers/teams/VisibleStatus.ts"
import * as FakeNode from "../fakeNode.ts"

it("a limited token sees the switches of its own machines, but not why they have failed", () => {
  const versions = { running: 1, oldest: 1, newest: 2, needed: 1, waitsFor: [], failure: "no account for ada" }
  const machineVersions = [{ ...versions, machine: "shop" }, { ...versions, machine: "payroll" }]
  const rights = [{ role: "read", kind: "machine", name: "shop", isPrefix: false }] as const
  const shown = visibleStatus({ ...FakeNode.make("n1").status, machineVersions }, { name: "shop", rights })
  assert.deepStrictEqual(shown.machineVersions, [
    { ...versions, machine: "shop", failure: "a limited token can't see the cause" }
  ])
})
