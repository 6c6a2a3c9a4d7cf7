/**
 * Sends the statements of one transaction to the leader, which keeps it open between them. The
 * leader identifies the open transaction by a "turn". A "step" is a statement that has run, with
 * the result that the program has seen. Steps run on the "writer", the leader's SQLite connection
 * for writes, or on a "reader", a read-only connection.
 *
 * The leader may take the transaction back, which means that it rolls it back. The client then
 * sends all statements again, with the results that the program has seen. The transaction goes on
 * only if the results are the same, so it is serializable either way.
 *
 * The leader also takes a transaction back when the time limit, a full database or a full disk
 * stops a statement. Before a planned stop or transfer, it grants no new lock or read snapshot, and
 * waits up to 3 seconds for the transactions that have one.
 */
import type * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import { firstLockHoldMs, keptBytesMax, longHoldMs } from "../model/Limits.ts"
import { encodeWork, type Outcome, type Run, type Statement, type Work } from "../model/Messages.ts"
import { changesRows } from "../model/SqlText.ts"
import { type Access, release, type Way } from "./Access.ts"
import { DatabaseError, type SqlFailure } from "./DatabaseError.ts"
import { LockConnection } from "./LockConnection.ts"
import type { Nesting } from "./Nesting.ts"
import { SnapshotReads } from "./SnapshotReads.ts"
import { initial, isRepeatable, type RequestKind, type State, step } from "./TransactionStep.ts"
import { repeatedBytes, sizeOf, type Step, Transcript, unrepeatable } from "./Transcript.ts"
import { attemptsMax } from "./Writes.ts"

export interface Options {
  /**
   * The initial time for which other writes wait for this transaction's next statement. With 0,
   * none wait. The special value `lockHoldMs` asks for the write lock, with the first request to
   * the writer.
   */
  readonly holdMs: number
  /** Called with the first statement. If it returns a `holdMs`, that statement takes the lock. */
  readonly onFirst?: ((statement: Statement) => number | undefined) | undefined
  /** If true, the transaction reads from one snapshot of the database until its first write. */
  readonly usesSnapshot?: boolean
  /** Holds back or refuses requests to the writer while a transaction encloses this one. */
  readonly untilFree?: Nesting["untilFree"]
  /** Lets the leader free the lock when this client disconnects. */
  readonly isTiedToConnection?: boolean
  /**
   * Lets the first statements return *tentative* results, which may show earlier commits that are
   * not in the log yet. The caller must end with `confirm`, which waits until those commits are in
   * the log.
   */
  readonly acceptsTentative?: boolean
  /** Gives the statements the longer time limit of a migration. */
  readonly isLong?: boolean
  /**
   * The size up to which a transaction that blocks other writes keeps its statements for a replay.
   * Beyond it, the client drops them, and the transaction has a conflict if the leader takes it
   * back.
   */
  readonly keptBytes?: number
}

/**
 * The last part of what is sent, after any repeated statements: the program's new statements, or
 * the commit.
 */
type End =
  | { readonly _tag: "Statements"; readonly statements: ReadonlyArray<Statement> }
  | { readonly _tag: "Commit"; readonly store: Uint8Array | undefined }

interface Request {
  readonly kind: RequestKind
  readonly run: Run
  readonly way: Way
  readonly store?: Uint8Array | undefined
  /**
   * The number of the transaction's statements that the leader has once it has run this request.
   */
  readonly sent: number
  /** True if this request includes the `End`, so that no further request is needed. */
  readonly isLast: boolean
}

/**
 * A transaction within these limits of statements and bytes need not block other writes. Each of
 * its requests then repeats all its statements, in case the leader has rolled them back.
 */
const shortSteps = 4
const shortBytes = 16 << 10

const withSeen = ({ seen, statement }: Step): Statement => ({ ...statement, seen })

const hasNotRun = (reason: Cause.Reason<SqlFailure>): boolean =>
  reason._tag === "Fail" && (reason.error._tag === "TooLarge" || reason.error._tag === "Unauthorized")

