/** Checks which commands a simulation sends to a user's machine, and the path that they take. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Machine from "../../src/services/Machine.ts"
import * as StateMachine from "../../src/services/StateMachine.ts"
import * as Simulation from "../../src/testing/Simulation.ts"

class Refused extends Schema.TaggedError<Refused>()("Refused", {}) {}

const cents = Schema.Int.check(Schema.isGreaterThan(0))

const Ledger = Machine.make("ledger", {
  commands: [
    Rpc.make("Open", { payload: { account: Schema.String, cents }, error: Refused }),
    Rpc.make("Transfer", { payload: { from: Schema.String, to: Schema.String, cents }, error: Refused })
  ],
  queries: [Rpc.make("Count", { success: Schema.Int })]
})

const Accounts = Schema.Record(Schema.String, Schema.Int)

/** The bug: a transfer from an account to itself creates money. */
const LedgerLive = Ledger.implement({ state: Accounts, initial: {} })({
  Open: (all, { account, cents }) =>
    Object.hasOwn(all, account) || !account.startsWith("customer-")
      ? Result.fail(new Refused())
      : Result.succeed({ state: { ...all, [account]: cents } }),
  Transfer: (all, { cents, from, to }) =>
    Object.hasOwn(all, from) && Object.hasOwn(all, to) && (all[from] ?? 0) >= cents
      ? Result.succeed({ state: { ...all, [from]: (all[from] ?? 0) - cents, [to]: (all[to] ?? 0) + cents } })
      : Result.fail(new Refused()),
  Count: (all) => Result.succeed(Object.keys(all).length)
})

const totalOf = (all: typeof Accounts.Type): number => Object.values(all).reduce((a, b) => a + b, 0)

const open = (account: string) => ({ _tag: "Open", account, cents: 1000 } as const)

const calm = { seeds: 1, size: 1, faultyMs: 100, kinds: [], operator: false }

describe("the setup of a simulation", () => {
  it.effect("lets random commands find a bug that needs an open and funded account", () =>
    Effect.gen(function*() {
      const failed = yield* Effect.flip(Simulation.check(LedgerLive, {
        setup: [open("customer-1"), open("customer-2")],
        invariant: {
          "transfers keep the total": (all, { before, command }) =>
            command._tag === "Open" || totalOf(all) === totalOf(before)
        }
      }, calm))
      assert.strictEqual(failed.property, "transfers keep the total")
    }))

  it.effect("fails the check if the machine refuses one of its commands", () =>
    Effect.gen(function*() {
      const setup = [open("customer-1"), open("customer-1")]
      const { message, property } = yield* Effect.flip(Simulation.check(LedgerLive, { setup }, calm))
      assert.strictEqual(property, "every command of setup succeeds")
      assert.match(message, /customer-1.* has failed: .*Refused/)
    }))
})

const summing = (isFullFor: (add: number, total: number) => boolean) =>
  StateMachine.make({
    command: Schema.Int,
    result: Schema.Int,
    query: Schema.Void,
    answer: Schema.Int,
    state: Schema.Int,
    initial: 0,
    isFullFor,
    apply: (total, add) => ({ state: total + add, result: total + add }),
    respond: (total) => total
  })

const query = () => undefined

it.effect("a short run with faults sends its setup first, and then at least 100 commands", () =>
  Effect.gen(function*() {
    const seen = new Set<number>()
    let next = 0
    yield* Simulation.check(
      summing(() => false),
      { setup: [-1, -2], command: () => ++next, query, invariant: (_, { command }) => seen.add(command).size > 0 },
      { seeds: 1, size: 3, faultyMs: 300, operator: false }
    )
    assert.deepStrictEqual([...seen].slice(0, 2), [-1, -2])
    assert.isAbove(seen.size, 100)
  }))

it.effect("the leader of a simulation checks commands, and a machine may stay full", () =>
  Simulation.check(
    summing((_, total) => total > 0),
    { setup: [1], command: () => 1, query, invariant: (total) => total === 1 },
    { ...calm, commands: 5 }
  ))
