/**
 * The transport between processes over Effect RPC: it connects by WebSocket to the `/raft` of every
 * other server, which `RaftHttp` serves. `TransportSocket` does the same with less work per
 * message, and is the default of `titan serve`.
 *
 * @since 0.1.0
 */
import type * as Layer from "effect/Layer"
import type * as Durations from "../../services/options/Durations.ts"
import type { Storage } from "../../services/Storage.ts"
import type { Transport } from "../../services/Transport.ts"
import { PeerInbox } from "./connections/PeerInbox.ts"
import * as RpcConnection from "./connections/RpcConnection.ts"
import * as PeerTransport from "./PeerTransport.ts"

export { DiskRefused, PeerInbox } from "./connections/PeerInbox.ts"
export { diskRefused, type Options, type PeerLimits, urlOf } from "./PeerTransport.ts"

/**
 * The transport of server `id`, and the `PeerInbox` to which `RaftHttp.layer` hands incoming
 * messages.
 *
 * **Details**
 *
 * Messages to the server itself, or to a server without an address, are dropped silently.
 *
 * **Example** (A node, with the inbox that its HTTP server needs)
 *
 * ```ts
 * import { Layer } from "effect"
 * import { Configuration, KeyValueStore, RaftNode, StorageFile, TransportHttp } from "titan-raft"
 *
 * const urls = new Map([["n1", "http://10.0.0.1:7101"], ["n2", "http://10.0.0.2:7101"], ["n3", "http://10.0.0.3:7101"]])
 *
 * const Node = RaftNode.layer({ configuration: Configuration.ofVoters([...urls.keys()], urls) }).pipe(
 *   Layer.provide(KeyValueStore.layer),
 *   Layer.provideMerge(TransportHttp.layer({ id: "n1", urls })),
 *   Layer.provide(StorageFile.layer({ directory: "titan-data", clusterId: "orders", nodeId: "n1" }))
 * )
 * ```
 *
 * @see `KeyValueHttp.layer` for a whole server
 * @see `TransportSocket.layer` for the same over bare connections, which is faster
 * @category layers
 * @since 0.1.0
 */
export const layer = (
  options: Durations.WithUnits<PeerTransport.Options>
): Layer.Layer<Transport | PeerInbox, never, Storage> => PeerTransport.layer(RpcConnection.connect, options)
