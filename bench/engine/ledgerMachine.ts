/**
 * The accounts of `bankMachine.ts`, with what most real machines have besides: each command has an
 * idempotency key and a default, and each success emits an event for a consumer. Each withdrawal
 * sets a timer, whose procedure needs the role `admin`.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import { Machine } from "titan-raft"
import { Account, handlers, Insufficient, payload, queries, stored } from "./bankMachine.ts"

const currency = Schema.String.pipe(Schema.withConstructorDefault(Effect.succeed("EUR")))
const keyed = { ...payload, id: Schema.String, currency }

export const Ledger = Machine.make("ledger", {
  commands: [
    Rpc.make("Deposit", { payload: keyed, success: Account, primaryKey: ({ id }) => id }),
    Rpc.make("Withdraw", { payload: keyed, success: Account, error: Insufficient, primaryKey: ({ id }) => id }),
    Rpc.make("Review", { payload: { account: Schema.String } })
  ],
  queries,
  event: Schema.TaggedUnion({ Moved: payload, Reviewed: { account: Schema.String } })
})

const reviewAfterMs = 60_000

export const LedgerLive = Ledger.implement({ ...stored, usesTime: true, roles: { Review: "admin" } })({
  ...handlers,
  Deposit: (all, { account, cents }) =>
    Result.map(handlers.Deposit(all, { account, cents }), ({ result, state }) => ({
      state,
      result,
      events: [{ _tag: "Moved", account, cents }] as const
    })),
  Withdraw: (all, { account, cents }, { timeMs }) =>
    Result.map(handlers.Withdraw(all, { account, cents }), ({ result, state }) => ({
      state,
      result,
      events: [{ _tag: "Moved", account, cents: -cents }] as const,
      timers: { [account]: { atMs: timeMs + reviewAfterMs, command: { _tag: "Review", account } as const } }
    })),
  Review: (state, { account }) => Result.succeed({ state, events: [{ _tag: "Reviewed", account }] })
})
