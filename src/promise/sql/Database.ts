/** SQL databases for programs without Effect. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as ManagedRuntime from "effect/ManagedRuntime"
import { Enclosing } from "../../features/sql/client/Nesting.ts"
import { beginAs } from "../../features/sql/client/Transactions.ts"
import * as Sql from "../../features/sql/Database.ts"
import { nameProblem } from "../../features/sql/model/Limits.ts"
import type { Reading } from "../../layers/kv/Arguments.ts"
import { malformed, refuseIf } from "../../layers/kv/client/StoreAccess.ts"
import { checkOf } from "../../layers/kv/client/StoreArguments.ts"
import type * as Txn from "../../layers/kv/client/Txn.ts"
import { SettingsError } from "../../services/errors/RaftErrors.ts"
import { RaftClient } from "../../services/RaftClient.ts"
import * as RealTime from "../../services/time/RealTime.ts"
import { forCaller, fromProgram } from "../Errors.ts"
import * as NestedCalls from "../NestedCalls.ts"
import { type Abortable, onlySignal, type Promises } from "../Runner.ts"
import { type BeginOptions, encloseKey, enterKey, modeKey } from "./DriverHooks.ts"

/**
 * A row whose type the program has not named.
 *
 * @category models
 * @since 0.2.0
 */
// oxlint-disable-next-line typescript/no-explicit-any
export type AnyRow = Record<string, any>

/**
 * Runs single statements. Each function accepts both statements that read and statements that
 * write, such as `insert … returning`.
 *
 * @category models
 * @since 0.2.0
 */
export interface Statements<O> {
  readonly run: (sql: string, values?: Sql.Values, options?: O) => Promise<Sql.Changed>
  readonly all: <R = AnyRow>(sql: string, values?: Sql.Values, options?: O) => Promise<Array<R>>
  /** Resolves with the first row, if there is one. */
  readonly get: <R = AnyRow>(sql: string, values?: Sql.Values, options?: O) => Promise<R | undefined>
  /** Resolves with the columns, and the rows as lists. */
  readonly execute: (sql: string, values?: Sql.Values, options?: O) => Promise<Sql.Result>
}

/**
 * A transaction. Its SQL statements, the jobs that it adds and its writes to the key-value store
 * take effect together, or not at all.
 *
 * @category models
 * @since 0.2.0
 */
export interface Transaction extends Statements<never> {
  /** Adds a job to a queue. */
  readonly add: <A, O>(
    queue: { readonly adding: (payload: A, options?: O) => Promise<Txn.Operation<boolean> & { readonly id: string }> },
    payload: NoInfer<A>,
    options?: NoInfer<O>
  ) => Promise<{ readonly id: string }>
  /** Adds an operation of the store, such as `Txn.put("latest", "7")`. */
  readonly store: (operation: Txn.Operation<unknown>) => Promise<void>
  /** Makes the commit depend on a condition on the store, such as `Txn.exists("open")`. */
  readonly require: (condition: Txn.Condition) => Promise<void>
  /** Sets a savepoint. Its `rollback` undoes the statements, jobs and keys added since then. */
  readonly savepoint: () => Promise<{ readonly rollback: () => Promise<void> }>
}

/**
 * A transaction that its caller commits. It has the write lock until it ends, its client
 * disconnects, or it is idle for `transactionIdleMs`. So always commit it or roll it back.
 *
 * @category models
 * @since 0.2.0
 */
export interface OpenTransaction extends Transaction, AsyncDisposable {
  /**
   * Commits. Rejects with the reason `Conflict` if the transaction has lost the write lock and
   * others have changed what it read.
   */
  readonly commit: () => Promise<void>
  /**
   * Undoes the transaction, and releases the write lock at once. It does nothing after `commit`.
   */
  readonly rollback: () => Promise<void>
}

/**
 * A SQL database of the servers, with promises.
 *
 * @category models
 * @since 0.2.0
 */
