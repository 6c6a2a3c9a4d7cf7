/**
 * Transactions of the key-value store: several operations that take effect together, if conditions
 * hold.
 *
 * ```ts
 * import { Txn } from "titan-raft"
 *
 * const rename = Txn.if(Txn.revision("draft").is(7), Txn.isMissing("final"))
 *   .then(Txn.put("final", "…"), Txn.delete("draft"))
 *   .else(Txn.get("draft"))
 * ```
 *
 * `KeyValueClient.txn` runs a transaction. Servers run the operations in order, and later ones see
 * the effects of earlier ones. Nothing else happens in between, and either all changes are made or
 * none.
 *
 * @since 0.2.0
 */
import * as Result from "effect/Result"
import type * as Operations from "../full-path/Operations.ts"
import * as Options from "../model/OperationOptions.ts"
import { encodeKey, type Entry, type Key, type KeyRange, keysAfter, toEntry, toKeys } from "./KeyRange.ts"
import * as Arguments from "./StoreArguments.ts"

/** A value, or the reason why the arguments for it are invalid. */
type Checked<A> = Result.Result<A, string>

const checked = <A>(problem: string | undefined, make: () => A): Checked<A> =>
  problem === undefined ? Result.succeed(make()) : Result.fail(problem)

/**
 * An operation of a transaction. `A` is the type of its result.
 *
 * @category models
 * @since 0.2.0
 */
export interface Operation<out A> {
  /** The operation as servers get it, or the problem with its arguments. */
  readonly operation: Checked<Operations.Operation>
  /** Converts the server's result of the operation into the value that the caller gets. */
  readonly resultOf: (result: Operations.OperationResult) => A
}

/**
 * The results of operations, in their order.
 *
 * @category models
 * @since 0.2.0
 */
export type Results<Ops extends ReadonlyArray<Operation<unknown>>> = {
  readonly [K in keyof Ops]: Ops[K] extends Operation<infer A> ? A : never
}

/**
 * The result of a transaction. `succeeded` says whether all conditions were true. `results` has the
 * results of the operations that ran: those of `then` or those of `else`.
 *
 * @category models
 * @since 0.2.0
 */
export type Outcome<Then, Else> =
  | { readonly succeeded: true; readonly results: Then }
  | { readonly succeeded: false; readonly results: Else }

/**
 * A transaction. It is an operation too, so transactions can contain others.
 *
 * @category models
 * @since 0.2.0
 */
export interface Txn<out Then, out Else> extends Operation<Outcome<Then, Else>> {}

/**
 * A transaction that does nothing if a condition is false. `else` adds operations for that case.
 *
 * @category models
 * @since 0.2.0
 */
export interface TxnWithoutElse<out Then> extends Txn<Then, readonly []> {
  readonly else: <const Ops extends ReadonlyArray<Operation<unknown>>>(...operations: Ops) => Txn<Then, Results<Ops>>
}

/**
 * The conditions of a transaction that has no operations yet. Call `then` to add them.
 *
 * @category models
 * @since 0.2.0
 */
export interface Conditions {
  readonly then: <const Ops extends ReadonlyArray<Operation<unknown>>>(
    ...operations: Ops
  ) => TxnWithoutElse<Results<Ops>>
}

/**
 * A condition of a transaction.
 *
 * @category models
 * @since 0.2.0
 */
export interface Condition {
  readonly compare: Checked<ReadonlyArray<Operations.Compare>>
}

/**
 * Compares a property of a key. For a range, the comparison must hold for each key that exists in
 * it.
 *
 * @category models
 * @since 0.2.0
 */
export interface Comparison<in T> {
  readonly is: (expected: T) => Condition
  readonly isNot: (expected: T) => Condition
  readonly isBelow: (limit: T) => Condition
  readonly isAbove: (limit: T) => Condition
}

/**
 * Checks that each argument is an operation made by this module. This also catches
 * `await Txn.if(…)`: `await` treats the object as a promise, and calls its `then` with two
 * functions.
 */
const checkOperations = (
  operations: ReadonlyArray<Operation<unknown>>
): Checked<ReadonlyArray<Operations.Operation>> => {
  const valid: Array<Operations.Operation> = []
  for (const given of operations) {
    if (!Result.isResult(given?.operation)) {
      return Result.fail(
        "then and else take operations, such as Txn.put(…); and a transaction needs them before it is awaited"
      )
    }
    if (Result.isFailure(given.operation)) return Result.fail(given.operation.failure)
    valid.push(given.operation.success)
  }
  return Result.succeed(valid)
}

