import { assert, describe, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Result from "effect/Result"
import * as Machine from "../../../../src/services/Machine.ts"
import * as Simulation from "../../../../src/testing/Simulation.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { counting, handlers, type procedures, Till } from "../../procedures/till.ts"

/** `Emit` sets a timer with this command. */
const tillWith = (command: Machine.Request<typeof procedures.commands[number]>) =>
  Till.implement({ ...counting, usesTime: true })({
    ...handlers,
    Emit: (state, _, { timeMs }) => Result.succeed({ state, timers: { due: { atMs: timeMs + 60_000, command } } })
  })

const bypassing = tillWith({ _tag: "Pay", order: "a", cents: 1 })
const harmless = tillWith({ _tag: "Emit", events: [] })

describe("a timer whose procedure has a key", () => {
  it.effect.each([[bypassing, 1], [harmless, 0]] as const)("gets one warning when it is set (%#)", ([till, count]) => {
    const lines: Array<string> = []
    return Effect.gen(function*() {
      const client = yield* Till.client
      for (let i = 0; i < 2; i++) yield* client.Emit({ events: [] })
      assert.lengthOf(lines.filter((line) => /timer with the command Pay.*idempotency key/.test(line)), count)
    }).pipe(
      Effect.provide(Machine.serve([till], (machines) => TestCluster.layer({ machines, size: 1 }))),
      Effect.provideService(Logger.CurrentLoggers, new Set([Logger.make(({ message }) => lines.push(String(message)))]))
    )
  })

  it.effect("gets one in a simulation too", () =>
    Effect.gen(function*() {
      const workload = { command: () => ({ _tag: "Emit", events: [] } as const) }
      const short = { seeds: 1, size: 1, faultyMs: 200, commands: 0, kinds: [], operator: false }
      const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {})
      yield* Effect.addFinalizer(() => Effect.sync(() => warn.mockRestore()))
      yield* Simulation.check(bypassing, workload, short)
      assert.match(warn.mock.calls.join(), /timer with the command Pay.*idempotency key/)
    }))
})
