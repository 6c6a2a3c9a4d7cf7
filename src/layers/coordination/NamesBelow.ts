/** Lists the names below a prefix, such as those of all queues. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import type { Key, RangeError, Service } from "../kv/Client.ts"
import { escape, nameIn } from "../kv/Names.ts"

/** Returns the first key behind everything that begins with `prefix`, which ends with "/". */
const behind = (prefix: string): string => `${prefix.slice(0, -1)}0`

/** The keys that are not read yet. */
interface Rest {
  readonly from: string
  readonly after?: Key
}

/**
 * Returns the next part of all keys that begin with `prefix`, or only those behind `after`. Reads
 * one key for each name. Skips keys that belong to no name, which any client can write.
 */
export const namesBelow = (store: Service, prefix: string, after?: string): Stream.Stream<string, RangeError> =>
  Stream.paginate<Rest, string, RangeError>(
    { from: after === undefined ? prefix : behind(`${prefix}${escape(after)}/`) },
    ({ from, ...rest }) =>
      Effect.map(
        store.range({ from, to: behind(prefix) }, { ...rest, limit: 1, keysOnly: true }),
        ({ items: [first] }) => {
          if (first === undefined) return [[], Option.none()]
          const found = first.key.slice(0, first.key.indexOf("/", prefix.length) + 1)
          const name = nameIn(prefix, found)
          return name !== "" && found === `${prefix}${escape(name)}/`
            ? [[name], Option.some({ from: behind(found) })]
            : [[], Option.some({ from, after: first.keyBytes })]
        }
      )
  )
