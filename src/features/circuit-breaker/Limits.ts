/** The defaults and limits of circuit breakers. */

/** The defaults of the options. */
export const defaults = { probeLease: "10 seconds", idleTimeToLive: "1 hour" } as const

/**
 * The shortest time for which a half-open circuit refuses other calls while its trial call (the
 * probe) runs, in milliseconds.
 */
export const probeMsMin = 1000

/** Longer durations are cut to this many milliseconds, so that `Infinity` can be stored too. */
export const msMax = 2 ** 50
