/** The limits and timeouts of the etcd port. */

/** The longest message, in bytes. It is large because one transaction may carry many values. */
export const messageBytesMax = 32 << 20

/** A call stops reading requests while its queue has more than this many bytes. */
export const queuedBytesMax = 1 << 20

/**
 * The most bytes, over all connections, that are buffered for incomplete requests and for responses
 * that clients haven't read yet.
 */
export const heldBytesMax = 512 << 20

/**
 * The most conditions in a transaction, and the most operations in each of its branches. etcd has
 * the same default.
 */
export const operationsMax = 128

/** The shortest time to live that etcd grants with its default settings, in seconds. */
export const ttlMin = 2

/** The longest time to live that etcd grants, in seconds. */
export const ttlMax = 9_000_000_000

/** A lock or election call that names no lease gets a new lease with this time to live. */
export const lockLeaseMs = 60_000

/**
 * The interval at which an idle watch is sent the current revision, if it has set
 * `progress_notify`. etcd uses the same interval.
 */
export const progressInterval = "10 minutes"

/**
 * If a watch asks for fragments, its events are split into responses of at most this many bytes. A
 * single larger event is sent alone.
 */
export const fragmentBytes = 1 << 20

/**
 * The streams of callers that sent `hasleader: true` end once the server has had no leader for this
 * many times the longest election timeout, as in etcd. If the server has extended its election
 * timeout because of observed delays, that extension is added. An ordinary election is over sooner,
 * so it doesn't force all clients to open their streams again.
 */
export const leaderlessElectionsMax = 3

/** A new connection is closed unless its first bytes arrive within this many milliseconds. */
export const silentMs = 10_000

/** The time limit for a TLS handshake, in milliseconds. */
export const handshakeTimeout = 10_000

/** The time that running calls get when the server stops, in milliseconds. */
export const stopGraceMs = 200

/** The time that a client of the JSON gateway has to send a request, in milliseconds. */
export const bodyMs = 30_000
