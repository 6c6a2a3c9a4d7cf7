/** A module for `--program`. It imports the built package, as a user's module does. */
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import { Machine, Table } from "titan-raft"

// oxlint-disable-next-line no-console
if (process.argv.includes("--program")) console.log("this line must stay out of an export")

export const Ledger = Machine.make("ledger", {
  commands: [Rpc.make("Book", { payload: { account: Schema.String } })],
  queries: [Rpc.make("Size", { success: Schema.Int })]
})

export const LedgerLive = Ledger.implement({
  state: Schema.Struct({ accounts: Table.schema(Schema.String, Schema.BigInt) }),
  initial: { accounts: Table.empty() }
})({
  Book: ({ accounts }, { account }) => Result.succeed({ state: { accounts: Table.set(accounts, account, 5n) } }),
  Size: ({ accounts }) => Result.succeed(Table.size(accounts))
})

export const SafeLive = Machine.make("safe", {
  commands: [Rpc.make("Touch")],
  queries: [Rpc.make("Size", { success: Schema.Int })]
}).implement({ state: Schema.Redacted(Schema.String), initial: Redacted.make("hunter2") })({
  Touch: (state) => Result.succeed({ state }),
  Size: () => Result.succeed(1)
})

export const visits = { initial: { count: 0 }, apply: (state: { count: number }) => ++state.count }