export interface Database extends Statements<Reading & Abortable> {
  readonly name: string
  /** Runs statements as one transaction, and resolves with their results. */
  readonly batch: (statements: ReadonlyArray<Sql.Statement>, options?: Abortable) => Promise<ReadonlyArray<Sql.Result>>
  /**
   * Runs a text with several statements as one transaction. Foreign keys are checked only at the
   * end, and actions such as `on delete cascade` don't run, so that the script can rebuild tables.
   */
  readonly migrate: (script: string, options?: Abortable) => Promise<void>
  /**
   * Runs `body` as a serializable transaction. If other writes change what it has read, `body` runs
   * again, so it must have no other effects. Any write without `tx` is refused. If `body` throws,
   * nothing is changed.
   *
   * Await each call of `tx`, because a failed call that nothing awaits fails the transaction.
   */
  readonly transaction: <A>(body: (tx: Transaction) => Promise<A> | A, options?: Abortable) => Promise<A>
  /**
   * Waits for the write lock, and begins a transaction. It is not run again after a conflict. With
   * `deferred`, it reads a snapshot, and takes the lock at its first write. Disposal rolls back.
   *
   * Don't await another write to this database while the transaction is open, because that write
   * needs the transaction's lock. It is refused once the transaction has been idle for 3 seconds.
   *
   * With `deferred`, SQLite decides which statement counts as the first write. `explain`,
   * savepoints, pragmas that store nothing, and statements that don't compile take no lock. A
   * temporary table takes it, and so do `create … if not exists` and `drop … if exists` when they
   * find nothing to do.
   */
  readonly begin: (options?: { readonly deferred?: boolean | undefined } & Abortable) => Promise<OpenTransaction>
  /**
   * Delivers the changed rows of a table in order, without gaps or repeats, beginning with the
   * writes after this call. It throws `Compacted` if changes would be missing.
   */
  readonly watch: <R = AnyRow>(
    table: string,
    options?: Sql.WatchOptions & Abortable
  ) => AsyncIterableIterator<Sql.Change<R>>
}

type Run = Promises["run"]

const statementsOf = <O extends Abortable, P>(
  run: Run,
  on: Effect.Effect<Sql.Statements<P>>
): Statements<O> => {
  const calling = (name: keyof Sql.Statements<P>) => (sql: string, values?: Sql.Values, options?: O) =>
    run(
      (_, others) => Effect.flatMap(on, (all): Effect.Effect<unknown, unknown> => all[name](sql, values, others as P)),
      options
    ) as Promise<never>
  return { run: calling("run"), all: calling("all"), get: calling("get"), execute: calling("execute") }
}

/**
 * The promise of a call of `tx`, which notes in `isUsed` whether the program has awaited it or
 * attached a handler. Overriding `then` is enough for that, because `await` and `catch` both call
 * it.
 */
class Call<A> extends Promise<A> {
  static override get [Symbol.species](): PromiseConstructor {
    return Promise
  }

  isUsed = false

  override then<B = A, C = never>(
    onValue?: ((value: A) => B | PromiseLike<B>) | null,
    onError?: ((error: unknown) => C | PromiseLike<C>) | null
  ): Promise<B | C> {
    this.isUsed = true
    return super.then(onValue, onError)
  }
}

/**
 * Wraps `given` to track the calls of `tx` in one transaction. `settled` waits for all of these
 * calls, and rejects if one has failed and the program has not awaited it. Otherwise, a missing
 * `await` could commit only a part of the transaction.
 */
const following = (given: Run): readonly [Run, settled: () => Promise<void>] => {
  const open = new Set<Promise<unknown>>()
  const failed: Array<Call<unknown>> = []
  const run: Run = (ask, options) => {
    const result = given(ask, options)
    const call = new Call<never>((resolve) => resolve(result as Promise<never>))
    open.add(call)
    void call.then(() => open.delete(call), () => open.delete(call) && failed.push(call))
    call.isUsed = false
    return call
  }
  const settle = async (): Promise<void> => {
    const earlier = failed.splice(0)
    while (open.size > 0) {
      await Promise.allSettled(open)
      // Wait a moment, because the program may make another call when it gets a result, as in
      // `forEach(async …)`.
      await RealTime.sleep(1)
    }
    // Rethrow the error of a call that failed earlier and that the program never awaited. Otherwise
    // rethrow the first error that occurred during the wait above. The transaction's callback had
    // already returned by then, so it can't have handled that error.
    await (earlier.find(({ isUsed }) => !isUsed) ?? failed[0])
  }
  // Keep the result, so that a second `commit` fails with the same error as the first.
  let ended: Promise<void> | undefined
  const settled = (): Promise<void> => ended ??= settle()
  return [run, settled]
}

