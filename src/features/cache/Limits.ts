/** The defaults and limits of caches. */

/** The options of a cache in programs without Effect. */
export const defaults = { inMemoryCapacity: 1024, inMemoryTTL: "10 seconds", shareLookupFor: "10 seconds" } as const

/** The most gets that wait for an answer at the same time. */
export const readsMax = 1000

/** The most characters that one transaction writes. */
export const textMax = 1 << 18

/** The time for which a placeholder lasts. The value of a longer lookup may not be stored. */
export const placeholderMs = 3_600_000

/** The number of attempts to write a placeholder while others change the key. */
export const claimsMax = 3
