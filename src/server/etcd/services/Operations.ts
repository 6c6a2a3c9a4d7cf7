/**
 * Translates the operations of the etcd v3 protocol into those of the store, and their results
 * back. etcd and the store have the same data model.
 */
import type {
  Compare as StoreCompare,
  Keys,
  KeyValue as StoreKeyValue,
  Operation,
  OperationResult,
  Txn
} from "../../../layers/kv/full-path/Operations.ts"
import type { sortProperties } from "../../../layers/kv/model/OperationOptions.ts"
import type { Header } from "../Call.ts"
import * as Errors from "../Errors.ts"
import { operationsMax } from "../Limits.ts"
import type {
  Compare,
  DeleteRangeRequest,
  DeleteRangeResponse,
  KeyValue,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  RequestOp,
  ResponseOp,
  TxnRequest,
  TxnResponse
} from "../Messages.ts"
import type { Given } from "../Protobuf.ts"

const firstByte = Uint8Array.of(0)
const noBytes = new Uint8Array(0)

const isAll = (end: Uint8Array): boolean => end.length === 1 && end[0] === 0

/** Converts etcd's key range. In etcd, a `rangeEnd` of one zero byte means the end of all keys. */
export const keysOf = ({ key, rangeEnd }: { readonly key: Uint8Array; readonly rangeEnd: Uint8Array }): Keys => {
  if (key.length === 0) throw Errors.emptyKey()
  if (rangeEnd.length === 0) return { from: key }
  return { from: key, to: isAll(rangeEnd) ? noBytes : rangeEnd }
}

export const toKeyValue = (item: StoreKeyValue): Given<KeyValue> => ({
  key: item.key,
  value: item.value,
  createRevision: BigInt(item.createRevision),
  modRevision: BigInt(item.revision),
  version: BigInt(item.version),
  lease: BigInt(item.lease)
})

const numberMax = BigInt(Number.MAX_SAFE_INTEGER)

/**
 * Clamps a 64-bit number to the store's range, 0 to `MAX_SAFE_INTEGER`. No revision reaches the
 * upper bound.
 */
export const toNumber = (value: bigint): number => Number(value < 0n ? 0n : value > numberMax ? numberMax : value)

const positive = <Name extends string>(name: Name, value: bigint): { readonly [K in Name]?: number } =>
  value > 0n ? { [name]: toNumber(value) } as { readonly [K in Name]?: number } : {}

/**
 * The revision that responses report while the store is empty. Clients then read at revision 1 and
 * watch from revision 2. The store would refuse both requests as compacted, so the etcd services
 * handle them specially. The store is always empty at revision 1, because a revision is a log
 * index, and the first entry of a log never changes a key.
 */
export const emptyRevision = 1n

/** The store's property to sort by, for each value of etcd's enum `SortTarget`. */
const sorts: ReadonlyArray<(typeof sortProperties)[number]> = ["key", "version", "createRevision", "revision", "value"]
const descending = 2

const keysAt = (request: RangeRequest): { readonly keys: Keys; readonly revision?: number } => {
  const keys = keysOf(request)
  // The store was empty at `emptyRevision`, so read an empty range instead. Place that range at the
  // requested key, because the caller may lack the permission for other keys.
  return request.revision === emptyRevision
    ? { keys: { from: keys.from, to: keys.from } }
    : { keys, ...positive("revision", request.revision) }
}

export const toGet = (request: RangeRequest): Extract<Operation, { readonly _tag: "Get" }> => ({
  _tag: "Get",
  ...keysAt(request),
  ...positive("limit", request.limit),
  ...positive("minRevision", request.minModRevision),
  ...positive("maxRevision", request.maxModRevision),
  ...positive("minCreateRevision", request.minCreateRevision),
  ...positive("maxCreateRevision", request.maxCreateRevision),
  ...(request.keysOnly ? { keysOnly: true } : {}),
  ...(request.countOnly ? { countOnly: true } : {}),
  ...(request.sortTarget > 0 ? { sortBy: sorts[request.sortTarget] ?? "key" } : {}),
  ...(request.sortOrder === descending ? { descending: true } : {})
})

export const toPut = ({ ignoreLease, ignoreValue, key, lease, prevKv, value }: PutRequest): Operation => {
  if (key.length === 0) throw Errors.emptyKey()
  if (ignoreValue && value.length > 0) throw Errors.valueProvided()
  if (ignoreLease && lease !== 0n) throw Errors.leaseProvided()
  if (lease < 0n || lease > numberMax) throw Errors.leaseNotFound()
  return {
    _tag: "Put",
    key,
    ...(ignoreValue ? {} : { value }),
    ...positive("lease", lease),
    ...(ignoreLease ? { keepLease: true } : {}),
    ...(prevKv ? { previous: true } : {})
  }
}

export const toDelete = (request: DeleteRangeRequest): Operation => ({
  _tag: "Delete",
  keys: keysOf(request),
  ...(request.prevKv ? { previous: true } : {})
})

