/**
 * The requests of the clients in a simulated cluster. Mostly they use the key-value store, either
 * single keys or transactions, leases and watches. In some runs they add to a counter instead, or
 * to counters beside the store. Each answer of a counter includes all earlier additions, so that a
 * lost or repeated one shows in every later answer.
 */
import * as Schema from "effect/Schema"
import * as StateMachine from "../../src/services/StateMachine.ts"
import * as KeyValueWorkload from "../../src/testing/simulation/KeyValueWorkload.ts"
import * as MachinesWorkload from "../../src/testing/simulation/MachinesWorkload.ts"
import { workloadOf } from "../../src/testing/simulation/ReducerWorkload.ts"
import type { Workload } from "../../src/testing/simulation/Workload.ts"
import { coordination, type Coverage, noCoverage } from "./coordination.ts"
import { holds } from "./holds.ts"
import { payments } from "./payments.ts"

const Counter = StateMachine.make({
  command: Schema.Struct({ add: Schema.Int }),
  result: Schema.Int,
  query: Schema.Void,
  answer: Schema.Int,
  state: Schema.Int,
  initial: 0,
  apply: (total, { add }) => ({ state: total + add, result: total + add }),
  respond: (total) => total
})

export const counter: Workload = workloadOf(Counter, {
  // Equal commands can stand in for each other, so different ones show a repetition more surely.
  command: (draws) => ({ add: draws.between(1, 100_000) }),
  query: () => undefined
})

/** Two counters beside the store. In most runs, a rolling deployment adds one of them, or both. */
export const machines: Workload = {
  start: (options) => {
    const added = options.draws.pick<ReadonlyArray<string>>([[], ["ledger"], ["orders"], ["ledger", "orders"]])
    return MachinesWorkload.workloadOf({ orders: counter, ledger: counter }, { added }).start(options)
  }
}

/** Adds to `coverage` what the runs with the coordination store contain. */
export const workloadWith = (coverage: Coverage): Workload => ({
  start: (options) => {
    const luck = options.draws.unit()
    if (luck >= 0.9) return holds.start(options)
    if (luck >= 0.8 && luck < 0.88) return payments.start(options)
    const fifths = [counter, coordination(coverage), machines]
    return (fifths[Math.floor(5 * luck)] ?? KeyValueWorkload.workload).start(options)
  }
})

export const workload: Workload = workloadWith(noCoverage())

/** The same runs without packs, the coordination store and the machines beside it. */
export const singleKeys: Workload = {
  start: (options) => ({
    ...(options.draws.happens(0.2) ? counter : KeyValueWorkload.workload).start(options),
    allowsPacks: false
  })
}