/** Returns the transaction, and a function that waits for the calls that are not awaited. */
const transactionOf = (given: Run, tx: Sql.Transaction): readonly [Transaction, () => Promise<void>] => {
  const [run, settled] = following(given)
  const plain = <A, E>(effect: Effect.Effect<A, E>): Promise<A> => run(() => effect, undefined)
  const transaction: Transaction = {
    ...statementsOf<never, never>(run, Effect.succeed(tx)),
    add: (queue, payload, options) =>
      plain(
        typeof queue?.adding === "function"
          ? tx.add({ adding: () => fromProgram(() => queue.adding(payload, options)) }, undefined)
          : Effect.fail(malformed("the first argument of add must be a queue, such as titan.queue(\"emails\")"))
      ),
    store: (operation) => plain(tx.store(operation)),
    require: (condition) => plain(tx.require(condition)),
    savepoint: () => plain(Effect.map(tx.savepoint, ({ rollback }) => ({ rollback: () => plain(rollback) })))
  }
  return [transaction, settled]
}

const running = <A>(run: Run, body: (tx: Transaction) => Promise<A> | A) => (tx: Sql.Transaction) =>
  Effect.flatMap(Enclosing, (outers) =>
    fromProgram(async () => {
      const [transaction, settled] = transactionOf(run, tx)
      const result = await NestedCalls.within(outers, async () => await body(transaction))
      await settled()
      return result
    }))

const checkBegin = checkOf<{ readonly deferred?: unknown }>({ deferred: { type: "flag" } }, "begin")

/** Returns a function that makes clients of databases. `run` must use the same `runtime`. */
export const make =
  ({ followStarted, run }: Promises, runtime: ManagedRuntime.ManagedRuntime<RaftClient, unknown>) =>
  (name: string): Database => {
    const message = nameProblem(name)
    if (message !== undefined) throw forCaller(new SettingsError({ message }))
    let known: Sql.Database | undefined
    const made = Effect.map(
      Effect.orDie(runtime.contextEffect),
      (context) => known = Sql.make(Context.get(context, RaftClient), name)
    )
    const database = Effect.suspend(() => known === undefined ? made : Effect.succeed(known))
    const using = <A, E>(use: (on: Sql.Database) => Effect.Effect<A, E>, options: Abortable | undefined) => {
      const used = Effect.flatMap(database, use)
      return run(onlySignal(() => used, `this method of the database "${name}"`), options)
    }
    return {
      name,
      ...statementsOf<Reading & Abortable, Reading>(run, database),
      batch: (statements, options) => using((on) => on.batch(statements), options),
      migrate: (script, options) => using((on) => on.migrate(script), options),
      transaction: (body, options) => {
        const problem = typeof body === "function" ? undefined : "transaction takes a function; batch takes a list"
        return using((on) => Effect.andThen(refuseIf(problem), on.transaction(running(run, body))), options)
      },
      watch: <R>(table: string, options?: Sql.WatchOptions & Abortable) =>
        followStarted((others) => Effect.flatMap(database, (on) => on.startWatch<R>(table, others)), options),
      begin: async (options?: BeginOptions & Abortable) => {
        const mode = options?.[modeKey] ?? (options?.deferred === true ? "Snapshot" : "Locked")
        const begun = NestedCalls.capture()(Effect.flatMap(database, (on) => beginAs(on, mode)))
        const entered = NestedCalls.enter(options?.[enterKey] === true ? "Once" : "Open")
        const tx = await run((_, others) => Effect.andThen(refuseIf(checkBegin(others ?? {})), begun), options)
        entered(tx)
        const [transaction, settled] = transactionOf(run, tx)
        const rollback = (): Promise<void> => run(() => tx.rollback, undefined)
        // If one of the transaction's calls has failed, roll back before `commit` rejects, because
        // programs expect a failed commit to free the write lock.
        const abandon = (error: unknown): Promise<never> => rollback().then(() => Promise.reject(error))
        const commit = (): Promise<void> => settled().then(() => run(() => tx.commit, undefined), abandon)
        return {
          ...transaction,
          commit,
          rollback,
          [Symbol.asyncDispose]: rollback,
          [encloseKey]: NestedCalls.enclose(tx)
        }
      }
    }
  }
