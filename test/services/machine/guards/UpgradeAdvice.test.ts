import { assert, it } from "@effect/vitest"
import * as Arr from "effect/Array"
import * as Schema from "effect/Schema"
import { callFor, conversionFor, optionsFor } from "../../../../src/services/machine/guards/UpgradeAdvice.ts"
import * as Contract from "../../../../src/services/machine/typed/Contract.ts"
import { chainOf } from "../../../../src/services/machine/typed/Definition.ts"
import { reducerOf } from "../../../../src/services/named-machines/PlainMachine.ts"
import { Counter } from "../../named-machines/deployments.ts"
import { TillLive } from "../../procedures/till.ts"

it("each kind of machine is advised the functions that accept it", () => {
  const advice = [TillLive, Counter, reducerOf({ initial: {}, apply: () => 1 })]
    .map((machine) => Arr.lastNonEmpty(chainOf(machine)))
    .map((version) => [callFor(version), optionsFor(version), conversionFor(version, "command")])
  assert.deepStrictEqual(advice, [
    ["Machine.upgrade(previous, next)", "Machine.make", "convert"],
    ["StateMachine.upgrade(previous, next)", "upgrade", "command"],
    ["upgrade(previous, next) of titan-raft/promise", "upgrade", "command"]
  ])
  const { Int } = Schema
  assert.isUndefined(
    callFor(Contract.make<unknown, unknown, unknown, unknown>({ command: Int, result: Int, query: Int, answer: Int }))
  )
})