const noStatements: End = { _tag: "Statements", statements: [] }

const conflict: Outcome = { _tag: "Conflict" }

/** A statement fails once this many requests for it have timed out without an answer. */
const lossesMax = 3

const unanswered = (): DatabaseError =>
  new DatabaseError({
    reason: "TimeLimit",
    message:
      `not applied: the leader did not answer this statement in ${lossesMax} attempts; try again, or raise deadlineMs`
  })

export class OpenTransaction {
  readonly #access: Access
  readonly #options: Options
  readonly #connection: LockConnection | undefined
  readonly transcript = new Transcript()
  #circumstances: Omit<Work, "statements">
  #state: State
  #onFirst: Options["onFirst"]

  constructor(access: Access, circumstances: Omit<Work, "statements">, options: Options) {
    const { holdMs, isTiedToConnection = false, usesSnapshot = false } = options
    this.#access = access
    this.#options = options
    this.#onFirst = options.onFirst
    this.#connection = isTiedToConnection ? new LockConnection(access) : undefined
    this.#circumstances = circumstances
    this.#state = initial(holdMs, usesSnapshot || holdMs === 0 ? new SnapshotReads(access, usesSnapshot) : undefined)
  }

  get isReading(): boolean {
    return this.#state.phase._tag === "Reading"
  }

  /**
   * The kind of write lock that the leader has granted. It may have expired, because the client is
   * not told of that.
   */
  get lockState(): "None" | "Reserved" | "Held" {
    const { phase } = this.#state
    if (phase._tag === "Reading" && phase.reserved !== undefined) return "Reserved"
    return phase._tag === "Holding" ? "Held" : "None"
  }

  get isWrite(): boolean {
    return this.#state.isWrite
  }

  get isUnconfirmed(): boolean {
    return this.#state.isUnconfirmed
  }

