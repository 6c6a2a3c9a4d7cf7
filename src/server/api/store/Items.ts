/** The JSON form of a key with its value, and the schemas of the numbers in requests. */
import * as Schema from "effect/Schema"
import type { KeyValue } from "../../../layers/kv/full-path/Operations.ts"
import { Revision } from "../../../layers/kv/model/Limits.ts"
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
