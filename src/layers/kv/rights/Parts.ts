/**
 * Maps a *part* of the data to the prefixes of its keys. A part is the thing to which a token's
 * right or a quota applies, such as a queue, a lock or a key prefix.
 */
import { formatPart, type NamedKind, namedKinds, type Part } from "../../../services/machine/interface/Rights.ts"
import { escape, prefixOf, unescape } from "../ReservedPrefixes.ts"
import * as ByteKeys from "../store/ByteKeys.ts"
import type { ByteKey } from "../store/ChangeLog.ts"

/**
 * For each kind of named object: the prefixes of its keys. The object's name follows the prefix.
 */
const places: Readonly<Record<NamedKind, ReadonlyArray<string>>> = {
  queue: [prefixOf("queues"), prefixOf("flows")],
  lock: [prefixOf("locks"), prefixOf("runs")],
  election: [prefixOf("elections")],
  semaphore: [prefixOf("semaphores")],
  barrier: [prefixOf("barriers")],
  counter: [prefixOf("counters")],
  cron: [prefixOf("cron", "jobs"), prefixOf("cron", "programs"), prefixOf("cron", "runs")],
  "rate-limit": [prefixOf("limits")],
  cache: [prefixOf("caches")],
  // `titan-raft/promise` keeps its circuit breakers one level deeper, under the name `default`.
  breaker: [prefixOf("breakers", "default"), prefixOf("breakers")],
  values: [prefixOf("values")],
  cluster: [prefixOf("cluster")],
  machine: [],
  database: []
}

const ownPrefixes = ({ isPrefix, kind, name }: Part): ReadonlyArray<string> =>
  kind === "everything" || kind === "prefix"
    ? [name]
    : places[kind].map((place) => `${place}${escape(name)}${isPrefix ? "" : "/"}`)

/**
 * The prefixes of data that programs update atomically (`expiring-state/AtomicUpdates.ts`).
 * Programs that compete for such a key take turns, using extra keys under `_titan/turns/`. So a
 * part that covers such data must also cover the matching keys under `_titan/turns/`.
 */
const updated = [...places["rate-limit"], ...places.breaker, ...places.values]

const withTurns = (prefix: string): ReadonlyArray<string> =>
  updated.some((place) => prefix.startsWith(place) || place.startsWith(prefix))
    ? [prefix, prefixOf("turns") + escape(prefix)]
    : [prefix]

/** Returns the prefixes of a part's keys. */
export const prefixesOf = (part: Part): ReadonlyArray<ByteKey> =>
  ownPrefixes(part).flatMap(withTurns).map(ByteKeys.ofText)

/**
 * Returns the prefixes that a token with write access to `part` may write. A token for a queue may
 * not write the records of flows (trees of parent and child jobs). The leader changes the jobs that
 * those records name, so the token could use them to change jobs of other queues.
 */
export const writablePrefixesOf = (part: Part): ReadonlyArray<ByteKey> =>
  prefixesOf(part).filter((prefix) => part.kind !== "queue" || !prefix.startsWith(prefixOf("flows")))

/**
 * Returns the name of the object, such as a queue or a lock, to which a key belongs. The name is
 * written as in the rights of a token.
 */
export const thingOf = (key: string): string | undefined => {
  for (const kind of namedKinds) {
    const place = places[kind].find((one) => key.startsWith(one))
    if (place === undefined) continue
    const end = key.indexOf("/", place.length)
    return formatPart({
      kind,
      name: unescape(key.slice(place.length, end === -1 ? place.length : end)),
      isPrefix: end === -1
    })
  }
  return undefined
}
