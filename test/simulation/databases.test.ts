/** Runs a few seeds of `npm run simulate -- --databases`. */
import { assert, describe, it } from "@effect/vitest"
import * as Simulation from "../../src/testing/Simulation.ts"
import * as Run from "../../src/testing/simulation/Run.ts"
import * as Swarm from "../../src/testing/simulation/Swarm.ts"
import { overrides, withDatabases } from "./databases.ts"

describe("simulated clusters with a database", { tags: "slow", timeout: 600_000 }, () => {
  it("agree with one plain SQLite", () => {
    const seeds = [1, 21, 22]
    const { failure, totals } = withDatabases((clients) =>
      Simulation.hunt(clients, { seeds, overrides, shrink: false })
    )
    if (failure !== undefined) {
      assert.fail(Simulation.format(failure, { replay: `npm run simulate -- --databases --seed ${failure.seed}` }))
    }
    assert.isAbove(totals.done, 100)
  })

  it("repeat exactly for the same seed", () => {
    const plan = Swarm.plan(17, overrides)
    const run = () => withDatabases((clients) => Run.run(plan, clients, { trace: true }))
    const [one, other] = [run(), run()]
    assert.isNotEmpty(one.history)
    assert.deepEqual([one.history, one.trace], [other.history, other.trace])
  })
})
