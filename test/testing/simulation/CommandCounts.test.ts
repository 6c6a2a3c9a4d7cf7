import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { vi } from "vitest"
import * as Simulation from "../../../src/testing/Simulation.ts"
import { Seat, Taken } from "../../services/procedures/seats.ts"

it.effect.each(["ada", "bob"])(
  "a simulation prints how often commands succeeded, and warns only of those that never did: %s",
  (name) =>
    Effect.gen(function*() {
      const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {})
      yield* Effect.addFinalizer(() => Effect.sync(() => warn.mockRestore()))
      const write = vi.spyOn(process.stdout, "write").mockImplementation(() => true)
      yield* Effect.addFinalizer(() => Effect.sync(() => write.mockRestore()))
      const machine = Seat.implement({ state: Schema.String, initial: "ada", usesTime: true })({
        Hold: (state, guest, { timeMs }) =>
          guest.name === state
            ? Result.succeed({ state, result: "held", timers: { end: { atMs: timeMs, command: { _tag: "Release" } } } })
            : Result.fail(new Taken({ by: state })),
        Release: (state) => Result.succeed({ state }),
        Holder: (state) => Result.succeed(state)
      })
      yield* Simulation.check(
        machine,
        { command: () => ({ _tag: "Hold", name }) },
        { seeds: 1, size: 1, faultyMs: 300, commands: 10 }
      )
      const counts = name === "ada" ? /Hold (\d\d+) of \1, Release (\d+) of \2\n/ : /Hold 0 of \d\d+, Release 0 of 0\n/
      assert.match(write.mock.calls.join(), counts)
      const named = warn.mock.calls.map(([text]) => /tested (.*), which never/.exec(String(text))?.[1])
      assert.deepStrictEqual(named, name === "ada" ? [] : ["Hold, Release"])
    })
)
