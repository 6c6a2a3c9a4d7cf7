/** Transactions and their results as JSON. */
import * as Schema from "effect/Schema"
import { encodeKey, toKeys } from "../../../layers/kv/client/KeyRange.ts"
import type { Compare, Keys, Operation } from "../../../layers/kv/full-path/Operations.ts"
import { Revision } from "../../../layers/kv/model/Limits.ts"
import * as Options from "../../../layers/kv/model/OperationOptions.ts"
import { listed } from "../../../services/text/Wording.ts"
import * as HttpOptions from "./HttpOptions.ts"
import { Count, Item, leaseFrom } from "./Items.ts"
import * as KeyRanges from "./KeyRanges.ts"

const count = (of: { readonly [name: string]: unknown }, names: ReadonlyArray<string>): number =>
  names.filter((name) => of[name] !== undefined).length

/** Checks that exactly one of several fields is present. */
const exactlyOne = (names: ReadonlyArray<string>) =>
  Schema.makeFilter((given: object) =>
    count({ ...given }, names) === 1
      ? undefined
      : `give exactly one of ${listed(names)}`
  )

/** Checks that a range is given, because a missing one must not stand for all keys. */
const hasRange = Schema.makeFilter((given: KeyRanges.Given) =>
  KeyRanges.parseRange(given) === undefined ? "give a key, a prefix, or a range from start to end" : undefined
)

const text = Schema.optionalKey(
  Schema.String.check(Schema.makeFilter((given) => given.isWellFormed() ? undefined : "must be valid Unicode"))
    .annotate({ description: "The value as text, instead of value." })
)

const compared = ["value", "text", "version", "createRevision", "revision", "lease"] as const

const CompareJson = Schema.Struct({
  ...KeyRanges.rangeFields,
  is: Schema.optionalKey(
    Schema.Literals(["=", "!=", "<", ">"]).annotate({
      message: "must be =, !=, < or >",
      description: "How the key's property compares with the given one. Default: =."
    })
  ),
  value: Schema.optionalKey(KeyRanges.Base64),
  text,
  version: Schema.optionalKey(Count),
  createRevision: Schema.optionalKey(Count),
  revision: Schema.optionalKey(Count.annotate({ description: "0 if the key does not exist." })),
  lease: Schema.optionalKey(leaseFrom(0))
}).check(KeyRanges.check, hasRange, exactlyOne(compared)).annotate({
  identifier: "Compare",
  description: "A condition on one key, or on every existing key of a range."
})
type CompareJson = typeof CompareJson.Type

const GetJson = Schema.Struct({
  ...KeyRanges.rangeFields,
  ...HttpOptions.fields(HttpOptions.range),
  ...HttpOptions.paging
}).check(KeyRanges.check, hasRange, HttpOptions.pageCheck)

const PutJson = Schema.Struct({
  ...KeyRanges.keyFields,
  value: Schema.optionalKey(KeyRanges.Base64),
  text,
  keepValue: Schema.optionalKey(
    Schema.Boolean.annotate({ description: "Instead of value: the key keeps the value that it has. It must exist." })
  ),
  ...HttpOptions.fields(Options.put)
}).check(
  KeyRanges.check,
  exactlyOne(["key", "keyBase64"]),
  Schema.makeFilter(({ keepValue, text, value, ...options }) => {
    const values = [value, text, keepValue === true ? "" : undefined].filter((given) => given !== undefined)
    return values.length === 1 ? Options.putConflict(options) : "give either value (in base64), text or keepValue"
  })
)

const DeleteJson = Schema.Struct({ ...KeyRanges.rangeFields, ...HttpOptions.fields(Options.deletion) })
  .check(KeyRanges.check, hasRange)

interface OperationJson {
  readonly get?: typeof GetJson.Type
  readonly put?: typeof PutJson.Type
  readonly delete?: typeof DeleteJson.Type
  readonly txn?: TxnJson
}

export interface TxnJson {
  readonly compare?: ReadonlyArray<CompareJson>
  readonly then?: ReadonlyArray<OperationJson>
  readonly else?: ReadonlyArray<OperationJson>
}

const OperationJson: Schema.Codec<OperationJson, unknown> = Schema.Struct({
  get: Schema.optionalKey(GetJson),
  put: Schema.optionalKey(PutJson),
  delete: Schema.optionalKey(DeleteJson),
  txn: Schema.optionalKey(Schema.suspend((): Schema.Codec<TxnJson, unknown> => TxnJson))
}).check(exactlyOne(["get", "put", "delete", "txn"])).annotate({ identifier: "Operation" })

