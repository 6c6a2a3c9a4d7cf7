/** A simulated deployment finds typical mistakes, and passes their corrected twins. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { upgrade } from "../../src/promise.ts"
import * as StateMachine from "../../src/services/StateMachine.ts"
import type { Draws } from "../../src/testing/Draws.ts"
import * as Simulation from "../../src/testing/Simulation.ts"
import { workloadOf } from "../../src/testing/simulation/DeploymentWorkload.ts"
import * as Run from "../../src/testing/simulation/Run.ts"
import * as Swarm from "../../src/testing/simulation/Swarm.ts"

type Options = Omit<Simulation.CheckOptions, "previous">

const Book = Schema.TaggedStruct("Book", { amount: Schema.Int })
const schemas = { command: Book, result: Schema.Boolean, query: Schema.Void, answer: Schema.Int }
const withBalance = { ...schemas, state: Schema.Struct({ balance: Schema.Int }), initial: { balance: 0 } }

const ledger = (lowest: number, version = 1) =>
  StateMachine.make({
    version,
    ...withBalance,
    apply: ({ balance }, { amount }) =>
      balance + amount < lowest
        ? { state: { balance }, result: false }
        : { state: { balance: balance + amount }, result: true },
    respond: ({ balance }) => balance
  })

const Ledger = ledger(-Infinity)

const renamed = (version: number) => StateMachine.make({
  version,
  ...schemas,
  state: Schema.Struct({ total: Schema.Int }),
  initial: { total: 0 },
  apply: ({ total }, { amount }) => ({ state: { total: total + amount }, result: true }),
  respond: ({ total }) => total
})

const clients = { command: (draws: Draws) => Book.make({ amount: draws.between(-9, 7) }), query: () => undefined }
const previous = { machine: Ledger, ...clients }

const deploy = <S>(machine: StateMachine.Machine<S, typeof Book.Type, boolean, void, number>, options: Options) =>
  Simulation.check(machine, clients, { ...options, previous })

const renaming = (total: (balance: number) => number) =>
  StateMachine.upgrade(Ledger, renamed(2), { state: ({ balance }) => ({ total: total(balance) }) })

const Close = Schema.TaggedStruct("Close", { days: Schema.Int })
const CloseSoon = Schema.TaggedStruct("Close", { days: Schema.Int.check(Schema.isLessThan(7)) })
const Audit = Schema.TaggedStruct("Audit", {})

const closing = (...more: Array<typeof Close>) =>
  StateMachine.make({
    ...withBalance,
    command: Schema.Union([Book, Audit, ...more]),
    apply: ({ balance }, command) => ({
      state: { balance: command._tag === "Book" ? balance + command.amount : 0 },
      result: true
    }),
    respond: ({ balance }) => balance
  })

/** Sends a reminder each day, once it has had a command. */
const reminding = <C>(command: Schema.Codec<C, unknown>, version = 1) =>
  StateMachine.make({
    version,
    ...schemas,
    command,
    state: Schema.Int,
    initial: 0,
    usesTime: true,
    apply: (sent, given, { timeMs }) => ({
      state: sent + 1,
      result: true,
      timers: { next: { atMs: timeMs + 86_400_000, command: given } }
    }),
    respond: (sent) => sent
  })

const plain = (factor: number) => ({
  initial: { total: 0 },
  apply: (state: { total: number }, { amount }: typeof Book.Type) => state.total += factor * amount,
  query: (state: { total: number }) => state.total
})

interface Mistake {
  readonly message: RegExp
  readonly check: (isRight: boolean, options: Options) => Effect.Effect<unknown, Simulation.SimulationFailed>
}

