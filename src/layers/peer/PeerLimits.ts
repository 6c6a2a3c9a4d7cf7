/**
 * Limits of the transport between processes, and how they follow from a node's election timeout.
 */
import type { Settings } from "../../domain/Settings.ts"
import type { WindowLimits } from "./messages/SendWindow.ts"

/**
 * The timeouts and size limits that a transport applies to each peer. Times are in milliseconds.
 *
 * **Details**
 *
 * `pingTimeoutMs` and `connectTimeoutMs` follow the node's election timeout unless they are given.
 *
 * @category options
 * @since 0.1.0
 */
export interface PeerLimits extends WindowLimits {
  /**
   * A ping is sent when a peer has been silent for slightly longer than `pingIntervalMs` or
   * `answerIntervalMs`, whichever is greater. If the peer does not answer within `pingTimeoutMs`,
   * the connection is closed.
   */
  readonly pingIntervalMs: number
  readonly pingTimeoutMs: number
  /**
   * The time limit for opening a connection. The whole handshake, up to the peer's answer to
   * `Hello`, may take twice as long.
   */
  readonly connectTimeoutMs: number
  /**
   * The backoff between attempts to connect. It doubles each time, from the minimum to the maximum,
   * and varies randomly by up to a quarter.
   */
  readonly retryMsMin: number
  readonly retryMsMax: number
  /**
   * The wait before calling a peer again that has refused this server. It is longer than the usual
   * backoff, because a refusal seldom goes away by itself.
   */
  readonly refusedRetryMs: number
  /** The maximum number of messages, and of bytes, that may be queued for one peer. */
  readonly outboxMessagesMax: number
  readonly outboxBytesMax: number
  /** The most bytes of messages in one batch. A single larger message is sent alone. */
  readonly batchBytesMax: number
  /**
   * The size limit for one message. A larger `AppendEntries` is sent in fragments, and any other
   * larger message is dropped with a warning. Keep it far below `WebSocketRoute.frameBytesMax`.
   */
  readonly messageBytesMax: number
}

/**
 * The default limits. A transport's options override them, and a long election timeout raises
 * `pingTimeoutMs` and `connectTimeoutMs`.
 */
export const defaults: PeerLimits = {
  pingIntervalMs: 200,
  pingTimeoutMs: 500,
  connectTimeoutMs: 1000,
  retryMsMin: 100,
  retryMsMax: 400,
  refusedRetryMs: 1000,
  outboxMessagesMax: 16_384,
  outboxBytesMax: 32 << 20,
  batchBytesMax: 2 << 20,
  answerIntervalMs: 500,
  unansweredBatchesMax: 256,
  unansweredBytesMax: 4 << 20,
  messageBytesMax: 16 << 20
}

/**
 * Returns the limits for a node with these settings. An election needs several round trips within
 * an election timeout. So a peer that takes longer than an election timeout to answer is useless,
 * but the connection to a peer that answers within that time must stay open. Opening a connection
 * takes up to four round trips: TCP, TLS, the upgrade and `Hello`.
 */
export const limitsFor = ({ electionTimeoutMsMax }: Settings): PeerLimits => ({
  ...defaults,
  pingTimeoutMs: Math.max(defaults.pingTimeoutMs, electionTimeoutMsMax),
  connectTimeoutMs: Math.max(defaults.connectTimeoutMs, 2 * electionTimeoutMsMax)
})

/**
 * Returns the longest round trip with which elections still succeed, in milliseconds. Ten times the
 * round trip is a good minimum election timeout.
 */
export const roundTripMsMax = ({ electionTimeoutMsMin }: Settings): number => electionTimeoutMsMin / 2

/** The maximum number of incoming connections whose callers have not yet identified themselves. */
export const unintroducedMax = 32

/** An incoming connection is closed unless its `Hello` is accepted within this many ms. */
export const introductionMsMax = 5000

/** The connection of an identified caller is closed if it sends nothing for this many ms. */
export const silentMsMax = 30_000

/**
 * The maximum number of *strangers* whose address or connection token this server remembers. A
 * stranger is a server that is neither a member nor in the option `urls`. The latest ones are kept.
 */
export const strangersMax = 16
