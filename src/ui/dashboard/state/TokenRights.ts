/**
 * Checks what the user's access token may read and change. A *limited* token has rights for only
 * some keys and databases, which `limits` lists. For any other token, `limits` is `undefined`. The
 * server enforces these rights; the page only avoids requests that the server would refuse.
 */
import { prefixOf } from "../../../layers/kv/ReservedPrefixes.ts"
import type { Limits } from "../../../server/ui/Protocol.ts"
import { endOf, type Key, ofText, ownPrefix } from "./KeyNames.ts"

type Needed = "read" | "write"

/** A key, all keys with a prefix, or a database. */
export type Target = { readonly prefix: Key } | { readonly database: string }

export const queue = (name: string): Target => ({ prefix: ofText(prefixOf("queues", name)) })

export const scheduledJob = (name: string): Target => ({ prefix: ofText(prefixOf("cron", "jobs", name)) })

export const permits = (limits: Limits | undefined, needed: Needed, target: Target): boolean => {
  if (limits === undefined) return true
  const { databases, prefixes } = limits[needed]
  return "prefix" in target
    ? prefixes.some((prefix) => target.prefix.startsWith(prefix))
    : databases.some(({ isPrefix, name }) => isPrefix ? target.database.startsWith(name) : target.database === name)
}

/** Returns true if the token may read some key from `start` on and before `end`. */
export const seesBetween = (limits: Limits | undefined, start: Key, end: Key | undefined): boolean =>
  limits?.read.prefixes.some((prefix) =>
    (end === undefined || prefix < end) && (prefix >= start || start.startsWith(prefix))
  ) ?? true

/** Returns true if the token may read some key with the prefix. */
export const seesBelow = (limits: Limits | undefined, prefix: Key): boolean =>
  seesBetween(limits, prefix, endOf(prefix))

const lockAreas = ["locks", "elections", "semaphores", "barriers"] as const

/** Returns true if the token may read at least some of the data that `page` shows. */
export const seesPage = (limits: Limits | undefined, page: string): boolean => {
  if (limits === undefined) return true
  const { databases, prefixes } = limits.read
  switch (page) {
    case "keys":
      return prefixes.length > 0
    case "locks":
      // A right for any key outside of Titan's own prefix is enough, because such a key can have a
      // lease, or be a lock of an etcd client.
      return prefixes.some((prefix) => !prefix.startsWith(ownPrefix)) ||
        lockAreas.some((area) => seesBelow(limits, prefixOf(area)))
    case "jobs":
      return seesBelow(limits, prefixOf("cron", "jobs"))
    case "queues":
      return seesBelow(limits, prefixOf("queues"))
    case "databases":
      return databases.length > 0
    case "machines":
      // Every token may open this page, because the server reports only the machines that the token
      // may read.
      return true
    default:
      return page === ""
  }
}

/**
 * Returns true if the token may end a lease that has these keys. That needs the right to write each
 * key, except below `_titan/abandoned/`. Those keys only record lock requests that the lease's
 * holder has given up.
 */
export const mayDelete = (limits: Limits | undefined, keys: ReadonlyArray<string>): boolean =>
  keys.every((key) => key.startsWith(prefixOf("abandoned")) || permits(limits, "write", { prefix: ofText(key) }))

/** Returns true if the token may change something. */
export const writesSomewhere = (limits: Limits | undefined): boolean =>
  limits === undefined || limits.write.prefixes.length + limits.write.databases.length > 0

let present: Limits | undefined

/** The limits of this page's token, for requests outside of components. */
export const tokenLimits = {
  get: (): Limits | undefined => present,
  set: (limits: Limits | undefined): void => {
    present = limits
  }
}