const checkCompares = (conditions: ReadonlyArray<Condition>): Checked<ReadonlyArray<Operations.Compare>> => {
  const valid: Array<Operations.Compare> = []
  for (const given of conditions) {
    if (!Result.isResult(given?.compare)) {
      return Result.fail("Txn.if takes conditions, such as Txn.revision(\"a\").is(7)")
    }
    if (Result.isFailure(given.compare)) return given.compare
    for (const compare of given.compare.success) valid.push(compare)
  }
  return Result.succeed(valid)
}

const checkTxn = (
  conditions: ReadonlyArray<Condition>,
  thenDo: ReadonlyArray<Operation<unknown>>,
  elseDo: ReadonlyArray<Operation<unknown>>
): Checked<Operations.Operation> => {
  const compare = checkCompares(conditions)
  if (Result.isFailure(compare)) return Result.fail(compare.failure)
  const then = checkOperations(thenDo)
  if (Result.isFailure(then)) return Result.fail(then.failure)
  const otherwise = checkOperations(elseDo)
  if (Result.isFailure(otherwise)) return Result.fail(otherwise.failure)
  return Result.succeed({ _tag: "Txn", compare: compare.success, then: then.success, else: otherwise.success })
}

const unexpected = (result: Operations.OperationResult): never => {
  throw new Error(`the store answered ${result._tag} to another operation`)
}

const toResults = <Ops extends ReadonlyArray<Operation<unknown>>>(
  operations: Ops,
  results: ReadonlyArray<Operations.OperationResult>
): Results<Ops> =>
  operations.map(({ resultOf }, i) => {
    const result = results[i]
    return result === undefined ? undefined : resultOf(result)
  }) as Results<Ops>

const txn = <Then extends ReadonlyArray<Operation<unknown>>, Else extends ReadonlyArray<Operation<unknown>>>(
  conditions: ReadonlyArray<Condition>,
  thenDo: Then,
  elseDo: Else
): Txn<Results<Then>, Results<Else>> => ({
  operation: checkTxn(conditions, thenDo, elseDo),
  resultOf: (result) => {
    if (result._tag !== "Ran") return unexpected(result)
    return result.succeeded
      ? { succeeded: true, results: toResults(thenDo, result.results) }
      : { succeeded: false, results: toResults(elseDo, result.results) }
  }
})

/**
 * Begins a transaction with conditions. All of them must hold for the operations in `then` to
 * run.
 *
 * **Example** (Taking the next number, if nobody else has)
 *
 * ```ts
 * import { Txn } from "titan-raft"
 *
 * const take = (revision: number, next: number) =>
 *   Txn.if(Txn.revision("counter").is(revision)).then(Txn.put("counter", String(next))).else(Txn.get("counter"))
 * ```
 *
 * @category constructors
 * @since 0.2.0
 */
const when = (...conditions: ReadonlyArray<Condition>): Conditions => ({
  then: (...operations) => ({
    ...txn(conditions, operations, []),
    else: (...others) => txn(conditions, operations, others)
  })
})

/**
 * Makes a transaction without conditions.
 *
 * **Example** (Writing two keys together)
 *
 * ```ts
 * import { Txn } from "titan-raft"
 *
 * const move = Txn.all(Txn.put("to", "5"), Txn.delete("from"))
 * ```
 *
 * @category constructors
 * @since 0.2.0
 */
export const all = <const Ops extends ReadonlyArray<Operation<unknown>>>(
  ...operations: Ops
): Txn<Results<Ops>, readonly []> => txn([], operations, [])

/**
 * Converts the keys of an operation or a condition. Here a string names one key, whereas in `range`
 * or `watch` it is a prefix.
 */
const keysOrKey = (keys: Key | KeyRange): Operations.Keys =>
  typeof keys === "string" || keys instanceof Uint8Array ? { from: encodeKey(keys) } : toKeys(keys)

const comparison = <T>(
  keys: Key | KeyRange,
  problemOf: (expected: T) => string | undefined,
  to: (expected: T) => Operations.Compare["to"]
): Comparison<T> => {
  const condition = (is: Operations.Compare["is"]) => (expected: T): Condition => ({
    compare: checked(
      Arguments.keyOrRange(keys) ?? problemOf(expected),
      () => [{ keys: keysOrKey(keys), is, to: to(expected) }]
    )
  })
  return { is: condition("="), isNot: condition("!="), isBelow: condition("<"), isAbove: condition(">") }
}

