/**
 * Sends the statements of one transaction to the leader, which keeps it open between them. If the
 * leader has taken it back, all statements go there again, with the results that the program has
 * seen. The transaction goes on only if they are the same, so it is serializable either way.
 */
import type * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import { digestOf } from "../model/Digests.ts"
import { firstLockHoldMs, keptBytesMax, lockHoldMs, longHoldMs } from "../model/Limits.ts"
import {
  encodeWork,
  type Outcome,
  type Run,
  type Seen,
  type Statement,
  type StatementResult,
  type Version,
  type Work
} from "../model/Messages.ts"
import { changesRows } from "../model/SqlText.ts"
import { type Access, release, type Way } from "./Access.ts"
import { DatabaseError, type SqlFailure } from "./DatabaseError.ts"
import { LockConnection } from "./LockConnection.ts"
import { isQuery, isSetting, SnapshotReads } from "./SnapshotReads.ts"
import { attemptsMax } from "./Writes.ts"

/** A statement that has run. `rowid` is its latest `lastInsertRowid`. */
export interface Step {
  readonly statement: Statement
  readonly bytes: number
  seen: Seen
  rowid?: StatementResult["lastInsertRowid"]
}

/** The request of the program: its next statements, or the commit. */
type End =
  | { readonly _tag: "Statements"; readonly statements: ReadonlyArray<Statement> }
  | { readonly _tag: "Commit"; readonly store: Uint8Array | undefined }

/** The positions of the steps of one request. The last one also has the `End`. */
interface Piece {
  readonly from: number
  readonly to: number
  readonly isLast: boolean
}

/** A short transaction holds no turn, and sends all its statements each time. */
const shortSteps = 4
const shortBytes = 16 << 10

/** One request repeats at most so many statements, or bytes. */
export const repeatedSteps = 1000
export const repeatedBytes = 256 << 10

