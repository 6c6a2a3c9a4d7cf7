/** The limits and timeouts of the etcd port. */

/** The longest message, in bytes. A transaction may have many values. */
export const messageBytesMax = 32 << 20

/** A call stops reading requests while its queue has more than this many bytes. */
export const queuedBytesMax = 1 << 20

/**
 * The most bytes, over all connections, that are buffered for incomplete requests and for responses
 * that clients haven't read yet.
 */
export const heldBytesMax = 512 << 20

/** The most conditions, or operations in one branch, as in etcd's default settings. */
export const operationsMax = 128

/** The shortest time to live that etcd grants with its default settings, in seconds. */
export const ttlMin = 2

/** The longest time to live that etcd grants, in seconds. */
export const ttlMax = 9_000_000_000

/** The time to live of the lease that a caller of a lock or an election gets if it has none. */
export const lockLeaseMs = 60_000

/**
 * The interval at which an idle watch is sent the current revision, if it has set
 * `progress_notify`. etcd uses the same interval.
 */
export const progressInterval = "10 minutes"

/** Clients that ask for fragments expect responses below this size, in bytes. */
export const fragmentBytes = 1 << 20

/**
 * Streams end once the server has had no leader for this many of the longest election timeouts, as
 * in etcd. The time by which the server has extended its timeout because of observed delays comes
 * on top. Ordinary elections are shorter, so they don't force all clients to open their streams
 * again.
 */
export const leaderlessElectionsMax = 3

/** The time limit for the first bytes of a connection, in milliseconds. */
export const silentMs = 10_000

/** The time limit for a TLS handshake, in milliseconds. */
export const handshakeTimeout = 10_000

/** The time that running calls get when the server stops, in milliseconds. */
export const stopGraceMs = 200

/** The time that a client of the JSON gateway has to send a request, in milliseconds. */
export const bodyMs = 30_000
