/**
 * Warns if a transaction has held the write lock for long without writing, and so delayed others.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { longHoldMs } from "../model/Limits.ts"
import type { OpenTransaction } from "./Service.ts"

const warning = (name: string, ms: number): string =>
  `a transaction of the database ${name} took the write lock, and ran for ${Math.round(ms)} ms without writing. ` +
  "Other writes wait for that lock. If the transaction only reads, say so: { accessMode: \"read only\" } in Drizzle, " +
  "setAccessMode(\"read only\") in Kysely, SqlClient.BeginTransaction as \"BEGIN READ ONLY\" in Effect. " +
  "With Titan's own client, use transaction instead of begin"

/**
 * Wraps a transaction to measure the time until its commit or rollback. At that point, it warns if
 * the time was long and `hasUnusedLock` returns true.
 */
export type Observe = (tx: OpenTransaction, hasUnusedLock: () => boolean) => Effect.Effect<OpenTransaction>

/**
 * Returns an `Observe` for a database. It warns at most once, however many transactions it wraps.
 */
export const make = (name: string): Observe => {
  let hasWarned = false
  return (tx, hasUnusedLock) =>
    Effect.map(Clock.currentTimeMillis, (fromMs) => {
      const check = Effect.flatMap(Clock.currentTimeMillis, (nowMs) => {
        if (hasWarned || nowMs - fromMs < longHoldMs || !hasUnusedLock()) return Effect.void
        hasWarned = true
        return Effect.logWarning(warning(name, nowMs - fromMs))
      })
      return { ...tx, commit: Effect.andThen(check, tx.commit), rollback: Effect.andThen(check, tx.rollback) }
    })
}
