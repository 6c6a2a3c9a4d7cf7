/**
 * Enforces the time limit of statements in a test cluster. A real server kills SQLite's process at
 * that limit, but a test cluster has no such process. This module counts processor time, so that a
 * busy machine or a debugger fails no test. Outside of `within`, it does nothing.
 */
import type { StatementSync } from "node:sqlite"
import type { DatabaseSync } from "../model/Sqlite.ts"
import { withStepCondition } from "../model/SqlText.ts"
import { ownPrefix } from "./Authorizer.ts"
import { TimeLimitReached } from "./Failures.ts"

/**
 * The limit and the start time of the call that is running. One variable is enough, because calls
 * are synchronous, so a thread runs only one at a time.
 */
let running: { readonly limitMs: number; beganMs: number } | undefined

const spentMs = (): number => {
  // A runtime without `threadCpuUsage` can measure only the whole process.
  const { system, user } = process.threadCpuUsage?.() ?? process.cpuUsage()
  return (system + user) / 1000
}

export const within = <A>(limitMs: number | undefined, call: () => A): A => {
  running = limitMs === undefined ? undefined : { limitMs, beganMs: spentMs() }
  try {
    return call()
  } finally {
    running = undefined
  }
}

/** Starts the time limit anew, so that each request within one call gets the full time. */
export const restart = (): void => {
  if (running !== undefined) running.beganMs = spentMs()
}

export const check = (): void => {
  if (running !== undefined && spentMs() - running.beganMs > running.limitMs) throw new TimeLimitReached()
}

const checkName = `${ownPrefix}_has_time`

/**
 * A recursion checks the time only once in this many steps, because reading the clock takes longer
 * than a simple step.
 */
const stepsPerCheck = 64

const withCheck = new WeakSet<DatabaseSync>()

const defineCheck = (database: DatabaseSync): void => {
  let steps = 0
  database.function(checkName, () => {
    if (++steps % stepsPerCheck === 0) check()
    return 1
  })
  withCheck.add(database)
}

const columnsOf = (compiled: StatementSync): string => JSON.stringify(compiled.columns())

/**
 * Returns a copy of a recursive statement whose steps check the time, because Node can't interrupt
 * SQLite. Returns the original if the copy doesn't compile, or has other result columns.
 */
export const interruptible = (database: DatabaseSync, original: StatementSync, keyword: string): StatementSync => {
  if (running === undefined || !/^(?:with|select|values|insert|replace|update|delete)$/.test(keyword)) return original
  if (!withCheck.has(database)) defineCheck(database)
  try {
    const copy = database.prepare(withStepCondition(original.sourceSQL, `${checkName}()`))
    // A column without a name is named after its SQL text, which the added check may have changed.
    return columnsOf(copy) === columnsOf(original) ? copy : original
  } catch {
    return original
  }
}
