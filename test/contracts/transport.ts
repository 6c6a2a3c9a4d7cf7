/** Runs the published contract on one of Titan's own transports. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { checks, type Harness } from "../../src/testing/contracts/TransportContract.ts"

export { chunk, everyMessage, heartbeat } from "../../src/testing/contracts/Samples.ts"
export {
  type Harness,
  listen,
  roundOf,
  sendUntilReceived,
  takeUntil
} from "../../src/testing/contracts/TransportCalls.ts"

const options = { timeout: "50 seconds" } as const

export const transportContract = (create: Effect.Effect<Harness, never, Scope.Scope>): void => {
  for (const { name, run } of checks(create, options)) it.live(name, () => run)

  it.live("it has the optional members that the contract checks", () =>
    Effect.gen(function*() {
      const { supportedLevels, supportedMachines } = yield* (yield* create).start("n1")
      assert.notInclude([supportedLevels, supportedMachines], undefined)
    }))
}

/** Registers only the checks of configurations. */
export const reconfigureContract = (create: Effect.Effect<Harness, never, Scope.Scope>): void => {
  for (const { group, name, run } of checks(create, options)) {
    if (group === "configurations") it.live(name, () => run)
  }
}
