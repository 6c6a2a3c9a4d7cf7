/**
 * Protects a port that Titan shares with a program's own routes: by the option `routes`, or by
 * `handler` and `attach`.
 *
 * The program's visitors reach Titan's paths on such a port, without passing the program's login. A
 * loopback address is no protection, because behind a proxy every visitor comes from loopback. So
 * clients need tokens. Tokens don't guard `/raft`, where only a certificate identifies a server, so
 * that route is closed without TLS.
 */
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import * as NodeHttpServerRequest from "../../layers/http/platform/NodeHttpServerRequest.ts"
import type { SettingsError } from "../../services/errors/RaftErrors.ts"
import { RaftNode } from "../../services/RaftNode.ts"
import { invalid } from "../ServerError.ts"
import { Peers } from "../ServerTransport.ts"
import type { Name } from "../settings/SettingNames.ts"

/** `titan dev` sets this variable for a program's copies, which may share ports without set-up. */
export const developmentVariable = "TITAN_DEV_COPY"

export const isDevelopment = (): boolean => process.env[developmentVariable] === "true"

/** The way in which a program shares a port with its server. */
export interface Sharing {
  /** The option that leaves Titan no port of its own, or `undefined` if Titan has one. */
  readonly option: "routes" | "listen: false" | undefined
  /** Returns true if a request of Node has arrived on a shared port. */
  readonly isShared: (request: object) => boolean
}

/** Explains why a server without tokens shares no port. `tokens` is the name of that setting. */
export const needsTokens = (tokens: string): string =>
  "a port that Titan shares with your routes needs tokens, because your visitors could otherwise read and change " +
  `everything without your login. Give ${tokens} (titan token new creates that file), or give Titan a port of its own`

const needsTls = (option: string, name: Name): SettingsError =>
  invalid(
    `${option}: in a cluster of several servers, a port that Titan shares with your routes needs TLS, because your ` +
      `visitors could otherwise pass for a server. Give ${name("certificate")}, ${name("key")} and ${name("ca")} ` +
      "(titan certs dev creates them), or give Titan a port of its own"
  )

interface Settings {
  readonly hasTokens: boolean
  readonly hasTls: boolean
  /** True if the settings name other servers, which would call this one at `/raft`. */
  readonly hasCallers: boolean
}

/** Refuses settings with which the program's visitors could get in, or other servers couldn't. */
export const check = (
  { option }: Sharing,
  { hasCallers, hasTls, hasTokens }: Settings,
  name: Name
): Effect.Effect<void, SettingsError> => {
  if (option === undefined || isDevelopment()) return Effect.void
  // A single server with `listen: false` may share no port at all, so `ProgramServers.ts` asks for
  // tokens only when it does.
  const isShared = option === "routes" || hasCallers
  if (isShared && !hasTokens) return Effect.fail(invalid(`${option}: ${needsTokens(name("tokens"))}`))
  return hasCallers && !hasTls ? Effect.fail(needsTls(option, name)) : Effect.void
}

const closed = HttpServerResponse.text(
  "servers can't connect here, because this port is shared with a program's routes and has no TLS; " +
    "give Titan TLS, or a port of its own\n",
  { status: 403 }
)

/**
 * Middleware for the route `/raft` of a server without TLS, which closes that route on a shared
 * port. It belongs to the route, so it covers every spelling of the path that the router accepts.
 *
 * The layer fails if the server then can't be reached by the other voters. `check` misses those
 * that have joined later, because only the stored configuration names them.
 */
export const closePeerRoute = (
  { isShared, option }: Sharing,
  name: Name
): Layer.Layer<never, SettingsError, Peers | RaftNode> =>
  Layer.unwrap(Effect.gen(function*() {
    if (isDevelopment() || (yield* Peers).inbox === undefined) return Layer.empty
    const { configuration: { outgoing, voters }, id } = yield* (yield* RaftNode).status
    const isSoleVoter = voters.length > 0 && [...voters, ...outgoing].every((voter) => voter === id)
    if (option !== undefined && !isSoleVoter) return yield* needsTls(option, name)
    return HttpRouter.middleware((route) =>
      Effect.flatMap(
        HttpServerRequest.HttpServerRequest,
        (request) => isShared(NodeHttpServerRequest.toIncomingMessage(request)) ? Effect.succeed(closed) : route
      )
    ).layer
  }))
