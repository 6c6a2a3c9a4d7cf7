/** The defaults and limits of locks, elections, semaphores, barriers and counters. */

/** The default time to live (`ttl`) of the lease that a holder's keys are attached to. */
export const ttlSecondsDefault = 10

/**
 * The option `grace` is the time that work gets to stop before its lease ends. Its default is the
 * time to live divided by this number.
 */
export const graceDivisor = 5

/** The shortest time to live. A shorter lease could end before its renewal arrives. */
export const ttlMsMin = 1000

/**
 * The most bytes of a name together with its key prefix. The limit leaves room in the key for the
 * id that follows the name.
 */
export const nameBytesMax = 2048

/** The most locks of one request. One transaction takes them all, and may have 128 operations. */
export const namesMax = 32

/** The most permits of a semaphore. */
export const permitsMax = 1_000_000

/** The most parties of a barrier, because all arrivals must fit into one answer of the store. */
export const partiesMax = 1000

/**
 * A barrier has keys that record which programs passed, and keeps them for this long after it last
 * opened. A program that was disconnected reads these keys to learn whether it may pass. Once they
 * are gone, the program has to search the store's history instead.
 */
export const barrierGateMs = 3_600_000

/**
 * The most numbers that one `Counter.take` may reserve. The limit helps to keep a counter's value a
 * safe integer.
 */
export const countMax = 1e9

/** The longest time for which a call waits for the release of its lock after the work ends. */
export const releaseMsMax = 1000
