/**
 * Transactions without locks. For each statement, the leader runs the statements so far and takes
 * them back. The commit is one command with all statements and the results that the program has
 * seen. Each server runs them again, and keeps them only if the results are the same. The program
 * would then have done the same at that place in the log, so the transaction is serializable.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Random from "effect/Random"
import * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import { malformed } from "../../kv/client/StoreAccess.ts"
import * as Txn from "../../kv/client/Txn.ts"
import { transactionStatementsMax } from "../model/Limits.ts"
import type { Proof, Seen, Statement, StatementResult, Work } from "../model/Messages.ts"
import { type Access, unexpected } from "./Access.ts"
import { CallOrder } from "./CallOrder.ts"
import { conflict, DatabaseError, fromFailure, type SqlFailure } from "./DatabaseError.ts"
import type * as Service from "./Service.ts"
import * as Statements from "./Statements.ts"
import { StorePart, storeRefusal, toStorePart } from "./StorePart.ts"

/** A statement that has run. `rowid` is its latest `lastInsertRowid`. */
interface Step {
  readonly statement: Statement
  seen: Seen
  rowid?: StatementResult["lastInsertRowid"]
}

const ended = "this transaction has ended; await all its statements before its function returns"

const takenBack = "a rollback to an earlier savepoint has taken back this one; create it again"

const tooMany = (): DatabaseError =>
  new DatabaseError({
    reason: "Limit",
    message: `not applied: a transaction has at most ${transactionStatementsMax} statements; use batch for more`
  })

class Attempt {
  readonly #access: Access
  readonly #circumstances: Pick<Work, "timeMs" | "seed">
  readonly #steps: Array<Step> = []
  readonly #store = new StorePart()
  readonly #order = new CallOrder()
  #proof: Proof | undefined
  #isWrite = false
  /** The savepoints that no rollback has taken back, by the position of their step. */
  readonly #savepoints: Array<number> = []
  #committed: Exit.Exit<void, SqlFailure> | undefined
  isOver = false
  hasConflict = false

  constructor(access: Access, given: Pick<Work, "timeMs" | "seed">) {
    this.#access = access
    this.#circumstances = given
  }

  #ifOpen<A>(run: () => Effect.Effect<A, SqlFailure>): Effect.Effect<A, SqlFailure> {
    return this.isOver ? Effect.fail(malformed(ended)) : this.hasConflict ? Effect.fail(conflict(1)) : run()
  }

  #inTurn<A>(run: () => Effect.Effect<A, SqlFailure>): Effect.Effect<A, SqlFailure> {
    return this.#order.run((turn) => Effect.andThen(turn, () => this.#ifOpen(run)))
  }

  #work(next?: Statement): Work {
    const statements = this.#steps.map(({ seen, statement }): Statement => ({ ...statement, seen }))
    return { ...this.#circumstances, statements: next === undefined ? statements : [...statements, next] }
  }

  #conflict(): Effect.Effect<never, DatabaseError> {
    this.hasConflict = true
    return Effect.fail(conflict(1))
  }

  #rehearse(next?: Statement): Effect.Effect<StatementResult | undefined, SqlFailure> {
    return Effect.flatMap(this.#access.ask({ _tag: "Rehearse", work: this.#work(next) }), (outcome) => {
      if (outcome._tag === "Conflict") return this.#conflict()
      if (outcome._tag === "Failed") {
        // The program may go on, and then depends on this failure.
        const isRepeatable = outcome.reason === "Constraint" || outcome.reason === "Statement"
        if (next !== undefined && isRepeatable) {
          this.#steps.push({ statement: next, seen: { code: outcome.code } })
          this.#proof = undefined
        }
        return Effect.fail(fromFailure(outcome))
      }
      if (outcome._tag !== "Rehearsed") return unexpected(outcome)
      this.#proof = outcome.proof
      this.#isWrite = outcome.isWrite
      return Effect.succeed(outcome.results.at(-1))
    })
  }

  #record(statement: Statement, result: StatementResult): Service.Result {
    const { changes, digest, lastInsertRowid } = result
    const step: Step = { statement, seen: { changes, ...(digest && { digest }) }, rowid: lastInsertRowid }
    this.#steps.push(step)
    // Every other insert changes the rowid, so it counts only if the program looks at it.
    return Object.defineProperty(Statements.toResult(result, 0), "lastInsertRowid", {
      get: () => {
        step.seen = { ...step.seen, lastInsertRowid: step.rowid ?? 0 }
        return step.rowid
      }
    })
  }

  execute(statement: Statement): Effect.Effect<Service.Result, SqlFailure> {
    return this.#inTurn(() =>
      this.#steps.length >= transactionStatementsMax ? Effect.fail(tooMany()) : Effect.flatMap(
        this.#rehearse(statement),
        (result) => result ? Effect.succeed(this.#record(statement, result)) : unexpected({ _tag: "no result" })
      )
    )
  }

  /** Adds to the part of the store, at the place of this call, however long `make` takes. */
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

  /** These statements have no result, so they wait for the next rehearsal. */
  #append(sql: string): Effect.Effect<void> {
    this.#steps.push({ statement: { sql, values: [] }, seen: {} })
    return Effect.void
  }

  readonly savepoint: Effect.Effect<Service.Savepoint, SqlFailure> = Effect.suspend(() =>
    this.#inTurn(() => {
      const [position, mark] = [this.#steps.length, this.#store.mark()]
      const name = `savepoint_${this.#savepoints.push(position)}`
      const rollback = this.#inTurn(() => {
        if (!this.#savepoints.includes(position)) return Effect.fail(malformed(takenBack))
        this.#savepoints.splice(this.#savepoints.indexOf(position) + 1)
        this.#store.rollbackTo(mark)
        return this.#append(`rollback to ${name}`)
      })
      return Effect.as(this.#append(`savepoint ${name}`), { rollback })
    })
  )

  #propose(proof: Proof, store: Uint8Array | undefined): Effect.Effect<void, SqlFailure> {
    return Effect.flatMap(this.#access.propose({ _tag: "Write", work: this.#work(), proof }, store), (outcome) => {
      if (outcome._tag === "Conflict") return this.#conflict()
      if (outcome._tag === "Failed") return Effect.fail(fromFailure(outcome))
      if (outcome._tag === "StoreRefused") return storeRefusal(outcome.reply)
      if (outcome._tag !== "Done") return unexpected(outcome)
      for (const [i, step] of this.#steps.entries()) step.rowid = outcome.results[i]?.lastInsertRowid ?? 0
      return Effect.void
    })
  }

  #commit(store: Uint8Array | undefined): Effect.Effect<void, SqlFailure> {
    if (this.#proof === undefined) {
      const isEmpty = store === undefined && this.#steps.length === 0
      return isEmpty ? Effect.void : Effect.andThen(this.#rehearse(), () => this.#commit(store))
    }
    // The last rehearsal has confirmed all results at one moment, which is enough for reads.
    return store === undefined && !this.#isWrite ? Effect.void : this.#propose(this.#proof, store)
  }

  /** A second commit must not claim that nothing was applied, so it repeats the first result. */
  readonly commit: Effect.Effect<void, SqlFailure> = this.#order.run((turn) =>
    Effect.andThen(turn, () =>
      this.#committed ?? this.#ifOpen(() => {
        this.isOver = true
        return Effect.onExit(this.#commit(this.#store.command()), (exit) =>
          Effect.sync(() => {
            if (!Exit.hasInterrupts(exit)) this.#committed = exit
          }))
      }))
  )
}

