/** The death of a leader on busy machines, in simulated time and with the full grace. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { type Conditions, failover } from "./failovers.ts"

const seeds = Array.from({ length: 12 }, (_, i) => i + 1)

/** Each run has a fiber of its own, so that its faults end with it. */
const failovers = (conditions: Conditions) =>
  Effect.forEach(seeds, (seed) => Effect.flatMap(Effect.forkChild(failover(seed, conditions)), Fiber.join))

describe("a killed leader is replaced in one election", () => {
  const cases: ReadonlyArray<readonly [string, Conditions, number]> = [
    ["of three servers whose messages take 110 ms", { size: 3, delayMs: 110, pauseMsMax: 0 }, 800],
    ["of five servers whose messages take 110 ms", { size: 5, delayMs: 110, pauseMsMax: 0 }, 800],
    ["of three servers with pauses and slow disks", { size: 3, delayMs: 30, pauseMsMax: 300, syncMs: 100 }, 1500]
  ]
  for (const [name, conditions, simulatedMsMax] of cases) {
    it.effect(name, () =>
      Effect.gen(function*() {
        const found = yield* failovers(conditions)
        assert.deepStrictEqual(found.filter(({ elections, ms }) => elections > 1 || ms > simulatedMsMax), [])
      }))
  }
})
