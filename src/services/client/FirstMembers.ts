/**
 * Finds the members for a client with a single endpoint, before any leader has answered it. That
 * endpoint may be a load balancer, which can connect the client to a server that is cut off or
 * removed. Without the list of members, the client would stay at that server.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import type { Connect } from "./ClientCall.ts"
import type { Endpoints, Route } from "./ClientRoute.ts"

/**
 * Wraps `route`. When the client's only endpoint answers that it knows no leader, the wrapper asks
 * that endpoint for the list of members.
 */
export const learning = Effect.fnUntraced(function*(
  route: Route,
  endpoints: Endpoints,
  connect: Connect
): Effect.fn.Return<Route, never, Scope.Scope> {
  const [only, ...others] = endpoints.given
  if (only === undefined || others.length > 0) return route
  const isLeaderless = yield* Latch.make()
  const ask = Effect.gen(function*() {
    yield* isLeaderless.await
    yield* isLeaderless.close
    const status = yield* (yield* connect(only)).status
    // A leader may have sent a newer list of members while this request was under way, so use this
    // answer only if the client still knows just one server.
    if (endpoints.all.length === 1 && !status.members.some(({ url }) => url === only)) endpoints.learn(status)
  })
  yield* Effect.forkScoped(Effect.forever(Effect.ignore(ask)))
  return {
    ...route,
    onFailure: (url, failure) => {
      route.onFailure(url, failure)
      if (failure._tag === "NotLeader" && failure.url === undefined && endpoints.all.length === 1) {
        isLeaderless.openUnsafe()
      }
    }
  }
})
