/** The machine's procedures. They trust `account`, so users get those of `protocol.ts` instead. */
import { Schema } from "effect"
import { Rpc } from "effect/rpc"
import * as Machine from "titan-raft/Machine"

export const balanceMax = 1_000_000_000_000

export const account = Schema.String.check(Schema.isMinLength(1), Schema.isMaxLength(64))
export const key = Schema.String.check(Schema.isMinLength(1), Schema.isMaxLength(255))
export const cents = Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: balanceMax }))
const conflict = { httpApiStatus: 409 }

export class NoAccount extends Schema.TaggedError<NoAccount>()("NoAccount", { account }, { httpApiStatus: 404 }) {}
export class Insufficient
  extends Schema.TaggedError<Insufficient>()("Insufficient", { balance: Schema.Int }, conflict)
{}
export class OverLimit extends Schema.TaggedError<OverLimit>()("OverLimit", {}, conflict) {}
export class Frozen extends Schema.TaggedError<Frozen>()("Frozen", {}, conflict) {}

const DepositV1 = Rpc.make("Deposit", { payload: { account, cents }, success: Schema.Int, error: OverLimit })
const WithdrawV1 = Rpc.make("Withdraw", {
  payload: { account, cents },
  success: Schema.Int,
  error: Schema.Union([NoAccount, Insufficient])
})
const Balance = Rpc.make("Balance", { payload: { account }, success: Schema.Int, error: NoAccount })
const Count = Rpc.make("Count", { success: Schema.Int })

export const WalletV1 = Machine.contract("wallet", { commands: [DepositV1, WithdrawV1], queries: [Balance, Count] })

const Freeze = Rpc.make("Freeze", { payload: { account, isFrozen: Schema.Boolean }, error: NoAccount })

export const WalletV2 = Machine.contract("wallet", {
  version: 2,
  previous: WalletV1,
  commands: [DepositV1, WithdrawV1.setError(Schema.Union([NoAccount, Insufficient, Frozen])), Freeze],
  queries: [Balance, Count]
})

/** Each account has its own keys, so that no user gets another's reply. */
const primaryKey = ({ account, key }: { account: string; key: string }) => JSON.stringify([account, key])

const Deposit = Rpc.make("Deposit", {
  payload: { account, key, cents },
  success: Schema.Int,
  error: OverLimit,
  primaryKey
})
const Withdraw = Rpc.make("Withdraw", {
  payload: { account, key, cents },
  success: Schema.Int,
  error: Schema.Union([NoAccount, Insufficient, Frozen]),
  primaryKey
})

/** `id` numbers the transfers from 1. `balance` is the sender's. */
export const Receipt = Schema.Struct({ id: Schema.Int, balance: Schema.Int })

const Transfer = Rpc.make("Transfer", {
  payload: { account, key, to: account, cents },
  success: Receipt,
  error: Schema.Union([NoAccount, Insufficient, Frozen, OverLimit]),
  primaryKey
})

export const TransferredV3 = Schema.TaggedStruct("Transferred", { id: Schema.Int, from: account, to: account, cents })

export const WalletV3 = Machine.contract("wallet", {
  version: 3,
  previous: WalletV2,
  commands: [Deposit, Withdraw, Transfer, Freeze],
  queries: [Balance, Count],
  event: TransferredV3,
  // Titan takes keys only from clients, so this one merely fills the field for older clients.
  convert: (old) => old._tag === "Freeze" ? old : { ...old, key: "none" }
})

/** One row of a statement. `atMs` is the time of the transfer. */
export const Row = Schema.Struct({ id: Schema.Int, from: account, to: account, cents, atMs: Schema.Int })
export type Row = typeof Row.Type

/** Events from version 3 have no time. */
export const Transferred = Schema.TaggedStruct("Transferred", { ...Row.fields, atMs: Schema.optionalKey(Schema.Int) })

export const pageSize = 50

/** Returns up to `pageSize` of the account's rows with an id below `before`, newest first. */
const Recent = Rpc.make("Recent", { payload: { account, before: Schema.Int }, success: Schema.Array(Row) })

/**
 * Reports that the database has the rows from `first` to `last`. If earlier rows are still missing
 * there, it changes nothing, and returns the oldest of them.
 */
const Copied = Rpc.make("Copied", { payload: { first: Schema.Int, last: Schema.Int }, success: Schema.Array(Row) })

export const procedures = {
  commands: [Deposit, Withdraw, Transfer, Freeze, Copied],
  queries: [Balance, Count, Recent],
  event: Transferred
}

export const Wallet = Machine.contract("wallet", { ...procedures, version: 4, previous: WalletV3 })
