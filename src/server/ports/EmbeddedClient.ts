/** A client of the cluster in the process of a server. */
import * as Layer from "effect/Layer"
import { OwnGuard } from "../../layers/client-protocol/client/EmbeddedAccess.ts"
import * as RaftClientHttp from "../../layers/client-protocol/RaftClientHttp.ts"
import type { Grant } from "../../layers/http/Tokens.ts"
import * as GuardedNode from "../../layers/teams/GuardedNode.ts"
import type { RaftClient } from "../../services/RaftClient.ts"
import type { RaftNode, SettingsError } from "../../services/RaftNode.ts"
import type { UrlOf } from "../../services/status/ServerStatus.ts"
import type * as Security from "../security/Security.ts"
import type { Cluster } from "../settings/ClusterSettings.ts"

/**
 * Returns the CAs of the cluster. `ca` is a getter, so that each new connection uses the current
 * CAs, even after a renewal.
 */
export const authorities = (tls: Security.ServerTls | undefined): { readonly ca: string } | undefined =>
  tls && {
    get ca() {
      return String(tls.options().ca)
    }
  }

/**
 * Provides a client that calls this server in process, and goes over the network when another
 * server leads.
 */
export const layer = (
  cluster: Cluster,
  tls: Security.ServerTls | undefined,
  urlOf: UrlOf,
  options: Omit<RaftClientHttp.Options, "endpoints">
): Layer.Layer<RaftClient, SettingsError, RaftNode> =>
  RaftClientHttp.layerEmbedded({
    ...options,
    url: cluster.url,
    urlOf,
    endpoints: cluster.begins._tag === "Join" ? cluster.begins.servers : [...cluster.urls.values()],
    tls: authorities(tls)
  })

/**
 * Provides a client that makes requests on behalf of an outside caller, such as a client of etcd.
 * It has only the permissions of that caller's token.
 */
export const ofCaller = (
  cluster: Cluster,
  { tls, tokens }: Pick<Security.Open, "tls" | "tokens">,
  urlOf: UrlOf,
  token: string | undefined
): Layer.Layer<RaftClient, SettingsError, RaftNode> =>
  Layer.provide(
    layer(cluster, tls, urlOf, { token }),
    Layer.succeed(OwnGuard, (node) => {
      if (tokens === undefined) return node
      let grant: Grant | undefined
      // Cache the token's permissions (its grant), and look them up again once they are revoked.
      // This client stays in use when the operator changes the token's rights.
      return GuardedNode.make(
        node,
        () => grant?.isRevoked() === false ? grant : grant = tokens.grantOf(`Bearer ${token ?? ""}`)
      )
    })
  )
