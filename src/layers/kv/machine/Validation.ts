/** Checks operations before they run. Every server applies the same rules. */
import type { Keys, Operation, Txn } from "../full-path/Operations.ts"
import { keyBytesMax, operationsMax, partOperationsMax, tooManyParts, valueProblem } from "../model/Limits.ts"
import { putConflict } from "../model/OperationOptions.ts"
import * as ByteKeys from "../store/ByteKeys.ts"
import type { ByteKey } from "../store/ChangeLog.ts"
import { contains, type Range, toRange } from "../store/Reads.ts"

const keyProblem = (key: Uint8Array): string | undefined => {
  if (key.length === 0) return "a key must not be empty"
  return key.length > keyBytesMax ? `a key has at most ${keyBytesMax} bytes, and this one has ${key.length}` : undefined
}

/**
 * The longest start or end of a range. It is one byte longer than a key may be, because the
 * position just after a key is written as that key plus a zero byte.
 */
const boundBytesMax = keyBytesMax + 1

const keysProblem = ({ from, to }: Keys): string | undefined => {
  if (to === undefined) return keyProblem(from)
  const length = Math.max(from.length, to.length)
  return length > boundBytesMax
    ? `the start and the end of a range have at most ${boundBytesMax} bytes, and one of these has ${length}`
    : undefined
}

const putProblem = (put: Extract<Operation, { readonly _tag: "Put" }>): string | undefined =>
  putConflict(put) ?? keyProblem(put.key) ?? (put.value === undefined ? undefined : valueProblem(put.value))

/** Returns the first problem in a list, with its position. */
const firstProblem = <T>(
  name: string,
  values: ReadonlyArray<T>,
  operationProblem: (value: T) => string | undefined
): string | undefined => {
  for (const [i, value] of values.entries()) {
    const problem = operationProblem(value)
    if (problem !== undefined) return `${name}[${i}]: ${problem}`
  }
  return undefined
}

const countBytes = (operations: ReadonlyArray<Operation>): number =>
  operations.reduce((size, operation) =>
    size + 1 + (operation._tag === "Txn"
      ? operation.compare.length + countBytes(operation.then) + countBytes(operation.else)
      : 0), 0)

const partsProblem = (txn: Txn): string | undefined =>
  firstProblem("compare", txn.compare, ({ keys }) => keysProblem(keys))
    ?? firstProblem("then", txn.then, shapeProblem)
    ?? firstProblem("else", txn.else, shapeProblem)

const shapeProblem = (operation: Operation): string | undefined => {
  switch (operation._tag) {
    case "Get":
    case "Delete":
      return keysProblem(operation.keys)
    case "Put":
      return putProblem(operation)
    case "Txn":
      return partsProblem(operation)
  }
}

/** The keys that some operations may change. */
interface Changes {
  readonly puts: ReadonlySet<ByteKey>
  readonly deletes: ReadonlyArray<Range>
}

const nothing: Changes = { puts: new Set(), deletes: [] }

const union = (a: Changes, b: Changes): Changes => {
  if (a === nothing) return b
  if (b === nothing) return a
  return { puts: new Set([...a.puts, ...b.puts]), deletes: [...a.deletes, ...b.deletes] }
}

/**
 * Combines the changes of two operations that both run. If one puts a key that the other puts or
 * deletes, returns that key instead.
 */
const both = (a: Changes, b: Changes): Changes | ByteKey => {
  for (const key of b.puts) {
    if (a.puts.has(key) || a.deletes.some((range) => contains(range, key))) return key
  }
  for (const key of a.puts) if (b.deletes.some((range) => contains(range, key))) return key
  return union(a, b)
}

const changesOfAll = (operations: ReadonlyArray<Operation>): Changes | ByteKey => {
  let all = nothing
  for (const operation of operations) {
    const changes = listChanges(operation)
    const joined = typeof changes === "string" ? changes : both(all, changes)
    if (typeof joined === "string") return joined
    all = joined
  }
  return all
}

/**
 * Returns the keys that an operation may change. If it could change a key twice, returns that key
 * instead.
 */