export const TxnJson: Schema.Codec<TxnJson, unknown> = Schema.Struct({
  compare: Schema.optionalKey(Schema.Array(CompareJson)),
  then: Schema.optionalKey(Schema.Array(OperationJson)),
  else: Schema.optionalKey(Schema.Array(OperationJson))
}).check(
  Schema.makeFilter((txn) =>
    txn.then === undefined && txn.else === undefined ? "give operations in then, in else, or in both" : undefined
  )
).annotate({
  identifier: "Txn",
  description: "Runs the operations in then, in order, if all conditions in compare hold, and those in else otherwise."
})

/** Returns the range of keys. `hasRange` or `exactlyOne` has made sure that there is one. */
const keysIn = (given: KeyRanges.Given): Keys => toKeys(KeyRanges.parseRange(given) ?? { key: "" })

/** Returns the value that is given as text or in base64. */
const parseValue = ({ text, value }: { readonly text?: string; readonly value?: string }): Uint8Array | undefined => {
  if (text !== undefined) return encodeKey(text)
  return value === undefined ? undefined : KeyRanges.decodeBase64(value)
}

const parseExpected = (given: CompareJson): Compare["to"] => {
  const { createRevision, lease, revision, version } = given
  const value = parseValue(given)
  if (value !== undefined) return { _tag: "Value", value }
  if (version !== undefined) return { _tag: "Version", version }
  if (createRevision !== undefined) return { _tag: "CreateRevision", revision: createRevision }
  return revision === undefined ? { _tag: "Lease", lease: Number(lease) } : { _tag: "Revision", revision }
}

const parseCompare = (given: CompareJson): Compare => ({
  keys: keysIn(given),
  is: given.is ?? "=",
  to: parseExpected(given)
})

const parsePut = (given: typeof PutJson.Type): Operation => {
  const { lease, ...options } = HttpOptions.fromJson(Options.put, given)
  const value = parseValue(given)
  return {
    _tag: "Put",
    key: keysIn(given).from,
    ...(value === undefined ? {} : { value }),
    ...(lease === undefined ? {} : { lease: Number(lease) }),
    ...options
  }
}

const parseOperation = ({ delete: deletion = {}, get, put, txn }: OperationJson): Operation => {
  if (get !== undefined) return HttpOptions.toGet(get, HttpOptions.fromJson(HttpOptions.range, get))
  if (put !== undefined) return parsePut(put)
  if (txn !== undefined) return parseTxn(txn)
  return { _tag: "Delete", keys: keysIn(deletion), ...HttpOptions.fromJson(Options.deletion, deletion) }
}

export const parseTxn = (txn: TxnJson): Extract<Operation, { readonly _tag: "Txn" }> => ({
  _tag: "Txn",
  compare: (txn.compare ?? []).map(parseCompare),
  then: (txn.then ?? []).map(parseOperation),
  else: (txn.else ?? []).map(parseOperation)
})

const Got = Schema.Struct({
  items: Schema.Array(Item),
  count: Schema.Int.annotate({ description: "The number of keys in the range, including those beyond the limit." }),
  more: Schema.Boolean.annotate({ description: "True if keys of the range follow the last item." })
})

const Wrote = Schema.Struct({
  previous: Schema.optionalKey(Item.annotate({ description: "If requested, and if the key existed." }))
})

const Deleted = Schema.Struct({
  deleted: Schema.Int.annotate({ description: "The number of deleted keys." }),
  previous: Schema.optionalKey(Schema.Array(Item))
})

const ran = { succeeded: Schema.Boolean.annotate({ description: "True if all conditions held." }) }

export interface RanJson {
  readonly succeeded: boolean
  readonly results: ReadonlyArray<ResultJson>
}

export type ResultJson = typeof Got.Type | typeof Wrote.Type | typeof Deleted.Type | RanJson

const ResultJson: Schema.Codec<ResultJson, unknown> = Schema.Union([
  Got,
  Deleted,
  Schema.Struct({ ...ran, results: Schema.Array(Schema.suspend((): Schema.Codec<ResultJson, unknown> => ResultJson)) }),
  Wrote
]).annotate({
  identifier: "Result",
  description: "The result of a get, a delete, a nested transaction or a put, in the order of the operations."
})

export const Outcome = Schema.Struct({ ...ran, revision: Revision, results: Schema.Array(ResultJson) })
