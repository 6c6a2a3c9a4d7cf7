/**
 * The part of a transaction before its first write. The transaction reads from a snapshot of this
 * server's database file, and keeps a hash of each result. A snapshot can end early, for example
 * when it gets too old. The transaction can then continue on a newer snapshot, provided that its
 * earlier reads give the same results there.
 */
import * as Effect from "effect/Effect"
import { type Access, unexpected } from "../../features/sql/client/Access.ts"
import type { SqlFailure } from "../../features/sql/client/DatabaseError.ts"
import { isAsSeen, type Step, Transcript } from "../../features/sql/client/Transcript.ts"
import type { Counters } from "../../features/sql/engine/Reader.ts"
import { snapshotLimits } from "../../features/sql/model/Limits.ts"
import { isCatchable, type Outcome, replies, type Seen, type Statement } from "../../features/sql/model/Messages.ts"
import type { LocalDatabase } from "../../features/sql/server/reads/LocalDatabase.ts"
import type { Snapshot } from "../../features/sql/server/replica/ReadSnapshots.ts"
import { type LibsqlError, problem } from "./Errors.ts"
import { keptBytesMax } from "./Limits.ts"

type Reading<A> = Effect.Effect<A, SqlFailure | LibsqlError>

/**
 * The most attempts at one read. A read is repeated if its snapshot is lost while it runs. Without
 * a limit, a statement that crashes the SQLite process would be repeated for ever.
 */
const attemptsMax = 3

const tooMany = `not applied: this server has ${snapshotLimits.count} read transactions of the database; try again`

const ended = "not applied: the snapshot of this transaction has ended, and other writes changed what it had read. " +
  `A snapshot ends after ${snapshotLimits.ageMs} ms, after many writes, or when a read reaches statementMsMax; ` +
  "roll back, and run the transaction again"

const seenOf = (outcome: Outcome): Seen | undefined => {
  if (outcome._tag === "Failed") return isCatchable(outcome) ? { code: outcome.code } : undefined
  const digest = outcome._tag === "Done" ? outcome.results[0]?.digest : undefined
  return digest && { digest: new Uint8Array(digest) }
}

export class ReadPhase {
  readonly #access: Access
  readonly #local: LocalDatabase | undefined
  readonly #counters: Counters
  #snapshot: Snapshot | undefined
  /** The revision at which all reads so far are known to give the results that the client got. */
  #revision: number | undefined
  /** The reads so far, with their hashes. It is `undefined` once they exceed `keptBytesMax`. */
  #transcript: Transcript | undefined = new Transcript()

  constructor(access: Access, local: LocalDatabase | undefined, counters: Counters) {
    this.#access = access
    this.#local = local
    this.#counters = counters
  }

  get reads(): ReadonlyArray<Step> | undefined {
    return this.#transcript?.steps
  }

  readonly close: Effect.Effect<void> = Effect.suspend(() => {
    const snapshot = this.#snapshot
    this.#snapshot = undefined
    return snapshot?.close ?? Effect.void
  })

  /** Asks the cluster for the latest revision. This also checks that the token may read. */
  readonly #latestRevision: Reading<number> = Effect.flatMap(
    Effect.suspend(() => this.#access.ask({ _tag: "Revision" })),
    (outcome) => outcome._tag === "Done" ? Effect.succeed(outcome.revision) : unexpected(outcome)
  )

  /** Returns true if nothing was committed since the snapshot. */
  readonly isCurrent: Reading<boolean> = Effect.map(this.#latestRevision, (latest) => latest === this.#revision)

  /**
   * Repeats the earlier reads on a new snapshot. Returns false if that snapshot ends meanwhile, and
   * fails if a result differs.
   */
  readonly #repeatOn = Effect.fnUntraced(function*(this: ReadPhase, snapshot: Snapshot) {
    if (this.reads?.length === 0 || (yield* this.isCurrent)) return true
    if (this.reads === undefined) return yield* problem("SQLITE_BUSY", ended)
    for (const step of this.reads) {
      const reply = yield* snapshot.read(step.statement)
      if (reply === undefined) return false
      if (!isAsSeen(step, replies.decode(reply))) return yield* problem("SQLITE_BUSY", ended)
    }
    return true
  })

  /**
   * Opens a snapshot at the latest revision, and repeats the earlier reads on it. Returns false if
   * this server has no usable file.
   */
  readonly #open = Effect.fnUntraced(function*(this: ReadPhase) {
    const revision = yield* this.#latestRevision
    const lent = this.#local === undefined ? "NoFile" : yield* this.#local.snapshot(revision, this.#counters)
    if (lent === "TooMany") return yield* problem("SQLITE_BUSY", tooMany)
    if (lent === "NoFile") return false
    this.#snapshot = lent
    if (yield* Effect.onError(this.#repeatOn(lent), () => this.close)) this.#revision = lent.revision
    else yield* this.close
    return true
  })

  #note(statement: Statement, outcome: Outcome): Effect.Effect<void> {
    const isRead = outcome._tag === "Done" && statement.isDescribed !== true
    // As in SQLite, the snapshot is fixed only by the first statement that runs. So close the
    // snapshot again if the first statement failed, or was only compiled for a `describe` request.
    if (!isRead && this.reads?.length === 0) return this.close
    const seen = seenOf(outcome)
    if (seen === undefined || this.#transcript === undefined) return Effect.void
    this.#transcript.add(statement, seen)
    if (this.#transcript.bytes > keptBytesMax) this.#transcript = undefined
    return Effect.void
  }

  /**
   * Runs a statement on this server's snapshot. Returns `undefined` if that isn't possible, and the
   * statement must go to the leader.
   */
  readonly read: (statement: Statement) => Reading<Outcome | undefined> = Effect.fnUntraced(
    function*(this: ReadPhase, statement: Statement) {
      // Check the token again, because it may have lost the right to read since the snapshot began.
      if (this.#snapshot !== undefined) yield* this.#access.ask({ _tag: "Revision" }, { consistency: "stale" })
      for (let attempt = 0; attempt < attemptsMax; attempt++) {
        if (this.#snapshot === undefined && !(yield* this.#open())) break
        const reply = yield* this.#snapshot?.read(statement) ?? Effect.undefined
        const outcome = reply && replies.decode(reply)
        if (outcome !== undefined) return yield* Effect.as(this.#note(statement, outcome), outcome)
        yield* this.close
      }
      return undefined
    }
  )
}
