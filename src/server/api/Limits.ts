/** The limits of the HTTP API. Those of keys and values are in `kv/model/Limits.ts`. */

/**
 * The longest header of a request, in bytes, for `createServer`. In a URL, each byte of a key may
 * need three characters.
 *
 * @category constants
 * @since 0.1.0
 */
export const maxHeaderSize = 64 << 10

/** The most values in a JSON body. No valid transaction has so many. */
export const jsonValuesMax = 20_000

/** The deepest nesting of a JSON body. No valid transaction reaches it. */
export const jsonDepthMax = 64

/** A response that lists leases stops adding their keys once these take this many bytes. */
export const listedBytesMax = 4 << 20

/** The time after a transfer in which this server must learn who leads, in milliseconds. */
export const successorMs = 1000

/** The longest silence of a watch, as some proxies close a connection after 30 silent seconds. */
export const watchHeartbeat = "15 seconds"

/** The longest body with the payload of a procedure. */
export const payloadBytesMax = 4 << 20

/** The longest body with statements. Base64 takes a third more than the 32 MiB of values. */
export const sqlBodyBytesMax = 48 << 20

/** The most JSON values in such a body. Each takes up to 100 bytes of memory. */
export const sqlValuesMax = 2_000_000
