/**
 * Sends entries that exceed the transport's `messageBytesMax`. A log that an earlier version wrote
 * can contain such entries. They may be committed, so the leader can neither remove nor skip them.
 */
import type { AppendEntries } from "../../../domain/Message.ts"
import * as WebSocketRoute from "../../http/WebSocketRoute.ts"
import * as Fragments from "../../wire/Fragments.ts"
import * as MessageCodec from "../../wire/MessageCodec.ts"
import * as MessageFrame from "../../wire/MessageFrame.ts"
import type { Welcome } from "../connections/PeerRpc.ts"

const fragmentBytesMax = 256 << 10

/** The longest frame that all versions accept, minus room for the RPC request that wraps it. */
const wholeBytesMax = WebSocketRoute.frameBytesMax - 1024

/**
 * Returns the frames that carry `message`, or none if the peer can't receive it.
 *
 * The node's own heartbeats wait behind these frames, possibly for many election timeouts. So a
 * copy of the message without its entries is sent before each fragment. It works as a heartbeat,
 * and keeps the follower from starting an election.
 */
export const framesOf = (message: AppendEntries, peer: Welcome): Array<ReadonlyArray<Uint8Array>> => {
  if (peer.joinsFragments !== true) {
    return MessageCodec.sizeBytes(message) <= wholeBytesMax ? [MessageFrame.pieces([message])] : []
  }
  const heartbeat = MessageFrame.pieces([{ ...message, entries: [] }])
  return Fragments.split(MessageFrame.pieces([message]), fragmentBytesMax).flatMap((fragment) => [heartbeat, fragment])
}

/** Returns true if both messages have the same entries. */
export const areSame = (one: AppendEntries, other: AppendEntries): boolean =>
  one.term === other.term && one.prev.index === other.prev.index && one.entries.length === other.entries.length