/** A second run would have other results, and tests give the writer their clock and seed. */
const unrepeatable =
  /\b(?:random|randomblob|date|time|datetime|julianday|unixepoch|strftime|timediff)\s*\(|\bcurrent_[dt]/i

export const sizeOf = ({ sql, values }: Statement): number =>
  values.reduce(
    (sum: number, one) => sum + (typeof one === "string" || one instanceof Uint8Array ? one.length : 8),
    64 + sql.length
  )

const mayDiffer = ({ seen, statement }: Step): boolean => seen.digest !== undefined && unrepeatable.test(statement.sql)

/** Times don't count, because tools store one for each migration, and read only the names. */
const storesRandom = ({ statement: { sql } }: Step): boolean => changesRows(sql) && /\brandom(?:blob)?\s*\(/i.test(sql)

const withSeen = ({ seen, statement }: Step): Statement => ({ ...statement, seen })

const hasNotRun = (reason: Cause.Reason<SqlFailure>): boolean =>
  reason._tag === "Fail" && (reason.error._tag === "TooLarge" || reason.error._tag === "Unauthorized")

const noStatements: End = { _tag: "Statements", statements: [] }

const conflict: Outcome = { _tag: "Conflict" }
const again: Outcome = { _tag: "Again" }

/** A statement fails when so many requests have got no answer until their deadline. */
const lossesMax = 3

const unanswered = (): DatabaseError =>
  new DatabaseError({
    reason: "TimeLimit",
    message:
      `not applied: the leader did not answer this statement in ${lossesMax} attempts; try again, or raise deadlineMs`
  })

export class OpenTransaction {
  readonly #access: Access
  #circumstances: Omit<Work, "statements">
  readonly #keptBytes: number
  /** The time for which others wait for the next statement. With 0, they don't. */
  #holdMs: number
  #steps: Array<Step> = []
  #bytes = 0
  /** The turn in which the leader has run the first `#ran` steps. */
  #turn: Version | undefined
  #ran = 0
  #isHeld = false
  #revision: number | undefined
  #isRepeatable = true
  #isWrite = false
  /** The requests of the present statement that have got no answer. */
  #losses = 0
  /** Present until the first request to the writer. */
  #reads: SnapshotReads | undefined
  #connection: LockConnection | undefined
  /** True if the program has got results whose rows the log may never commit. */
  #isUnconfirmed = false
  /**
   * Lets the first statements return without waiting for earlier commits. The caller
   * must end with `confirm`. It becomes false if the leader is too old.
   */
  acceptsTentative = false
  /** Gives the statements the time of a migration. */
  isLong = false

  constructor(access: Access, circumstances: Omit<Work, "statements">, holdMs: number, keptBytes = keptBytesMax) {
    this.#keptBytes = keptBytes
    this.#access = access
    this.#circumstances = circumstances
    this.#holdMs = holdMs
    if (holdMs === 0) this.#reads = new SnapshotReads(access, false)
  }

  /** Lets a new transaction read one snapshot until its first write. */
  useSnapshot(): void {
    this.#reads = new SnapshotReads(this.#access, true)
  }

  get isReading(): boolean {
    return this.#reads !== undefined
  }

  get isWrite(): boolean {
    return this.#isWrite
  }

  /** False if a second run of the steps is impossible, or would probably have other results. */
  get canRunAgain(): boolean {
    const lastRead = this.#steps.findLastIndex(({ seen }) => seen.digest !== undefined)
    return this.#isRepeatable && !this.#steps.some((step, i) => mayDiffer(step) || (i < lastRead && storesRandom(step)))
  }

  /** A statement that has failed may have ended the transaction, which only its commit reports. */
  get needsCommit(): boolean {
    if (this.isReading) return false
    if (this.#isWrite || this.#isUnconfirmed) return true
    return this.#turn === undefined && this.#steps.some(({ seen }) => seen.code !== undefined)
  }

  /** Adds a statement that has run, or that the next request runs first. */
  add(statement: Statement, seen: Seen): Step {
    const step = { statement, seen, bytes: sizeOf(statement) }
    this.#steps.push(step)
    this.#bytes += step.bytes
    return step
  }

  addResult(statement: Statement, { changes, columns, digest, lastInsertRowid, rows }: StatementResult): Step {
    const seen = { changes, ...(columns.length > 0 && { digest: digest ?? digestOf(statement.sql, rows) }) }
    const step = this.add(statement, seen)
    step.rowid = lastInsertRowid
    return step
  }

  /** Returns false if a second run has changed a rowid that the program has looked at meanwhile. */
  #updateRowids(from: number, results: ReadonlyArray<StatementResult>): boolean {
    return results.every(({ lastInsertRowid }, i) => {
      const step = this.#steps[from + i]
      if (step !== undefined) step.rowid = lastInsertRowid
      return (step?.seen.lastInsertRowid ?? lastInsertRowid) === lastInsertRowid
    })
  }

  /** Returns the steps of the next request. Without a held turn, it begins with the first one. */
  #nextPiece(endBytes: number): Piece {
    const from = this.#isHeld ? this.#ran : 0
    let to = from
    let bytes = 0
    for (let step; (step = this.#steps[to]) !== undefined; to++) {
      const isFull = to - this.#ran >= repeatedSteps || bytes + step.bytes > repeatedBytes
      if (isFull && to > this.#ran) break
      bytes += step.bytes
    }
    return { from, to, isLast: to === this.#steps.length && (bytes === 0 || bytes + endBytes <= repeatedBytes) }
  }

  /** Sends steps, and then the statement or the commit of `end`. */
  #request({ from, to }: Piece, end: End | undefined): Effect.Effect<Outcome, SqlFailure> {
    const statements = this.#steps.slice(from, to).map(withSeen)
    if (end?._tag === "Statements") statements.push(...end.statements)
    const run = {
      work: encodeWork({ ...this.#circumstances, statements }),
      ...((this.isLong || this.#circumstances.isMigration) && { isLong: true }),
      ...(this.#turn && { turn: this.#turn }),
      ...(!this.#isHeld && { skip: this.#ran }),
      ...(this.#revision !== undefined && { revision: this.#revision })
    }
    if (end?._tag === "Commit" && this.#isHeld && this.#circumstances.keepsResults === true && from === to) {
      return this.#access.run({ ...run, staysOpen: true }, "holder", end.store)
    }
    if (end?._tag === "Commit") return this.#access.run(run, this.#isHeld ? "holder" : "grouped", end.store)
    const way = this.#isHeld ? "holder" : this.#holdMs > 0 ? "waiter" : "shared"
    // The client may vanish while it waits, so only its subscription makes a new lock last.
    const holdMs = this.#connection !== undefined && !this.#isHeld ? firstLockHoldMs : this.#holdMs
    // A transaction that only reads and has no lock would need a further request at its end.
    const mayBeTentative = this.acceptsTentative && to < shortSteps
      && end?.statements.some(({ sql }) => holdMs > 0 || changesRows(sql)) === true
    // Only a commit can have an effect, so the loss of another request costs just the turn.
    return Effect.catchTag(
      mayBeTentative ? this.#runTentative({ ...run, holdMs }, way) : this.#runFinal({ ...run, holdMs }, way, end),
      ["OutcomeUnknown", "SessionExpired"],
      () => ++this.#losses >= lossesMax ? Effect.fail(unanswered()) : Effect.as(this.release, again)
    )
  }

  #runFinal(run: Run, way: Way, end?: End): Effect.Effect<Outcome, SqlFailure> {
    return Effect.map(this.#access.run(run, way), (outcome) => {
      if (outcome._tag !== "Open") return outcome
      this.#revision = outcome.revision
      if (end !== undefined) this.#isUnconfirmed = false
      return outcome
    })
  }

  /** Ignores the revision of the reply, because it may come from a deposed leader. */
  #runTentative(run: Run, way: Way): Effect.Effect<Outcome, SqlFailure> {
    return Effect.matchEffect(this.#access.run({ ...run, isTentative: true }, way), {
      onSuccess: (outcome) => {
        this.#isUnconfirmed ||= outcome._tag === "Open"
        return Effect.succeed(outcome)
      },
      onFailure: (error) => {
        if (error._tag !== "Malformed") return Effect.fail(error)
        this.acceptsTentative = false
        return this.#runFinal(run, way)
      }
    })
  }

  #lose(): void {
    this.#connection?.close()
    this.#turn = undefined
    this.#ran = 0
    this.#isHeld = false
  }

  /** Notes the state of the leader's transaction, which has got `sent` statements. */
  #note(outcome: Outcome, sent: number): Outcome {
    if (outcome._tag !== "Open") {
      if (outcome._tag === "Done") this.#updateRowids(sent - outcome.results.length, outcome.results)
      this.#lose()
      return outcome
    }
    const { failure, isHeld, isWrite, results, skipped = 0, turn } = outcome
    const count = sent - skipped
    this.#turn = turn
    this.#ran = count
    this.#isHeld = isHeld
    this.#isWrite ||= isWrite
    if (isHeld) this.#holdMs ||= longHoldMs
    const succeeded = failure === undefined ? count : count - 1
    return this.#updateRowids(succeeded - results.length, results) ? outcome : conflict
  }

  /** Fails if the servers refuse statements for their size. Otherwise they only compile them. */
  #checkSize(given: ReadonlyArray<Statement>): Effect.Effect<unknown, SqlFailure> {
    const statements = given.map((one) => ({ ...one, isDescribed: true }))
    const sent = this.#access.run({ work: encodeWork({ ...this.#circumstances, statements }) }, "shared")
    return Effect.catchIf(sent, ({ _tag }) => _tag !== "TooLarge", () => Effect.void)
  }

  /** Runs the steps that the leader lacks, in as many requests as they need, and then `end`. */
  readonly #send = Effect.fnUntraced(function*(this: OpenTransaction, end: End) {
    this.#losses = 0
    const added = end._tag === "Statements" ? end.statements : []
    const endBytes = end._tag === "Commit" ? end.store?.length ?? 0 : added.reduce((sum, one) => sum + sizeOf(one), 0)
    if (this.#steps.length >= shortSteps || this.#bytes + endBytes > shortBytes) this.#holdMs ||= longHoldMs
    let attempt = 1
    while (attempt <= attemptsMax) {
      if (!this.#isHeld && !this.#isRepeatable) break
      const piece = this.#nextPiece(endBytes)
      const count = piece.to + (piece.isLast ? added.length : 0)
      const outcome = this.#note(yield* this.#request(piece, piece.isLast ? end : undefined), count)
      if (this.#connection !== undefined && this.#turn !== undefined) yield* this.#connection.keep(this.#turn)
      // SQLite refuses too large a statement before it looks at the snapshot. No retry would help.
      if (outcome._tag === "Conflict" && !piece.isLast && added.length > 0 && endBytes > repeatedBytes) {
        yield* this.#checkSize(added)
      }
      if (outcome._tag === "Again") attempt++
      else if (piece.isLast || outcome._tag !== "Open") return outcome
      else if (outcome.failure !== undefined) break
    }
    return conflict
  })

  /** Runs statements until one fails. The caller then adds those that have run in the turn. */
  run(statement: Statement, ...others: ReadonlyArray<Statement>): Effect.Effect<Outcome, SqlFailure> {
    if (this.#isHeld && this.#bytes > this.#keptBytes) {
      this.#steps = this.#steps.slice(this.#ran)
      this.#bytes = this.#ran = 0
      this.#isRepeatable = false
    }
    if (others.length > 0 || unrepeatable.test(statement.sql)) this.#holdMs ||= longHoldMs
    const end: End = { _tag: "Statements", statements: [statement, ...others] }
    const reads = this.#reads
    // Without a snapshot, the next read would repeat this one.
    const mayRead = reads !== undefined && (reads.isEager || (this.#holdMs === 0 && isQuery(statement)))
    if (!mayRead || others.length > 0) return this.#sendOrLose(end)
    return Effect.flatMap(reads.read(this.#steps, statement), (outcome) => {
      if (outcome === undefined) return this.#sendOrLose(end)
      if (outcome._tag === "Done") this.#revision = outcome.revision
      return Effect.succeed(outcome)
    })
  }

  /**
   * Reads can differ in each run, for example by the clock or by a view with `random()`. They are
   * still valid if nobody has written since.
   */
  readonly #sendIfCurrent = Effect.fnUntraced(function*(this: OpenTransaction, end: End, reads: SnapshotReads) {
    yield* this.release
    if (!(yield* reads.isCurrent)) return conflict
    this.#steps = this.#steps.filter(isSetting)
    this.#holdMs ||= longHoldMs
    const locked = yield* Effect.ensuring(this.#send(noStatements), Effect.sync(() => this.#isRepeatable = false))
    return locked._tag === "Open" && (yield* reads.isCurrent) ? yield* this.#send(end) : conflict
  })

  readonly #sendAfterSnapshot = Effect.fnUntraced(function*(this: OpenTransaction, end: End, reads: SnapshotReads) {
    // The conflict of a commit enters the log, and would then look like another's write.
    const first = end._tag === "Commit" && this.#holdMs > 0 && this.#steps.length > 0 ? noStatements : end
    const outcome = yield* this.#send(first)
    if (outcome._tag === "Conflict" && first._tag !== "Commit") return yield* this.#sendIfCurrent(end, reads)
    return first !== end && outcome._tag === "Open" ? yield* this.#send(end) : outcome
  })

  /** After an error or an interruption, the leader may have run a statement that is no step. */
  #sendOrLose(end: End): Effect.Effect<Outcome, SqlFailure> {
    const reads = this.#reads
    this.#reads = undefined
    const sent = Effect.onError(
      reads?.isEager === true ? this.#sendAfterSnapshot(end, reads) : this.#send(end),
      (cause) => end._tag === "Statements" && cause.reasons.every(hasNotRun) ? this.#goOn(reads) : this.release
    )
    if (reads?.isEager !== true) return reads?.closeBefore(sent) ?? sent
    // After a refusal, the transaction still needs its snapshot.
    return Effect.onExit(sent, () => this.isReading ? Effect.void : reads.closeBefore(Effect.void))
  }

  /** A refused request leaves a transaction as it was: with its lock, or reading without one. */
  #goOn(reads: SnapshotReads | undefined): Effect.Effect<void> {
    if (reads?.isEager !== true || !this.#isRepeatable) return Effect.void
    return Effect.map(this.release, () => void (this.#reads = reads))
  }

  commit(store: Uint8Array | undefined): Effect.Effect<Outcome, SqlFailure> {
    // A commit that may have taken effect must not lead to a conflict, and so to another attempt.
    this.#isUnconfirmed = false
    return this.#sendOrLose({ _tag: "Commit", store })
  }

  get isUnconfirmed(): boolean {
    return this.#isUnconfirmed
  }

  /** Waits until the log has all rows that the steps have seen, or returns `Conflict`. */
  confirm(): Effect.Effect<Outcome, SqlFailure> {
    return this.#sendOrLose(noStatements)
  }

  /**
   * Waits for the write lock, and keeps it until the end or the idle timeout. The steps so far run
   * again under it. Returns `Open`, `Conflict` if their results differ, or `Failed`. With
   * `lockHoldMs` in the constructor, the first statement takes the lock without this request.
   */
  readonly lock: Effect.Effect<Outcome, SqlFailure> = Effect.suspend(() => {
    this.#holdMs = lockHoldMs
    return this.confirm()
  })

  /** Lets the leader free the lock when this client disconnects. */
  tieToConnection(): void {
    this.#connection ??= new LockConnection(this.#access)
  }

  /** Turns the transaction into a migration. Its steps then run again, without foreign keys. */
  readonly migrate: Effect.Effect<void> = Effect.suspend(() => {
    if (this.#circumstances.isMigration === true) return Effect.void
    this.#circumstances = { ...this.#circumstances, isMigration: true }
    // A leader of level 4 can't begin again under the same lock.
    if (!this.#isHeld || this.#circumstances.keepsResults !== true) return this.release
    this.#ran = 0
    return Effect.void
  })

  /** Gives up the turn, without waiting for the leader. */
  readonly release: Effect.Effect<void> = Effect.suspend(() => {
    const turn = this.#isHeld ? this.#turn : undefined
    this.#lose()
    return turn === undefined ? this.#reads?.closeBefore(Effect.void) ?? Effect.void : release(this.#access, turn)
  })
}
