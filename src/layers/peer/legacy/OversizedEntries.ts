/**
 * Sends entries that exceed the transport's `messageBytesMax`. A log that an earlier version wrote
 * can contain such entries. They may be committed, so the leader can neither remove nor skip them.
 */
import type { AppendEntries } from "../../../domain/Message.ts"
import * as Fragments from "../../wire/Fragments.ts"
import * as MessageFrame from "../../wire/MessageFrame.ts"

const fragmentBytesMax = 256 << 10

/**
 * Returns the frames that carry `message`.
 *
 * The node's own heartbeats wait behind these frames, possibly for many election timeouts. So a
 * copy of the message without its entries is sent before each fragment. It works as a heartbeat,
 * and keeps the follower from starting an election.
 */
export const framesOf = (message: AppendEntries): Array<ReadonlyArray<Uint8Array>> => {
  const heartbeat = MessageFrame.pieces([{ ...message, entries: [] }])
  return Fragments.split(MessageFrame.pieces([message]), fragmentBytesMax).flatMap((fragment) => [heartbeat, fragment])
}

/** Returns true if both messages have the same entries. */
export const areSame = (one: AppendEntries, other: AppendEntries): boolean =>
  one.term === other.term && one.prev.index === other.prev.index && one.entries.length === other.entries.length
