/** Effect's HTTP client for Node. */
import * as Platform from "@effect/platform-node/NodeHttpClient"
import * as Effect from "effect/Effect"
import type { HttpClient } from "effect/http/HttpClient"
import type * as Scope from "effect/Scope"
import type { AgentOptions } from "node:https"

/** Returns a client whose connections end with the scope. */
export const make = (options: AgentOptions): Effect.Effect<HttpClient, never, Scope.Scope> =>
  Effect.provideServiceEffect(Platform.makeNodeHttp, Platform.HttpAgent, Platform.makeAgent(options))