const mistakes: Record<string, Mistake> = {
  "a changed rule without upgrade": {
    message: /a changed rule is an upgrade\n.*new program: .*false.*deploy upgrade\(.*again: .*\{previous,/s,
    check: (isRight, options) => deploy(isRight ? StateMachine.upgrade(Ledger, ledger(0)) : ledger(0), options)
  },
  "a renamed field": {
    message: /both programs can read what is stored\n.*total.*upgrade/s,
    check: (isRight, options) => deploy(isRight ? renaming((balance) => balance) : renamed(1), options)
  },
  "a wider check, unlike a new command": {
    message: /both programs can read.*another schema: .*Close.*days has isLessThan/s,
    check: (isRight, options) =>
      Simulation.check(
        closing(Close),
        { ...clients, command: (draws) => draws.happens(0.2) ? Close.make({ days: 30 }) : clients.command(draws) },
        { ...options, previous: { ...clients, machine: isRight ? closing() : closing(CloseSoon) } }
      )
  },
  "an impure conversion": {
    message: /a conversion is pure\n.*new Date\(\) at .*SimulationDeployments.*only its argument/s,
    check: (isRight, options) => deploy(renaming(() => isRight ? 2026 : new Date().getFullYear()), options)
  },
  "a conversion that fails for some states": {
    message: /switches to the new version\nthe state .* cannot be converted to version 2/,
    check: (isRight, options) => deploy(renaming((balance) => balance * (isRight ? 2 : 0.5)), options)
  },
  "a conversion that breaks an invariant": {
    message: /breaks: no money appears\n/,
    check: (isRight, options) =>
      Simulation.check(
        renaming((balance) => isRight ? balance : 1e9),
        { ...clients, invariant: { "no money appears": ({ total }) => total < 1e6 } },
        { ...options, previous }
      )
  },
  "timers without a conversion": {
    message: /version 1 still runs: .*timers.*function command/,
    check: (isRight, options) => {
      const machine = reminding(Book)
      const next = StateMachine.upgrade(machine, reminding(Schema.String, 2), isRight ? { command: () => "Ada" } : {})
      return Simulation.check(
        next,
        { ...clients, command: () => "Bob" },
        { ...options, previous: { ...clients, machine } }
      )
    }
  },
  "a TypeError in the conversion of commands": {
    message: /a conversion throws only to refuse a command\n.*version 2 throws TypeError: too old.*isRefusal/s,
    check: (isRight, options) => {
      const command = (): never => {
        throw new TypeError("too old")
      }
      const next = StateMachine.upgrade(Ledger, ledger(0, 2), { command })
      return Simulation.check(next, { ...clients, isRefusal: () => isRight }, { ...options, previous })
    }
  },
  "a new command that counts as known": {
    message: /knows the commands that it gets\nversion 1 ignores/,
    check: (isRight, options) => {
      const from = (lowest: number) => ({
        ...plain(1),
        apply(state: { total: number }, { amount }: typeof Book.Type) {
          if (amount >= lowest) state.total += amount
        }
      })
      const next = upgrade(from(0), from(-9), { isKnown: ({ amount }) => !isRight || amount >= 0 })
      return Simulation.check(next, clients, { ...options, previous: { ...clients, machine: from(0) } })
    }
  },
  "events without a conversion": {
    message: /a switch keeps the events\n/,
    check: (isRight, options) => {
      const emitting = (event: Schema.Codec<unknown, unknown>, one: unknown, version = 1) =>
        StateMachine.make({
          version,
          ...withBalance,
          event,
          apply: (state) => ({ state, result: true, events: [one] }),
          respond: () => 0
        })
      const machine = emitting(Schema.Int, 1)
      const next = StateMachine.upgrade(machine, emitting(Schema.String, "1", 2), isRight ? { event: String } : {})
      return Simulation.check(next, clients, { ...options, previous: { ...clients, machine } })
    }
  },
  "a timer that throws": {
    message: /a timer at entry \d+ throws Error: too much/,
    check: (isRight, options) => {
      const machine = StateMachine.make({
        ...withBalance,
        usesTime: true,
        apply: (state, { amount }, { timeMs }) => {
          if (amount === 100) throw new Error("too much")
          return { state, result: true, timers: { fee: { atMs: timeMs, command: Book.make({ amount: 100 }) } } }
        },
        respond: () => 0
      })
      return Simulation.check(machine, { ...clients, isRefusal: () => isRight }, options)
    }
  },
  "swapped values, unlike reordered fields": {
    message: /a changed rule is an upgrade\n/,
    check: (isRight, options) => {
      const keeping = (seat: object) => ({
        initial: { seat: {} },
        apply: (state: { seat: object }, { amount }: typeof Book.Type) => void (state.seat = { ...seat, amount }),
        query: () => 0
      })
      return Simulation.check(keeping(isRight ? { b: 2, a: 1 } : { b: 1, a: 2 }), clients, {
        ...options,
        previous: { ...clients, machine: keeping({ a: 1, b: 2 }) }
      })
    }
  },
  "a changed rule of a plain object": {
    message: /a changed rule is an upgrade\n/,
    check: (isRight, options) =>
      Simulation.check(isRight ? upgrade(plain(1), plain(2), { isKnown: () => true }) : plain(2), clients, {
        ...options,
        previous: { ...clients, machine: plain(1) }
      })
  }
}

const tellsApart = Effect.fnUntraced(function*({ check, message }: Mistake, options: Options) {
  assert.match((yield* Effect.flip(check(false, options))).message, message)
  yield* check(true, options)
})

const typical = Object.entries(mistakes).slice(0, 4)
const rare = Object.entries(mistakes).slice(4)

const short: Options = { seeds: 1, size: 2, faultyMs: 600, commands: 0, kinds: [], operator: false, sessions: false }

describe("a short run finds the mistake and passes its twin", { tags: "slow" }, () => {
  for (const [name, one] of typical) it.effect(name, () => tellsApart(one, short))
  for (const [name, one] of rare) it.effect(name, () => tellsApart(one, short), { tags: "long/seeds" })
})

describe("the default options find the mistake and pass its twin", { tags: "long/seeds" }, () => {
  for (const [name, one] of typical) it.effect(name, () => tellsApart(one, {}), 120_000)
})

it.effect("a node goes to the new program, back, and forward again, before the last one follows", () =>
  Effect.sync(() => {
    const program = previous as Simulation.Previous
    const { trace, violation } = Run.run(Swarm.plan(1, short), workloadOf(program, program), { trace: true })
    assert.isUndefined(violation)
    assert.deepStrictEqual(trace.flatMap((line) => /gets the (\w+)/.exec(line)?.[1] ?? []), [
      "new",
      "previous",
      "new",
      "new"
    ])
  }))

it.effect("an edited check fails a deployment, even if no command lies between its bounds", () =>
  Effect.gen(function*() {
    const edited = (event: typeof Schema.Int, levels: ReadonlyArray<() => boolean> = []) =>
      StateMachine.make({
        ...withBalance,
        event,
        levels,
        apply: (state) => ({ state, result: true }),
        respond: () => 0
      })
    const limited = Schema.Int.check(Schema.isLessThan(1000))
    const options = { ...short, size: 1, previous: { ...clients, machine: edited(limited) } }
    const { message } = yield* Effect.flip(Simulation.check(edited(Schema.Int), clients, options))
    assert.match(message, /another schema: event has isLessThan.* there, and no check here/)
    yield* Simulation.check(edited(Schema.Int, [() => false]), clients, options)
  }))

it.effect("a machine without its clients is refused, and so is a later version as the previous one", () =>
  Effect.gen(function*() {
    const refusalOf = (given: object) =>
      Effect.map(Effect.exit(Simulation.check(Ledger, clients, { previous: given as typeof previous })), String)
    assert.include(yield* refusalOf(Ledger), "previous must be { machine, command, query }")
    assert.include(yield* refusalOf({ ...clients, machine: renaming(() => 0) }), "version 2, which the new one lacks")
  }))
