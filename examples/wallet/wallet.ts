/** The wallet's procedures. Clients import only this file. */
import { Schema } from "effect"
import { Rpc } from "effect/rpc"
import * as Machine from "titan-raft/Machine"

export const balanceMax = 1_000_000_000_000

const account = Schema.String.check(Schema.isMinLength(1), Schema.isMaxLength(64))
const cents = Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: balanceMax }))
const conflict = { httpApiStatus: 409 }

export class NoAccount extends Schema.TaggedError<NoAccount>()("NoAccount", { account }, { httpApiStatus: 404 }) {}
export class Insufficient
  extends Schema.TaggedError<Insufficient>()("Insufficient", { balance: Schema.Int }, conflict)
{}
export class OverLimit extends Schema.TaggedError<OverLimit>()("OverLimit", {}, conflict) {}
export class Frozen extends Schema.TaggedError<Frozen>()("Frozen", {}, conflict) {}

export const Account = Schema.Struct({ account })
export const Payment = Schema.Struct({ account, cents })

const Deposit = Rpc.make("Deposit", { payload: Payment, success: Schema.Int, error: OverLimit })
const Withdraw = Rpc.make("Withdraw", {
  payload: Payment,
  success: Schema.Int,
  error: Schema.Union([NoAccount, Insufficient])
})
const Balance = Rpc.make("Balance", { payload: Account, success: Schema.Int, error: NoAccount })
const Count = Rpc.make("Count", { success: Schema.Int })

export const WalletV1 = Machine.contract("wallet", { commands: [Deposit, Withdraw], queries: [Balance, Count] })

const Freeze = Rpc.make("Freeze", { payload: { account, isFrozen: Schema.Boolean }, error: NoAccount })

export const Wallet = Machine.contract("wallet", {
  version: 2,
  previous: WalletV1,
  commands: [Deposit, Withdraw.setError(Schema.Union([NoAccount, Insufficient, Frozen])), Freeze],
  queries: [Balance, Count]
})