const listChanges = (operation: Operation): Changes | ByteKey => {
  switch (operation._tag) {
    case "Get":
      return nothing
    case "Delete":
      return { puts: new Set(), deletes: [toRange(operation.keys)] }
    case "Put":
      return { puts: new Set([ByteKeys.ofBytes(operation.key)]), deletes: [] }
    case "Txn": {
      const yes = changesOfAll(operation.then)
      const no = changesOfAll(operation.else)
      if (typeof yes === "string") return yes
      // Only one branch of a transaction runs, so both branches may change the same key.
      return typeof no === "string" ? no : union(yes, no)
    }
  }
}

const isTooLong = (txn: Txn): boolean =>
  Math.max(txn.compare.length, countBytes(txn.then), countBytes(txn.else)) > operationsMax

const txnProblem = (txn: Txn): string | undefined => {
  if (isTooLong(txn)) {
    return `a transaction has at most ${operationsMax} operations, including nested ones`
  }
  const problem = partsProblem(txn)
  if (problem !== undefined) return problem
  const changes = listChanges(txn)
  if (typeof changes !== "string") return undefined
  const text = ByteKeys.toText(changes)
  const key = text === undefined ? "a key" : `the key ${JSON.stringify(text)}`
  return `the transaction changes ${key} twice: it may put each key only once, and not delete it as well`
}

/** Returns the reason why an operation is invalid, or `undefined` if it is valid. */
export const operationProblem = (operation: Operation): string | undefined =>
  operation._tag === "Txn" ? txnProblem(operation) : shapeProblem(operation)

/**
 * The most conditions and operations in a transaction of etcd, including nested ones. etcd applies
 * its limit to each level of nesting separately, so the total can be in the thousands.
 */
const etcdOperationsMax = operationsMax ** 2

/** Returns the reason why an operation is invalid under etcd's rules. See `WriteAsEtcd`. */
export const etcdProblem = (operation: Operation): string | undefined =>
  countBytes([operation]) > etcdOperationsMax
    ? `a transaction has at most ${etcdOperationsMax} conditions and operations, including nested ones`
    : shapeProblem(operation)

/** Returns the reason why the key-value operations of a SQL transaction are invalid, if any. */
export const partProblem = (operation: Operation): string | undefined =>
  // Subtract 1 for the outer `Txn`, which only groups the operations.
  countBytes([operation]) - 1 > partOperationsMax ? tooManyParts : shapeProblem(operation)

/** Returns true if a nested condition covers a key that an earlier operation may change. */
const seesChange = (operations: ReadonlyArray<Operation>, before: ReadonlyArray<Range>): boolean => {
  const changed = [...before]
  for (const operation of operations) {
    if (operation._tag === "Txn") {
      const compared = operation.compare.map(({ keys }) => toRange(keys))
      if (compared.some((a) => changed.some((b) => a.from < b.to && b.from < a.to))) return true
      if (seesChange(operation.then, changed) || seesChange(operation.else, changed)) return true
    }
    changed.push(...rangesOf(operation))
  }
  return false
}

/** Returns the ranges that an operation may change. */
const rangesOf = (operation: Operation): ReadonlyArray<Range> => {
  if (operation._tag === "Txn") return [...operation.then, ...operation.else].flatMap(rangesOf)
  if (operation._tag === "Get") return []
  return [toRange(operation._tag === "Put" ? { from: operation.key } : operation.keys)]
}

/**
 * Returns true if a transaction from a client of etcd must run under etcd's rules, because the
 * store's own rules would refuse it, or could choose another branch. In etcd, nested conditions see
 * the state before the transaction. Under the store's own rules, they see its earlier operations.
 */
export const needsEtcdRules = (txn: Txn): boolean =>
  isTooLong(txn) || typeof listChanges(txn) === "string" || seesChange(txn.then, []) || seesChange(txn.else, [])

/** Returns true if an operation may add a key or a value. */
export const mayGrow = (operation: Operation): boolean =>
  operation._tag === "Txn" ? [...operation.then, ...operation.else].some(mayGrow) : operation._tag === "Put"
