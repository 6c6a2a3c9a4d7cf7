/**
 * Recognizes a peer that belongs to a different cluster with the same cluster id, by comparing the
 * disk ids that the peer and this server remember for other servers.
 */
import type { NodeId } from "../../../domain/NodeId.ts"
import { type Diagnosis, phrases } from "../../../services/errors/ReleasedTexts.ts"
import type { DiskId, Identity } from "../../../services/Storage.ts"
import * as ClusterMismatch from "../ClusterMismatch.ts"
import type * as PeerRpc from "../connections/PeerRpc.ts"
import type { Addresses } from "./Addresses.ts"
import { validDisks } from "./DiskReports.ts"
import type { PeerDisks } from "./PeerDisks.ts"

/** This server's knowledge of its cluster. */
interface Known {
  readonly id: NodeId
  readonly identity: Identity
  readonly addresses: Addresses
  readonly disks: PeerDisks
}

/**
 * Returns true if `peer` must have begun another cluster with the same id. It applies to a `peer`
 * that this server's configuration lists as a non-voting member, and that already takes part in
 * some cluster. `peer` counts as foreign if this server knows neither its disk nor any of the disks
 * that it reports (`others`). This server's own disk in `others` is no evidence either way, because
 * `peer` remembers the disk of every server on the list that it was started with.
 */
const isMemberOfOther = ({ disks: { known } }: Known, peer: NodeId, others: ReadonlyMap<NodeId, DiskId>): boolean =>
  !known.has(peer) && ![...others].some(([one, its]) => known.get(one) === its)

/**
 * Returns an error message if `peer` must belong to another cluster with the same id, and otherwise
 * `undefined`. The logs of two such clusters contradict each other, so no message may pass between
 * them: one cluster would lose its data. `peer` is foreign if all of this holds:
 *
 * - both servers take part in a cluster;
 * - one of them does not count the other among its voters;
 * - they have never met (exchanged disk ids), although `peer` has met other servers.
 */
export const foreignProblem = (
  known: Known,
  own: PeerRpc.MemberState,
  peer: NodeId,
  diskId: DiskId,
  { disks, standing }: PeerRpc.Greeting | PeerRpc.Welcome,
  voters: ReadonlyArray<NodeId> = []
): { readonly diagnosis: Diagnosis; readonly message: string } | undefined => {
  const others = validDisks(disks)
  const { configuration } = known.addresses
  const isVoter = configuration.voters.includes(peer) || configuration.outgoing.includes(peer)
  const mayBeNew = standing !== "Member" || others.size === 0
  const isKnown = known.addresses.isMember(peer)
    ? !isMemberOfOther(known, peer, others)
    : known.disks.haveMet(peer, diskId, others, known.identity.diskId)
  if (own !== "Member" || isVoter || mayBeNew || isKnown) return undefined
  // If this server is still catching up and knows no disks yet, not knowing `peer` proves nothing.
  if (known.disks.known.size === 0 && !configuration.voters.includes(known.id)) {
    const message =
      `${known.id} ${phrases.stillJoining}, and does not know ${peer} yet. This passes by itself once ${known.id} has caught up with the leader`
    return { diagnosis: "StillJoining", message }
  }
  const message = ClusterMismatch.sameId(peer, voters, { clusterId: known.identity.clusterId, id: known.id })
  return { diagnosis: "SameClusterId", message }
}
