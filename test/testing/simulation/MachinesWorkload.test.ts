/** Runs clusters with the store and other state machines under faults. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Machines from "../../../src/services/StateMachine.ts"
import { StateMachine } from "../../../src/services/StateMachine.ts"
import * as Simulation from "../../../src/testing/Simulation.ts"
import * as MachinesWorkload from "../../../src/testing/simulation/MachinesWorkload.ts"
import * as ReducerWorkload from "../../../src/testing/simulation/ReducerWorkload.ts"
import * as Run from "../../../src/testing/simulation/Run.ts"
import * as Swarm from "../../../src/testing/simulation/Swarm.ts"
import type { Workload } from "../../../src/testing/simulation/Workload.ts"

const Total = Machines.reducer({
  command: Schema.Int,
  state: Schema.Int,
  initial: 0,
  apply: (total, add) => total + add
})

const totals = ReducerWorkload.workloadOf(Total, { command: (draws) => draws.between(1, 9), query: () => undefined })

/** A machine that sometimes loses a command after a restart. */
const forgetful: Workload = {
  start: (parts) => {
    const session = totals.start(parts)
    const stateMachine = Layer.effect(
      StateMachine,
      Effect.map(StateMachine, (machine) => StateMachine.of({ ...machine, restore: () => Effect.void }))
    ).pipe(Layer.provide(session.stateMachine))
    return { ...session, stateMachine }
  }
}

describe("simulated clusters with several state machines", () => {
  for (const [tags, seeds] of [["slow", 1], ["long/seeds", 5]] as const) {
    it(`break no property under faults: the seeds up to ${seeds}`, { tags }, () => {
      const workload = MachinesWorkload.workloadOf({ orders: totals, ledger: totals })
      const { failure, totals: counts } = Simulation.hunt(workload, {
        seeds: Array.from({ length: seeds }, (_, i) => i + 1)
      })
      assert.strictEqual(failure === undefined ? "" : Simulation.format(failure, { replay: "" }), "")
      assert.isAbove(counts.done, 20 * seeds)
    })
  }

  it("find a machine that loses its state", () => {
    const workload = MachinesWorkload.workloadOf({ orders: totals, ledger: forgetful })
    const seeds = Array.from({ length: 20 }, (_, i) => i + 1)
    assert.isDefined(Simulation.hunt(workload, { seeds, shrink: false }).failure)
  })
})

describe("a machine that a rolling deployment adds", () => {
  const workload = MachinesWorkload.workloadOf({ ledger: totals }, { added: ["ledger"] })
  const plan = { ...Swarm.plan(1, { size: 3, faultyMs: 3000 }), faults: [], operator: undefined }

  it("takes its first command after the last server has restarted with it", () => {
    const { history, trace, violation } = Run.run(plan, workload, { trace: true })
    assert.isUndefined(violation)
    const upgradesMs = trace.filter((line) => line.endsWith("gets the new program")).map(Number.parseFloat)
    assert.lengthOf(upgradesMs, 3)
    const commands = history.trimEnd().split("\n")
      .map((line) => JSON.parse(line) as { op: string; ok: boolean | null; return: number })
      .filter(({ op }) => op === "propose")
    const early = commands.filter((command) => command.ok !== null && command.return / 1e6 < Math.max(...upgradesMs))
    assert.deepStrictEqual([...new Set(early.map(({ ok }) => ok))], [false])
    assert.isTrue(commands.some(({ ok }) => ok))
  })

  it("must take commands in the end", () => {
    const neverAdded: Workload = {
      start: (parts) => {
        const session = workload.start(parts)
        const stateMachine = session.earlierStateMachine ?? assert.fail("no earlier program")
        return { ...session, stateMachine, contents: () => Effect.succeed("") }
      }
    }
    assert.match(Run.run(plan, neverAdded).violation?.detail ?? "", /no write is answered/)
  })

  it("must be one of the machines", () => {
    const misspelled = () => MachinesWorkload.workloadOf({ ledger: totals }, { added: ["leger"] })
    assert.throws(misspelled, /there is no machine "leger"; use ledger/)
  })
})
