/**
 * Sends the statements of one transaction to the leader, which keeps it open between them. If the
 * leader has taken it back, all statements go there again, with the results that the program has
 * seen. The transaction goes on only if they are the same, so it is serializable either way.
 */
import * as Effect from "effect/Effect"
import { digestOf } from "../model/Digests.ts"
import {
  encodeWork,
  type Outcome,
  type Seen,
  type Statement,
  type StatementResult,
  type Version,
  type Work
} from "../model/Messages.ts"
import { keywordOf } from "../model/SqlText.ts"
import { type Access, unexpected } from "./Access.ts"
import type { SqlFailure } from "./DatabaseError.ts"
import { attemptsMax } from "./Writes.ts"

/** A statement that has run. `rowid` is its latest `lastInsertRowid`. */
export interface Step {
  readonly statement: Statement
  readonly bytes: number
  seen: Seen
  rowid?: StatementResult["lastInsertRowid"]
}

/** A short transaction holds no turn, and sends all its statements each time. */
const [shortSteps, shortBytes] = [4, 16 << 10]

/** One request repeats at most so many statements, or bytes. */
const [repeatedSteps, repeatedBytes] = [1000, 256 << 10]

/** A transaction forgets its statements beyond this size, and then can't be repeated. */
const keptBytesMax = 64 << 20

/** The turn of a transaction that has become long, in milliseconds between two statements. */
const longHoldMs = 1000

