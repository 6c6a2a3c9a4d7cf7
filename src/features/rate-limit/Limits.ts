/** The bounds on the times of rate limits. */

/**
 * The cap on the time to refill one token, in milliseconds. With a rate limit of 0, that time would
 * otherwise be infinite.
 */
export const refillMsMax = 2 ** 50

/** The longest window of an adaptive limit, in milliseconds. */
export const windowMsMax = 3_600_000

/**
 * The extra time for which an adaptive limit's state is kept, so that a late 429 response can still
 * update it.
 */
export const graceMs = 60_000
