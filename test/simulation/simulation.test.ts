/**
 * Runs seeded simulations of the real driver, and tests the simulation itself.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { Counter } from "../../examples/counter.ts"
import * as StateMachine from "../../src/services/StateMachine.ts"
import type { Draws } from "../../src/testing/Draws.ts"
import * as Simulation from "../../src/testing/Simulation.ts"
import * as Run from "../../src/testing/simulation/Run.ts"
import * as Swarm from "../../src/testing/simulation/Swarm.ts"
import { noCoverage } from "./coordination.ts"
import * as JointChanges from "./jointChanges.ts"
import { keptSeeds } from "./keptSeeds.ts"
import * as Maintenance from "./maintenance/plan.ts"
import { payments } from "./payments.ts"
import { workload, workloadWith } from "./workload.ts"

const assertHeld = (hunted: Simulation.Hunted) => {
  const { failure } = hunted
  if (failure === undefined) return
  const replay = `npm run simulate -- --seed ${failure.seed} --keep ${failure.keep.join(",") || "0"}`
  assert.fail(Simulation.format(failure, { replay }))
}

describe("simulated clusters under faults", () => {
  it.for(keptSeeds)("the kept seed $seed breaks no property", { timeout: 120_000 }, ({ seed }) => {
    const hunted = Simulation.hunt(workload, { seeds: [seed], overrides: Maintenance.sometimes() })
    assertHeld(hunted)
    assert.strictEqual(hunted.runs, 1)
  })

  for (const [tags, first, length] of [["slow", 1, 1], ["long/seeds", 2, 8]] as const) {
    it(`repeated idempotency keys break no property: seeds ${first} to ${first + length - 1}`, {
      tags,
      timeout: 120_000
    }, () => {
      assertHeld(Simulation.hunt(payments, { seeds: Array.from({ length }, (_, i) => first + i) }))
    })
  }

  it(
    "the first 50 seeds break no property, and enough happens in them",
    { tags: "long/seeds", timeout: 240_000 },
    () => {
      const coverage = noCoverage()
      const hunted = Simulation.hunt(workloadWith(coverage), {
        seeds: Array.from({ length: 50 }, (_, i) => 1 + i),
        overrides: Maintenance.sometimes()
      })
      assertHeld(hunted)
      const { faults, totals } = hunted
      // Runs in which nothing happens prove nothing.
      assert.isAbove(totals.leaders, 100)
      assert.isAbove(totals.committed, 1600)
      assert.isAbove(totals.done, 1600)
      assert.isAbove(totals.unknown, 30)
      assert.isAbove(totals.packs, 10)
      assert.isAbove(totals.notApplied, 300)
      assert.deepEqual(Swarm.kinds.filter((kind) => faults[kind] === undefined), [])
      assert.isAbove(coverage.transactions, 60)
      assert.isAbove(coverage.renewedLeases, 10)
      assert.isAbove(coverage.expiredLeases, 10)
      assert.isAbove(coverage.resumedWatches, 10)
    }
  )

  it("changes of several voters at once break no property, and many runs have one", { tags: "long/seeds" }, () => {
    const reports = Array.from({ length: 8 }, (_, i) => Run.run(JointChanges.planOf(1 + i), workload, { trace: true }))
    assert.deepEqual(reports.flatMap(({ plan, violation }) => violation ? [{ seed: plan.seed, ...violation }] : []), [])
    assert.isAtLeast(reports.filter(({ trace }) => trace.some((line) => /with n\d.* before/.test(line))).length, 4)
  })
})

describe("a run", () => {
  const traced = (seed: number) => Run.run(Swarm.plan(seed), workload, { trace: true })

  for (const seed of [2, 3, 42]) {
    it(`is exactly the same for the same seed: ${seed}`, { tags: seed === 42 ? "slow" : "long/seeds" }, () => {
      const one = traced(seed)
      const other = traced(seed)
      assert.isAbove(one.trace.length, 500)
      assert.deepEqual(one.trace, other.trace)
      assert.strictEqual(one.history, other.history)
      assert.deepEqual(one.counts, other.counts)
    })
  }

  it("differs for another seed, even with the same plan", () => {
    const plan = Swarm.plan(3)
    const one = Run.run(plan, workload, { trace: true })
    const other = Run.run({ ...plan, seed: 4 }, workload, { trace: true })
    assert.notDeepEqual(one.trace, other.trace)
  })

  it("is the same with and without a trace", () => {
    const plain = Run.run(Swarm.plan(3), workload)
    const other = traced(3)
    assert.deepEqual([plain.counts, plain.history], [other.counts, other.history])
  })
})

/** Returns a machine that appends texts after passing them through `fault`. */
const listMachine = (fault: (text: string) => string) =>
  StateMachine.make({
    command: Schema.String,
    result: Schema.Int,
    query: Schema.Void,
    answer: Schema.Array(Schema.String),
    state: Schema.Array(Schema.String),
    initial: [],
    apply: (all, text) => ({ state: [...all, fault(text)], result: all.length + 1 }),
    respond: (all) => all
  })

const texts: Parameters<
  typeof Simulation.check<ReadonlyArray<string>, string, number, void, ReadonlyArray<string>>
>[1] = {
  command: (draws) => String(draws.below(1000)),
  query: () => undefined
}

describe("Simulation.check", () => {
  it.effect("passes a machine that is a function of its commands", () =>
    Effect.gen(function*() {
      const { runs, totals } = yield* Simulation.check(listMachine((text) => text), texts, { seeds: 2 })
      assert.strictEqual(runs, 2)
      assert.isAbove(totals.committed, 20)
    }), { tags: "long/seeds" })

  it.effect("also checks the reads after the last write", () =>
    Effect.gen(function*() {
      const counter = { command: (draws: Draws) => ({ add: draws.between(1, 9) }), query: () => undefined }
      for (const firstSeed of [239, 320]) yield* Simulation.check(Counter, counter, { firstSeed, seeds: 1 })
    }))

  it.effect(
    "finds a machine that keeps data outside of its state, and says how to replay the run",
    () =>
      Effect.gen(function*() {
        // All nodes that run this machine share the count, so a restarted node continues where the
        // others are.
        let count = 0
        const machine = listMachine((text) => `${text} ${++count}`)
        const failed = yield* Effect.flip(Simulation.check(machine, texts, { seeds: 20, size: 3, faultyMs: 1000 }))
        assert.include(failed.message, "apply has returned different outcomes")
        assert.match(
          failed.message,
          /again: Simulation\.check\(machine, workload, \{"size":3,"faultyMs":1000,"firstSeed":\d+,"seeds":1,"keep":\[/
        )
      }),
    { tags: "slow" }
  )
})
