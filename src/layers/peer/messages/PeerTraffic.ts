/** Counts the traffic on the connections to other servers. */
import type { NodeId } from "../../../domain/NodeId.ts"
import type { Traffic } from "../../../services/observation/Measures.ts"
import { LinkedMap } from "../../../support/LinkedMap.ts"

/**
 * Counts are kept for at most this many peers, which is more than any cluster has members. Beyond
 * that, the oldest peers are forgotten.
 */
const peersMax = 256

export class PeerTraffic {
  readonly #peers = new LinkedMap<NodeId, Traffic>()

  of(peer: NodeId): Traffic {
    const known = this.#peers.get(peer)
    if (known !== undefined) return known
    const traffic: Traffic = {
      peer,
      isConnected: false,
      connections: 0,
      sentMessages: 0,
      sentBytes: 0,
      receivedMessages: 0,
      receivedBytes: 0
    }
    for (const oldest of this.#peers.keys()) {
      if (this.#peers.size < peersMax) break
      this.#peers.delete(oldest)
    }
    this.#peers.set(peer, traffic)
    return traffic
  }

  sent(traffic: Traffic, messages: number, pieces: ReadonlyArray<Uint8Array>): void {
    traffic.sentMessages += messages
    for (const piece of pieces) traffic.sentBytes += piece.length
  }

  received(peer: NodeId, messages: number, bytes: number): void {
    const traffic = this.of(peer)
    traffic.receivedMessages += messages
    traffic.receivedBytes += bytes
  }

  /**
   * Returns the counts of the other members and of every other connected server. A removed server
   * is left out once it has disconnected, so that it doesn't look like a peer that is down.
   */
  among(members: ReadonlyArray<NodeId>): ReadonlyArray<Traffic> {
    return [...this.#peers.values()].filter(({ isConnected, peer }) => isConnected || members.includes(peer))
  }
}
