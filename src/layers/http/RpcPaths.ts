/** The paths at which programs open connections instead of sending requests. */
import * as Context from "effect/Context"

/** Other servers of the cluster connect here. */
export const peerPath = "/raft"

/** Clients connect here. */
export const clientPath = "/rpc"

/**
 * Called when the caller of a connection is identified as a server. The connection then counts as a
 * server's (`ConnectionLimits.ts`).
 */
export const OnPeerIdentified = Context.Reference<() => void>("titan/layers/PeerRpc/Introduced", {
  defaultValue: () => () => {}
})
