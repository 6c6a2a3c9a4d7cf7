/**
 * The private parts of `Database.begin`, for drivers that load no Effect. The keys are registered,
 * because a program may load Titan twice.
 */
import type { Mode } from "../../features/sql/client/Transactions.ts"

export const modeKey: unique symbol = Symbol.for("titan-raft/sql/mode")

export const encloseKey: unique symbol = Symbol.for("titan-raft/sql/enclose")

export interface BeginOptions {
  readonly deferred?: boolean | undefined
  /** Overrides `deferred`. */
  readonly [modeKey]?: Mode
}

export interface Encloser {
  /** Runs the transaction's callback, so that transactions inside it don't wait for its lock. */
  readonly [encloseKey]?: <A>(body: () => Promise<A>) => Promise<A>
}
