/**
 * The limits of libSQL's protocol, in which a stream is the equivalent of one connection to SQLite.
 * The limits of statements are in `sql/model/Limits.ts`.
 */

/**
 * A server closes a stream that has an open transaction or stored SQL texts after it has been idle
 * for this many milliseconds.
 */
export const idleMs = 30_000

/**
 * A client counts as gone this many milliseconds after its HTTP connections have closed
 * unexpectedly. Its stream then gives up the write lock.
 */
export const goneMs = 8000

/**
 * The most streams that one server keeps for one token. It keeps only those with a transaction or
 * stored SQL texts.
 */
export const streamsMax = 256

/** A planned stop waits up to this many milliseconds for open transactions to end. */
export const drainMs = 5000

/**
 * A request that is forwarded to the server that keeps its stream fails once that server has been
 * silent for this many milliseconds.
 */
export const silenceMs = 15_000
/**
 * The pause between two checks that the server of a forwarded request still answers, in
 * milliseconds.
 */
export const probeMs = 3000

/** The most SQL texts that a client may store on one stream with `store_sql`. */
export const textsMax = 1000
/** The most characters that the stored SQL texts of one stream may have together. */
export const textCharactersMax = 1 << 20

/**
 * A transaction keeps up to this many bytes of its statements, so that it can repeat them at a new
 * leader. A larger transaction fails if the leader changes.
 */
export const keptBytesMax = 4 << 20

/** A request runs no further statement once its results exceed this many bytes. */
export const responseBytesMax = 32 << 20

/** The deepest nesting of `and`, `or` and `not` in the condition of a batch step. */
export const conditionDepthMax = 8
