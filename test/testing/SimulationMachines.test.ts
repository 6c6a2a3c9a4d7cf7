import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../src/services/StateMachine.ts"
import * as Simulation from "../../src/testing/Simulation.ts"

const short = { seeds: 1, size: 1, faultyMs: 1000, commands: 0, kinds: [], operator: false }

/** Counts the days since its first command. */
const Days = StateMachine.make({
  command: Schema.Literals(["visit", "midnight"]),
  result: Schema.Void,
  query: Schema.Void,
  answer: Schema.Int,
  state: Schema.Int,
  usesTime: true,
  initial: 0,
  apply: (day, command, { timeMs }) =>
    command === "visit" && day > 0 ? { state: day, result: undefined } : {
      state: day + 1,
      result: undefined,
      timers: { next: { atMs: timeMs + 86_400_000, command: "midnight" as const } }
    },
  respond: (day) => day
})

it.effect("a daily timer fires between commands and after them, and the run still ends", () =>
  Effect.gen(function*() {
    const days = { visit: new Set<number>(), midnight: new Set<number>() }
    yield* Simulation.check(Days, {
      command: () => "visit" as const,
      query: () => undefined,
      invariant: (day, { command }) => days[command].add(day).size > 0
    }, short)
    assert.isAbove(days.visit.size, 2)
    assert.isAbove(days.midnight.size, days.visit.size + 10)
  }))

const checkThrowing = (error: Error, isRefusal?: (error: Error) => boolean) =>
  Simulation.check({
    initial: { total: 0 },
    apply(state, add: number) {
      if (add === 2) throw error
      return state.total += add
    }
  }, {
    command: (draws) => draws.between(1, 3),
    query: () => undefined,
    isRefusal
  }, short)

it.effect("a TypeError in apply is a bug, and a plain Error is a refusal", () =>
  Effect.gen(function*() {
    const { message, property } = yield* Effect.flip(checkThrowing(new TypeError("no such field")))
    assert.strictEqual(property, "apply throws only to refuse a command")
    assert.match(message, /TypeError: no such field\nat .*SimulationMachines.*\ncommand: 2\n/)
    yield* checkThrowing(new Error("sold out"))
  }))

it.effect("isRefusal accepts a TypeError that apply throws on purpose", () =>
  checkThrowing(new TypeError("must be odd"), ({ message }) => message === "must be odd"))