const numbers = (keys: Key | KeyRange, to: (expected: number) => Operations.Compare["to"]): Comparison<number> =>
  comparison(keys, (expected) => Arguments.wholeNumber("the expected number", expected), to)

/**
 * Joins conditions. The result is true if all of them are.
 *
 * **Example** (Writing while two locks are held)
 *
 * ```ts
 * import { type Lock, Txn } from "titan-raft"
 *
 * const write = (one: Lock.Held, other: Lock.Held) =>
 *   Txn.if(Txn.every(one.isHeld, other.isHeld)).then(Txn.put("report", "done"))
 * ```
 *
 * @category conditions
 * @since 0.2.0
 */
export const every = (...conditions: ReadonlyArray<Condition>): Condition => ({ compare: checkCompares(conditions) })

/**
 * Compares the revision of a key's last change. It is 0 if the key does not exist.
 *
 * @category conditions
 * @since 0.2.0
 */
export const revision = (keys: Key | KeyRange): Comparison<number> =>
  numbers(keys, (expected) => ({ _tag: "Revision", revision: expected }))

/**
 * Compares the revision at which a key was created. It is 0 if the key does not exist. To make sure
 * that a lock is still held, compare this revision of its key with its fencing token.
 *
 * @category conditions
 * @since 0.2.0
 */
export const createRevision = (keys: Key | KeyRange): Comparison<number> =>
  numbers(keys, (expected) => ({ _tag: "CreateRevision", revision: expected }))

/**
 * Compares a key's version: the number of its writes, including the one that created it. It is 0 if
 * the key does not exist.
 *
 * @category conditions
 * @since 0.2.0
 */
export const version = (keys: Key | KeyRange): Comparison<number> =>
  numbers(keys, (expected) => ({ _tag: "Version", version: expected }))

/**
 * Compares the id of the lease that a key is attached to. Without a lease, the id is 0.
 *
 * @category conditions
 * @since 0.2.0
 */
export const lease = (keys: Key | KeyRange): Comparison<number> =>
  numbers(keys, (expected) => ({ _tag: "Lease", lease: expected }))

/**
 * Compares a key's value, in the order of its bytes. The condition is false if the key does not
 * exist.
 *
 * @category conditions
 * @since 0.2.0
 */
export const value = (keys: Key | KeyRange): Comparison<Uint8Array | string> =>
  comparison<Uint8Array | string>(keys, Arguments.value, (expected) => ({ _tag: "Value", value: encodeKey(expected) }))

/**
 * The key exists.
 *
 * @category conditions
 * @since 0.2.0
 */
export const exists = (key: Key): Condition => version(key).isAbove(0)

/**
 * The key does not exist.
 *
 * @category conditions
 * @since 0.2.0
 */
export const isMissing = (key: Key): Condition => version(key).is(0)

/**
 * Options for reading several keys.
 *
 * @category options
 * @since 0.2.0
 */
export interface RangeOptions {
  /** The most keys to return. By default, all that fit into an answer. */
  readonly limit?: number
  /**
   * Returns only the keys that follow this key in the requested order. To get the next page, pass
   * the last key of the previous page. Only for ranges that are sorted by key.
   */
  readonly after?: Key
  /** Returns the keys without their values. */
  readonly keysOnly?: boolean
  /** Returns only the number of keys. */
  readonly countOnly?: boolean
  /** Default: by key. */
  readonly sortBy?: "key" | "value" | "version" | "createRevision" | "revision"
  readonly descending?: boolean
  /** Reads the keys as they were after this revision. */
  readonly revision?: number
  /** Returns only keys whose last change has at least this revision. */
  readonly minRevision?: number
  readonly maxRevision?: number
  readonly minCreateRevision?: number
  readonly maxCreateRevision?: number
}

const checkRange = Arguments.checkOf<RangeOptions>(Options.range, "a range")

const rangeProblem = (keys: KeyRange, options: RangeOptions): string | undefined =>
  Arguments.range(keys) ?? checkRange(options)
    ?? (options.after !== undefined && (options.sortBy ?? "key") !== "key"
      ? "after is only for ranges that are sorted by key"
      : undefined)

/**
 * The result of reading a range of keys.
 *
 * @category models
 * @since 0.2.0
 */
export interface Page {
  readonly items: ReadonlyArray<Entry>
  /** The number of keys in the range, including those beyond the limit. */
  readonly count: number
  /**
   * True if some keys were left out. If the items are sorted by key, pass the last one's key as
   * `after` to get them.
   */
  readonly more: boolean
}

