/** Simulates a few runs with a database. `npm run simulate -- --databases` runs more. */
import { assert, describe, it } from "@effect/vitest"
import * as Simulation from "../../src/testing/Simulation.ts"
import * as Run from "../../src/testing/simulation/Run.ts"
import * as Swarm from "../../src/testing/simulation/Swarm.ts"
import { deposing, withDatabases } from "./databases.ts"

/** The first six reach all situations. The others run only if the code has changed that. */
const seeds = [15, 26, 61, 4, 13, ...Array.from({ length: 60 }, (_, i) => 100 + i)]

type Clients = Parameters<Parameters<typeof withDatabases>[0]>[0]

const simulate = (clients: Clients, seed: number): void => {
  const { failure } = Simulation.hunt(clients, { seeds: [seed], overrides: deposing, shrink: false })
  if (failure !== undefined) assert.fail(Simulation.format(failure, { replay: `this test, with the seed ${seed}` }))
}

describe("a simulated cluster with a database", { tags: "slow", timeout: 600_000 }, () => {
  it.for(seeds.slice(0, 2))(
    "agrees with one plain SQLite: seed %i",
    (seed) => withDatabases((clients) => simulate(clients, seed))
  )
})

describe("simulated clusters with a database", { tags: "long/seeds", timeout: 600_000 }, () => {
  it("agree with one plain SQLite, in every situation of their coverage", () =>
    withDatabases((clients, coverage) => {
      const missing = () => Object.entries(coverage).flatMap(([name, count]) => count === 0 ? [name] : [])
      for (const seed of seeds) {
        simulate(clients, seed)
        if (missing().length === 0) return
      }
      assert.deepEqual(missing(), [])
    }))

  it("repeat exactly for the same seed", () => {
    const plan = Swarm.plan(20, deposing)
    const run = () => withDatabases((clients) => Run.run(plan, clients, { trace: true }))
    const one = run()
    const other = run()
    assert.isNotEmpty(one.history)
    assert.deepEqual([one.history, one.trace], [other.history, other.trace])
  })
})
