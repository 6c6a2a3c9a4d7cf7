/** The simulations find typical mistakes, and pass their corrected twins. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { SimulationFailed } from "../../src/testing/Simulation.ts"
import * as Machines from "./mistakes/machines.ts"
import * as Services from "./mistakes/services.ts"

interface Seeds {
  readonly firstSeed?: number
  readonly seeds?: number
}

interface Mistake {
  readonly name: string
  /** A seed that finds the mistake. */
  readonly seed: number
  readonly property: RegExp
  readonly check: (isRight: boolean, options: Seeds) => Effect.Effect<unknown, SimulationFailed>
}

const mistakes: ReadonlyArray<Mistake> = [...Machines.mistakes, ...Services.mistakes]

const tellsApart = Effect.fnUntraced(function*({ check, property }: Mistake, options: Seeds) {
  assert.match((yield* Effect.flip(check(false, options))).property, property)
  yield* check(true, options)
})

describe("one seed finds the mistake and passes its twin", { tags: "long/seeds" }, () => {
  for (const one of mistakes) it.effect(one.name, () => tellsApart(one, { firstSeed: one.seed, seeds: 1 }))
})

describe("the default options find the mistake and pass its twin", { tags: "long/seeds" }, () => {
  for (const one of mistakes) it.effect(one.name, () => tellsApart(one, {}), 120_000)
})
