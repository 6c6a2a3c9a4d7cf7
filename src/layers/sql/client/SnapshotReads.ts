/**
 * Sends the reads of a batch, or of a transaction before its first write. They see one state of the
 * database, and take no lock. The result `undefined` leaves them to the writer, as at level 4.
 */
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import { digestOf } from "../model/Digests.ts"
import { isCatchable, type Outcome, type Query, replies, type Seen, type Statement } from "../model/Messages.ts"
import { keywordOf } from "../model/SqlText.ts"
import type { Access } from "./Access.ts"
import { fromFailure, type SqlFailure } from "./DatabaseError.ts"
import type { Result } from "./Service.ts"
import { toResult } from "./Statements.ts"

type Reads = Omit<Extract<Query, { readonly _tag: "Reads" }>, "_tag">
type Reading<A> = Effect.Effect<A | undefined, SqlFailure>

interface Step {
  readonly statement: Statement
  readonly seen: Seen
}

/** Each statement is a call of a process, so the writer is much faster with more. */
const statementsMax = 1000

/** Only the writer knows whether the counters have a value. */
export const isRead = ({ sql }: Statement): boolean =>
  /^(?:select|with|values)$/.test(keywordOf(sql)) && !/(?:changes|last_insert_rowid)\W*\(/i.test(sql)

const ask = (access: Access, reads: Reads): Reading<Extract<Outcome, { readonly _tag: "Read" }>> =>
  reads.statements.length > statementsMax ? Effect.undefined : access.ask({ _tag: "Reads", ...reads }).pipe(
    Effect.map((outcome) => outcome._tag === "Read" ? outcome : undefined),
    Effect.catchTag(["Malformed", "TooLarge"], () => Effect.undefined)
  )

/** The writer allows some statements that a reader refuses. */
const isFinal = (outcome: Outcome | undefined): boolean =>
  outcome?._tag === "Done" || (outcome?._tag === "Failed" && outcome.reason !== "Refused")

const isAsSeen = ({ seen, statement }: Step, outcome: Outcome | undefined): boolean => {
  if (outcome?._tag === "Failed") return isCatchable(outcome) && outcome.code === seen.code
  const result = outcome?._tag === "Done" ? outcome.results[0] : undefined
  if (result === undefined || seen.digest === undefined) return false
  return Buffer.compare(seen.digest, result.digest ?? digestOf(statement.sql, result.rows)) === 0
}

export const batch = (access: Access, statements: ReadonlyArray<Statement>): Reading<ReadonlyArray<Result>> => {
  if (access.hasOneCommand === true || !statements.every(isRead)) return Effect.undefined
  return Effect.flatMap(ask(access, { statements, repeated: 0, keeps: "Never" }), (read) => {
    const outcomes = read?.replies.map(replies.decode) ?? []
    const last = outcomes.at(-1)
    if (read === undefined || !isFinal(last)) return Effect.undefined
    if (last?._tag === "Failed") {
      return Effect.fail(fromFailure({ ...last, position: outcomes.length - 1 }, statements.length > 1))
    }
    const results = outcomes.flatMap((one) => one._tag === "Done" ? one.results : [])
    return Effect.succeed(results.map((one) => toResult(one, read.revision)))
  })
}

export class SnapshotReads {
  readonly #access: Access
  /** Takes a snapshot at the first read. Otherwise a write between the first reads can conflict. */
  readonly isEager: boolean
  #snapshot: string | undefined

  constructor(access: Access, isEager: boolean) {
    this.#access = access
    this.isEager = isEager
  }

  /** Without a snapshot, the earlier reads run again, and other results are a `Conflict`. */
  read(steps: ReadonlyArray<Step>, statement: Statement): Reading<Outcome> {
    if (steps.length === 0 && !this.isEager) {
      return Effect.map(this.#access.ask({ _tag: "Read", statement }), (one) => isFinal(one) ? one : undefined)
    }
    const snapshot = this.#snapshot
    const earlier = snapshot === undefined ? steps.filter((step) => isRead(step.statement)) : []
    const asked = ask(this.#access, {
      statements: [...earlier.map((step) => step.statement), statement],
      repeated: earlier.length,
      keeps: this.isEager ? "Always" : "IfTaken",
      ...(snapshot !== undefined && { snapshot })
    })
    return Effect.flatMap(asked, (read): Reading<Outcome> => {
      this.#snapshot = read?.snapshot
      if (read === undefined) return snapshot === undefined ? Effect.undefined : this.read(steps, statement)
      const outcomes = read.replies.map(replies.decode)
      if (!earlier.every((step, i) => isAsSeen(step, outcomes[i]))) return Effect.succeed({ _tag: "Conflict" })
      return Effect.succeed(isFinal(outcomes.at(-1)) ? outcomes.at(-1) : undefined)
    })
  }

  /** Ends the snapshot, without waiting for its server. */
  closeBefore<A, E>(next: Effect.Effect<A, E>): Effect.Effect<A, E> {
    const snapshot = this.#snapshot
    if (snapshot === undefined) return next
    this.#snapshot = undefined
    const closed = ask(this.#access, { statements: [], repeated: 0, keeps: "Never", snapshot })
    return Effect.andThen(Effect.forkDetach(Effect.ignore(closed), { startImmediately: true }), next)
  }
}
