/**
 * Lets the server in the client's own process answer linearizable queries. It asks the leader only
 * for a read index (thesis §6.4), so neither queries nor answers cross the network.
 */
import * as Context from "effect/Context"
import type { Route } from "./ClientRoute.ts"
import type { Connection } from "./Connection.ts"

/**
 * Options for a query whose answer depends on nothing but the replicated state. A client recognizes
 * this very object. Other targets, and copies, read from the leader as usual.
 */
export const anywhere: {} = Object.freeze({})

export interface OwnServer {
  readonly url: string
  readonly connection: Connection
  /** Returns false if a read would have to wait there. Safety does not depend on it. */
  readonly isCurrent: () => boolean
}

export const OwnServer = Context.Reference<OwnServer | undefined>("titan/client/OwnServer", {
  defaultValue: () => undefined
})

/** After a failure, the own server is avoided so long, because each attempt may delay its reads. */
const avoidedMs = 5000

interface NearbyRoute extends Route {
  /** Returns false if the own server should only name the leader. */
  readonly isOwnUsable: () => boolean
}

/** Returns the route that begins at the own server if it is usable, and then seeks the leader. */
export const ownFirst = ({ isCurrent, url: own }: OwnServer, leader: Route, now: () => number): NearbyRoute => {
  let avoidedUntilMs = -Infinity
  const isOwnUsable = (): boolean => isCurrent() && now() >= avoidedUntilMs
  return {
    isOwnUsable,
    own,
    isAnyServer: false,
    next: (tried) => !tried.has(own) && isOwnUsable() ? own : leader.next(tried),
    onAnswer: (url) => {
      // The own server answers without leading.
      if (url !== own) leader.onAnswer(url)
    },
    onFailure: (url, failure) => {
      if (url === own && isOwnUsable()) avoidedUntilMs = now() + avoidedMs
      leader.onFailure(url, failure)
    }
  }
}
