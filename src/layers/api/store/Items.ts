/**
 * Keys with their values as JSON, and the options with which clients read several of them.
 */
import * as Schema from "effect/Schema"
import { keysAfter, toKeys } from "../../kv/client/KeyRange.ts"
import { Revision } from "../../kv/model/Limits.ts"
import { type KeyValue, type Operation, sortProperties } from "../../kv/v2/Operations.ts"
import * as KeyRanges from "./KeyRanges.ts"

const wholeNumber = (from: number) =>
  Schema.Finite.check(
    Schema.makeFilter((value) =>
      Number.isSafeInteger(value) && value >= from ? undefined : `must be a whole number from ${from}`
    )
  )

export const Count = wholeNumber(0)
export const Positive = wholeNumber(1)

const isLease = (value: string | number, from: number): boolean =>
  /^\d{1,16}$/.test(String(value)) && Number.isSafeInteger(Number(value)) && Number(value) >= from

/** The id of a lease. Responses have it as text, and requests may also have it as a number. */
export const leaseFrom = (from: 0 | 1) =>
  Schema.Union([Schema.String, Schema.Finite]).check(
    Schema.makeFilter((value) => isLease(value, from) ? undefined : "must be the id of a lease, such as \"12\"")
  )

export const Item = Schema.Struct({
  key: Schema.optionalKey(Schema.String),
  keyBase64: Schema.optionalKey(Schema.String.annotate({ description: "Instead of key, if the key is not text." })),
  value: Schema.optionalKey(
    Schema.String.annotate({ description: "base64. Absent if only keys were requested." })
  ),
  revision: Revision.annotate({ description: "The revision of the key's last change." }),
  createRevision: Schema.optionalKey(Revision.annotate({ description: "The revision at which the key was created." })),
  version: Schema.optionalKey(
    Schema.Int.annotate({ description: "The number of changes since the key was created, from 1." })
  ),
  lease: Schema.optionalKey(Schema.String.annotate({ description: "The lease that the key is attached to." }))
})
export type Item = typeof Item.Type

export const toItem = ({ createRevision, key, lease, revision, value, version }: KeyValue, keysOnly = false): Item => ({
  ...KeyRanges.keyJson(key),
  ...(keysOnly ? {} : { value: KeyRanges.encodeBase64(value) }),
  revision,
  createRevision,
  version,
  ...(lease === 0 ? {} : { lease: String(lease) })
})

export const SortBy = Schema.Literals(sortProperties).annotate({
  message: "must be key, value, version, createRevision or revision"
})
export const Order = Schema.Literals(["ascending", "descending"]).annotate({
  message: "must be ascending or descending"
})

type Get = Extract<Operation, { readonly _tag: "Get" }>

/** Options that the store has under the same names. */
const options = [
  "limit",
  "keysOnly",
  "countOnly",
  "sortBy",
  "revision",
  "minRevision",
  "maxRevision",
  "minCreateRevision",
  "maxCreateRevision"
] as const satisfies ReadonlyArray<keyof Get>

/** Options for reading a range. */
export interface Selection extends KeyRanges.Given, Pick<Get, (typeof options)[number]> {
  readonly order?: typeof Order.Type
}

/** Refuses `after` for the next page if the items have another order than their keys. */
export const pageCheck = Schema.makeFilter(
  (given: KeyRanges.Given & { readonly sortBy?: string; readonly "sort-by"?: string }) =>
    KeyRanges.parseAfter(given) === undefined || (given.sortBy ?? given["sort-by"] ?? "key") === "key"
      ? undefined
      : { path: ["after"], issue: "only for ranges that are sorted by key" }
)

/** Returns the operation that reads a range, by default all keys. */
export const toGet = (selection: Selection): Get => {
  const after = KeyRanges.parseAfter(selection)
  const keys = toKeys(KeyRanges.parseRange(selection) ?? "")
  const descending = selection.order === "descending"
  return {
    _tag: "Get",
    keys: after === undefined ? keys : keysAfter(keys, after, descending),
    ...(descending ? { descending } : {}),
    ...Object.fromEntries(options.flatMap((name) => selection[name] === undefined ? [] : [[name, selection[name]]]))
  }
}
