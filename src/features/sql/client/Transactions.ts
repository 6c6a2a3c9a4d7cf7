/**
 * Runs the attempts of a transaction, and decides when it takes the write lock. `begin` takes the
 * lock at once.
 *
 * The first attempt of a short transaction takes no lock, because most transactions touch different
 * rows. After a conflict, the next attempt takes the lock at its first statement. Other writes then
 * wait 0.5 seconds for each of its statements. That time doubles with each attempt, up to 5
 * seconds.
 *
 * A first attempt that has written takes the lock if it exceeds 4 statements, 16 KiB or 100 ms in
 * SQLite, or if it uses time or random numbers. Other writes then wait 1 second for each of its
 * statements.
 *
 * The first attempt reads without a snapshot of the database. If a write changes the results of
 * those reads, the next attempt uses a snapshot. A statement with time, random numbers, a pragma,
 * `explain` or `savepoint` gets a snapshot at once. If five attempts have had a conflict while only
 * reading, the next one takes the lock.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Struct from "effect/Struct"
import { malformed } from "../../../layers/kv/client/StoreAccess.ts"
import * as Txn from "../../../layers/kv/client/Txn.ts"
import { OutcomeUnknown } from "../../../services/errors/RaftErrors.ts"
import { lockHoldMs, transactionAttemptsMax } from "../model/Limits.ts"
import { type Failure, isCatchable, type Outcome, type Statement, type StatementResult } from "../model/Messages.ts"
import { Savepoints } from "../model/Savepoints.ts"
import { savepointOf, type SavepointStatement } from "../model/StatementSplitter.ts"
import { TextCache } from "../model/TextCache.ts"
import { type Access, unexpected } from "./Access.ts"
import { CallOrder } from "./CallOrder.ts"
import { Contention } from "./Contention.ts"
import { conflict, type DatabaseError, fromFailure, lostLock, outdated, type SqlFailure } from "./DatabaseError.ts"
import * as Nesting from "./Nesting.ts"
import { OpenTransaction, type Options } from "./OpenTransaction.ts"
import type * as Service from "./Service.ts"
import * as Statements from "./Statements.ts"
import { StorePart, storeRefusal, toStorePart } from "./StorePart.ts"
import * as UnusedLockWarning from "./UnusedLockWarning.ts"

const ended = "this transaction has ended with a commit or a rollback; "
  + "begin another one, or await all its statements before it ends"

const takenBack = "a rollback to an earlier savepoint, or a release, has ended this savepoint; create it again"

interface Savepoint {
  readonly name: string
  /** The number of operations in `StorePart` when the savepoint was created. */
  readonly mark: number
}

class Attempt {
  readonly #steps: OpenTransaction
  readonly #toConflict: () => DatabaseError
  readonly #store = new StorePart()
  readonly #order = new CallOrder()
  /** The savepoints that SQLite still has, whether a statement or `savepoint` has made them. */
  readonly #savepoints = new Savepoints<Savepoint>()
  /** True after a statement such as `insert or rollback` has failed. */
  #isRolledBack = false
  #committed: Exit.Exit<void, SqlFailure> | undefined
  #isOver = false
  /**
   * The error of a failed request for the lock. `begin` has no way to report an error, so it is
   * kept here until the first statement, which fails with it.
   */
  #lockFailure: SqlFailure | undefined
  hasConflict = false
  hasFailedToConfirm = false

  constructor(steps: OpenTransaction, toConflict: () => DatabaseError) {
    this.#steps = steps
    this.#toConflict = toConflict
  }

  asOuter(access: Access, kind: Nesting.Outer["kind"]): Nesting.Outer {
    const state: Nesting.Outer["state"] = () => this.#isOver ? "Over" : this.#steps.lockState
    return { access, kind, state, idleAfter: () => this.#order.idleAfter }
  }

  readonly hasUnusedLock = (): boolean =>
    !this.#isOver && this.#steps.lockState !== "None" && !this.#steps.isWrite && this.#store.mark() === 0

  /** Waits for the write lock. Returns false if the token has no right to it. */
  lock(mode: "Locked" | "Reserved"): Effect.Effect<boolean> {
    return Effect.match(mode === "Locked" ? Effect.asVoid(this.#steps.lock) : this.#steps.reserve, {
      onSuccess: () => true,
      onFailure: (error) => {
        this.#lockFailure = error
        return error._tag !== "Unauthorized"
      }
    })
  }

  #run(statement: Statement): Effect.Effect<Outcome, SqlFailure> {
    const failure = this.#lockFailure
    this.#lockFailure = undefined
    return failure === undefined ? this.#steps.run(statement) : Effect.fail(failure)
  }

