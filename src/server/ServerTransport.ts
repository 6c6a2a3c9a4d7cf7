/**
 * Opens the transport of a server. The program that embeds the server may decorate or replace it.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type { NodeId } from "../domain/NodeId.ts"
import { PeerInbox } from "../layers/peer/connections/PeerInbox.ts"
import * as RaftHttp from "../layers/peer/RaftHttp.ts"
import * as TransportSocket from "../layers/peer/TransportSocket.ts"
import * as OwnLayers from "../services/adapters/OwnLayers.ts"
import { RaftNode, type SettingsError } from "../services/RaftNode.ts"
import type { UrlOf } from "../services/status/ServerStatus.ts"
import { Storage } from "../services/Storage.ts"
import type { Transport } from "../services/Transport.ts"
import type { Cluster } from "./settings/ClusterSettings.ts"

export class Peers extends Context.Service<Peers, {
  /**
   * The receiver of messages from other servers, or `undefined` if the transport doesn't use the
   * server's port.
   */
  readonly inbox: PeerInbox["Service"] | undefined
  readonly urls: Cluster["urls"]
}>()("titan/layers/server/Peers") {}

/**
 * Looks up a server's URL without the transport. A URL in this server's flags wins over the one in
 * the current configuration, because the flags say how this server sees the network.
 */
export const findUrl = (urls: ReadonlyMap<NodeId, string>, { status }: RaftNode["Service"]): UrlOf => (id) =>
  urls.get(id) ?? Effect.runSync(status).configuration.addresses.get(id)

/** Returns the function that looks up a server's URL, for example to redirect a client there. */
export const urlOf: Effect.Effect<UrlOf, never, Peers | RaftNode> = Effect.gen(function*() {
  const { inbox, urls } = yield* Peers
  return inbox === undefined
    ? findUrl(urls, yield* RaftNode)
    : yield* Effect.provideService(TransportSocket.urlOf, PeerInbox, inbox)
})

/** Serves `/raft`, if the transport receives its messages there. */
export const routes = Layer.unwrap(Effect.map(
  Peers,
  ({ inbox }) =>
    inbox === undefined ? Layer.empty : Layer.provide(Layer.fresh(RaftHttp.layer), Layer.succeed(PeerInbox, inbox))
))

const withoutTls =
  "tls protects only the clients of this server, because the program has replaced the transport: that transport must "
  + "itself encrypt the messages between servers and authenticate their senders"

interface Options {
  readonly cluster: Cluster
  readonly security: { readonly tls: unknown }
  readonly transport?: OwnLayers.OwnTransport | undefined
}

/** Returns the server's transport. `sockets` is the standard transport, on the server's port. */
export const layer = (
  options: Options,
  sockets: Layer.Layer<Transport | PeerInbox, never, Storage>
): Layer.Layer<Transport | Peers, SettingsError, Storage> =>
  Layer.effectContext(Effect.gen(function*() {
    const { cluster: { id, urls }, transport } = options
    const storage = yield* Storage
    const { clusterId } = storage.identity
    // A program's decorator provides only `Transport`, so capture the inbox of the standard layer
    // when that layer is built.
    let inbox: PeerInbox["Service"] | undefined
    const standard: Layer.Layer<Transport> = sockets.pipe(
      Layer.tap((built) => Effect.sync(() => void (inbox = Context.get(built, PeerInbox)))),
      Layer.provide(Layer.succeed(Storage, storage))
    )
    const context = yield* Layer.build(
      transport === undefined ? standard : OwnLayers.transport(transport(id, standard, { clusterId }))
    )
    if (inbox === undefined && options.security.tls !== undefined) {
      yield* Effect.annotateLogs(Effect.logWarning(withoutTls), { node: id })
    }
    return Context.add(context, Peers, { inbox: Context.getOrUndefined(context, PeerInbox) ?? inbox, urls })
  }))
