/** The paths at which programs open connections instead of sending requests. */
import * as Context from "effect/Context"

/** Other servers of the cluster connect here. */
export const peerPath = "/raft"

/** Clients connect here. */
export const clientPath = "/rpc"

/**
 * Clients connect here to the member whose URL is in the header `memberHeader`. It is a path of its
 * own, so that a server that can't forward refuses, instead of answering in that member's place.
 */
export const memberPath = "/rpc/member"

export const memberHeader = "titan-member"

/** A server asks here about the pass in the header `passHeader` (`ProgramPasses.ts`). */
export const passPath = "/rpc/pass"

export const passHeader = "titan-pass"

export const all: ReadonlySet<string> = new Set([peerPath, clientPath, memberPath])

/**
 * Called when the caller of a connection is identified as a server. The connection then counts as a
 * server's (`ConnectionLimits.ts`).
 */
export const OnPeerIdentified = Context.Reference<() => void>("titan/layers/PeerRpc/Introduced", {
  defaultValue: () => () => {}
})
