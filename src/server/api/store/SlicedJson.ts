/**
 * Builds JSON responses with keys and values in slices of 64 KiB, and lets other work run between
 * them. One request can return 160,000 keys or 10 MiB. Encoding that at once would block for longer
 * than an election timeout, during which a leader could send no heartbeats.
 */
import * as Effect from "effect/Effect"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import type { KeyValue, Operation, OperationResult } from "../../../layers/kv/full-path/Operations.ts"
import { run, type Steps } from "../../../services/scheduling/SlicedWork.ts"
import type { Answer } from "../Responses.ts"
import { encodeBase64, keyJson } from "./KeyRanges.ts"

/** JSON text as a sequence of strings, which are joined in order. */
type Text = Iterable<string>

/** The length of text after which a slice ends. Writing it takes one or two milliseconds. */
const sliceLength = 64 << 10

/** Yields the JSON text of an object with these fields. Leaves out those that are `undefined`. */
export function* object(
  fields: Readonly<Record<string, string | number | boolean | Exclude<Text, string> | undefined>>
): Generator<string> {
  let separator = ""
  yield "{"
  for (const [name, value] of Object.entries(fields)) {
    if (value === undefined) continue
    yield `${separator}"${name}":`
    if (typeof value === "object") yield* value
    else yield JSON.stringify(value)
    separator = ","
  }
  yield "}"
}

export function* list<T>(items: ReadonlyArray<T>, textOf: (item: T, i: number) => Text): Generator<string> {
  yield "["
  for (const [i, item] of items.entries()) {
    if (i > 0) yield ","
    yield* textOf(item, i)
  }
  yield "]"
}

/** Returns the JSON field of a key, `"key":…` or `"keyBase64":…`, without braces. */
export const keyText = (key: Uint8Array): string => JSON.stringify(keyJson(key)).slice(1, -1)

/**
 * Returns the JSON field `"value":…`, without using `JSON.stringify`. Base64 needs no escapes, but
 * `JSON.stringify` would spend 100 ms looking for them in 10 MiB.
 */
export const valueText = (value: Uint8Array): string => `"value":"${encodeBase64(value)}"`

/** Returns the JSON fields of an `Item`, without braces. `without` names a field to leave out. */
export const itemText = (
  { createRevision, key, lease, revision, value, version }: KeyValue,
  without?: "value" | "revision"
): string =>
  keyText(key)
  + (without === "value" ? "" : `,${valueText(value)}`)
  + (without === "revision" ? "" : `,"revision":${revision}`)
  + `,"createRevision":${createRevision},"version":${version}`
  + (lease === 0 ? "" : `,"lease":"${lease}"`)

const itemList = (items: ReadonlyArray<KeyValue>, without?: "value") =>
  list(items, (item) => [`{${itemText(item, without)}}`])

/**
 * Yields the JSON text of an operation's result, in the form that `TxnJson.ts` declares. Pass the
 * store's `revision` if this result is a whole response, and not one part of a transaction's.
 */
export const result = (
  operation: Operation | undefined,
  given: OperationResult,
  revision?: number
): Generator<string> => {
  switch (given._tag) {
    case "Got": {
      const { count, items, more } = given
      const keysOnly = operation?._tag === "Get" && operation.keysOnly === true
      return object({ items: itemList(items, keysOnly ? "value" : undefined), count, revision, more })
    }
    case "Wrote":
      return object({ previous: given.previous && [`{${itemText(given.previous)}}`] })
    case "Deleted":
      return object({ revision, deleted: given.deleted, previous: given.previous && itemList(given.previous) })
    case "Ran": {
      const { results, succeeded } = given
      const operations = operation?._tag === "Txn" ? operation[succeeded ? "then" : "else"] : []
      return object({ succeeded, revision, results: list(results, (each, i) => result(operations[i], each)) })
    }
  }
}

function* encoded(text: Text): Steps<ReadonlyArray<Uint8Array>> {
  const slices: Array<Buffer> = []
  let slice = ""
  for (const piece of text) {
    slice += piece
    if (slice.length < sliceLength) continue
    slices.push(Buffer.from(slice))
    slice = ""
    yield
  }
  return [...slices, Buffer.from(slice)]
}

export const respond = (text: Text, headers: Readonly<Record<string, string>> = {}): Effect.Effect<Answer> =>
  Effect.map(run(encoded(text)), (slices) => {
    const options = { contentType: "application/json", headers }
    const [first, ...others] = slices
    if (first !== undefined && others.length === 0) return HttpServerResponse.uint8Array(first, options)
    // Stream the slices instead of joining them. Joining 13 MB would take 40 ms, because the system
    // provides new memory page by page.
    const contentLength = slices.reduce((sum, { length }) => sum + length, 0)
    return HttpServerResponse.stream(Stream.fromIterable(slices, { chunkSize: 1 }), { ...options, contentLength })
  })
