/** The HTTP paths at which clients and servers open long-lived connections. */
import * as Context from "effect/Context"

/** Other servers of the cluster connect here. */
export const peerPath = "/raft"

/** Clients connect here. */
export const clientPath = "/rpc"

/**
 * Clients connect here to be forwarded to the member whose URL is in the header `memberHeader`. The
 * path differs from `clientPath`, so that no server answers in that member's place if a proxy
 * removes the header.
 */
export const memberPath = "/rpc/member"

export const memberHeader = "titan-member"

/**
 * A server asks another server here whether that server has issued the pass in the header
 * `passHeader`. A pass proves that a client runs in a server's process (`ProgramPasses.ts`).
 */
export const passPath = "/rpc/pass"

export const passHeader = "titan-pass"

/**
 * Names the sender's release of Titan, in a client's request for an upgrade and in the server's
 * answer. Titan 0.7.0 and earlier releases don't send it, so servers accept clients without it.
 */
export const releaseHeader = "titan-release"

export const all: ReadonlySet<string> = new Set([peerPath, clientPath, memberPath])

/**
 * Called when the caller of a connection is identified as a server. The connection then counts as a
 * server's (`ConnectionLimits.ts`).
 */
export const OnPeerIdentified = Context.Reference<() => void>("titan/layers/PeerRpc/Introduced", {
  defaultValue: () => () => {}
})
