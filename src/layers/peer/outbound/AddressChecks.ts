/**
 * Finds addresses of servers that are wrong or outdated. Wrong addresses are logged, and the leader
 * corrects outdated ones in the configuration.
 */
import * as Effect from "effect/Effect"
import { addressProblem } from "../../../domain/Address.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { isSame } from "../membership/Addresses.ts"
import type * as Outbox from "../messages/Outbox.ts"
import { logNews, type TransportState } from "../TransportState.ts"

/**
 * Logs when a peer reports another address than the one at which it was reached. Such a peer sends
 * clients, and servers that join, to a wrong address.
 */
export const compareAddresses = (state: TransportState, outbox: Outbox.Outbox): Effect.Effect<void> => {
  const { peer, url } = outbox
  const reported = state.addresses.reportedBy(peer)
  if (!state.traffic.of(peer).isConnected || url === undefined || reported === undefined || isSame(reported, url)) {
    return Effect.void
  }
  // Don't warn if this server was started with that address. The operator may have chosen it
  // because this server reaches the peer by another route.
  const line = state.addresses.isGiven(peer, url) ? Effect.logInfo : Effect.logWarning
  return logNews(state, outbox, line, `${peer} reports address ${reported} but is called at ${url}`, "")
}

/**
 * Returns the members whose address in the configuration is outdated, with their new address: peers
 * that were reached at the address they report, and this server itself.
 */
export const movedMembers = (
  { addresses, id, traffic }: TransportState,
  urls: ReadonlyMap<NodeId, string>,
  outboxes: ReadonlyMap<NodeId, Outbox.Outbox>
): ReadonlyMap<NodeId, string> => {
  const found = new Map<NodeId, string>()
  const own = urls.get(id)
  if (own !== undefined && addresses.isMember(id) && addresses.hasMoved(id, own)) found.set(id, own)
  for (const peer of addresses.peers()) {
    const reported = addresses.reportedBy(peer)
    const url = outboxes.get(peer)?.url
    if (reported === undefined || !isSame(reported, url) || !traffic.of(peer).isConnected) continue
    if (addresses.hasMoved(peer, reported)) found.set(peer, reported)
  }
  return found
}

/**
 * Warns of addresses in `urls` such as `0.0.0.0`, with which only processes on the same machine can
 * reach a server. They are not an error, because they work for a program that runs all servers on
 * one machine.
 */
export const warnOfLocalAddresses = (
  { id, urls }: { readonly id: NodeId; readonly urls: ReadonlyMap<NodeId, string> }
): Effect.Effect<void> =>
  Effect.forEach(urls, ([server, url]) => {
    const problem = addressProblem(url)
    if (problem === undefined) return Effect.void
    const line = Effect.logWarning("other machines cannot call a server at the address that it has in urls")
    return Effect.annotateLogs(line, { node: id, server, problem })
  }, { discard: true })
