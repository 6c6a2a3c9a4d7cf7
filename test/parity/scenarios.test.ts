/**
 * Runs one list of scenarios against real servers and test clusters.
 *
 * @module-tag slow
 */
import { afterAll, assert, beforeAll, describe, it } from "vitest"
import type { TitanClient } from "../../src/promise.ts"
import { rows, type Tag } from "../../src/services/ErrorTable.ts"
import { coordination } from "./coordination.ts"
import { databases } from "./databases.ts"
import { machines } from "./machines.ts"
import { queues } from "./queues.ts"
import { outcome, type Scenario, setups } from "./scenario.ts"
import { store } from "./store.ts"
import { targets } from "./targets.ts"

const last: Scenario = {
  claim: "a closed client refuses calls",
  run: (titan) => titan.close().then(() => outcome(titan.get("a"))),
  expected: "Closed"
}

const scenarios = [...store, ...coordination, ...queues, ...databases, ...machines, last]

for (const [target, start] of Object.entries(targets)) {
  describe.each(Object.entries(setups))(`${target} with %s`, (name, options) => {
    let titan: TitanClient
    beforeAll(async () => void (titan = await start(options)))
    afterAll(() => titan.close())
    for (
      const { claim, except = {}, expected, run } of scenarios.filter(({ setup = "default limits" }) => setup === name)
    ) {
      it(claim, async () => assert.deepStrictEqual(await run(titan), Reflect.get(except, target) ?? expected))
    }
  })
}

const withoutScenario: Readonly<Record<string, ReadonlyArray<Tag>>> = {
  "test clusters have no HTTP API": [
    "PreconditionFailed",
    "KeyNotFound",
    "BadRequest",
    "LengthRequired",
    "NotFound",
    "TooManyConnections",
    "NotAlive",
    "NotReady"
  ],
  "test clusters have no tokens": ["Unauthenticated", "Forbidden"],
  "a client tries again instead": ["NotLeader", "NoLeader", "ReadUnconfirmed", "Behind", "Stopped"],
  "it needs a fault or a race": ["OutcomeUnknown", "SessionExpired", "Contended", "SnapshotFailed"],
  "options.test.ts compares it, with the client of Effect": ["ChangeRefused", "DeadlineExceeded", "LeaseLost"]
}

it("each error has a scenario, or a reason why it has none", () => {
  const words = new Set(JSON.stringify(scenarios.map(({ expected }) => expected)).match(/\w+/g))
  assert.sameMembers(Object.keys(rows).filter((tag) => !words.has(tag)), Object.values(withoutScenario).flat())
})
