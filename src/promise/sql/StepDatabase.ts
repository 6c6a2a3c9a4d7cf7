/** The databases that `job.transaction` takes. This module loads no SQL library, and no Effect. */
import { propertiesOf } from "../../support/Properties.ts"
import type { Database, Transaction } from "./Database.ts"

/** The shape of a `Kysely` whose transactions have the type `T`. */
export interface OfKysely<T> {
  getExecutor(): { readonly adapter: object }
  transaction(): { execute(body: (trx: T) => Promise<never>): Promise<unknown> }
}

/** The shape of a database of Drizzle whose transactions have the type `T`. */
export interface OfDrizzle<T> {
  readonly $client: Database
  transaction(body: (tx: T) => Promise<never>): Promise<unknown>
}

/**
 * A database of Titan, or a database of Kysely or Drizzle with Titan's driver.
 *
 * The callback of `job.transaction` runs again after a conflict or an outage, so it must have no
 * other effects. Its result is stored as JSON. Kysely's results of writes contain a `bigint`, so
 * return rows or nothing. A failed query fails the step with Titan's error, without Drizzle's
 * wrapper. For other drivers, use `job.step`.
 *
 * @category models
 * @since 0.4.0
 */
export type StepDatabase = Database | OfKysely<unknown> | OfDrizzle<unknown>

/**
 * The type of a `StepDatabase`'s transactions.
 *
 * @category models
 * @since 0.4.0
 */
export type TransactionOf<D> = D extends Database ? Transaction
  : D extends OfDrizzle<infer T> ? T
  : D extends OfKysely<infer T> ? T
  : never

/**
 * Works like `Database.transaction`. `body` gets the transaction of the database's own library, and
 * Titan's transaction behind it.
 */
export type Transact<D> = (
  database: D,
  body: (own: TransactionOf<D>, tx: Transaction) => Promise<void>
) => Promise<void>

/**
 * The property under which the drivers for Kysely and Drizzle store their `Transact` function. It
 * uses `Symbol.for`, because a program may load Titan twice.
 */
export const transactKey: unique symbol = Symbol.for("titan-raft/sql/transact")

const ofTitan: Transact<Database> = (database, body) => database.transaction((tx) => body(tx, tx))

/** The members that `transactOf` looks for. A database of Drizzle or Kysely has some of them. */
interface Candidate<D extends StepDatabase> {
  readonly [transactKey]?: Transact<D>
  readonly isTransaction?: boolean
  readonly getExecutor?: () => { readonly adapter?: Candidate<D> } | undefined
}

/**
 * Returns the function that runs a transaction on `database`, or `undefined` if it is not a
 * `StepDatabase`. Having a method `transaction` is not enough, because another library's method may
 * behave differently.
 */
export const transactOf = <D extends StepDatabase>(database: D): Transact<D> | undefined => {
  const given = propertiesOf(database) as Candidate<D>
  const has = (method: string): boolean => typeof propertiesOf(database)[method] === "function"
  // A `Kysely` exposes only its dialect's adapter, so the `Transact` function is stored on the
  // adapter. An open transaction of Kysely has the same adapter, but is no database, so it must be
  // refused.
  if (has("getExecutor")) return given.isTransaction ? undefined : given.getExecutor?.()?.adapter?.[transactKey]
  return given[transactKey] ?? (["transaction", "begin", "migrate"].every(has) ? ofTitan as never : undefined)
}
