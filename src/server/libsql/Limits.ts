/** The limits of libSQL's protocol. Those of statements are in `sql/model/Limits.ts`. */

/** A server closes a stream with a transaction or stored texts after so many idle milliseconds. */
export const idleMs = 30_000

/**
 * A stream keeps the write lock for this many milliseconds after its HTTP connections have closed.
 */
export const goneMs = 8000

/**
 * The most streams that one server keeps for one token. It keeps only those with a transaction or
 * stored SQL texts.
 */
export const streamsMax = 256

/** A planned stop waits so many milliseconds for the transactions of this server's streams. */
export const drainMs = 5000

/** A forwarded request fails when its server has been silent for this many milliseconds. */
export const silenceMs = 15_000
/** The pause between two probes of that server. */
export const probeMs = 3000

/** The most stored texts of a stream. */
export const textsMax = 1000
/** The most characters of these texts together. */
export const textCharactersMax = 1 << 20

/**
 * A transaction keeps up to this many bytes of its statements, so that it can repeat them at a new
 * leader. A larger transaction fails if the leader changes.
 */
export const keptBytesMax = 4 << 20

/** A request runs no further statement once its results have so many bytes. */
export const responseBytesMax = 32 << 20

/** The deepest nesting of conditions. */
export const conditionDepthMax = 8
