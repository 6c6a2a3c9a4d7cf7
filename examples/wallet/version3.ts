/** The rules of version 3. They stay unchanged until `titan status` lets them leave. */
import { HashMap, Result, Schema } from "effect"
import { Machine } from "titan-raft"
import { EarlierLive } from "./earlier.ts"
import {
  balanceMax,
  Frozen,
  Insufficient,
  NoAccount,
  OverLimit,
  TransferredV3 as Transferred,
  WalletV3
} from "./wallet.ts"

const Account = Schema.Struct({ balance: Schema.Int, isFrozen: Schema.Boolean })
type Account = typeof Account.Type

const State = Schema.Struct({ accounts: Schema.HashMap(Schema.String, Account), transfers: Schema.Int })
type State = typeof State.Type

const find = ({ accounts }: State, account: string) =>
  Result.fromOption(HashMap.get(accounts, account), () => new NoAccount({ account }))

const put = (state: State, name: string, account: Account): State => ({
  ...state,
  accounts: HashMap.set(state.accounts, name, account)
})

const credit = (old: Account, cents: number): Result.Result<Account, OverLimit> =>
  old.balance + cents > balanceMax
    ? Result.fail(new OverLimit())
    : Result.succeed({ ...old, balance: old.balance + cents })

const debit = (old: Account, cents: number): Result.Result<Account, Frozen | Insufficient> => {
  if (old.isFrozen) return Result.fail(new Frozen())
  if (old.balance < cents) return Result.fail(new Insufficient({ balance: old.balance }))
  return Result.succeed({ ...old, balance: old.balance - cents })
}

const V3 = Machine.fromContract(WalletV3).implement({
  state: State,
  initial: { accounts: HashMap.empty(), transfers: 0 },
  roles: { Freeze: "admin" },
  shrinks: ["Withdraw", "Freeze"]
})({
  Deposit: (state, { account, cents }) => {
    const old = Result.getOrElse(find(state, account), () => ({ balance: 0, isFrozen: false }))
    return Result.map(credit(old, cents), (next) => ({ state: put(state, account, next), result: next.balance }))
  },
  Withdraw: (state, { account, cents }) =>
    Result.gen(function*() {
      const next = yield* debit(yield* find(state, account), cents)
      return { state: put(state, account, next), result: next.balance }
    }),
  Transfer: (state, { account, cents, to }) =>
    Result.gen(function*() {
      const debited = put(state, account, yield* debit(yield* find(state, account), cents))
      const credited = put(debited, to, yield* credit(yield* find(debited, to), cents))
      const { balance } = yield* find(credited, account)
      const id = state.transfers + 1
      const events = [Transferred.make({ id, from: account, to, cents })]
      return { state: { ...credited, transfers: id }, result: { id, balance }, events }
    }),
  Freeze: (state, { account, isFrozen }) =>
    Result.map(find(state, account), (old) => ({ state: put(state, account, { ...old, isFrozen }) })),
  Balance: (state, { account }) => Result.map(find(state, account), ({ balance }) => balance),
  Count: ({ accounts }) => Result.succeed(HashMap.size(accounts))
})

export const Version3Live = Machine.upgrade(EarlierLive, V3, { state: (accounts) => ({ accounts, transfers: 0 }) })