  #confirm(): Effect.Effect<void, SqlFailure> {
    return Effect.map(this.#steps.confirm(), (outcome) => {
      // A `Failed` outcome confirms the earlier statements only if it is an error that a program
      // can catch. Any other failure may have stopped the request before they ran.
      this.hasFailedToConfirm = outcome._tag === "Conflict" || (outcome._tag === "Failed" && !isCatchable(outcome))
      this.hasConflict ||= this.hasFailedToConfirm
    })
  }

  /**
   * Waits until the tentative results that the transaction's function has seen are in the log. Such
   * results may show other commits that the log doesn't have yet. The wait is needed even if this
   * transaction doesn't commit, because the function may have based its return value or its error
   * on them.
   */
  confirm(): Effect.Effect<void, SqlFailure> {
    const isNeeded = (): boolean => this.#steps.isUnconfirmed && !this.hasConflict
    if (!isNeeded()) return Effect.void
    return this.#order.run((turn) =>
      Effect.andThen(turn, () => {
        if (!isNeeded()) return Effect.void
        // Confirming can take the lock again. If the function has already rolled back, nothing else
        // would free that lock, so release it here.
        return this.#isOver ? Effect.ensuring(this.#confirm(), this.#steps.release) : this.#confirm()
      })
    )
  }

  #ifOpen<A>(run: () => Effect.Effect<A, SqlFailure>): Effect.Effect<A, SqlFailure> {
    return this.#isOver ? Effect.fail(malformed(ended)) : this.hasConflict ? Effect.fail(this.#toConflict()) : run()
  }

  #inOrder<A>(run: () => Effect.Effect<A, SqlFailure>): Effect.Effect<A, SqlFailure> {
    return this.#order.run((turn) => Effect.andThen(turn, () => this.#ifOpen(run)))
  }

  #conflict(): Effect.Effect<never, DatabaseError> {
    this.hasConflict = true
    return Effect.andThen(this.#steps.release, Effect.fail(this.#toConflict()))
  }

  /**
   * Converts a failure to an error. After a statement such as `insert or rollback` has failed, each
   * later request replays it and fails again. The message then says that an earlier statement is to
   * blame.
   */
  #toError(failure: Failure): DatabaseError {
    if (!this.#isRolledBack || failure.reason !== "Constraint") return fromFailure(failure)
    const message = `an earlier statement has rolled back this transaction: ${failure.message}`
    return fromFailure({ ...failure, message })
  }

  /** Applies a savepoint statement to the collected jobs and keys, as SQLite does to the rows. */
  #follow({ kind, name }: SavepointStatement): void {
    if (kind === "savepoint") return this.#savepoints.add({ name, mark: this.#store.mark() })
    const savepoint = this.#savepoints.unwind(kind, name)
    if (savepoint !== undefined && kind === "rollback to") this.#store.rollbackTo(savepoint.mark)
  }

  #record(statement: Statement, result: StatementResult): Service.Result {
    const control = savepointOf(statement.sql)
    if (control !== undefined) this.#follow(control)
    const step = this.#steps.transcript.addResult(statement, result)
    // Use a getter to notice whether the program reads the rowid. Only then must a replay produce
    // the same one. Otherwise any insert by another client would cause a conflict.
    return Object.defineProperty(Statements.toResult(result, 0), "lastInsertRowid", {
      get: () => {
        step.seen = { ...step.seen, lastInsertRowid: step.rowid ?? 0 }
        return step.rowid
      }
    })
  }

  execute(statement: Statement): Effect.Effect<Service.Result, SqlFailure> {
    return this.#inOrder(() =>
      Effect.flatMap(this.#run(statement), (outcome) => {
        if (outcome._tag === "Conflict") return this.#conflict()
        const failure = outcome._tag === "Failed" ? outcome : outcome._tag === "Open" ? outcome.failure : undefined
        if (failure !== undefined) {
          // The program may catch the error and go on. Record the failure like a result, so that a
          // replay must fail in the same way.
          if (outcome._tag === "Open" || isCatchable(failure)) {
            this.#steps.transcript.add(statement, { code: failure.code })
          }
          const error = this.#toError(failure)
          // A violation with the outcome `Failed` has rolled the transaction back, as
          // `insert or rollback` does. Other violations have the outcome `Open`.
          this.#isRolledBack ||= outcome._tag === "Failed" && failure.reason === "Constraint"
          return Effect.fail(error)
        }
        const result = outcome._tag === "Open" || outcome._tag === "Done" ? outcome.results.at(-1) : undefined
        return result === undefined ? unexpected(outcome) : Effect.succeed(this.#record(statement, result))
      })
    )
  }

  /**
   * Adds a job, key or condition to the transaction's command for the store (`StorePart`). The
   * operations stay in the order of the calls, however long each `make` takes.
   */
  include<A, E>(
    make: Effect.Effect<A, E>,
    toTxn: (made: A) => Txn.Operation<unknown>
  ): Effect.Effect<A, E | SqlFailure> {
    return this.#order.run((turn) =>
      Effect.gen({ self: this }, function*() {
        const made = yield* make
        const part = yield* toStorePart(toTxn(made))
        yield* turn
        return yield* this.#ifOpen(() => {
          this.#store.include(part)
          return Effect.succeed(made)
        })
      })
    )
  }

  /**
   * Records a savepoint statement without sending it. It has no result to wait for, so it is sent
   * together with the next statement.
   */
  #append(control: SavepointStatement): void {
    this.#steps.transcript.add({ sql: `${control.kind} ${control.name}`, values: [] }, {})
    this.#follow(control)
  }

  readonly savepoint: Effect.Effect<Service.Savepoint, SqlFailure> = Effect.suspend(() =>
    this.#inOrder(() => {
      const at = this.#savepoints.all.length
      const name = `savepoint_${at + 1}`
      this.#append({ kind: "savepoint", name })
      const savepoint = this.#savepoints.all[at]
      const rollback = this.#inOrder(() =>
        this.#savepoints.all[at] === savepoint
          ? Effect.succeed(this.#append({ kind: "rollback to", name }))
          : Effect.fail(malformed(takenBack))
      )
      return Effect.succeed({ rollback })
    })
  )

  #commit(store: Uint8Array | undefined): Effect.Effect<void, SqlFailure> {
    // A transaction that has only read needs no commit, because the leader has already confirmed
    // that all its results were true at one moment.
    if (store === undefined && !this.#steps.needsCommit) return this.#steps.release
    const wasUnconfirmed = this.#steps.isUnconfirmed
    return Effect.flatMap(this.#steps.commit(store), (outcome) => {
      if (outcome._tag === "Conflict") return this.#conflict()
      if (outcome._tag === "Failed") return Effect.fail(this.#toError(outcome))
      if (outcome._tag !== "StoreRefused") return outcome._tag === "Done" ? Effect.void : unexpected(outcome)
      if (!wasUnconfirmed) return storeRefusal(outcome.reply)
      // The leader checks the conditions of `require` against the applied state of the key-value
      // store. That state may be older than the tentative rows that this transaction has seen. So
      // wait until those rows are in the log, and try the commit again.
      return Effect.andThen(this.#confirm(), () => this.hasConflict ? this.#conflict() : this.#commit(store))
    })
  }

  /**
   * Commits the transaction. A second call repeats the result of the first, because an error would
   * wrongly tell the program that nothing was applied.
   */
  readonly commit: Effect.Effect<void, SqlFailure> = this.#order.run((turn) =>
    Effect.andThen(turn, () =>
      this.#committed ?? this.#ifOpen(() => {
        this.#isOver = true
        return Effect.onExit(this.#commit(this.#store.command()), (exit) =>
          Effect.sync(() => {
            this.#committed = Exit.hasInterrupts(exit) ? Exit.fail(new OutcomeUnknown()) : exit
          }))
      }))
  )

  /** Rolls the transaction back. Calls that are still running end first, and later ones fail. */
  readonly rollback: Effect.Effect<void> = Effect.suspend(() => {
    if (this.#isOver) return Effect.void
    this.#isOver = true
    const released = this.#order.run((turn) => Effect.andThen(turn, this.#steps.release))
    return Effect.asVoid(Effect.forkDetach(released, { startImmediately: true }))
  })
}

