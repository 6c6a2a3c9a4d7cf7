/** Effect's HTTP client for Node. */
import * as Platform from "@effect/platform-node/NodeHttpClient"
import * as Effect from "effect/Effect"
import type { HttpClient } from "effect/http/HttpClient"
import type * as Scope from "effect/Scope"
import type { AgentOptions } from "node:https"
import type { Duplex } from "node:stream"

/** Returns a client whose connections end with the scope. `onStream` gets each new connection. */
export const make = (
  options: AgentOptions,
  onStream?: (stream: Duplex) => void
): Effect.Effect<HttpClient, never, Scope.Scope> =>
  Effect.flatMap(Platform.makeAgent(options), (agents) => {
    for (const agent of [agents.http, agents.https]) {
      const connect = agent.createConnection.bind(agent)
      agent.createConnection = (...given: Parameters<typeof connect>) => {
        const stream = connect(...given)
        if (stream) onStream?.(stream)
        return stream
      }
    }
    return Effect.provideService(Platform.makeNodeHttp, Platform.HttpAgent, agents)
  })
