/** The defaults and limits of caches. */

/** The default options of a cache in programs without Effect. */
export const defaults = { inMemoryCapacity: 1024, inMemoryTTL: "10 seconds", shareLookupFor: "10 seconds" } as const

/** The most requests that are in flight at the same time when a cache reads several keys. */
export const readsMax = 1000

/** The most characters that one transaction writes. */
export const textMax = 1 << 18

/**
 * How long a placeholder reserves a key for a running lookup (`CacheEntries.ts`). If the lookup
 * takes longer, its value may not be stored.
 */
export const placeholderMs = 3_600_000

/** The most attempts to reserve a key for a lookup, if other programs keep changing the key. */
export const claimsMax = 3
