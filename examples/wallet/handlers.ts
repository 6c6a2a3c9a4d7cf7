/** The rules of the newest version. They are pure, and never see a repeated request. */
import { Array as Arr, Iterable, Option, Result, Schema } from "effect"
import { Machine, Table } from "titan-raft"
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

/** `latest` is the id of the account's latest transfer, or 0. */
const Account = Schema.Struct({ balance: Schema.Int, isFrozen: Schema.Boolean, latest: Schema.Int })
type Account = typeof Account.Type

/**
 * A row, with the ids of its sender's and its receiver's previous transfers. These links serve as
 * an index by account, and cost much less than a `SortedMap`.
 */
const Linked = Schema.Struct({ row: Row, previousFrom: Schema.Int, previousTo: Schema.Int })

const State = Schema.Struct({
  accounts: Table.schema(Schema.String, Account),
  transfers: Schema.Int,
  /** The database has all rows up to this id. */
  copied: Schema.Int,
  /** Has the latest rows, without a gap. */
  recent: Table.schema(Schema.Int, Linked)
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

/** Removes up to `limit` of the old rows that the database has. */
const trim = (state: State, limit: number): State => {
  let { recent } = state
  const oldest = state.transfers - Table.size(recent) + 1
  const last = Math.min(state.copied, state.transfers - recentRows, oldest + limit - 1)
  for (let id = oldest; id <= last; id++) recent = Table.remove(recent, id)
  return { ...state, recent }
}

/** Lists the rows of an account that the state still has, newest first. */
const rowsOf = ({ accounts, recent }: State, account: string): Iterable<Row> =>
  Iterable.unfold(
    Option.getOrUndefined(Table.get(accounts, account))?.latest ?? 0,
    (id) =>
      Option.map(
        Table.get(recent, id),
        ({ previousFrom, previousTo, row }) => [row, row.from === account ? previousFrom : previousTo]
      )
  )

export const options = {
  state: State,
  initial: { accounts: Table.empty(), transfers: 0, copied: 0, recent: Table.empty() },
  usesTime: true,
  roles: { Freeze: "admin", Copied: "admin" },
  shrinks: ["Withdraw", "Freeze", "Copied"]
} as const

export const handlers: Machine.Handlers<State, Commands, Queries, typeof Transferred.Type> = {
  Deposit: (state, { account, cents }) => {
    const old = Result.getOrElse(find(state, account), () => ({ balance: 0, isFrozen: false, latest: 0 }))
    return Result.map(credit(old, cents), (next) => ({ state: put(state, account, next), result: next.balance }))
  },
  Withdraw: (state, { account, cents }) =>
    Result.gen(function*() {
      const next = yield* debit(yield* find(state, account), cents)
      return { state: put(state, account, next), result: next.balance }
    }),
  // This is the most frequent command, and `Result.gen` would make its handler much slower.
  Transfer: (state, { account, cents, to }, { timeMs }) =>
    Result.flatMap(Result.flatMap(find(state, account), (old) => debit(old, cents)), (sender) => {
      const row = { id: state.transfers + 1, from: account, to, cents, atMs: timeMs }
      const debited = put(state, account, { ...sender, latest: row.id })
      return Result.map(Result.flatMap(find(debited, to), (old) => credit(old, cents)), (receiver) => {
        const credited = put(debited, to, { ...receiver, latest: row.id })
        const linked = { row, previousFrom: sender.latest, previousTo: receiver.latest }
        return {
          // Each transfer removes more rows than it adds, so the removal keeps up with any load.
          state: trim({ ...credited, transfers: row.id, recent: Table.set(state.recent, row.id, linked) }, 2),
          result: { id: row.id, balance: (to === account ? receiver : sender).balance },
          events: [{ _tag: "Transferred" as const, ...row }]
        }
      })
    }),
  Freeze: (state, { account, isFrozen }) =>
    Result.map(find(state, account), (old) => ({ state: put(state, account, { ...old, isFrozen }) })),
  Copied: (state, { first, last }) => {
    // A gap appears if an operator has dropped the consumer's backlog.
    if (first > state.copied + 1) {
      const ids = Arr.range(state.copied + 1, Math.min(first - 1, state.copied + rowsMax))
      const missing = Arr.getSomes(ids.map((id) => Table.get(state.recent, id)))
      return Result.succeed({ state, result: missing.map(({ row }) => row) })
    }
    const copied = Math.max(state.copied, Math.min(last, state.transfers))
    return Result.succeed({ state: trim({ ...state, copied }, rowsMax), result: [] })
  },
  Balance: (state, { account }) => Result.map(find(state, account), ({ balance }) => balance),
  Count: ({ accounts }) => Result.succeed(Table.size(accounts)),
  Recent: (state, { account, before }) => {
    const earlier = Iterable.filter(rowsOf(state, account), ({ id }) => id < before)
    return Result.succeed([...Iterable.take(earlier, pageSize)])
  }
}

export const WalletLive = Machine.upgrade(Version3Live, Machine.fromContract(Wallet).implement(options)(handlers), {
  // Version 3 kept no rows, so statements begin with the next transfer.
  state: ({ accounts, transfers }) => ({
    ...options.initial,
    accounts: Table.map(Table.fromIterable(accounts), (account) => ({ ...account, latest: 0 })),
    transfers,
    copied: transfers
  })
})