/** A second run would have other results, and tests give the writer their clock and seed. */
const unrepeatable =
  /\b(?:random|randomblob|date|time|datetime|julianday|unixepoch|strftime|timediff)\s*\(|\bcurrent_[dt]/i

const sizeOf = ({ sql, values }: Statement): number =>
  values.reduce(
    (sum: number, one) => sum + (typeof one === "string" || one instanceof Uint8Array ? one.length : 8),
    64 + sql.length
  )

const withSeen = ({ seen, statement }: Step): Statement => ({ ...statement, seen })

const conflict: Outcome = { _tag: "Conflict" }

export class Steps {
  readonly #access: Access
  readonly #circumstances: Pick<Work, "timeMs" | "seed">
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

  constructor(access: Access, circumstances: Pick<Work, "timeMs" | "seed">, holdMs: number) {
    this.#access = access
    this.#circumstances = circumstances
    this.#holdMs = holdMs
  }

  /** A statement that has failed may have ended the transaction, which only its commit reports. */
  get needsCommit(): boolean {
    return this.#isWrite || (this.#turn === undefined && this.#steps.some(({ seen }) => seen.code !== undefined))
  }

  /** Adds a statement that has run, or that the next request runs first. */
  add(statement: Statement, seen: Seen): Step {
    const step = { statement, seen, bytes: sizeOf(statement) }
    this.#steps.push(step)
    this.#bytes += step.bytes
    return step
  }

  addResult(statement: Statement, { changes, columns, lastInsertRowid, rows }: StatementResult): Step {
    const step = this.add(statement, { changes, ...(columns.length > 0 && { digest: digestOf(statement.sql, rows) }) })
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

  /** Returns the end of the steps that fit into a request with those from `#ran` on. */
  #pieceEnd(room: number): number {
    let end = this.#ran
    for (let bytes = 0; end < this.#steps.length && end < this.#ran + repeatedSteps; end++) {
      if ((bytes += this.#steps[end]?.bytes ?? 0) > room && end > this.#ran) break
    }
    return end
  }

  #request(end: number, next: Statement | undefined, isCommit: boolean, store?: Uint8Array) {
    const isWhole = !this.#isHeld
    const statements = this.#steps.slice(isWhole ? 0 : this.#ran, end).map(withSeen)
    const run = {
      work: encodeWork({ ...this.#circumstances, statements: next === undefined ? statements : [...statements, next] }),
      ...(!isCommit && { holdMs: this.#holdMs }),
      ...(this.#turn && { turn: this.#turn }),
      ...(isWhole && { skip: this.#ran }),
      ...(this.#revision !== undefined && { revision: this.#revision })
    }
    const sent = this.#access.run(
      run,
      this.#isHeld ? "holder" : this.#holdMs > 0 && !isCommit ? "waiter" : "shared",
      store
    )
    // Only a commit can have an effect, so the loss of another request costs just the turn.
    return isCommit
      ? sent
      : Effect.catchTag(sent, ["OutcomeUnknown", "SessionExpired"], () => Effect.succeed<Outcome>({ _tag: "Again" }))
  }

  #lose(): void {
    this.#turn = undefined
    this.#ran = 0
    this.#isHeld = false
  }

  /** Runs the steps that the leader lacks, and then `next` or the commit. */
  readonly #send = Effect.fnUntraced(function*(this: Steps, next: Statement | undefined, store?: Uint8Array) {
    const nextBytes = next === undefined ? store?.length ?? 0 : sizeOf(next)
    const isLong = this.#steps.length >= shortSteps || this.#bytes + nextBytes > shortBytes
    if (isLong && this.#holdMs === 0) this.#holdMs = longHoldMs
    for (let attempt = 1; attempt <= attemptsMax;) {
      if (!this.#isHeld && !this.#isRepeatable) break
      const end = this.#pieceEnd(repeatedBytes)
      const sentBytes = this.#steps.slice(this.#isHeld ? this.#ran : 0, end).reduce((sum, { bytes }) => sum + bytes, 0)
      const isLast = end === this.#steps.length && (sentBytes === 0 || sentBytes + nextBytes <= repeatedBytes)
      const outcome: Outcome = yield* isLast
        ? this.#request(end, next, next === undefined, store)
        : this.#request(end, undefined, false)
      const count = end + Number(isLast && next !== undefined)
      if (outcome._tag === "Open" || outcome._tag === "Done") {
        const failures = Number(outcome._tag === "Open" && outcome.failure !== undefined)
        if (
          !this.#updateRowids(count - failures - outcome.results.length, outcome.results) && outcome._tag === "Open"
        ) {
          this.#turn = outcome.turn
          break
        }
      }
      if (outcome._tag !== "Open") this.#lose()
      else {
        this.#turn = outcome.turn
        this.#ran = count
        this.#isHeld = outcome.isHeld
        this.#revision = outcome.revision
        this.#isWrite ||= outcome.isWrite
        if (outcome.isHeld) this.#holdMs ||= longHoldMs
      }
      if (outcome._tag === "Again") attempt++
      else if (isLast || outcome._tag !== "Open" || outcome.failure !== undefined) {
        return isLast || outcome._tag !== "Open" ? outcome : conflict
      }
    }
    return conflict
  })

  /** Runs a statement. The caller then adds it, unless it has failed and ended the turn. */
  run(statement: Statement): Effect.Effect<Outcome, SqlFailure> {
    if (this.#isHeld && this.#bytes > keptBytesMax) {
      this.#steps = this.#steps.slice(this.#ran)
      this.#bytes = this.#ran = 0
      this.#isRepeatable = false
    }
    const isUnrepeatable = unrepeatable.test(statement.sql)
    if (isUnrepeatable) this.#holdMs ||= longHoldMs
    if (this.#holdMs > 0 || this.#steps.length > 0 || keywordOf(statement.sql) !== "select") {
      return this.#sendOrLose(statement)
    }
    // The first read needs no writer.
    return Effect.flatMap(this.#access.ask({ _tag: "Read", statement }), (outcome) => {
      if (outcome._tag === "Failed") return this.#sendOrLose(statement)
      if (outcome._tag !== "Done") return unexpected(outcome)
      this.#revision = outcome.revision
      return Effect.succeed(outcome)
    })
  }

  /** After an error or an interruption, the leader may have run a statement that is no step. */
  #sendOrLose(next: Statement | undefined, store?: Uint8Array): Effect.Effect<Outcome, SqlFailure> {
    return Effect.onError(this.#send(next, store), () => this.release)
  }

  commit(store: Uint8Array | undefined): Effect.Effect<Outcome, SqlFailure> {
    return this.#sendOrLose(undefined, store)
  }

  /** Gives up the turn, without waiting for the leader. */
  readonly release: Effect.Effect<void> = Effect.suspend(() => {
    const turn = this.#isHeld ? this.#turn : undefined
    this.#lose()
    if (turn === undefined) return Effect.void
    const ended = Effect.ignore(this.#access.run({ work: new Uint8Array(), turn }, "holder"))
    return Effect.asVoid(Effect.forkDetach(ended, { startImmediately: true }))
  })
}
