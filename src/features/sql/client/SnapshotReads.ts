/**
 * Sends the reads of a batch, or of a transaction before its first write. They see one state of the
 * database, and take no lock. They run on a "reader", a read-only connection of a server. A result
 * of `undefined` tells the caller to send them to the "writer" instead, the leader's connection for
 * writes.
 *
 * A reader can keep a snapshot of the database open for a transaction, until `transactionIdleMs`
 * passes without a read. Without a snapshot, each request repeats the earlier reads, and has a
 * conflict if their results have changed. The writer answers instead if such a request exceeds
 * 1,000 statements or the size limit of a result, or if the leader's database file is unusable.
 */
import * as Effect from "effect/Effect"
import { type Outcome, type Query, replies, type Statement } from "../model/Messages.ts"
import { keywordOf } from "../model/SqlText.ts"
import type { Access } from "./Access.ts"
import { fromFailure, type SqlFailure } from "./DatabaseError.ts"
import type { Result } from "./Service.ts"
import { toResult } from "./Statements.ts"
import { isAsSeen, isSetting, type Step, unrepeatable } from "./Transcript.ts"

type Reads = Omit<Extract<Query, { readonly _tag: "Reads" }>, "_tag">
type Reading<A> = Effect.Effect<A | undefined, SqlFailure>

/**
 * A request with more statements goes to the writer, which is then much faster. A reader needs one
 * call to another process for each statement.
 */
const statementsMax = 1000

/**
 * Returns true if a statement looks like a read, and so is worth sending to a reader. If it writes
 * after all, SQLite reports that.
 */
const isQuery = ({ sql }: Statement): boolean => /^(?:select|with|values)$/.test(keywordOf(sql))

/** Returns true for a read that may differ in a second run, or that needs its own connection. */
const needsSnapshot = (statement: Statement): boolean =>
  isQuery(statement)
    ? unrepeatable.test(statement.sql)
    : /^(?:explain|pragma|savepoint)$/.test(keywordOf(statement.sql))

/**
 * The revision that is recorded for a failed read, because a failure reports none. It equals no
 * real revision, so `isCurrent` is false afterwards.
 */
const unknownRevision = -1

const conflict: Outcome = { _tag: "Conflict" }

/**
 * Sends statements to a reader. The outcome `Again` means that the leader has no snapshot for them.
 * If the request is refused, the snapshot stays open.
 */
const ask = (access: Access, reads: Reads): Reading<Extract<Outcome, { readonly _tag: "Read" | "Again" }>> =>
  reads.statements.length > statementsMax ? Effect.undefined : access.ask({ _tag: "Reads", ...reads }).pipe(
    Effect.map((outcome) => outcome._tag === "Read" || outcome._tag === "Again" ? outcome : undefined),
    Effect.catchTag(["Malformed", "TooLarge"], () => Effect.undefined)
  )

/**
 * Returns true if a reader's outcome can go to the caller, without asking the writer. `Refused`
 * isn't final, because the writer allows some statements that a shared reader refuses.
 */
const isFinal = (outcome: Outcome | undefined): boolean =>
  outcome?._tag === "Done" || (outcome?._tag === "Failed" && outcome.reason !== "Refused")

export const batch = (access: Access, statements: ReadonlyArray<Statement>): Reading<ReadonlyArray<Result>> => {
  if (access.hasOneCommand === true || !statements.every(isQuery)) return Effect.undefined
  return Effect.flatMap(ask(access, { statements, repeated: 0, keeps: "Never" }), (read) => {
    if (read?._tag !== "Read") return Effect.undefined
    const outcomes = read.replies.map(replies.decode)
    const last = outcomes.at(-1)
    if (!isFinal(last)) return Effect.undefined
    if (last?._tag === "Failed") {
      return Effect.fail(fromFailure({ ...last, position: outcomes.length - 1 }, statements.length > 1))
    }
    const results = outcomes.flatMap((one) => one._tag === "Done" ? one.results : [])
    return Effect.succeed(results.map((one) => toResult(one, read.revision)))
  })
}

