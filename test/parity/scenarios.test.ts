/**
 * Runs one list of scenarios against real servers and test clusters.
 *
 * @module-tag long/faults
 */
import { afterAll, assert, beforeAll, describe, it } from "vitest"
import { DatabaseError } from "../../src/features/sql/client/DatabaseError.ts"
import type { TitanClient } from "../../src/promise.ts"
import { rows, type Tag } from "../../src/services/errors/ErrorTable.ts"
import { coordination } from "./coordination.ts"
import { databases } from "./databases.ts"
import { largest } from "./largest.ts"
import { machines } from "./machines.ts"
import { programs, services } from "./programs.ts"
import { queues } from "./queues.ts"
import { outcome, type Scenario, setups } from "./scenario.ts"
import { store } from "./store.ts"
import { served, simulated, targets, tested } from "./targets.ts"

const last: Scenario = {
  claim: "a closed client refuses calls",
  run: (titan) => titan.close().then(() => outcome(titan.get("a"))),
  expected: "Closed"
}

const scenarios = [...store, ...coordination, ...queues, ...databases, ...machines, ...largest, last]

const tagsOf = (isLong = false) => ({ tags: isLong ? ["long/faults"] : [] })

/** CI compares one real target with one simulated target. */
const longTargets = new Set(["serve", "TestCluster.layer"])

for (const [target, start] of Object.entries(targets)) {
  describe.each(Object.entries(setups))(`${target} with %s`, (name, options) => {
    let titan: TitanClient
    beforeAll(async () => void (titan = await start(options)))
    afterAll(() => titan.close())
    for (
      const { claim, except = {}, expected, isLong, run } of scenarios.filter(({ setup = "default limits" }) =>
        setup === name
      )
    ) {
      it(
        claim,
        tagsOf(isLong || longTargets.has(target)),
        async () => assert.deepStrictEqual(await run(titan), Reflect.get(except, target) ?? expected)
      )
    }
  })
}

describe.each([
  ["Server.layer", served, [...programs, ...services]],
  ["TestCluster.layer", tested, [...programs, ...services]],
  ["checkService", simulated, services]
])("a program in %s", (_, start, list) => {
  for (const { claim, expected, isLong, run } of list) {
    it(claim, tagsOf(isLong), async () => assert.deepStrictEqual(await run(start), expected))
  }
})

const results = JSON.stringify([...scenarios, ...programs, ...services].map(({ expected }) => expected))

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
  "it only wraps the others": ["MachineError"],
  "a client tries again instead": ["NotLeader", "NoLeader", "ReadUnconfirmed", "Behind", "Stopped"]
}

it("each error has a scenario, or a reason why it has none", () => {
  const words = new Set(results.match(/\w+/g))
  assert.sameMembers(Object.keys(rows).filter((tag) => !words.has(tag)), Object.values(withoutScenario).flat())
})

it("each reason of a DatabaseError has a scenario", () => {
  for (const reason of DatabaseError.fields.reason.literals) assert.include(results, `"DatabaseError ${reason}"`)
})
