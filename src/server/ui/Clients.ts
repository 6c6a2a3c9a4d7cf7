/**
 * Clients of the key-value store, with which the server answers the dashboard's HTTP requests. Each
 * client sends the token of the HTTP request, so the store applies that token's permissions.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as Layer from "effect/Layer"
import * as RcMap from "effect/RcMap"
import type * as Scope from "effect/Scope"
import { KeyValueClient } from "../../layers/kv/KeyValueClient.ts"
import type { SettingsError } from "../../services/errors/RaftErrors.ts"
import type { RaftClient } from "../../services/RaftClient.ts"
import { tokenOf } from "../api/AccessControl.ts"

/** The time after which a client without requests is closed. */
const idleTimeToLive = "1 minute"

export class Clients extends Context.Service<Clients, {
  /** Returns the client that sends `token`. It stays open until the scope closes. */
  readonly withToken: (token: string) => Effect.Effect<KeyValueClient["Service"], never, Scope.Scope>
}>()("titan/layers/ui/Clients") {}

/** Provides `Clients`, with one client per token. `clientOf` makes the client for a given token. */
export const layer = (
  clientOf: (token: string | undefined) => Layer.Layer<RaftClient, SettingsError>
): Layer.Layer<Clients> =>
  Layer.effect(
    Clients,
    Effect.gen(function*() {
      const clients = yield* RcMap.make({
        idleTimeToLive,
        lookup: (token: string) => {
          const client = Layer.provide(KeyValueClient.layer, clientOf(token === "" ? undefined : token))
          // The client's settings are valid, because they are this server's own, which it has
          // checked.
          return Effect.map(Effect.orDie(Layer.build(Layer.fresh(client))), Context.get(KeyValueClient))
        }
      })
      return Clients.of({ withToken: (token) => RcMap.get(clients, token) })
    })
  )

/** Provides the client that sends the token of the present request. */
export const provideClient = <A, E, R>(
  handled: Effect.Effect<A, E, R>
): Effect.Effect<
  A,
  E,
  Exclude<R, KeyValueClient> | Clients | HttpServerRequest.HttpServerRequest | Scope.Scope
> =>
  Effect.gen(function*() {
    const request = yield* HttpServerRequest.HttpServerRequest
    const { withToken } = yield* Clients
    return yield* Effect.provideService(handled, KeyValueClient, yield* withToken(tokenOf(request)))
  })