export class SnapshotReads {
  readonly #access: Access
  /**
   * True if the transaction asks for a snapshot. Every statement then runs in that snapshot, until
   * SQLite reports that one is a write. If false, only queries go to readers, and another client's
   * write between the first queries can cause a conflict. The flag becomes true with the first
   * statement for which `needsSnapshot` is true.
   */
  isEager: boolean
  #snapshot: string | undefined
  /**
   * The revision of the database at which all reads so far gave their results. It is `undefined`
   * until a read has looked at the database.
   */
  #revision: number | undefined

  constructor(access: Access, isEager: boolean) {
    this.#access = access
    this.isEager = isEager
  }

  /** Returns true if no write can have changed what the transaction has read. */
  readonly isCurrent: Effect.Effect<boolean, SqlFailure> = Effect.suspend(() =>
    this.#revision === undefined ? Effect.succeed(true) : Effect.map(
      this.#access.ask({ _tag: "Revision" }),
      (latest) => latest._tag === "Done" && latest.revision === this.#revision
    )
  )

  /** Returns the steps that must run again before the next statement. */
  #toRepeat(steps: ReadonlyArray<Step>): ReadonlyArray<Step> {
    if (this.#snapshot !== undefined) return []
    if (!this.isEager) return steps.filter((step) => isQuery(step.statement))
    return this.#revision === undefined ? steps.filter(isSetting) : steps
  }

  /**
   * Runs `statement` on a reader. Unless a snapshot is open, the earlier reads (`steps`) run again
   * before it, and the outcome is `Conflict` if their results have changed.
   */
  readonly read: (steps: ReadonlyArray<Step>, statement: Statement) => Reading<Outcome> = Effect.fnUntraced(
    function*(this: SnapshotReads, steps: ReadonlyArray<Step>, statement: Statement) {
      this.isEager ||= needsSnapshot(statement)
      if (!this.isEager && !isQuery(statement)) return undefined
      if (steps.length === 0 && !this.isEager) {
        const outcome = yield* this.#access.ask({ _tag: "Read", statement })
        this.#revision = outcome._tag === "Done" ? outcome.revision : unknownRevision
        return isFinal(outcome) ? outcome : undefined
      }
      const snapshot = this.#snapshot
      const earlier = this.#toRepeat(steps)
      const read = yield* ask(this.#access, {
        statements: [...earlier.map((step) => step.statement), statement],
        repeated: earlier.length,
        keeps: this.isEager ? "Always" : "IfTaken",
        ...(snapshot !== undefined && { snapshot })
      })
      if (read === undefined) return undefined
      this.#snapshot = read._tag === "Read" ? read.snapshot : undefined
      if (read._tag === "Again") return snapshot === undefined ? undefined : yield* this.read(steps, statement)
      const outcomes = read.replies.map(replies.decode)
      const isSame = earlier.every((step, i) => isAsSeen(step, outcomes[i]))
      if (!isSame && !(this.isEager && (yield* this.isCurrent))) return conflict
      if (read.isUnused !== true) this.#revision = read.revision
      const last = outcomes.at(-1)
      // A failure in a snapshot is final, because the writer would refuse the statement too.
      return isFinal(last) || (this.isEager && last?._tag === "Failed") ? last : undefined
    }
  )

  /** Ends the snapshot and runs `next`, without waiting for the snapshot's server to answer. */
  closeBefore<A, E>(next: Effect.Effect<A, E>): Effect.Effect<A, E> {
    const snapshot = this.#snapshot
    if (snapshot === undefined) return next
    this.#snapshot = undefined
    const closed = ask(this.#access, { statements: [], repeated: 0, keeps: "Never", snapshot })
    return Effect.andThen(Effect.forkDetach(Effect.ignore(closed), { startImmediately: true }), next)
  }
}