/** The store's comparison operator for each value of etcd's enum `CompareResult`. */
const relations: ReadonlyArray<StoreCompare["is"]> = ["=", ">", "<", "!="]

/**
 * Replaces `relations` when a request compares with a negative number, which the store can't
 * represent. The function `expected` below sends `MAX_SAFE_INTEGER` instead. A key's version,
 * revisions and lease are above any negative number, but below that substitute. So `<` and `>` are
 * swapped: `version > -1` becomes `version < MAX_SAFE_INTEGER`.
 */
const relationsToNegative: ReadonlyArray<StoreCompare["is"]> = ["=", "<", ">", "!="]

/**
 * Returns the value that a comparison tests a key against. If the request has none, that is 0 or an
 * empty value, as in etcd.
 */
const expected = (target: number, value: Compare["targetUnion"]["value"]): StoreCompare["to"] => {
  const given = typeof value === "bigint" ? value : 0n
  const number = toNumber(given < 0n ? numberMax : given)
  switch (target) {
    case 0:
      return { _tag: "Version", version: number }
    case 1:
      return { _tag: "CreateRevision", revision: number }
    case 2:
      return { _tag: "Revision", revision: number }
    case 3:
      return { _tag: "Value", value: value instanceof Uint8Array ? value : noBytes }
    default:
      return { _tag: "Lease", lease: number }
  }
}

/**
 * The field that holds the value to compare with, for each `CompareTarget` in order. etcd ignores a
 * value that is in the field of another target.
 */
const targetFields = ["version", "createRevision", "modRevision", "value", "lease"] as const

const toCompare = (compare: Compare): StoreCompare => {
  const { target, targetUnion } = compare
  const value = targetUnion.case === targetFields[target] ? targetUnion.value : undefined
  const isNegative = typeof value === "bigint" && value < 0n
  return {
    keys: keysOf(compare),
    is: (isNegative ? relationsToNegative : relations)[compare.result] ?? "=",
    to: expected(target, value)
  }
}

const toOperation = ({ request }: RequestOp, left: number): Operation => {
  switch (request.case) {
    case "requestRange":
      return toGet(request.value)
    case "requestPut":
      return toPut(request.value)
    case "requestDeleteRange":
      return toDelete(request.value)
    case "requestTxn":
      return toTxn(request.value, left)
    case undefined:
      throw Errors.keyNotFound()
  }
}

/** Returns the transaction of the store. Throws `EtcdError` if etcd would refuse the request. */
export const toTxn = ({ compare, failure, success }: TxnRequest, operationsLeft = operationsMax): Txn => {
  const operations = Math.max(compare.length, success.length, failure.length)
  if (operations > operationsLeft) throw Errors.tooManyOperations()
  const left = operationsLeft - operations
  return {
    _tag: "Txn",
    compare: compare.map(toCompare),
    then: success.map((one) => toOperation(one, left)),
    else: failure.map((one) => toOperation(one, left))
  }
}

type Got = Extract<OperationResult, { readonly _tag: "Got" }>
type Wrote = Extract<OperationResult, { readonly _tag: "Wrote" }>
type Deleted = Extract<OperationResult, { readonly _tag: "Deleted" }>
type Ran = Extract<OperationResult, { readonly _tag: "Ran" }>

export const fromGot = ({ count, items, more }: Got, header: Header): Given<RangeResponse> => ({
  header,
  kvs: items.map(toKeyValue),
  more,
  count: BigInt(count)
})

export const fromWrote = ({ previous }: Wrote, header: Header): Given<PutResponse> => ({
  header,
  ...(previous === undefined ? {} : { prevKv: toKeyValue(previous) })
})

export const fromDeleted = ({ deleted, previous = [] }: Deleted, header: Header): Given<DeleteRangeResponse> => ({
  header,
  deleted: BigInt(deleted),
  prevKvs: previous.map(toKeyValue)
})

const toResponse = (result: OperationResult, header: Header): Given<ResponseOp> => {
  switch (result._tag) {
    case "Got":
      return { response: { case: "responseRange", value: fromGot(result, header) } }
    case "Wrote":
      return { response: { case: "responsePut", value: fromWrote(result, header) } }
    case "Deleted":
      return { response: { case: "responseDeleteRange", value: fromDeleted(result, header) } }
    case "Ran":
      return { response: { case: "responseTxn", value: fromRan(result, header) } }
  }
}

/**
 * Converts the result of a transaction to etcd's response. The responses of its single operations
 * get a header that has only the revision.
 */
export const fromRan = ({ results, succeeded }: Ran, header: Header): Given<TxnResponse> => ({
  header,
  succeeded,
  responses: results.map((result) => toResponse(result, { revision: header.revision }))
})

/** Returns the smallest key that is greater than `key`. */
export const after = (key: Uint8Array): Uint8Array => {
  const next = new Uint8Array(key.length + 1)
  next.set(key)
  next.set(firstByte, key.length)
  return next
}
