/**
 * Lets the server in the client's own process answer linearizable queries. That server asks the
 * leader only for a read index (thesis §6.4), so neither queries nor answers cross the network.
 */
import * as Context from "effect/Context"
import type { Route } from "./ClientRoute.ts"
import type { Connection } from "./Connection.ts"

export interface OwnServer {
  readonly url: string
  readonly connection: Connection
  /** Returns false if this server is behind, so that a read would wait. It is only a hint. */
  readonly isCurrent: () => boolean
}

export const OwnServer = Context.Reference<OwnServer | undefined>("titan/client/OwnServer", {
  defaultValue: () => undefined
})

/**
 * After the server in this process has failed a read, reads go straight to the leader for this
 * long. Otherwise each read could be delayed by another failed attempt at that server.
 */
const avoidedMs = 5000

interface NearbyRoute extends Route {
  /** Returns false while the server in this process is behind, or has recently failed a read. */
  readonly isOwnUsable: () => boolean
}

/**
 * Returns a route that first tries the server in this process, if it is usable, and then follows
 * the route to the leader.
 */
export const ownFirst = ({ isCurrent, url: own }: OwnServer, leader: Route, now: () => number): NearbyRoute => {
  let avoidedUntilMs = -Infinity
  const isOwnUsable = (): boolean => isCurrent() && now() >= avoidedUntilMs
  return {
    isOwnUsable,
    own,
    isAnyServer: false,
    next: (tried) => !tried.has(own) && isOwnUsable() ? own : leader.next(tried),
    onAnswer: (url) => {
      // The server in this process also answers as a follower, so don't remember it as the leader.
      if (url !== own) leader.onAnswer(url)
    },
    onFailure: (url, failure) => {
      if (url === own && isOwnUsable()) avoidedUntilMs = now() + avoidedMs
      leader.onFailure(url, failure)
    }
  }
}
