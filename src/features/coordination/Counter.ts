/**
 * Counters that never give out the same number twice.
 *
 * @since 0.2.0
 */
import * as Effect from "effect/Effect"
import { malformed, refuseIf } from "../../layers/kv/client/StoreAccess.ts"
import * as Txn from "../../layers/kv/client/Txn.ts"
import { KeyValueClient } from "../../layers/kv/KeyValueClient.ts"
import { prefixOf } from "../../layers/kv/ReservedPrefixes.ts"
import * as CounterBase from "./CounterBase.ts"
import { countMax } from "./Limits.ts"
import { nameProblem } from "./LockOptions.ts"
import type { RequestError } from "./RequestError.ts"

export type { RequestError } from "./RequestError.ts"

/**
 * Numbers that belong to the caller: `first`, `last` and all between them.
 *
 * @category models
 * @since 0.2.0
 */
export interface Block {
  readonly first: number
  readonly last: number
}

const decoder = new TextDecoder()

/**
 * Computes the last number that a counter gave out: the key's version (its number of changes) plus
 * its value. `next` only raises the version, so concurrent callers never conflict or retry. Only
 * `take` changes the value.
 */
const parseLast = (key: string, entry: { readonly value: Uint8Array; readonly version: number } | undefined) => {
  const offset = Number(decoder.decode(entry?.value))
  return entry !== undefined && Number.isSafeInteger(offset)
    ? Effect.succeed({ offset, last: offset + entry.version })
    : malformed(
      `${key} is not a counter, because another program has changed it: delete it to count from the beginning again`
    )
}

/**
 * Returns the next number, from 1. It is higher than every number that was returned before.
 *
 * **Details**
 *
 * If a call fails with the outcome "unknown", its number may be used up, so there can be gaps.
 * After a restore or a recovery, all counters go on with numbers of 15 or 16 digits, so that they
 * pass those that the lost cluster gave out. Store the numbers in 64 bits.
 *
 * **Example** (Numbering invoices)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { Counter } from "titan-raft"
 *
 * const invoice = Effect.map(Counter.next("invoices"), (number) => ({ number, items: [] }))
 * ```
 *
 * @category counters
 * @since 0.2.0
 */
export const next = Effect.fnUntraced(function*(
  name: string
): Effect.fn.Return<number, RequestError, KeyValueClient> {
  yield* refuseIf(nameProblem(name))
  const store = yield* KeyValueClient
  const key = prefixOf("counters", name)
  const { base, result } = yield* CounterBase.write(
    store,
    Txn.if(Txn.exists(key)).then(Txn.attach(key, undefined), Txn.get(key)).else(Txn.put(key, "0"), Txn.get(key))
  )
  return base + (yield* parseLast(key, result.results[1])).last
})

/**
 * Reserves a block of consecutive numbers, for programs that need many.
 *
 * **Example** (A thousand ids in one request)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { Counter } from "titan-raft"
 *
 * const ids = Effect.map(Counter.take("rows", 1000), ({ first }) =>
 *   Array.from({ length: 1000 }, (_, i) => first + i))
 * ```
 *
 * @category counters
 * @since 0.2.0
 */
export const take = Effect.fnUntraced(function*(
  name: string,
  count: number
): Effect.fn.Return<Block, RequestError, KeyValueClient> {
  const isCount = Number.isSafeInteger(count) && count >= 1 && count <= countMax
  yield* refuseIf(nameProblem(name) ?? (isCount ? undefined : `count must be a whole number from 1 to ${countMax}`))
  const store = yield* KeyValueClient
  const key = prefixOf("counters", name)
  const blockOf = (last: number): Block => ({ first: last - count + 1, last })
  const begun = yield* CounterBase.write(
    store,
    Txn.if(Txn.isMissing(key)).then(Txn.put(key, String(count - 1))).else(Txn.get(key))
  )
  if (begun.result.succeeded) return blockOf(begun.base + count)
  for (let [found] = begun.result.results;;) {
    const { offset } = yield* parseLast(key, found)
    const { base, result: done } = yield* CounterBase.write(
      store,
      Txn.if(Txn.value(key).is(String(offset)))
        .then(Txn.put(key, String(offset + count - 1)), Txn.get(key))
        .else(Txn.get(key))
    )
    if (done.succeeded) return blockOf(base + (yield* parseLast(key, done.results[1])).last)
    found = done.results[0]
  }
})
