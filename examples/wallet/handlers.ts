/** The rules of the newest version. They are pure, and never see a repeated request. */
import { Result, Schema } from "effect"
import { Machine, SortedMap, Table } from "titan-raft"
import { Version3Live } from "./version3.ts"
import {
  balanceMax,
  Frozen,
  Insufficient,
  NoAccount,
  OverLimit,
  pageSize,
  type procedures,
  Row,
  Transferred,
  Wallet
} from "./wallet.ts"

type Commands = typeof procedures.commands[number]
type Queries = typeof procedures.queries[number]

/** The number of rows that stay in the state, although the database has them too. */
export const recentRows = 1000

/** The most rows that one command removes or returns, so that it stays quick. */
const rowsMax = 1000

const Account = Schema.Struct({ balance: Schema.Int, isFrozen: Schema.Boolean })
type Account = typeof Account.Type

const State = Schema.Struct({
  accounts: Table.schema(Schema.String, Account),
  transfers: Schema.Int,
  /** The database has all rows up to this id. */
  copied: Schema.Int,
  recent: SortedMap.schema(Schema.Int, Row),
  byAccount: SortedMap.schema(Schema.Tuple([Schema.String, Schema.Int]), Row)
})
type State = typeof State.Type

const find = ({ accounts }: State, account: string) =>
  Result.fromOption(Table.get(accounts, account), () => new NoAccount({ account }))

const put = (state: State, name: string, account: Account): State => ({
  ...state,
  accounts: Table.set(state.accounts, name, account)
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

/** Adds a row and its index entries. */
const record = (state: State, row: Row): State => ({
  ...state,
  transfers: row.id,
  recent: SortedMap.set(state.recent, row.id, row),
  byAccount: SortedMap.set(SortedMap.set(state.byAccount, [row.from, row.id], row), [row.to, row.id], row)
})

const forget = (state: State, { from, id, to }: Row): State => ({
  ...state,
  recent: SortedMap.remove(state.recent, id),
  byAccount: SortedMap.remove(SortedMap.remove(state.byAccount, [from, id]), [to, id])
})

const valuesOf = <K, V>(entries: ReadonlyArray<readonly [K, V]>): Array<V> => entries.map(([, value]) => value)

/** Removes up to `limit` of the old rows that the database has. */
const trim = (state: State, limit: number): State => {
  const max = Math.min(state.copied, state.transfers - recentRows)
  return valuesOf(SortedMap.range(state.recent, { max, limit })).reduce(forget, state)
}

export const options = {
  state: State,
  initial: {
    accounts: Table.empty(),
    transfers: 0,
    copied: 0,
    recent: SortedMap.empty(),
    byAccount: SortedMap.empty()
  },
  usesTime: true,
  roles: { Freeze: "admin", Copied: "admin" },
  shrinks: ["Withdraw", "Freeze", "Copied"]
} as const

export const handlers: Machine.Handlers<State, Commands, Queries, typeof Transferred.Type> = {
  Deposit: (state, { account, cents }) => {
    const old = Result.getOrElse(find(state, account), () => ({ balance: 0, isFrozen: false }))
    return Result.map(credit(old, cents), (next) => ({ state: put(state, account, next), result: next.balance }))
  },
  Withdraw: (state, { account, cents }) =>
    Result.gen(function*() {
      const next = yield* debit(yield* find(state, account), cents)
      return { state: put(state, account, next), result: next.balance }
    }),
  Transfer: (state, { account, cents, to }, { timeMs }) =>
    Result.gen(function*() {
      const debited = put(state, account, yield* debit(yield* find(state, account), cents))
      const credited = put(debited, to, yield* credit(yield* find(debited, to), cents))
      const { balance } = yield* find(credited, account)
      const row = { id: state.transfers + 1, from: account, to, cents, atMs: timeMs }
      // Each transfer removes more rows than it adds, so the removal keeps up with any load.
      return { state: trim(record(credited, row), 2), result: { id: row.id, balance }, events: [Transferred.make(row)] }
    }),
  Freeze: (state, { account, isFrozen }) =>
    Result.map(find(state, account), (old) => ({ state: put(state, account, { ...old, isFrozen }) })),
  Copied: (state, { first, last }) => {
    // A gap appears if an operator has dropped the consumer's backlog.
    if (first > state.copied + 1) {
      const missing = SortedMap.range(state.recent, { after: state.copied, max: first - 1, limit: rowsMax })
      return Result.succeed({ state, result: valuesOf(missing) })
    }
    const copied = Math.max(state.copied, Math.min(last, state.transfers))
    return Result.succeed({ state: trim({ ...state, copied }, rowsMax), result: [] })
  },
  Balance: (state, { account }) => Result.map(find(state, account), ({ balance }) => balance),
  Count: ({ accounts }) => Result.succeed(Table.size(accounts)),
  Recent: ({ byAccount }, { account, before }) => {
    const range = { prefix: [account], after: [account, before], reverse: true, limit: pageSize } as const
    return Result.succeed(valuesOf(SortedMap.range(byAccount, range)))
  }
}

export const WalletLive = Machine.upgrade(Version3Live, Machine.fromContract(Wallet).implement(options)(handlers), {
  // Version 3 kept no rows, so statements begin with the next transfer.
  state: ({ accounts, transfers }) => ({
    ...options.initial,
    accounts: Table.fromIterable(accounts),
    transfers,
    copied: transfers
  })
})
