/** A module for `--program`. It imports the built package, as a user's module does. */
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import { Machine, Table } from "titan-raft"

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

export const visits = { initial: { count: 0 }, apply: (state: { count: number }) => ++state.count }
