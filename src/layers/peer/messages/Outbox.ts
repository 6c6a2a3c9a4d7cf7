/** The bounded queue of messages for one peer. It also records whether messages were lost. */
import * as Latch from "effect/Latch"
import type { AppendEntries } from "../../../domain/Message.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import * as Eager from "../../../services/scheduling/Eager.ts"
import type { PeerMessage } from "../../../services/Transport.ts"

export interface Waiting {
  readonly message: PeerMessage
  readonly sizeBytes: number
  /**
   * Set to `message` if it is too large for one frame. The message stays in the outbox until its
   * last frame has been sent.
   */
  readonly oversized?: AppendEntries
}

export interface Outbox {
  readonly peer: NodeId
  /** Sends the waiting messages, while a connection is open. */
  readonly sender: Eager.Loop
  /** Opens when the peer should be called immediately, without waiting for the next attempt. */
  readonly retryNow: Latch.Latch
  /**
   * Open this latch to end the connection and connect again, for example because the peer's
   * preferred address has changed. `first` holds the address that was preferred when the connection
   * was made.
   */
  readonly moved: Latch.Latch
  first: string | undefined
  /** The address of the current or the latest attempt. */
  url: string | undefined
  /** The feature level that the peer supports, while a connection is open. */
  level: number | undefined
  /** The named state machines that the peer has announced. Valid only while `level` is defined. */
  machines: Readonly<Record<string, number>>
  waiting: Array<Waiting>
  waitingBytes: number
  /**
   * True while new messages are accepted into the queue: a connection is open, or the first attempt
   * to connect is running. Otherwise they are dropped.
   */
  isOpen: boolean
  /** True if messages were dropped and the node does not know it yet. */
  hasUnreportedLoss: boolean
  isOverflowing: boolean
}

export const make = (peer: NodeId): Outbox => ({
  peer,
  sender: new Eager.Loop(),
  retryNow: Latch.makeUnsafe(),
  moved: Latch.makeUnsafe(),
  first: undefined,
  url: undefined,
  level: undefined,
  machines: {},
  waiting: [],
  waitingBytes: 0,
  isOpen: true,
  hasUnreportedLoss: false,
  isOverflowing: false
})

/**
 * Takes as many messages from the front as fit into `bytesMax`, but at least one. Stops before an
 * oversized message.
 */
export const takeBatch = (
  outbox: Outbox,
  bytesMax: number
): { readonly messages: Array<PeerMessage>; readonly bytes: number } => {
  const messages: Array<PeerMessage> = []
  let bytes = 0
  for (const { message, oversized, sizeBytes } of outbox.waiting) {
    if (oversized !== undefined) break
    if (messages.length > 0 && bytes + sizeBytes > bytesMax) break
    messages.push(message)
    bytes += sizeBytes
  }
  outbox.waiting = outbox.waiting.slice(messages.length)
  outbox.waitingBytes -= bytes
  outbox.isOverflowing = false
  return { messages, bytes }
}

export const dropWaiting = (outbox: Outbox): void => {
  outbox.hasUnreportedLoss ||= outbox.waiting.length > 0
  outbox.waiting = []
  outbox.waitingBytes = 0
  outbox.isOverflowing = false
}

/**
 * Queues the message, or drops it and remembers the loss. Returns true if the node should be told
 * of a loss now.
 */
export const put = (
  outbox: Outbox,
  waiting: Waiting,
  limits: { readonly outboxMessagesMax: number; readonly outboxBytesMax: number }
): boolean => {
  if (!outbox.isOpen) {
    outbox.hasUnreportedLoss = true
    return false
  }
  // One message always fits, whatever the limits.
  const isFull = outbox.waiting.length >= limits.outboxMessagesMax ||
    (outbox.waiting.length > 0 && outbox.waitingBytes + waiting.sizeBytes > limits.outboxBytesMax)
  if (!isFull) {
    outbox.waiting.push(waiting)
    outbox.waitingBytes += waiting.sizeBytes
    outbox.sender.wake()
    return false
  }
  if (outbox.isOverflowing) return false
  outbox.isOverflowing = true
  outbox.hasUnreportedLoss = true
  return true
}