/**
 * Reads a key. The result is `undefined` if it does not exist.
 *
 * @category operations
 * @since 0.2.0
 */
export const get = (key: Key): Operation<Entry | undefined> => ({
  operation: checked(Arguments.byteKey(key), () => ({ _tag: "Get", keys: { from: encodeKey(key) } })),
  resultOf: (result) => {
    if (result._tag !== "Got") return unexpected(result)
    const [item] = result.items
    return item === undefined ? undefined : toEntry(item)
  }
})

/**
 * Reads several keys.
 *
 * @category operations
 * @since 0.2.0
 */
export const range = (keys: KeyRange, options: RangeOptions = Arguments.noOptions): Operation<Page> => ({
  operation: checked(rangeProblem(keys, options), () => {
    const { after, ...selection } = options
    const all = toKeys(keys)
    return { _tag: "Get", keys: after === undefined ? all : keysAfter(all, after, options.descending), ...selection }
  }),
  resultOf: (result) =>
    result._tag === "Got"
      ? { items: result.items.map(toEntry), count: result.count, more: result.more }
      : unexpected(result)
})

/**
 * Options of a put.
 *
 * @category options
 * @since 0.2.0
 */
export interface PutOptions {
  /**
   * Attaches the key to this lease, so that the key is deleted when the lease ends. A put with
   * neither this option nor `keepLease` detaches the key from any lease that it has.
   */
  readonly lease?: number | { readonly id: number }
  /** Leaves the key attached to its current lease. The key must exist. */
  readonly keepLease?: boolean
  /** Returns the key as it was before. */
  readonly previous?: boolean
}

const checkPut = Arguments.checkOf<PutOptions>(Options.put, "a put in a transaction")

/** Returns the fields of a put in the form that servers get, except for the value. */
const toPut = (key: Key, { lease, ...options }: PutOptions) => ({
  ...options,
  ...(lease === undefined ? {} : { lease: typeof lease === "number" ? lease : lease.id }),
  _tag: "Put" as const,
  key: encodeKey(key)
})

/**
 * The result of a put. `previous` is `undefined` if it was not requested, or if the key did not
 * exist.
 *
 * @category models
 * @since 0.2.0
 */
export interface Wrote {
  readonly previous: Entry | undefined
}

const wrote = (result: Operations.OperationResult): Wrote =>
  result._tag === "Wrote"
    ? { previous: result.previous === undefined ? undefined : toEntry(result.previous) }
    : unexpected(result)

/**
 * Writes a key.
 *
 * @category operations
 * @since 0.2.0
 */
export const put = (
  key: Key,
  value: Uint8Array | string,
  options: PutOptions = Arguments.noOptions
): Operation<Wrote> => ({
  operation: checked(
    Arguments.byteKey(key) ?? Arguments.value(value) ?? checkPut(options) ?? Options.putConflict(options),
    () => ({ ...toPut(key, options), value: encodeKey(value) })
  ),
  resultOf: wrote
})

/**
 * Attaches an existing key to a lease, or detaches it, and keeps its value. The transaction fails
 * if the key does not exist.
 *
 * @category operations
 * @since 0.2.0
 */
export const attach = (key: Key, lease: number | { readonly id: number } | undefined): Operation<Wrote> => {
  const options = lease === undefined ? {} : { lease }
  return {
    operation: checked(Arguments.byteKey(key) ?? checkPut(options), () => toPut(key, options)),
    resultOf: wrote
  }
}

/**
 * The result of a delete. `previous` is empty unless it was requested.
 *
 * @category models
 * @since 0.2.0
 */
export interface Deleted {
  readonly deleted: number
  readonly previous: ReadonlyArray<Entry>
}

const checkDelete = Arguments.checkOf<{ readonly previous?: boolean }>(Options.deletion, "a delete")

/**
 * Deletes a key, or several with `{ prefix: … }` or `{ from: …, to: … }`.
 *
 * @category operations
 * @since 0.2.0
 */
const remove = (
  keys: Key | Exclude<KeyRange, string>,
  options: { readonly previous?: boolean } = Arguments.noOptions
): Operation<Deleted> => ({
  operation: checked(
    Arguments.keyOrRange(keys) ?? checkDelete(options),
    () => ({ _tag: "Delete", keys: keysOrKey(keys), ...options })
  ),
  resultOf: (result) =>
    result._tag === "Deleted"
      ? { deleted: result.deleted, previous: result.previous?.map(toEntry) ?? [] }
      : unexpected(result)
})

export { remove as delete, when as if }
