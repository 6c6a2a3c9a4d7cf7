/**
 * The routes that list and delete ranges, and read earlier revisions. If a list request uses only
 * `basicParameters`, it takes the store's fast path, and its items have fewer fields.
 */
import * as Effect from "effect/Effect"
import { toKeys } from "../../../layers/kv/client/KeyRange.ts"
import * as StoreAccess from "../../../layers/kv/client/StoreAccess.ts"
import type { BasicQuery } from "../../../layers/kv/full-path/Messages.ts"
import type { Operation, OperationResult } from "../../../layers/kv/full-path/Operations.ts"
import * as Limits from "../../../layers/kv/model/Limits.ts"
import * as Options from "../../../layers/kv/model/OperationOptions.ts"
import { isSet } from "../Parameters.ts"
import {
  bad,
  type Mode,
  type Node,
  parseSession,
  type Read,
  read,
  type SessionHeaders,
  write
} from "../RequestOptions.ts"
import * as HttpOptions from "../store/HttpOptions.ts"
import * as KeyRanges from "../store/KeyRanges.ts"
import type { deletionQuery, listQuery } from "../store/KeysApi.ts"
import * as SlicedJson from "../store/SlicedJson.ts"

const basicParameters: ReadonlySet<string> = new Set(["prefix", "after", "limit", "consistency", "min-index"])

const onBasicList = ([answer, headers]: Read<StoreAccess.KeyAnswer>) => {
  if (answer._tag !== "Listed") return Effect.die(new Error(`the store answered ${answer._tag}`))
  const { items, more, revision } = answer
  const listed = SlicedJson.list(items, (item) => [
    `{"key":${JSON.stringify(item.key)},${SlicedJson.valueText(item.value)},"revision":${item.revision}}`
  ])
  return SlicedJson.respond(SlicedJson.object({ items: listed, revision, more }), headers)
}

const run = (operation: Operation): BasicQuery => ({ _tag: "Run", operation })

const unexpected = ({ _tag }: OperationResult) =>
  Effect.die(new Error(`the store answered ${_tag} to another operation`))

const readText = (node: Node, mode: Mode, query: StoreAccess.KeyQuery) => {
  const store = StoreAccess.textKeys(node)
  return read(mode, {
    read: (options) => store.read(query, options),
    readStale: (options) => store.readStale(query, options)
  })
}

const readOperation = (node: Node, mode: Mode, operation: Operation, timeline?: string) => {
  const store = StoreAccess.direct(node)
  const query = timeline === undefined
    ? run(operation)
    : { _tag: "InTimeline" as const, timeline, query: run(operation) }
  return read(mode, {
    read: (options) => store.read(query, ["Done"], options),
    readStale: (options) => store.readStale(query, ["Done"], options)
  })
}

export const list = Effect.fnUntraced(function*(node: Node, query: typeof listQuery.Type) {
  const limit = Number(query.limit ?? Limits.listLimitDefault)
  if (Object.keys(query).every((name) => basicParameters.has(name))) {
    const { after, prefix = "" } = query
    const asked = { _tag: "List", prefix, limit, ...(after === undefined ? {} : { after }) } as const
    return yield* onBasicList(yield* readText(node, query, asked))
  }
  const get = HttpOptions.toGet(query, { ...HttpOptions.fromQuery(HttpOptions.range, query), limit })
  const [{ result, revision }, headers] = yield* readOperation(node, query, get, query.timeline)
  return result._tag === "Got"
    ? yield* SlicedJson.respond(SlicedJson.result(get, result, revision), headers)
    : yield* unexpected(result)
})

export const getPresent = (node: Node, key: string, mode: Mode) => readText(node, mode, { _tag: "Get", key })

/** Reads one key as it was at an earlier `revision`, including that revision's changes. */
export const getPast = Effect.fnUntraced(function*(node: Node, key: string, revision: number, mode: Mode) {
  const [done, headers] = yield* readOperation(node, mode, { _tag: "Get", keys: toKeys({ key }), revision })
  const [found] = done.result._tag === "Got" ? done.result.items : []
  const answer: StoreAccess.KeyAnswer = found === undefined
    ? { _tag: "Missing", revision: done.revision }
    : { _tag: "Found", ...found }
  return [answer, headers] as const
})

type DeletionQuery = typeof deletionQuery.Type

const beginnings = ["prefix", "prefixBase64", "start", "startBase64"] as const

/** Returns the range to delete, or the reason why it is refused. */
const deletedRange = (query: DeletionQuery) => {
  const range = KeyRanges.parseRange(query)
  if (isSet(query.all)) return range === undefined ? { prefix: "" } : "all: give either all or a range"
  if (range === undefined) {
    return "give a key, a prefix, or a range from start to end; for all keys of the store, all=true"
  }
  const empty = beginnings.find((name) => query[name] === "")
  return empty === undefined
    ? range
    : `${empty}: is empty, perhaps because a variable is not set; to delete all keys of the store, use all=true`
}

export const deleteRange = Effect.fnUntraced(function*(node: Node, headers: SessionHeaders, query: DeletionQuery) {
  const range = deletedRange(query)
  if (typeof range === "string") return yield* bad(range)
  const operation: Operation = {
    _tag: "Delete",
    keys: toKeys(range),
    ...HttpOptions.fromQuery(Options.deletion, query)
  }
  return yield* write(
    node,
    yield* parseSession(headers),
    (target) =>
      Effect.flatMap(
        StoreAccess.direct(target).write({ _tag: "Write", operation }, ["Done"]),
        ({ result, revision }) =>
          result._tag === "Deleted"
            ? SlicedJson.respond(SlicedJson.result(operation, result, revision))
            : unexpected(result)
      )
  )
})
