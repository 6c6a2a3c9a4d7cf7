/**
 * Private additions to the options and the result of `Database.begin`. They serve Titan's drivers
 * for Kysely and Drizzle, which don't load Effect. The keys use `Symbol.for`, because a program may
 * load two copies of Titan.
 */
import type { Mode } from "../../features/sql/client/Transactions.ts"

export const modeKey: unique symbol = Symbol.for("titan-raft/sql/mode")

export const encloseKey: unique symbol = Symbol.for("titan-raft/sql/enclose")

export const enterKey: unique symbol = Symbol.for("titan-raft/sql/enter")

export interface BeginOptions {
  /**
   * For drivers that can't pass the transaction's callback to Titan. The rest of the async function
   * that calls `begin` then counts as that callback, so that a nested transaction begins without
   * the lock (`NestedCalls.ts`).
   */
  readonly [enterKey]?: boolean
  readonly deferred?: boolean | undefined
  /** Overrides `deferred`. */
  readonly [modeKey]?: Mode
}

export interface Encloser {
  /**
   * Runs the transaction's callback, and marks it as inside the transaction. A transaction that the
   * callback begins then doesn't wait for the lock that the outer one holds.
   */
  readonly [encloseKey]?: <A>(body: () => Promise<A>) => Promise<A>
}
