/** The bounds on the times of rate limits. */

/** The cap on a refill time, in milliseconds. A limit of 0 would otherwise need an infinite one. */
export const refillMsMax = 2 ** 50

/** The longest window of an adaptive limit, in milliseconds. */
export const windowMsMax = 3_600_000

/** The extra time for which an adaptive limit's state is kept, so that late feedback finds it. */
export const graceMs = 60_000
