/** The rules of versions 1 and 2. They stay unchanged until `titan status` lets them leave. */
import { HashMap, Option, Result, Schema } from "effect"
import { Machine } from "titan-raft"
import { balanceMax, Frozen, Insufficient, NoAccount, OverLimit, WalletV1, WalletV2 } from "./wallet.ts"

const find = <A>(accounts: HashMap.HashMap<string, A>, account: string) =>
  Result.fromOption(HashMap.get(accounts, account), () => new NoAccount({ account }))

const V1 = Machine.fromContract(WalletV1).implement({
  state: Schema.HashMap(Schema.String, Schema.Int),
  initial: HashMap.empty()
})({
  Deposit: (accounts, { account, cents }) => {
    const balance = Option.getOrElse(HashMap.get(accounts, account), () => 0) + cents
    if (balance > balanceMax) return Result.fail(new OverLimit())
    return Result.succeed({ state: HashMap.set(accounts, account, balance), result: balance })
  },
  Withdraw: (accounts, { account, cents }) =>
    Result.gen(function*() {
      const balance = yield* find(accounts, account)
      if (balance < cents) return yield* Result.fail(new Insufficient({ balance }))
      return { state: HashMap.set(accounts, account, balance - cents), result: balance - cents }
    }),
  Balance: (accounts, { account }) => find(accounts, account),
  Count: (accounts) => Result.succeed(HashMap.size(accounts))
})

const V2 = Machine.fromContract(WalletV2).implement({
  state: Schema.HashMap(Schema.String, Schema.Struct({ balance: Schema.Int, isFrozen: Schema.Boolean })),
  initial: HashMap.empty(),
  roles: { Freeze: "admin" },
  shrinks: ["Withdraw", "Freeze"]
})({
  Deposit: (accounts, { account, cents }) => {
    const old = Option.getOrElse(HashMap.get(accounts, account), () => ({ balance: 0, isFrozen: false }))
    const balance = old.balance + cents
    if (balance > balanceMax) return Result.fail(new OverLimit())
    return Result.succeed({ state: HashMap.set(accounts, account, { ...old, balance }), result: balance })
  },
  Withdraw: (accounts, { account, cents }) =>
    Result.gen(function*() {
      const old = yield* find(accounts, account)
      if (old.isFrozen) return yield* Result.fail(new Frozen())
      if (old.balance < cents) return yield* Result.fail(new Insufficient({ balance: old.balance }))
      const balance = old.balance - cents
      return { state: HashMap.set(accounts, account, { ...old, balance }), result: balance }
    }),
  Freeze: (accounts, { account, isFrozen }) =>
    Result.map(find(accounts, account), (old) => ({ state: HashMap.set(accounts, account, { ...old, isFrozen }) })),
  Balance: (accounts, { account }) => Result.map(find(accounts, account), ({ balance }) => balance),
  Count: (accounts) => Result.succeed(HashMap.size(accounts))
})

export const EarlierLive = Machine.upgrade(V1, V2, {
  state: (accounts) => HashMap.map(accounts, (balance) => ({ balance, isFrozen: false }))
})