const toTransaction = (attempt: Attempt): Service.Transaction => ({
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
  savepoint: attempt.savepoint
})

const attemptsMax = 100

/** The longest pause before another attempt, in milliseconds. */
const pauseMsMax = 50

/**
 * The longest wait for a turn, in milliseconds. A transaction that begins within another one would
 * otherwise wait forever.
 */
const turnMsMax = 10_000

export const make = (access: Access): Pick<Service.Database, "transaction" | "begin" | "attempts"> => {
  const begin = Effect.map(access.circumstances, (given) => new Attempt(access, given))
  /** Transactions that have met a conflict take turns, because at most one of them could win. */
  const turns = Semaphore.makeUnsafe(1)
  /** The turn ends with `use`, or earlier with `leave`. */
  const inTurn = <A, E, R>(use: (leave: Effect.Effect<void>) => Effect.Effect<A, E, R>) =>
    Effect.acquireUseRelease(Scope.make(), (scope) => {
      const take = Effect.acquireRelease(turns.take(1), () => turns.release(1), { interruptible: true })
      return Effect.andThen(
        Effect.timeoutOption(Scope.provide(take, scope), turnMsMax),
        use(Scope.close(scope, Exit.void))
      )
    }, Scope.close)
  const attempts: Service.Database["attempts"] = <A, E, R>(
    body: (tx: Service.OpenTransaction) => Effect.Effect<A, E, R>
  ) => {
    /** Returns `undefined` after a conflict, whatever the function has made of it. */
    const once = Effect.fnUntraced(function*(afterCommit: Effect.Effect<void>) {
      const attempt = yield* begin
      const commit = Effect.andThen(attempt.commit, afterCommit)
      // After an abort, a function with promises goes on, and its next call has to fail.
      const end = Effect.sync(() => void (attempt.isOver = true))
      const running = Effect.suspend(() => body({ ...toTransaction(attempt), commit }))
      const exit = yield* Effect.exit(Effect.ensuring(running, end))
      return attempt.hasConflict ? undefined : exit
    })
    const again = Effect.fnUntraced(function*(leave: Effect.Effect<void>) {
      for (let count = 1; count < attemptsMax; count++) {
        const exit = yield* once(leave)
        if (exit !== undefined) return exit
        yield* Effect.sleep((yield* Random.next) * Math.min(count, pauseMsMax))
      }
      return Exit.fail(conflict(attemptsMax))
    })
    return Effect.flatMap(
      once(Effect.void),
      (exit): Effect.Effect<A, E | SqlFailure, R> =>
        exit ?? Effect.flatMap(inTurn(again), (last): Exit.Exit<A, E | SqlFailure> => last)
    )
  }
  return {
    attempts,
    transaction: (body) => attempts(({ commit, ...tx }) => Effect.tap(body(tx), commit)),
    begin: Effect.map(begin, (attempt) => ({ ...toTransaction(attempt), commit: attempt.commit }))
  }
}
