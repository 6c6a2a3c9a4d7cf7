/** The port for clients of etcd. Loads the etcd code only if such a port is configured. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type { Connections } from "../../layers/http/ConnectionLimits.ts"
import { RaftNode } from "../../services/RaftNode.ts"
import * as AccessControl from "../api/AccessControl.ts"
import * as Metrics from "../metrics/Metrics.ts"
import type * as Security from "../security/Security.ts"
import { ServerError } from "../ServerError.ts"
import * as ServerTransport from "../ServerTransport.ts"
import { type Cluster, etcdUrl } from "../settings/ClusterSettings.ts"
import { SettingNames } from "../settings/SettingNames.ts"
import * as EmbeddedClient from "./EmbeddedClient.ts"
import { listenProblem } from "./Listener.ts"

/** Returns a function that checks a `Host` header as the server's own API does. */
const acceptHosts = (isOwn: (host: string) => boolean) => (header: string): boolean => {
  const host = AccessControl.parseHost(header)
  return AccessControl.isLocal(host) || isOwn(host)
}

export const layer = (
  cluster: Cluster,
  { tls, tokens }: Pick<Security.Open, "tls" | "tokens">,
  connections: Connections,
  ownHosts: (node: RaftNode["Service"]) => (host: string) => boolean
): Layer.Layer<never, ServerError, RaftNode | ServerTransport.Peers> => {
  const { etcd: place } = cluster
  if (place === undefined) return Layer.empty
  return Layer.unwrap(Effect.gen(function*() {
    const name = yield* SettingNames
    const node = yield* RaftNode
    const urlOf = yield* ServerTransport.urlOf
    const Etcd = yield* Effect.promise(() => import("../etcd/Etcd.ts"))
    const served = Etcd.layer({
      ...place,
      tls,
      tokens,
      connections,
      urlOf,
      url: etcdUrl(cluster),
      metrics: Effect.provideService(Metrics.text({ connections: () => connections.counts }), RaftNode, node),
      isOwnHost: tls === undefined && tokens === undefined ? acceptHosts(ownHosts(node)) : () => true,
      clientOf: (token) => EmbeddedClient.ofCaller(cluster, { tls, tokens }, urlOf, token)
    })
    return Layer.catch(served, (error) => {
      const message = listenProblem(place, error, name, "etcdListen")
      return Layer.effectDiscard(Effect.fail(new ServerError({ reason: "Listen", message })))
    })
  }))
}