const toTransaction = (attempt: Attempt): Service.OpenTransaction => ({
  ...Statements.make<never>((statement, options) =>
    options === undefined
      ? attempt.execute(statement)
      : Effect.fail(malformed("the statements of a transaction take no options"))
  ),
  add: (queue, payload, options) =>
    typeof queue?.adding === "function"
      ? Effect.map(attempt.include(queue.adding(payload, options), (job) => Txn.all(job)), ({ id }) => ({ id }))
      : Effect.fail(malformed("the first argument of add must be a queue, not its name")),
  store: (operation) => attempt.include(Effect.void, () => Txn.all(operation)),
  require: (condition) => attempt.include(Effect.void, () => Txn.if(condition).then()),
  savepoint: attempt.savepoint,
  commit: attempt.commit,
  rollback: attempt.rollback
})

/** In a transaction's second attempt, other writes wait this long for each next statement. */
const secondHoldMs = 500

/**
 * After this many attempts have met a conflict while only reading, the next one takes the lock.
 * Otherwise the transaction might never finish.
 */
const readingAttemptsMax = 5

/**
 * The ways in which `begin` takes the write lock:
 *
 * - `Locked` has the lock until the transaction ends.
 * - `Snapshot` reads a snapshot, and takes the lock at its first write, like SQLite's `begin`.
 * - `Reserved` is a `Snapshot` that has the lock for its first second. It serves `begin deferred`,
 *   which programs use both for updates and for long reports. An update needs the lock to avoid a
 *   conflict, and a report must not keep it.
 */
