import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as NamedRequests from "../../../../src/services/machine/encoding/NamedRequests.ts"
import { hostedBy } from "../../../../src/services/machine/interface/HostedMachines.ts"
import type { Service } from "../../../../src/services/machine/interface/MachineService.ts"
import { combine } from "../../../../src/services/named-machines/Combined.ts"

const unused = Effect.die("unused")
const idle: Service = { apply: () => unused, query: () => unused, snapshot: unused, restore: () => unused }
const command = Uint8Array.of(1, 2, 3)

it("a machine that runs alone gets every request unchanged, even one that seems to have a name", () => {
  const { all, find, requestIn } = hostedBy(idle)
  const bytes = NamedRequests.encode("a", command)
  assert.deepStrictEqual([find(bytes)], [...all])
  assert.strictEqual(requestIn(bytes), bytes)
})

it("a request belongs to exactly one of the machines that share a log", () => {
  const { all, find, requestIn } = hostedBy(combine(idle, { ab: idle, a: idle }))
  assert.deepStrictEqual(all.map(({ name }) => name), ["", "a", "ab"])
  for (const one of all) {
    const bytes = one.addressed(command)
    assert.strictEqual(find(bytes), one)
    assert.deepStrictEqual(requestIn(bytes), command)
    assert.deepStrictEqual(all.filter(({ commandIn }) => commandIn(bytes) !== undefined), [one])
  }
})

it("an opening, an unknown name and an empty name belong to no machine", () => {
  const { find } = hostedBy(combine(idle, { a: idle }))
  assert.isUndefined(find(NamedRequests.encodeOpening({ name: "a", level: 0 })))
  for (const name of ["b", ""]) assert.isUndefined(find(NamedRequests.encode(name, command)))
})
