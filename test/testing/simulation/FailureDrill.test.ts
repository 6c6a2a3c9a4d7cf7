import { assert, describe, it } from "@effect/vitest"
import { workload } from "../../../src/testing/simulation/KeyValueWorkload.ts"
import * as Run from "../../../src/testing/simulation/Run.ts"
import * as Swarm from "../../../src/testing/simulation/Swarm.ts"

const seed = 22
const overrides: Swarm.Overrides = { size: 5, faultyMs: 100, operator: false }
const plan = Swarm.plan(seed, overrides)

describe("the drill at the end of a run", () => {
  it("crashes one voter of five beside a hung disk, and changes nothing before that", { tags: "slow" }, () => {
    // The drill begins in the instant of the last event.
    const without = Run.run({ ...plan, drill: undefined }, workload, { trace: true }).trace.slice(0, -1)
    const { trace, violation } = Run.run(plan, workload, { trace: true })
    assert.isUndefined(violation)
    assert.deepStrictEqual(trace.slice(0, without.length), without)
    const faults = trace.slice(without.length).flatMap((line) => /(?<=begins: ).*/.exec(line) ?? [])
    assert.deepStrictEqual(faults.map((text) => text.replace(/ n\d/, "")), ["SlowDisk Infinity", "Crash 0"])
  })

  it("is kept or left out by the last number of its run", () => {
    const numbers = Swarm.numbersOf(plan)
    assert.strictEqual(Swarm.keeping(plan, numbers).drill?.number, plan.faults.length + 1)
    assert.isUndefined(Swarm.keeping(plan, numbers.slice(0, -1)).drill)
  })

  it("needs slow disks and crashes among the kinds of faults", () => {
    assert.isDefined(Swarm.plan(seed, { kinds: ["SlowDisk", "Crash"] }).drill)
    assert.isUndefined(Swarm.plan(seed, { kinds: ["SlowDisk"] }).drill)
    assert.isUndefined(Swarm.plan(seed, { kinds: ["Crash"] }).drill)
  })
})