export type Mode = "Locked" | "Reserved" | "Snapshot"

const BeginMode = Context.Reference<Mode>("titan/sql/BeginMode", { defaultValue: () => "Locked" })

type Begin = Service.Database["begin"]

export const beginAs = ({ begin }: Service.Database, mode: Mode): Begin => Effect.provideService(begin, BeginMode, mode)

export const beginDeferred = (database: Service.Database): Begin => beginAs(database, "Snapshot")

/**
 * Begins a transaction. A client with a read-only token gets a snapshot instead of the lock,
 * because libraries use the same `begin` for transactions that read and for those that write.
 */
const beginOnce: (access: Access, wanted: Mode, observe: UnusedLockWarning.Observe) => Begin = Effect.fnUntraced(
  function*(access, wanted, observe) {
    const { isNested, untilFree } = yield* Nesting.of(access)
    const mode = isNested ? "Snapshot" : wanted
    const usesSnapshot = mode !== "Locked"
    const options: Options = { holdMs: lockHoldMs, usesSnapshot, isTiedToConnection: true, untilFree }
    const steps = new OpenTransaction(access, yield* access.circumstances, options)
    const attempt = new Attempt(steps, usesSnapshot ? outdated : lostLock)
    if (mode !== "Snapshot" && !(yield* attempt.lock(mode))) return yield* beginOnce(access, "Snapshot", observe)
    const tx = yield* Nesting.begin(toTransaction(attempt), attempt.asOuter(access, "Open"))
    return mode === "Snapshot" ? tx : yield* observe(tx, attempt.hasUnusedLock)
  }
)

export const make = (access: Access, name: string): Pick<Service.Database, "transaction" | "begin" | "attempts"> => {
  const observe = UnusedLockWarning.make(name)
  const contentions = new TextCache<Contention>()
  const attempts: Service.Database["attempts"] = Effect.fnUntraced(function*(body) {
    const { isNested, untilFree } = yield* Nesting.of(access)
    // After a failed confirmation, accept no more tentative results. Otherwise a function whose
    // replay always differs would end with a conflict that hides its own error.
    let hasFailedToConfirm = false
    // The number of attempts that begin without the lock. It grows with each conflict that comes
    // before the first write, because a function that only reads may never need the lock.
    let attemptsWithoutLock = 1
    for (let count = 1; count <= transactionAttemptsMax; count++) {
      // A function that is slow between its statements gets more time with each attempt.
      const holdMs = secondHoldMs * 2 ** Math.min(Math.max(count - 2, 0), 4)
      let takesNoLock = count === attemptsWithoutLock
      let contention: Contention | undefined
      const onFirst = ({ sql }: Statement): number | undefined => {
        contention = contentions.get(sql) ?? contentions.set(sql, new Contention())
        takesNoLock = isNested || !contention.needsLock()
        return takesNoLock ? undefined : holdMs
      }
      const acceptsTentative: boolean = !hasFailedToConfirm
      const options: Options = takesNoLock
        ? { holdMs: 0, onFirst, usesSnapshot: count > 1, acceptsTentative, untilFree }
        : { holdMs, acceptsTentative, untilFree }
      const steps = new OpenTransaction(access, yield* access.circumstances, options)
      const attempt = new Attempt(steps, () => conflict(1))
      const running = Effect.suspend(() => body(toTransaction(attempt)))
      const ran = Effect.exit(Nesting.enclose(running, attempt.asOuter(access, "Repeated")))
      // Always end the attempt, even if this fiber is interrupted. A function that uses promises
      // keeps running after an abort, and its next statement must fail.
      const exit = yield* Effect.ensuring(Effect.tap(ran, () => attempt.confirm()), attempt.rollback)
      hasFailedToConfirm ||= attempt.hasFailedToConfirm
      if (count < readingAttemptsMax && attempt.hasConflict && steps.isReading) attemptsWithoutLock++
      else if (takesNoLock) contention?.note(attempt.hasConflict)
      if (attempt.hasConflict) continue
      if (contention !== undefined && Exit.isSuccess(exit) && !steps.isWrite) contention.hasReaders = true
      return yield* exit
    }
    return yield* conflict(transactionAttemptsMax)
  })
  return {
    attempts,
    transaction: (body) => attempts((open) => Effect.tap(body(Struct.omit(open, ["commit", "rollback"])), open.commit)),
    begin: Effect.flatMap(BeginMode, (mode) => beginOnce(access, mode, observe))
  }
}
