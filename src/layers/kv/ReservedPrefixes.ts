/**
 * The keys under which Titan's own features store their data. All begin with `_titan/`, so that
 * they don't meet the keys of users.
 */

/** The features that store data, each under its own prefix. */
export type Area =
  | "abandoned"
  | "barriers"
  | "breakers"
  | "caches"
  | "cluster"
  | "counters"
  | "cron"
  | "elections"
  | "flows"
  | "limits"
  | "locks"
  | "queues"
  | "runs"
  | "semaphores"
  | "suspects"
  | "turns"
  | "values"

/** Escapes `/`, so that the lock `a/b` is not part of the lock `a`. */
export const escape = (part: string): string => part.replace(/[%/]/g, (found) => found === "%" ? "%25" : "%2F")

/** Returns the prefix of all keys of a named object, such as `_titan/locks/report/`. */
export const prefixOf = (area: Area, ...names: ReadonlyArray<string>): string =>
  ["_titan", area, ...names.map(escape), ""].join("/")

export const allAreas = "_titan/"

/** The beginning of the keys of all queues. */
export const allQueues = prefixOf("queues")
export const allFlows = prefixOf("flows")

/**
 * The prefix of the keys that record an abandoned request for a lock, so that a delayed copy of the
 * request fails. Each such key belongs to a lease.
 */
export const allMarks = prefixOf("abandoned")

/** The beginning of the keys that mark a job as having been running during a crash. */
export const allSuspects = prefixOf("suspects")

export const unescape = (part: string): string => part.replace(/%(25|2F)/g, (_, code) => code === "25" ? "%" : "/")

/** Returns the unescaped rest of `key` after `prefix`, without a final `/`. */
export const nameIn = (prefix: string, key: string): string => unescape(key.slice(prefix.length).replace(/\/$/, ""))
