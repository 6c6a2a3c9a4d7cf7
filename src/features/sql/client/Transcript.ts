/** The statements of a transaction with the results that its program has seen, for a replay. */
import { Buffer } from "node:buffer"
import { digestOf } from "../model/Digests.ts"
import { isCatchable, type Outcome, type Seen, type Statement, type StatementResult } from "../model/Messages.ts"
import { changesRows } from "../model/SqlText.ts"

/**
 * A statement that has run. `seen` is the result that the program has seen. `rowid` is the
 * `lastInsertRowid` of the statement's latest run, which may be a replay.
 */
export interface Step {
  readonly statement: Statement
  readonly bytes: number
  seen: Seen
  rowid?: StatementResult["lastInsertRowid"]
}

/**
 * One request of a replay has at most `repeatedSteps` statements that the leader lacks, and about
 * `repeatedBytes` bytes.
 */
export const repeatedSteps = 1000
export const repeatedBytes = 256 << 10

/** Matches the functions for time and random numbers, whose results may differ in a second run. */
export const unrepeatable =
  /\b(?:random|randomblob|date|time|datetime|julianday|unixepoch|strftime|timediff)\s*\(|\bcurrent_[dt]/i

export const sizeOf = ({ sql, values }: Statement): number =>
  values.reduce(
    (sum: number, one) => sum + (typeof one === "string" || one instanceof Uint8Array ? one.length : 8),
    64 + sql.length
  )

const mayDiffer = ({ seen, statement }: Step): boolean => seen.digest !== undefined && unrepeatable.test(statement.sql)

/**
 * Returns true for a write that stores random numbers, which a later read may return. Writes that
 * store the time don't count: migration tools store a time for each migration, but read back only
 * the migrations' names.
 */
const storesRandom = ({ statement: { sql } }: Step): boolean => changesRows(sql) && /\brandom(?:blob)?\s*\(/i.test(sql)

/**
 * Returns true for a step that has neither rows nor an error. Before the first write, such a step
 * sets something up, such as a savepoint. So it must be replayed even if the reads aren't.
 */
export const isSetting = ({ seen }: Step): boolean => seen.digest === undefined && seen.code === undefined

/** Returns true if a reader's second run of a step has the result of the first. */
export const isAsSeen = ({ seen, statement }: Step, outcome: Outcome | undefined): boolean => {
  if (outcome?._tag === "Failed") return isCatchable(outcome) && outcome.code === seen.code
  const result = outcome?._tag === "Done" ? outcome.results[0] : undefined
  if (result === undefined || seen.code !== undefined) return false
  if (seen.digest === undefined) return true
  return Buffer.compare(seen.digest, result.digest ?? digestOf(statement.sql, result.rows)) === 0
}

export class Transcript {
  steps: Array<Step> = []
  /** The size of the steps that were added since the last `forget`. */
  bytes = 0

  /**
   * False if a replay would probably have other results, because a read depends on the time or on
   * random numbers.
   */
  get isDeterministic(): boolean {
    const lastRead = this.steps.findLastIndex(({ seen }) => seen.digest !== undefined)
    return !this.steps.some((step, i) => mayDiffer(step) || (i < lastRead && storesRandom(step)))
  }

  /** Adds a statement that has run, or that the next request runs first. */
  add(statement: Statement, seen: Seen): Step {
    const step = { statement, seen, bytes: sizeOf(statement) }
    this.steps.push(step)
    this.bytes += step.bytes
    return step
  }

  addResult(statement: Statement, { changes, columns, digest, lastInsertRowid, rows }: StatementResult): Step {
    const seen = { changes, ...(columns.length > 0 && { digest: digest ?? digestOf(statement.sql, rows) }) }
    const step = this.add(statement, seen)
    step.rowid = lastInsertRowid
    return step
  }

  /**
   * Stores the rowids from a replay of the steps from `from` on. Returns false if one differs from
   * a rowid that the program has already read.
   */
  updateRowids(from: number, results: ReadonlyArray<StatementResult>): boolean {
    return results.every(({ lastInsertRowid }, i) => {
      const step = this.steps[from + i]
      if (step !== undefined) step.rowid = lastInsertRowid
      return (step?.seen.lastInsertRowid ?? lastInsertRowid) === lastInsertRowid
    })
  }

  /**
   * Chooses the steps for one request: those from `from` up to, but not including, `to`. The leader
   * has already run the first `ran` steps, so the request has at least one more, if there is one.
   * `isLast` is true if it has all remaining steps, and room for `endBytes` more.
   */
  piece(from: number, ran: number, endBytes: number): { readonly to: number; readonly isLast: boolean } {
    let to = from
    let bytes = 0
    for (let step; (step = this.steps[to]) !== undefined; to++) {
      const isFull = to - ran >= repeatedSteps || bytes + step.bytes > repeatedBytes
      if (isFull && to > ran) break
      bytes += step.bytes
    }
    return { to, isLast: to === this.steps.length && (bytes === 0 || bytes + endBytes <= repeatedBytes) }
  }

  /** Drops the first `count` steps to save memory. They can't be replayed afterwards. */
  forget(count: number): void {
    this.steps = this.steps.slice(count)
    this.bytes = 0
  }

  forgetReads(): void {
    this.steps = this.steps.filter(isSetting)
  }
}
