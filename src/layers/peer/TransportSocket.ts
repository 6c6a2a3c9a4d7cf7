/**
 * The transport between processes over bare connections: after an HTTP upgrade, servers exchange
 * Titan's own binary frames, without Effect RPC or WebSockets. Everything else is as with
 * `TransportHttp`. Both use the same path of the same HTTP server, so servers of one cluster may
 * use either transport.
 *
 * `titan serve` uses it by default. It saves the work of RPC, Schema and WebSockets for each
 * message (`decisions/peer-transport.md` has figures), but no tool other than Titan can decode its
 * traffic.
 *
 * @since 0.1.0
 */
import type * as Layer from "effect/Layer"
import type * as Durations from "../../services/options/Durations.ts"
import type { Storage } from "../../services/Storage.ts"
import type { Transport } from "../../services/Transport.ts"
import type { PeerInbox } from "./connections/PeerInbox.ts"
import * as SocketConnection from "./connections/SocketConnection.ts"
import * as PeerTransport from "./PeerTransport.ts"

export { diskRefused, type Options, type PeerLimits, urlOf } from "./PeerTransport.ts"

/**
 * The transport of server `id` over bare connections. Its options are those of
 * `TransportHttp.layer`.
 *
 * **Example** (The transport of node n1)
 *
 * ```ts
 * import { TransportSocket } from "titan-raft"
 *
 * const urls = new Map([["n1", "http://10.0.0.1:7101"], ["n2", "http://10.0.0.2:7101"], ["n3", "http://10.0.0.3:7101"]])
 *
 * const Transport = TransportSocket.layer({ id: "n1", urls })
 * ```
 *
 * @category layers
 * @since 0.1.0
 */
export const layer = (
  options: Durations.WithUnits<PeerTransport.Options>
): Layer.Layer<Transport | PeerInbox, never, Storage> => PeerTransport.layer(SocketConnection.connect, options)
