/** Lists the names below a prefix, such as those of all queues. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import type { Key, RangeError, Service } from "../../layers/kv/KeyValueClient.ts"
import { escape, nameIn } from "../../layers/kv/ReservedPrefixes.ts"

/** Returns the first key behind everything that begins with `prefix`, which ends with "/". */
const behind = (prefix: string): string => `${prefix.slice(0, -1)}0`

/** The keys that are not read yet, and the size of the next page. */
interface Rest {
  readonly from: string
  readonly after?: Key
  readonly limit: number
}

/** A page has so many keys for each name that the previous one had. */
const keysPerName = 8
const keysMax = 512

/** Reads a page. The servers refuse one that begins behind the last key of a limited token. */
const readPage = (store: Service, prefix: string, { from, ...rest }: Rest) =>
  Effect.catchIf(
    store.range({ from, to: behind(prefix) }, { ...rest, keysOnly: true }),
    ({ _tag }) => _tag === "Unauthorized" && from !== prefix,
    // This read fails too if the token may see nothing.
    () => Effect.map(store.range(prefix, { limit: 1, keysOnly: true }), (page) => ({ ...page, items: [], more: false }))
  )

/**
 * Returns the next part of all keys that begin with `prefix`, or only those behind `after`. Reads
 * few keys of each name. Skips keys that belong to no name, which any client can write.
 */
export const namesBelow = (store: Service, prefix: string, after?: string): Stream.Stream<string, RangeError> =>
  Stream.paginate<Rest, string, RangeError>(
    { from: after === undefined ? prefix : behind(`${prefix}${escape(after)}/`), limit: keysPerName },
    (rest) =>
      Effect.map(readPage(store, prefix, rest), ({ items, more }) => {
        const { from } = rest
        const names = new Set<string>()
        let next: Omit<Rest, "limit"> = { from }
        for (const { key, keyBytes } of items) {
          const found = key.slice(0, key.indexOf("/", prefix.length) + 1)
          const name = nameIn(prefix, found)
          const isName = name !== "" && found === `${prefix}${escape(name)}/`
          if (isName) names.add(name)
          next = isName ? { from: behind(found) } : { from, after: keyBytes }
        }
        const limit = Math.min(keysMax, keysPerName * Math.max(1, names.size))
        return [[...names], more ? Option.some({ ...next, limit }) : Option.none()]
      })
  )
