import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Machine from "../../../../src/services/Machine.ts"
import * as Simulation from "../../../../src/testing/Simulation.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { quietly } from "../../../layers/storageDirectory.ts"
import { counting, handlers, type procedures, Till } from "../../procedures/till.ts"

/** `Emit` sets a timer with this command. */
const tillWith = (command: Machine.Request<typeof procedures.commands[number]>) =>
  Till.implement(counting)({
    ...handlers,
    Emit: (state, _, { timeMs }) => Result.succeed({ state, timers: { due: { atMs: timeMs + 60_000, command } } })
  })

const bypassing = tillWith({ _tag: "Pay", order: "a", cents: 1 })
const harmless = tillWith({ _tag: "Emit", events: [] })

describe("a command that sets a timer whose procedure has a key", () => {
  const emitting = (till: typeof harmless) =>
    Effect.flatMap(Till.client, (client) => client.Emit({ events: [] })).pipe(
      Effect.provide(Machine.serve([till], (machines) => TestCluster.layer({ machines, size: 1 }))),
      quietly
    )

  it.effect("fails as not applied, unlike one whose timer has no key", () =>
    Effect.gen(function*() {
      assert.match((yield* Effect.flip(emitting(bypassing))).message, /^not applied.*timer with the command Pay.*key/)
      yield* emitting(harmless)
    }))

  it.effect("fails a simulation", () =>
    Effect.gen(function*() {
      const workload = { command: () => ({ _tag: "Emit", events: [] } as const) }
      const short = { seeds: 1, size: 1, faultyMs: 200, commands: 0, kinds: [], operator: false }
      const { message } = yield* Effect.flip(Simulation.check(bypassing, workload, short))
      assert.match(message, /timer with the command Pay.*idempotency key/)
    }))
})
