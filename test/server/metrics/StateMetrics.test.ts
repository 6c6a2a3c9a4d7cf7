import { assert, it } from "@effect/vitest"
import * as StateMetrics from "../../../src/server/metrics/StateMetrics.ts"

it("a metric has the running version of each machine, not its newest one", () => {
  const metric = StateMetrics.all.find(({ name }) => name === "titan_state_machine_version")
  const status = { machineVersions: [{ machine: "till", running: 2, newest: 3 }] }
  assert.deepStrictEqual(metric?.read({ status } as never), [{ labels: { machine: "till" }, value: 2 }])
})
