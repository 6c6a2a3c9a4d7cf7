/** The limits of the HTTP API. The limits of keys and values are in `kv/model/Limits.ts`. */

/**
 * The longest header of a request, in bytes, for `createServer`. In a URL, each byte of a key may
 * need three characters.
 *
 * @category constants
 * @since 0.1.0
 */
export const maxHeaderSize = 64 << 10

/** A JSON body with more values than this is refused. No valid transaction reaches the limit. */
export const jsonValuesMax = 20_000

/** A JSON body that is nested deeper than this is refused. No valid transaction reaches it. */
export const jsonDepthMax = 64

/**
 * A response that lists leases stops adding the leases' keys once the listed keys take this many
 * bytes.
 */
export const listedBytesMax = 4 << 20

/**
 * After a leadership transfer, the response waits at most this many milliseconds for this server to
 * learn who the new leader is.
 */
export const successorMs = 1000

/**
 * A watch sends a heartbeat after this much silence, because some proxies close a connection that
 * is silent for 30 seconds.
 */
export const watchHeartbeat = "15 seconds"

/** The longest request body for a call of a state machine's procedure (`/v1/machines`). */
export const payloadBytesMax = 4 << 20

/**
 * The longest body with SQL statements. It fits 32 MiB of values, which base64 makes a third
 * longer.
 */
export const sqlBodyBytesMax = 48 << 20

/** The most JSON values in a body with SQL statements. Each takes up to 100 bytes of memory. */
export const sqlValuesMax = 2_000_000
