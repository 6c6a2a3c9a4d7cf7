/**
 * The lines of `titan export` and `titan import`: a JSON object for each key.
 *
 * ```json
 * {"key":"greeting","text":"hello"}
 * {"key":"photo","value":"/9j/4AAQ"}
 * ```
 *
 * A value that is valid UTF-8 is in the field `text`. Any other value is in the field `value`, in
 * base64. `lease` says that the key was attached to a lease.
 */
import * as Predicate from "effect/Predicate"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { decodeKey } from "../../layers/kv/client/KeyRange.ts"
import * as Arguments from "../../layers/kv/client/StoreArguments.ts"
import type { Entry, Key } from "../../layers/kv/KeyValueClient.ts"
import { prefixOf } from "../../layers/kv/ReservedPrefixes.ts"
import { describeSchemaError } from "../../server/api/SchemaProblem.ts"
import { Base64, decodeBase64, encodeBase64, keyJson } from "../../server/api/store/KeyRanges.ts"
import * as JsonText from "../../services/text/JsonText.ts"
import { propertiesOf } from "../../support/Properties.ts"

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true })

const valueJson = (value: Uint8Array): { readonly text: string } | { readonly value: string } => {
  try {
    return { text: decoder.decode(value) }
  } catch {
    return { value: encodeBase64(value) }
  }
}

export const format = (entry: Entry): string =>
  JSON.stringify({
    ...keyJson(entry.keyBytes),
    ...valueJson(entry.value),
    ...(entry.lease === 0 ? {} : { lease: String(entry.lease) })
  })

/**
 * Returns the last line of an export that failed, so that an import refuses what has been exported.
 * Otherwise `titan export | titan import` would import a part without an error.
 */
export const incomplete = (reason: string): string => JSON.stringify({ incomplete: reason })

const Ignored = Schema.optionalKey(Schema.Unknown)

/**
 * The schema of a line. It also accepts the items of `titan list --json` and of the HTTP API, which
 * have more fields.
 */
const Line = Schema.Struct({
  key: Schema.optionalKey(Schema.String),
  keyBase64: Schema.optionalKey(Base64),
  text: Schema.optionalKey(Schema.String),
  value: Schema.optionalKey(Base64),
  lease: Schema.optionalKey(Schema.String),
  revision: Ignored,
  createRevision: Ignored,
  version: Ignored
}).check(Schema.makeFilter(({ key, keyBase64, text, value }) => {
  if ((key === undefined) === (keyBase64 === undefined)) return "give either key or keyBase64"
  return (text === undefined) === (value === undefined) ? "give either text or value (in base64)" : undefined
}))

const decode = Schema.decodeUnknownResult(Line)

/** A key to write. */
export interface Item {
  readonly key: Key
  readonly value: string | Uint8Array
  /** The key was attached to a lease when it was exported. */
  readonly isLeased: boolean
}

const formAdvice = ". Each line needs one complete JSON object, as titan export and jq -c write them"

/** A counter's last number depends on its key's version, which no write can set. */
const counterProblem = (key: Key): string | undefined =>
  typeof key === "string" && key.startsWith(prefixOf("counters"))
    ? "the key belongs to a counter of nextId or Counter, whose copy would repeat numbers. To copy a cluster with its " +
      "counters, use titan snapshot save and titan snapshot restore. To import only the other keys, delete this line"
    : undefined

/** Returns the key and value that a line holds, or the problem with the line. */
export const parse = (line: string): Result.Result<Item, string> => {
  const json = JsonText.parse(line, formAdvice)
  if (Result.isFailure(json)) return Result.fail(json.failure)
  const { incomplete: reason }: { readonly incomplete?: unknown } = propertiesOf(json.success)
  if (reason !== undefined) return Result.fail(`the export has failed: ${String(reason)}`)
  // Refuses unknown fields, because a misspelled one may have been meant as the value.
  const decoded = decode(json.success, { onExcessProperty: "error" })
  if (Result.isFailure(decoded)) {
    return Result.fail(describeSchemaError(decoded.failure) + (Predicate.isObject(json.success) ? "" : formAdvice))
  }
  const { key, keyBase64 = "", lease, text, value = "" } = decoded.success
  const keyBytes = decodeBase64(keyBase64)
  const item: Item = {
    // Convert a key in base64 to a string if its bytes are text. The same key then looks the same
    // in both notations, so that duplicates are found.
    key: key ?? (decodeKey(keyBytes) || keyBytes),
    value: text ?? decodeBase64(value),
    isLeased: lease !== undefined
  }
  const problem = Arguments.byteKey(item.key) ?? Arguments.value(item.value) ?? counterProblem(item.key)
  return problem === undefined ? Result.succeed(item) : Result.fail(problem)
}
