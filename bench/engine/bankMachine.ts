/** The accounts of `bank.ts` and `replay.ts`, written as the manual recommends. */
import * as HashMap from "effect/HashMap"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import { Machine } from "titan-raft"

class Insufficient extends Schema.TaggedError<Insufficient>()("Insufficient", { balance: Schema.Int }) {}

const Account = Schema.Struct({ balance: Schema.Int, moves: Schema.Int })
type Account = typeof Account.Type
type Accounts = HashMap.HashMap<string, Account>

const Payment = Schema.Struct({ account: Schema.String, cents: Schema.Int })
type Payment = typeof Payment.Type

const payload = Payment.fields

const procedures = {
  commands: [
    Rpc.make("Deposit", { payload, success: Account }),
    Rpc.make("Withdraw", { payload, success: Account, error: Insufficient })
  ],
  queries: [
    Rpc.make("Balance", { payload: { account: Schema.String }, success: Account }),
    Rpc.make("Total", { success: Schema.Struct({ accounts: Schema.Int, cents: Schema.Int, moves: Schema.Int }) })
  ]
}

export const Bank = Machine.make("bank", procedures)

const find = (all: Accounts, account: string): Account =>
  Option.getOrElse(HashMap.get(all, account), () => ({ balance: 0, moves: 0 }))

const move = (all: Accounts, account: string, { balance, moves }: Account, cents: number) => {
  const result: Account = { balance: balance + cents, moves: moves + 1 }
  return Result.succeed({ state: HashMap.set(all, account, result), result })
}

const sum = (all: Accounts, field: keyof Account): number => HashMap.reduce(all, 0, (total, one) => total + one[field])

const stored = { state: Schema.HashMap(Schema.String, Account), initial: HashMap.empty<string, Account>() }

const handlers = {
  Deposit: (all: Accounts, { account, cents }: Payment) => move(all, account, find(all, account), cents),
  Withdraw: (all: Accounts, { account, cents }: Payment) => {
    const old = find(all, account)
    return old.balance < cents
      ? Result.fail(new Insufficient({ balance: old.balance }))
      : move(all, account, old, -cents)
  },
  Balance: (all: Accounts, { account }: { readonly account: string }) => Result.succeed(find(all, account)),
  Total: (all: Accounts) =>
    Result.succeed({ accounts: HashMap.size(all), cents: sum(all, "balance"), moves: sum(all, "moves") })
}

export const BankLive = Bank.implement(stored)(handlers)

/** The next version has the same rules, so a replay with it must change no result. */
export const nextVersion = () =>
  Machine.upgrade(
    BankLive,
    Machine.make("bank", { ...procedures, version: 2, previous: Bank }).implement(stored)(handlers),
    {}
  )
