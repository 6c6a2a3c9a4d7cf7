import { assert, it } from "@effect/vitest"
import { versionLines } from "../../../src/cli/cluster/VersionLines.ts"

const server = (id: string, needed: number) => ({
  id,
  machineVersions: [{ machine: "ledger", running: 2, oldest: 1, newest: 2, needed, waitsFor: [] }]
})

it("lets a version leave only when every server has said that it needs it no more", () => {
  assert.deepStrictEqual(versionLines([server("n1", 2), server("n2", 1), { id: "n3", machineVersions: [] }]), [
    "ledger runs version 2; keep version 1 until there is a newer snapshot on n2 n3"
  ])
  assert.deepStrictEqual(versionLines([server("n1", 2), server("n2", 2)]), [
    "ledger runs version 2; version 1 can leave the program"
  ])
})

it("keeps the versions that have given the replies to stored keys", () => {
  const lineWith = (running: number, neededByKeys: number) =>
    versionLines([{
      id: "n1",
      machineVersions: [{ running, oldest: 1, newest: running, needed: running, neededByKeys, waitsFor: [] }]
    }]).join()
  assert.match(lineWith(2, 1), /runs version 2; keep version 1 until the idempotency keys/)
  assert.match(lineWith(3, 2), /version 1 can leave the program; keep version 2 until the idempotency keys/)
})

it("says that a switch is pending, whom it waits for, or that it was called off", () => {
  const old = { running: 1, oldest: 1, newest: 2, needed: 1, waitsFor: [] }
  const lineWith = (fields: object, upgradesHeldBy: Array<string> = []) =>
    versionLines([
      { id: "n1", machineVersions: [{ ...old, ...fields }], upgradesHeldBy },
      { id: "n2", machineVersions: [old] }
    ], "n1").join()
  assert.strictEqual(lineWith({}), "the state machine runs version 1; the switch to version 2 is pending")
  assert.match(lineWith({ waitsFor: ["n3"] }), /is pending, and waits for n3$/)
  assert.match(
    lineWith({}, ["n2"]),
    /is pending, and waits for n2 \(upgrades are held, so restart n2 without --hold-upgrades/
  )
  assert.match(lineWith({ failure: "it throws" }), /version 2 was called off$/)
  assert.notInclude(lineWith({ running: 2 }), "switch")
})
