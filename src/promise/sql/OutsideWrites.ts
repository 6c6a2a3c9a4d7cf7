/**
 * Stops a transaction whose callback writes through the database object instead of through `tx` (an
 * "outside write"). Such a write can make the transaction conflict, so that the callback runs again
 * and repeats the write in every attempt.
 */
import { AsyncLocalStorage } from "node:async_hooks"
import { changesRows } from "../../features/sql/model/SqlText.ts"
import { malformed } from "../../layers/kv/client/StoreAccess.ts"
import { forCaller } from "../Errors.ts"

/** The names of the databases that the callback has written to outside of `tx` in this attempt. */
const written = new AsyncLocalStorage<Set<string>>()

/**
 * The number of attempts in a row with an outside write, after which the transaction is refused. A
 * single attempt is no proof: a shared timer can run unrelated code in the callback's asynchronous
 * context, and that code's writes then look like the callback's.
 */
const repeatsMax = 3

/**
 * Records an outside write, if this call on the database object comes from a callback that `guard`
 * is checking, and `sql` changes rows. A call without `sql`, such as `batch`, counts as a write.
 */
export const note = (database: string, sql?: string): void => {
  const names = written.getStore()
  if (names !== undefined && (typeof sql !== "string" || changesRows(sql))) names.add(database)
}

const refusal = (database: string, attempts: number): unknown =>
  forCaller(malformed(
    `this transaction has met a conflict ${attempts} times, and its function writes to ${database} without tx. `
      + "Those writes are no part of it, and were applied each time. Use only tx in the function"
  ))

/**
 * Wraps a transaction's function to detect its outside writes. For speed, only retries are checked,
 * not the first attempt.
 */
export const guard = <T, A>(database: string, body: (tx: T) => Promise<A> | A): (tx: T) => Promise<A> | A => {
  let attempts = 0
  let repeats = 0
  const again = async (tx: T): Promise<A> => {
    if (repeats >= repeatsMax) throw refusal(database, attempts - 1)
    const names = new Set<string>()
    try {
      return await written.run(names, body, tx)
    } finally {
      repeats = names.has(database) ? repeats + 1 : 0
    }
  }
  return (tx) => attempts++ === 0 ? body(tx) : again(tx)
}
