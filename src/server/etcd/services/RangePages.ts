/**
 * Reads ranges that are too large for one answer of the store. Clients of etcd expect all keys in
 * one response.
 */
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import * as StoreAccess from "../../../layers/kv/client/StoreAccess.ts"
import type { StoreAnswer } from "../../../layers/kv/full-path/Messages.ts"
import type { Keys, KeyValue, Operation, OperationResult } from "../../../layers/kv/full-path/Operations.ts"
import type { Call } from "../Call.ts"
import type { EtcdError } from "../Errors.ts"
import * as Errors from "../Errors.ts"
import * as LocalState from "../LocalState.ts"
import { after } from "./Operations.ts"

export type Get = Extract<Operation, { readonly _tag: "Get" }>
type Got = Extract<OperationResult, { readonly _tag: "Got" }>

interface Page {
  readonly result: Got
  readonly revision: number
}

const toPage = ({ result, revision }: Extract<StoreAnswer, { readonly _tag: "Done" }>): Effect.Effect<Page> =>
  result._tag === "Got"
    ? Effect.succeed({ result, revision })
    : Effect.die(new Error(`the store answered a get with ${result._tag}`))

const read = (store: Pick<Call["store"], "read">, operation: Get): Effect.Effect<Page, EtcdError> =>
  Effect.flatMap(Effect.mapError(store.read({ _tag: "Run", operation }, ["Done"]), Errors.from), toPage)

/** Reads this server's own state, which needs no leader. */
const readOwn = (call: Call, operation: Get): Effect.Effect<Page, EtcdError> => {
  const store = StoreAccess.direct(call.node)
  const ask = (options: { readonly minIndex: number }) => store.readStale({ _tag: "Run", operation }, ["Done"], options)
  const { revision } = operation
  return Effect.flatMap(revision ? LocalState.readAt(call, revision, ask) : LocalState.readTold(call, ask), toPage)
}

/** Returns the keys that follow `last` in the order of the request. */
const rest = ({ descending = false, keys }: Get, last: KeyValue): Keys =>
  descending ? { from: keys.from, to: last.key } : { ...keys, from: after(last.key) }

/**
 * Returns a comparator that sorts as the store does. Keys with an equal `property` keep their
 * order.
 */
const orderBy = (property: Exclude<Get["sortBy"], "key" | undefined>, descending = false) => {
  const sign = descending ? -1 : 1
  return (a: KeyValue, b: KeyValue): number =>
    sign * (property === "value" ? Buffer.compare(a.value, b.value) : a[property] - b[property])
}

/**
 * Returns a function that reads the pages after the first one. The function is bound to the
 * cluster's present timeline, its history since the last restore from a backup. So a page fails
 * with `Compacted` if the cluster is restored between two pages.
 */
const makeNext = ({ store }: Call): Effect.Effect<(operation: Get) => Effect.Effect<Page, EtcdError>, EtcdError> =>
  Effect.map(Effect.mapError(store.timeline, Errors.from), (timeline) => {
    const later = timeline === undefined ? store : store.within(timeline.id)
    return (operation) => read(later, operation)
  })

/**
 * Reads all keys of the request, page by page, as they were at the revision of the first page. With
 * `isOwn`, they come from this server instead of the leader.
 */
export const get = Effect.fnUntraced(function*(
  call: Call,
  operation: Get,
  isOwn: boolean
): Effect.fn.Return<Page, EtcdError> {
  const first = yield* isOwn ? readOwn(call, operation) : read(call.store, operation)
  const { limit = Infinity, sortBy = "key" } = operation
  let last = first.result.items.at(-1)
  let { more } = first.result
  if (!more || last === undefined || first.result.items.length >= limit) return first
  if (sortBy !== "key") {
    // Sorting by value needs the values, but the pages of a `keysOnly` request have none.
    if (sortBy === "value" && operation.keysOnly === true) return yield* Errors.requestTooLarge()
    const { descending, limit: _, sortBy: __, ...unsorted } = operation
    const all: Page = yield* get(call, unsorted, isOwn)
    const items = all.result.items.toSorted(orderBy(sortBy, descending))
    return { ...all, result: { ...all.result, items: items.slice(0, limit), more: items.length > limit } }
  }
  const next = isOwn ? (page: Get) => readOwn(call, page) : yield* makeNext(call)
  const items = [...first.result.items]
  while (more && last !== undefined && items.length < limit) {
    const page: Page = yield* next({
      ...operation,
      keys: rest(operation, last),
      revision: operation.revision ?? first.revision,
      ...(limit === Infinity ? {} : { limit: limit - items.length })
    })
    // `push(...items)` could exceed the limit on the number of arguments.
    for (const item of page.result.items) items.push(item)
    last = page.result.items.at(-1)
    more = page.result.more
  }
  return { revision: first.revision, result: { ...first.result, items, more } }
})
