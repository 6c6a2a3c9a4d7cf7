/**
 * Copies all transfers into a SQL database, so that the machine keeps only the recent ones in
 * memory. `docs/history.md` explains the pattern.
 */
import { Array as Arr, Effect } from "effect"
import { Database, Machine } from "titan-raft"
import { pageSize, type Row, Wallet } from "./wallet.ts"

const createTransfers = `
  create table transfers (
    id integer primary key, sender text not null, receiver text not null, cents integer not null, at_ms integer not null
  ) strict;
  create index transfers_by_sender on transfers (sender, id);
  create index transfers_by_receiver on transfers (receiver, id);`

/** The option of every server. Nothing watches the table, so it needn't record its changes. */
export const databases = { history: { migrations: { "001-transfers": createTransfers }, recordsChanges: false } }

// The transfer's id is a safe key here, because a restore takes the machine and the database back
// to the same moment.
const insert = `
  insert into transfers select value ->> 0, value ->> 1, value ->> 2, value ->> 3, value ->> 4 from json_each(?)
  where true on conflict (id) do nothing`

/** Stores consecutive rows, and only then lets the machine forget them. It is safe to repeat. */
const copy = (rows: ReadonlyArray<Row>): Effect.Effect<void, unknown, Requirements> =>
  Effect.gen(function*() {
    if (!Arr.isReadonlyArrayNonEmpty(rows)) return
    const wallet = yield* Wallet.client
    const history = yield* Database.named("history")
    yield* history.run(insert, [
      JSON.stringify(rows.map(({ atMs, cents, from, id, to }) => [id, from, to, cents, atMs]))
    ])
    const missing = yield* wallet.Copied({ first: rows[0].id, last: Arr.lastNonEmpty(rows).id })
    if (missing.length > 0) yield* Effect.andThen(copy(missing), copy(rows))
  })

type Requirements = typeof Wallet.client.Identifier | Effect.Services<ReturnType<typeof Database.named>>

export const HistoryLive = Machine.fromContract(Wallet).layerBatchConsumer(
  "history",
  // Large batches let the consumer catch up, because their rows share the pages of the indexes.
  { start: "oldest", batchSize: 25_000 },
  // Events from version 3 have no time, and get no row.
  (batch) => copy(batch.flatMap(({ event: { atMs, ...row } }) => atMs === undefined ? [] : [{ ...row, atMs }]))
)

// SQLite merges the two indexes of a union in order, whereas `or` would sort the account's rows.
const columns = `id, sender as "from", receiver as "to", cents, at_ms as atMs`
const selectOlder = `
  select ${columns} from transfers where sender = :account and id < :before
  union select ${columns} from transfers where receiver = :account and id < :before
  order by id desc limit :limit`

/**
 * Returns one page of an account's transfers, newest first. It must read the machine first: a row
 * that has left the machine by then is already in the database.
 */
export const statementOf = Effect.fn("statementOf")(function*(
  wallet: typeof Wallet.client.Service,
  history: Database.Database,
  account: string,
  before: number = Number.MAX_SAFE_INTEGER
) {
  const recent = yield* wallet.Recent({ account, before })
  const limit = pageSize - recent.length
  const older = limit === 0
    ? []
    : yield* history.all<Row>(selectOlder, { account, before: recent.at(-1)?.id ?? before, limit })
  const rows = [...recent, ...older]
  return { rows, next: rows.at(pageSize - 1)?.id ?? null }
})
