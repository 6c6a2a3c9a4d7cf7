/** The accounts of `bank.ts` and `replay.ts`, written as the manual recommends. */
import * as HashMap from "effect/HashMap"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Titan from "titan-raft"

const { Machine } = Titan

export class Insufficient extends Schema.TaggedError<Insufficient>()("Insufficient", { balance: Schema.Int }) {}

export const Account = Schema.Struct({ balance: Schema.Int, moves: Schema.Int })
type Account = typeof Account.Type

/** A `Table` has the functions of a `HashMap`, so one set of handlers serves both. */
const asTable = { ...HashMap, schema: Schema.HashMap } as unknown as typeof Titan.Table

/** The rows are in a `HashMap` if the `Place` says so, or if the release has no `Table`. */
const Rows = process.argv[2]?.includes(`"kind":"map"`) || !("Table" in Titan) ? asTable : Titan.Table

export type Accounts = Titan.Table.Table<string, Account>

const Payment = Schema.Struct({ account: Schema.String, cents: Schema.Int })
type Payment = typeof Payment.Type

export const payload = Payment.fields

export const queries = [
  Rpc.make("Balance", { payload: { account: Schema.String }, success: Account }),
  Rpc.make("Total", { success: Schema.Struct({ accounts: Schema.Int, cents: Schema.Int, moves: Schema.Int }) })
] as const

const procedures = {
  commands: [
    Rpc.make("Deposit", { payload, success: Account }),
    Rpc.make("Withdraw", { payload, success: Account, error: Insufficient })
  ],
  queries
}

export const Bank = Machine.make("bank", procedures)

const find = (all: Accounts, account: string): Account =>
  Option.getOrElse(Rows.get(all, account), () => ({ balance: 0, moves: 0 }))

const move = (all: Accounts, account: string, { balance, moves }: Account, cents: number) => {
  const result: Account = { balance: balance + cents, moves: moves + 1 }
  return Result.succeed({ state: Rows.set(all, account, result), result })
}

const sum = (all: Accounts, field: keyof Account): number => Rows.reduce(all, 0, (total, one) => total + one[field])

export const stored = { state: Rows.schema(Schema.String, Account), initial: Rows.empty<string, Account>() }

export const handlers = {
  Deposit: (all: Accounts, { account, cents }: Payment) => move(all, account, find(all, account), cents),
  Withdraw: (all: Accounts, { account, cents }: Payment) => {
    const old = find(all, account)
    return old.balance < cents
      ? Result.fail(new Insufficient({ balance: old.balance }))
      : move(all, account, old, -cents)
  },
  Balance: (all: Accounts, { account }: { readonly account: string }) => Result.succeed(find(all, account)),
  Total: (all: Accounts) =>
    Result.succeed({ accounts: Rows.size(all), cents: sum(all, "balance"), moves: sum(all, "moves") })
}

export const BankLive = Bank.implement(stored)(handlers)

/** The next version has the same rules, so a replay with it must change no result. */
export const nextVersion = () =>
  Machine.upgrade(
    BankLive,
    Machine.make("bank", { ...procedures, version: 2, previous: Bank }).implement(stored)(handlers),
    {}
  )