  /** False if a second run of the steps is impossible, or would probably have other results. */
  get canRunAgain(): boolean {
    return isRepeatable(this.#state.phase) && this.transcript.isDeterministic
  }

  /**
   * True if the transaction must end with a commit request. Even one without writes may need it: a
   * failed statement may have ended the transaction, and only the commit reports that.
   */
  get needsCommit(): boolean {
    const { isUnconfirmed, isWrite, phase } = this.#state
    if (phase._tag === "Reading") return false
    if (isWrite || isUnconfirmed) return true
    return phase.turn === undefined && this.transcript.steps.some(({ seen }) => seen.code !== undefined)
  }

  /**
   * Builds the next request. It contains as many as fit of the steps that the leader may lack,
   * followed by `end` if that fits too.
   */
  #nextRequest(end: End, endBytes: number): Request {
    const { phase, revision } = this.#state
    const isHeld = phase._tag === "Holding"
    const ran = isHeld || phase._tag === "Optimistic" ? phase.ran : 0
    const from = isHeld ? ran : 0
    const { isLast, to } = this.transcript.piece(from, ran, endBytes)
    const added = isLast && end._tag === "Statements" ? end.statements : []
    const statements = this.transcript.steps.slice(from, to).map(withSeen).concat(added)
    const sent = to + added.length
    const run = {
      work: encodeWork({ ...this.#circumstances, statements }),
      ...((this.#options.isLong || this.#circumstances.isMigration) && { isLong: true }),
      ...(phase.turn && { turn: phase.turn }),
      ...(!isHeld && { skip: ran }),
      ...(revision !== undefined && { revision })
    }
    if (isLast && end._tag === "Commit") {
      const staysOpen = isHeld && this.#circumstances.keepsResults === true && from === to
      const way = isHeld ? "holder" : "grouped"
      return { kind: "Commit", run: staysOpen ? { ...run, staysOpen } : run, way, store: end.store, sent, isLast }
    }
    const way = isHeld ? "holder" : this.#state.holdMs > 0 ? "waiter" : "shared"
    // The client may vanish while it waits for the lock. So it asks for a short hold, which only
    // its subscription (`LockConnection.ts`) extends.
    const holdMs = this.#connection !== undefined && !isHeld ? firstLockHoldMs : this.#state.holdMs
    // A transaction that only reads and has no lock asks for no tentative results, because it would
    // need a further request at its end to confirm them.
    const isTentative = this.#options.acceptsTentative === true && to < shortSteps
      && added.some(({ sql }) => holdMs > 0 || changesRows(sql))
    return {
      kind: isTentative ? "Tentative" : isLast ? "Final" : "Partial",
      run: { ...run, holdMs },
      way,
      sent,
      isLast
    }
  }

  /**
   * Sends a request, and updates the state from its outcome. Returns `undefined` if a request other
   * than a commit got no answer, so that the caller sends the statements again.
   */
  #exchange(request: Request): Effect.Effect<Outcome | undefined, SqlFailure> {
    const { kind, run, store, way } = request
    return Effect.matchEffect(
      this.#access.run(kind === "Tentative" ? { ...run, isTentative: true } : run, way, store),
      {
        onSuccess: (outcome) => Effect.succeed(this.#note(request, outcome)),
        onFailure: (error) => {
          const isLost = error._tag === "OutcomeUnknown" || error._tag === "SessionExpired"
          // The request's outcome is unknown. Unless it is a commit, it can't have changed the
          // database, so it is safe to give up the turn and send the statements again.
          return isLost && kind !== "Commit" ? Effect.as(this.release, undefined) : Effect.fail(error)
        }
      }
    )
  }

  #note({ kind, sent }: Request, outcome: Outcome): Outcome {
    this.#state = step(this.#state, { _tag: "Answered", kind, sent, outcome })
    if (outcome._tag !== "Open") {
      if (outcome._tag === "Done") this.transcript.updateRowids(sent - outcome.results.length, outcome.results)
      this.#connection?.close()
      return outcome
    }
    const { failure, results, skipped = 0 } = outcome
    const succeeded = sent - skipped - (failure === undefined ? 0 : 1)
    return this.transcript.updateRowids(succeeded - results.length, results) ? outcome : conflict
  }

  /**
   * Fails with `TooLarge` if the servers refuse the statements for their size. The statements are
   * only compiled for this test, not run.
   */
  #checkSize(given: ReadonlyArray<Statement>): Effect.Effect<unknown, SqlFailure> {
    const statements = given.map((one) => ({ ...one, isDescribed: true }))
    const sent = this.#access.run({ work: encodeWork({ ...this.#circumstances, statements }) }, "shared")
    return Effect.catchIf(sent, ({ _tag }) => _tag !== "TooLarge", () => Effect.void)
  }

  /** Runs the steps that the leader lacks, in as many requests as they need, and then `end`. */
  readonly #send = Effect.fnUntraced(function*(this: OpenTransaction, end: End) {
    const added = end._tag === "Statements" ? end.statements : []
    const endBytes = end._tag === "Commit" ? end.store?.length ?? 0 : added.reduce((sum, one) => sum + sizeOf(one), 0)
    if (this.transcript.steps.length >= shortSteps || this.transcript.bytes + endBytes > shortBytes) {
      this.#state = step(this.#state, { _tag: "NeedsTurn" })
    }
    let attempt = 1
    let losses = 0
    while (attempt <= attemptsMax && this.#state.phase._tag !== "Ended") {
      const request = this.#nextRequest(end, endBytes)
      const outcome = yield* this.#exchange(request)
      if (outcome === undefined && ++losses >= lossesMax) return yield* unanswered()
      const { turn } = this.#state.phase
      if (this.#connection !== undefined && turn !== undefined) yield* this.#connection.keep(turn)
      // Before reporting a conflict, check whether the new statements are too large. No retry would
      // help then, so the program should get that error instead.
      if (outcome?._tag === "Conflict" && !request.isLast && added.length > 0 && endBytes > repeatedBytes) {
        yield* this.#checkSize(added)
      }
      if (outcome === undefined || outcome._tag === "Again") attempt++
      else if (request.isLast || outcome._tag !== "Open") return outcome
      else if (outcome.failure !== undefined) break
    }
    return conflict
  })

  /** Runs statements until one fails. The caller then adds those that have run to `transcript`. */
  run(statement: Statement, ...others: ReadonlyArray<Statement>): Effect.Effect<Outcome, SqlFailure> {
    const holdMs = this.#onFirst?.(statement)
    this.#onFirst = undefined
    if (holdMs !== undefined) this.#state = initial(holdMs, undefined)
    const { phase } = this.#state
    if (phase._tag === "Holding" && this.transcript.bytes > (this.#options.keptBytes ?? keptBytesMax)) {
      this.transcript.forget(phase.ran)
      this.#state = step(step(this.#state, { _tag: "Forgot" }), { _tag: "Rewound" })
    }
    if (others.length > 0 || unrepeatable.test(statement.sql)) this.#state = step(this.#state, { _tag: "NeedsTurn" })
    const end: End = { _tag: "Statements", statements: [statement, ...others] }
    if (phase._tag !== "Reading" || others.length > 0) return this.#toWriter(end)
    return Effect.flatMap(phase.reads.read(this.transcript.steps, statement), (outcome) => {
      if (outcome === undefined) return this.#toWriter(end)
      if (outcome._tag === "Done") this.#state = step(this.#state, { _tag: "Read", revision: outcome.revision })
      return Effect.succeed(outcome)
    })
  }

  /**
   * Sends `end` without replaying the earlier reads. Returns `Conflict` if the database has changed
   * since those reads. A replay can have other results even if it hasn't, for example if the reads
   * use the clock or a view with `random()`.
   */
  readonly #sendIfCurrent = Effect.fnUntraced(function*(this: OpenTransaction, end: End, reads: SnapshotReads) {
    if (!(yield* reads.isCurrent)) return conflict
    this.transcript.forgetReads()
    this.#state = step(this.#state, { _tag: "NeedsTurn" })
    const forgot = Effect.sync(() => this.#state = step(this.#state, { _tag: "Forgot" }))
    const locked = yield* Effect.ensuring(this.#send(noStatements), forgot)
    return locked._tag === "Open" && (yield* reads.isCurrent) ? yield* this.#send(end) : conflict
  })

  readonly #sendAfterSnapshot = Effect.fnUntraced(function*(this: OpenTransaction, end: End, reads: SnapshotReads) {
    // Avoid a replay that may have other results. It would end in a conflict, and the transaction
    // would lose its lock.
    if (this.lockState === "Held" && !this.transcript.isDeterministic && (yield* reads.isCurrent)) {
      return yield* this.#sendIfCurrent(end, reads)
    }
    // Replay the reads before the commit. A commit that conflicts enters the log, and
    // `#sendIfCurrent` would mistake it for a write of another transaction.
    const first = end._tag === "Commit" && this.#state.holdMs > 0 && this.transcript.steps.length > 0
      ? noStatements
      : end
    const outcome = yield* this.#send(first)
    if (outcome._tag === "Conflict" && first._tag !== "Commit") {
      return yield* Effect.andThen(this.release, this.#sendIfCurrent(end, reads))
    }
    return first !== end && outcome._tag === "Open" ? yield* this.#send(end) : outcome
  })

  /**
   * Sends `end` to the leader's writer, the connection that runs writes. If the transaction has
   * only used readers so far (the phase `Reading`), that phase ends.
   */
  #toWriter(end: End): Effect.Effect<Outcome, SqlFailure> {
    const wait = this.#options.untilFree?.()
    if (wait !== undefined) {
      const freed = Effect.tapError(wait, () => end._tag === "Commit" ? this.release : Effect.void)
      return Effect.flatMap(freed, () => this.#toWriter(end))
    }
    const { phase } = this.#state
    const reads = phase._tag === "Reading" ? phase.reads : undefined
    if (reads !== undefined) this.#state = step(this.#state, { _tag: "LeftReaders" })
    if (reads?.isEager !== true) {
      const direct = Effect.onError(this.#send(end), (cause) => this.#onError(end, cause))
      return reads?.closeBefore(direct) ?? direct
    }
    const sent = Effect.onError(this.#sendAfterSnapshot(end, reads), (cause) => this.#onError(end, cause, reads))
    // Close the snapshot, unless a refused request has left the transaction reading from it.
    return Effect.onExit(sent, () => this.isReading ? Effect.void : reads.closeBefore(Effect.void))
  }

  #onError(end: End, cause: Cause.Cause<SqlFailure>, reads?: SnapshotReads): Effect.Effect<void> {
    // After an error or an interruption, the leader may have run a statement that the transcript
    // lacks, so give up the turn.
    if (end._tag === "Commit" || !cause.reasons.every(hasNotRun)) return this.release
    // The request was refused without running, so the transaction goes on as before. If it was
    // reading from a snapshot, release any lock that it has just got, and return to that snapshot.
    if (reads === undefined || !isRepeatable(this.#state.phase)) return Effect.void
    return Effect.map(this.release, () => void (this.#state = step(this.#state, { _tag: "Refused", reads })))
  }

  commit(store: Uint8Array | undefined): Effect.Effect<Outcome, SqlFailure> {
    this.#state = step(this.#state, { _tag: "Committing" })
    return this.#toWriter({ _tag: "Commit", store })
  }

  /**
   * Waits until all rows that the statements have seen are committed to the log. Returns `Conflict`
   * if they won't be.
   */
  confirm(): Effect.Effect<Outcome, SqlFailure> {
    return this.#toWriter(noStatements)
  }

  /**
   * Waits for the write lock, and keeps it until the transaction ends or reaches the idle timeout.
   * The steps so far run again under the lock. Returns `Open`, `Conflict` if their results differ,
   * or `Failed`.
   */
  readonly lock: Effect.Effect<Outcome, SqlFailure> = Effect.suspend(() => {
    this.#state = step(this.#state, { _tag: "NeedsLock" })
    return this.confirm()
  })

  /**
   * Waits for the write lock before the first read. Reads of a snapshot don't renew the lock, so
   * the leader frees it after `longHoldMs` unless the transaction writes.
   */
  readonly reserve: Effect.Effect<void, SqlFailure> = Effect.suspend(() => {
    const empty = new OpenTransaction(this.#access, this.#circumstances, { holdMs: longHoldMs })
    return Effect.map(empty.confirm(), (outcome) => {
      if (outcome._tag === "Open") this.#state = step(this.#state, { _tag: "Reserved", turn: outcome.turn })
    })
  })

  /** Turns the transaction into a migration. Its steps then run again, without foreign keys. */
  readonly migrate: Effect.Effect<void> = Effect.suspend(() => {
    if (this.#circumstances.isMigration === true) return Effect.void
    this.#circumstances = { ...this.#circumstances, isMigration: true }
    // Without the lock, release the transaction. The next request then begins it anew.
    if (this.#state.phase._tag !== "Holding") return this.release
    this.#state = step(this.#state, { _tag: "Rewound" })
    return Effect.void
  })

  /**
   * Closes the subscription that keeps the lock, so that the leader may give the lock to another
   * transaction. If no other one takes it, this transaction goes on as before.
   */
  yieldLock(): void {
    this.#connection?.close()
  }

  /** Gives up the turn, without waiting for the leader. */
  readonly release: Effect.Effect<void> = Effect.suspend(() => {
    const { phase } = this.#state
    if (phase._tag === "Reading") {
      return phase.reads.closeBefore(phase.reserved === undefined ? Effect.void : release(this.#access, phase.reserved))
    }
    this.#connection?.close()
    this.#state = step(this.#state, { _tag: "Released" })
    return phase._tag === "Holding" ? release(this.#access, phase.turn) : Effect.void
  })
}
