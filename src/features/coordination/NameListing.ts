/** Lists the names below a prefix, such as those of all queues. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import type { Key, RangeError, Service } from "../../layers/kv/KeyValueClient.ts"
import { escape, nameIn } from "../../layers/kv/ReservedPrefixes.ts"

/** Returns the first key that sorts after all keys with `prefix`, which must end with "/". */
const behind = (prefix: string): string => `${prefix.slice(0, -1)}0`

/** The keys that are not read yet, and the size of the next page. */
interface Rest {
  readonly from: string
  readonly after?: Key
  readonly limit: number
}

/**
 * Sets the size of the next page: this many keys for each name that the previous page had, but at
 * most `keysMax`. Pages therefore stay small if each name has many keys.
 */
const keysPerName = 8
const keysMax = 512

/**
 * Reads a page. If the client's access token may read only some keys, the servers refuse a range
 * that begins after the last readable key. That refusal counts as the end of the list.
 */
const readPage = (store: Service, prefix: string, { from, ...rest }: Rest) =>
  Effect.catchIf(
    store.range({ from, to: behind(prefix) }, { ...rest, keysOnly: true }),
    ({ _tag }) => _tag === "Unauthorized" && from !== prefix,
    // If the token may read nothing below `prefix`, this read fails too, so the caller gets the
    // error and not an empty list.
    () => Effect.map(store.range(prefix, { limit: 1, keysOnly: true }), (page) => ({ ...page, items: [], more: false }))
  )

/**
 * Lists the names that follow `prefix` in keys of the form `PREFIX/NAME/…`. With `after`, it begins
 * after that name. It jumps from name to name, so it reads only a few keys of each. Keys of another
 * form, which any client can write, are skipped.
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
