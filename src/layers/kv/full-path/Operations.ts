/**
 * The operations of the coordination store, which servers of Titan 0.1.0 do not know, and their
 * results. Each format declares a type and its encoding. Don't reorder the fields of a `struct` or
 * the cases of a `union`, because their order is part of the encoding.
 *
 * Keys are bytes here. A text key is its UTF-8 encoding.
 */
import {
  bytes,
  count,
  flag,
  type Format,
  list,
  literals,
  positive,
  shortList,
  struct,
  type TypeOf,
  union
} from "../../wire/Encoding.ts"
import { sortProperties } from "../model/OperationOptions.ts"

/**
 * A range of keys. Without `to`, it is the key `from` alone. Otherwise it reaches from `from`
 * (inclusive) to `to` (exclusive). An empty `to` means that the range has no upper bound.
 */
export const keys = struct({ from: bytes }, { to: bytes })
export type Keys = TypeOf<typeof keys>

/** A key with its value. All changes of one command have the same revision. */
export interface KeyValue {
  readonly key: Uint8Array
  /** Empty if only keys were requested. */
  readonly value: Uint8Array
  readonly createRevision: number
  /** The revision of the last change. */
  readonly revision: number
  /** The number of changes since the key was created, from 1. */
  readonly version: number
  /** 0 if the key has no lease. */
  readonly lease: number
}

/**
 * The format of a `KeyValue`. It is written by hand for speed, because a result may have many of
 * them.
 */
export const keyValue: Format<KeyValue> = {
  write: (out, item) => {
    bytes.write(out, item.key)
    bytes.write(out, item.value)
    count.write(out, item.createRevision)
    count.write(out, item.revision)
    count.write(out, item.version)
    count.write(out, item.lease)
  },
  read: (input) => ({
    key: input.bytes(),
    value: input.bytes(),
    createRevision: input.number(),
    revision: input.number(),
    version: input.number(),
    lease: input.number()
  })
}

/** Reads a range of keys. */
const get = struct(
  { keys },
  {
    /** The most items to return. */
    limit: count,
    keysOnly: flag,
    countOnly: flag,
    sortBy: literals(...sortProperties),
    descending: flag,
    /** Reads the state after this revision instead of the present one. */
    revision: count,
    minRevision: count,
    maxRevision: count,
    minCreateRevision: count,
    maxCreateRevision: count
  }
)

const put = struct(
  { key: bytes },
  {
    /** If `value` is absent, the key must exist, and keeps its present value. */
    value: bytes,
    /**
     * The lease that the key is attached to. Without `lease` or `keepLease`, the key is detached
     * from its present lease.
     */
    lease: positive,
    /** The key keeps its lease, and must exist. */
    keepLease: flag,
    /** Returns the key as it was before. */
    previous: flag
  }
)

const deletion = struct({ keys }, { previous: flag })

/**
 * A condition of a transaction. It must hold for every existing key in `keys`. If no key exists,
 * all numbers count as 0, and a comparison of the value is false.
 */
const compare = struct({
  keys,
  is: literals("=", "!=", "<", ">"),
  /** The expected value or number. */
  to: union({
    Value: struct({ value: bytes }),
    Version: struct({ version: count }),
    CreateRevision: struct({ revision: count }),
    Revision: struct({ revision: count }),
    Lease: struct({ lease: count })
  })
})
export type Compare = TypeOf<typeof compare>

/** An operation on keys, alone or in a transaction. */
export type Operation =
  | { readonly _tag: "Get" } & TypeOf<typeof get>
  | { readonly _tag: "Put" } & TypeOf<typeof put>
  | { readonly _tag: "Delete" } & TypeOf<typeof deletion>
  | Txn

/**
 * Runs the operations in `then` in order if every condition holds, and those in `else` otherwise.
 */
export interface Txn {
  readonly _tag: "Txn"
  readonly compare: ReadonlyArray<Compare>
  readonly then: ReadonlyArray<Operation>
  readonly else: ReadonlyArray<Operation>
}

const operations: Format<ReadonlyArray<Operation>> = shortList(() => operation)

export const operation: Format<Operation> = union({
  Get: get,
  Put: put,
  Delete: deletion,
  Txn: struct({ compare: shortList(() => compare), then: operations, else: operations })
})

/** The result of an operation. */
export type OperationResult =
  | { readonly _tag: "Got" } & TypeOf<typeof got>
  | { readonly _tag: "Wrote" } & TypeOf<typeof wrote>
  | { readonly _tag: "Deleted" } & TypeOf<typeof deleted>
  | { readonly _tag: "Ran"; readonly succeeded: boolean; readonly results: ReadonlyArray<OperationResult> }

const got = struct({
  items: list(keyValue),
  /** The number of keys in the range, regardless of `limit`. */
  count,
  /**
   * True if some keys of the range were left out, because of `limit` or because the result would
   * exceed the maximum size of an answer. In the second case, a get in a transaction fails instead.
   */
  more: flag
})

/** `previous` is absent if it was not requested, or if the key did not exist. */
const wrote = struct({}, { previous: keyValue })

const deleted = struct({ deleted: count }, { previous: list(keyValue) })

const results: Format<ReadonlyArray<OperationResult>> = shortList(() => operationResult)

export const operationResult: Format<OperationResult> = union({
  Got: got,
  Wrote: wrote,
  Deleted: deleted,
  Ran: struct({ succeeded: flag, results })
})

/** Returns true if an operation may change something. Clients send all others as queries. */
export const mayWrite = (operation: Operation): boolean => {
  switch (operation._tag) {
    case "Get":
      return false
    case "Put":
    case "Delete":
      return true
    case "Txn":
      return operation.then.some(mayWrite) || operation.else.some(mayWrite)
  }
}
