/**
 * Sends requests to the HTTP API of other members. The path is passed on unchanged, and not through
 * `URL`. A path can contain a key of the store, and `URL` would turn a key such as `a/../b` into
 * another key.
 */
import * as Context from "effect/Context"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { Agent, type IncomingMessage, request as requestHttp } from "node:http"
import { Agent as TlsAgent, request as requestHttps } from "node:https"
import type { Socket } from "node:net"
import { urlToHttpOptions } from "node:url"
import { type Explanation, explanation, type Obstacle } from "../../services/errors/Obstacle.ts"
import { obstacleOf } from "./ConnectionErrors.ts"
import { memberOptions, tlsProblem } from "./Tls.ts"

/** The member has not answered. `isSent` is true if it may have got the request. */
export class NoAnswer extends Data.TaggedError("NoAnswer")<{
  readonly reason: string
  readonly obstacle?: Obstacle
  readonly isSent: boolean
}> {}

/** Marks a forwarded request. Its receiver never forwards it again. */
export const passedOn = "titan-passed-on"

/**
 * A callback for each new connection to a member. It may close the connection if there are too
 * many, so that forwarded requests don't use up the file descriptors that the Raft log needs.
 */
export const OnConnection = Context.Reference<(socket: Socket) => void>("titan/layers/MemberRequests/OnConnection", {
  defaultValue: () => () => {}
})

export interface MemberRequest {
  readonly id: string
  /** The base URL of the member. */
  readonly url: string
  /** The path and the query. */
  readonly path: string
  readonly method?: string
  readonly headers: Readonly<Record<string, string>>
  readonly body?: Uint8Array | undefined
}

export interface MemberRequests {
  /**
   * Sends a request on a connection of its own. Interrupting the effect closes it. After the status
   * 101, the response's `socket` belongs to the caller.
   */
  readonly send: (request: MemberRequest) => Effect.Effect<IncomingMessage, NoAnswer>
  /** Like `send`, but keeps the connection for the next request with the same token. */
  readonly sendKept: MemberRequests["send"]
  /** Gets a JSON document. Keeps the connection for the next one. */
  readonly getJson: (request: MemberRequest) => Effect.Effect<unknown, NoAnswer>
}

/**
 * The CAs of the servers' certificates, if the cluster uses TLS. `ca` is read again for each
 * connection, because the CAs can be replaced while the server runs.
 */
export type Tls = { readonly ca: string } | undefined

const problems: Readonly<Record<string, Explanation>> = {
  ECONNREFUSED: { reason: "refuses connections", obstacle: "NotListening" },
  ECONNRESET: { reason: "has closed the connection" },
  ENOTFOUND: { reason: "its host name is unknown" },
  EHOSTUNREACH: { reason: "its machine cannot be reached" },
  ENETUNREACH: { reason: "its network cannot be reached" },
  ETIMEDOUT: { reason: "does not answer", obstacle: "Timeout" }
}

const explain = (error: NodeJS.ErrnoException): Explanation => {
  const known = problems[error.code ?? ""]
  if (known !== undefined) return known
  const ofTls = tlsProblem(error)
  return ofTls === undefined
    ? explanation(error.message, obstacleOf(error))
    : { reason: ofTls.text, obstacle: ofTls.obstacle }
}

const withoutTls = new NoAnswer({
  reason: "not asked, because its URL has no TLS",
  obstacle: "NotAsked",
  isSent: false
})

const sendWith =
  (tls: Tls, onConnection: (socket: Socket) => void, agentFor: (isSecure: boolean, id: string) => Agent) =>
  ({ body, headers, id, method = "GET", path, url }: MemberRequest): Effect.Effect<IncomingMessage, NoAnswer> =>
    Effect.callback((resume) => {
      const target = new URL(url)
      const isSecure = target.protocol === "https:"
      // Refuse plain HTTP in a cluster with TLS, because the caller's token would travel
      // unencrypted.
      if (tls !== undefined && !isSecure) return resume(Effect.fail(withoutTls))
      const options = { ...urlToHttpOptions(target), path, method, headers, agent: agentFor(isSecure, id) }
      const sent = isSecure ? requestHttps({ ...options, ...(tls && { ca: tls.ca }) }) : requestHttp(options)
      let isSent = false
      sent.on("socket", (socket) => {
        // Listen only on a new socket. A reused one never connects again, so the listener would
        // leak.
        if (socket.connecting) socket.once(isSecure ? "secureConnect" : "connect", () => isSent = true)
        else isSent = true
        if (!sent.reusedSocket) onConnection(socket)
      })
      sent.on("response", (response) => resume(Effect.succeed(response)))
      sent.on("upgrade", (response, socket, head) => {
        // After an upgrade, Node removes its listener for errors. An unhandled error would end the
        // process.
        socket.on("error", () => {})
        if (head.length > 0) socket.unshift(head)
        resume(Effect.succeed(response))
      })
      sent.on("error", (error) => resume(Effect.fail(new NoAnswer({ ...explain(error), isSent }))))
      sent.end(body)
      return Effect.sync(() => sent.destroy())
    })

/** Reads the whole body. Interrupting the effect closes the connection. */
const readText = (response: IncomingMessage): Effect.Effect<string, NoAnswer> =>
  Effect.callback((resume) => {
    let text = ""
    response.setEncoding("utf8")
    response.on("data", (part: string) => text += part)
    response.on("end", () => resume(Effect.succeed(text)))
    response.on("error", (error) => resume(Effect.fail(new NoAnswer({ ...explain(error), isSent: true }))))
    return Effect.sync(() => response.destroy())
  })

const parse = (response: IncomingMessage, text: string): Effect.Effect<unknown, NoAnswer> => {
  const { statusCode } = response
  return statusCode === 200
    ? Effect.try({
      try: () => JSON.parse(text) as unknown,
      catch: () => new NoAnswer({ reason: "its answer is not JSON", isSent: true })
    })
    : Effect.fail(new NoAnswer({ reason: `it answers with the status ${statusCode}`, isSent: true }))
}

/**
 * Closes idle connections long before the member does, so that no request is sent on a connection
 * that the member is just closing.
 */
const keptOptions = { keepAlive: true, timeout: 5000 }

/**
 * Gives each token its own pool of connections. A member has connection quotas for tokens, and
 * charges a connection to the first token that arrives on it.
 */
const perToken = (agent: Agent): Agent => {
  const nameOf = agent.getName.bind(agent)
  agent.getName = (options) => `${nameOf(options)} ${Reflect.get(options?.headers ?? {}, "authorization")}`
  return agent
}

const newAgent = (isSecure: boolean, id: string, options: object = {}): Agent =>
  isSecure ? new TlsAgent({ ...options, ...memberOptions(id) }) : new Agent(options)

export const make = Effect.fnUntraced(function*(tls: Tls): Effect.fn.Return<MemberRequests, never, Scope.Scope> {
  const agents = new Map<string, Agent>()
  yield* Effect.addFinalizer(() => Effect.sync(() => agents.forEach((agent) => agent.destroy())))
  const onConnection = yield* OnConnection
  const sendKept = sendWith(tls, onConnection, (isSecure, id) => {
    const key = `${isSecure} ${id}`
    const agent = agents.get(key) ?? perToken(newAgent(isSecure, id, keptOptions))
    agents.set(key, agent)
    return agent
  })
  return {
    send: sendWith(tls, onConnection, newAgent),
    sendKept,
    getJson: (request) =>
      Effect.flatMap(
        sendKept(request),
        (response) => Effect.flatMap(readText(response), (text) => parse(response, text))
      )
  }
})
