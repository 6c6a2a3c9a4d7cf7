/**
 * Forwards requests of the HTTP API to the leader, for callers that can't follow a redirect: web
 * pages, clients that would drop their token on a redirect, and clients that reach only one
 * address. The leader gets the caller's token, and so applies the caller's rights and limits.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Headers from "effect/http/Headers"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import type * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import type { IncomingMessage } from "node:http"
import * as MemberRequests from "../../layers/http/MemberRequests.ts"
import * as NodeStream from "../../layers/http/platform/NodeStream.ts"
import * as RequestBody from "../../layers/http/RequestBody.ts"
import type * as Tokens from "../../layers/http/Tokens.ts"
import * as ErrorResponse from "../../services/errors/ErrorResponse.ts"
import * as NodeOptions from "../../services/node/NodeOptions.ts"
import * as RaftNode from "../../services/RaftNode.ts"
import type { UrlOf } from "../../services/status/ServerStatus.ts"
import * as AccessControl from "./AccessControl.ts"
import * as Errors from "./Errors.ts"
import { sqlBodyBytesMax } from "./Limits.ts"
import { type Answer, errorAnswer, isRead, type Request } from "./Responses.ts"

interface Options {
  readonly node: RaftNode.Service
  readonly urlOf: UrlOf
  /**
   * The longest body that is forwarded, which is the highest limit of any route. The leader then
   * applies the limit of the request's own route.
   */
  readonly bodyBytesMax: number
  readonly members: MemberRequests.MemberRequests
}

export interface PageOptions extends Options {
  readonly tokens: Tokens.Tokens | undefined
  readonly hasStore: boolean
}

/**
 * The longest wait for a leader to be known, in milliseconds. It equals the API's default time
 * limit for a request.
 */
const leaderlessMsMax = NodeOptions.defaults.requestTimeoutMs

const retryMs = 50

/**
 * If the leader changes while a forwarded request is unanswered, the gateway waits this many more
 * milliseconds for the former leader's answer. A former leader that takes longer is assumed to
 * hang.
 */
const replacedMs = 2000

/**
 * Returns true for the request headers that the API reads, which are forwarded to the leader.
 * Others belong to the caller or to its connection.
 */
const isPassedOn = (name: string): boolean =>
  /^(?:accept|authorization|content-type|idempotency-key|last-event-id|traceparent|tracestate|if-.*|titan-.*)$/.test(
    name
  )

/**
 * Returns true for the headers of the leader's response that are passed back to the caller. Others
 * belong to the connection to the leader.
 */
const isKept = (name: string): boolean =>
  /^(?:allow|cache-control|content-.*|etag|last-modified|retry-after|titan-.*|www-authenticate|x-accel-.*)$/
    .test(name)

const pick = (
  headers: Readonly<Record<string, string | ReadonlyArray<string> | undefined>>,
  isPicked: (name: string) => boolean
): Record<string, string> =>
  Object.fromEntries(
    Object.entries(headers).flatMap(([name, value]) =>
      value === undefined || !isPicked(name) ? [] : [[name, String(value)]]
    )
  )

/** Returns true for requests that any server can answer, so they need not wait for a leader. */
const worksWithoutLeader = (request: Request): boolean =>
  isRead(request) &&
  (/^\/v1\/(?:status|events|members|watch|log-level)(?:\?|$)/.test(request.url) ||
    /[?&]consistency=stale(?:&|$)/.test(request.url))

const isUnsized = ({ headers, method }: Request): boolean =>
  (method === "PUT" || method === "POST") && headers["content-length"] === undefined &&
  headers["transfer-encoding"] === undefined

/**
 * Converts the leader's response into this server's. Streams the body instead of buffering it,
 * because the response to a watch never ends.
 */
const toAnswer = ({ method }: Request, response: IncomingMessage): Answer => {
  const options = { status: response.statusCode ?? 502, headers: pick(response.headers, isKept) }
  if (method === "HEAD" || options.status === 204 || options.status === 304) {
    response.resume()
    return HttpServerResponse.empty(options)
  }
  return HttpServerResponse.stream(NodeStream.fromReadable({ evaluate: () => response }), options)
}

type Place = { readonly _tag: "Here" } | { readonly _tag: "Leader"; readonly id: string; readonly url: string }

const here: Place = { _tag: "Here" }

/**
 * Returns the server that should answer, which is normally the leader. While no leader is known, it
 * waits until `untilMs` and then returns this server. It doesn't wait if the request needs no
 * leader.
 */
const findPlace = ({ node, urlOf }: Options, request: Request, untilMs: number): Effect.Effect<Place> =>
  Effect.gen(function*() {
    for (;;) {
      const { id, isStopped, leaderId } = yield* node.status
      if (leaderId === id || isStopped) return here
      const url = leaderId === undefined ? undefined : urlOf(leaderId)
      if (leaderId !== undefined && url !== undefined) return { _tag: "Leader", id: leaderId, url }
      if (worksWithoutLeader(request) || (yield* Clock.currentTimeMillis) >= untilMs) return here
      yield* Effect.sleep(retryMs)
    }
  })

/**
 * Fails `replacedMs` after `leader` has lost the leadership. This ends a forwarded request to a
 * leader that hangs and would never answer.
 */
const replaced = ({ node }: Options, leader: string): Effect.Effect<never, MemberRequests.NoAnswer> =>
  node.status.pipe(
    Effect.repeat({ until: ({ leaderId }) => leaderId !== leader, schedule: Schedule.spaced(retryMs) }),
    Effect.delay(retryMs),
    Effect.andThen(Effect.sleep(replacedMs)),
    Effect.andThen(Effect.fail(new MemberRequests.NoAnswer({ reason: "another server leads", isSent: true })))
  )

const readBody = Effect.fnUntraced(function*({ bodyBytesMax }: Options, request: Request) {
  if (isRead(request)) return { bytes: undefined }
  const body = yield* Effect.orDie(RequestBody.read(request, bodyBytesMax))
  if (body._tag === "Read") return { bytes: body.bytes }
  if (body._tag === "NoLength") return { bytes: undefined }
  const message = `body: at most ${bodyBytesMax} bytes are taken`
  return { refusal: errorAnswer(new Errors.TooLarge({ message, limitBytes: bodyBytesMax })) }
})

/** Returns the API's usual response for `error`, except that it never redirects the caller. */
const respondTo = (request: Request, error: RaftNode.NotLeader | RaftNode.OutcomeUnknown): Effect.Effect<Answer> =>
  ErrorResponse.responseTo(request, () => undefined, error)

const notForwarded = (request: Request, leader: string, { reason }: MemberRequests.NoAnswer): Effect.Effect<Answer> =>
  ErrorResponse.respond({
    _tag: "NoLeader",
    message:
      `this server cannot forward the request to its leader ${leader} (${reason}); check that server and its URL`,
    outcome: ErrorResponse.refusedOutcome(request)
  })

/**
 * Sends the request to the leader. If this server leads, it answers with `own`, which runs its own
 * routes. Retries while an election changes the leader, but never repeats a write that the previous
 * leader may have applied. Call this inside `RequestBody.keeping`, because each attempt reads the
 * request's body again.
 */
const answerAtLeader = <E, R>(
  options: Options,
  request: Request,
  own: Effect.Effect<Answer, E, R>
): Effect.Effect<Answer, E, R> =>
  Effect.gen(function*() {
    const untilMs = (yield* Clock.currentTimeMillis) + leaderlessMsMax
    for (;;) {
      const place = yield* findPlace(options, request, untilMs)
      if (place._tag === "Here") {
        const answered = yield* own
        if (answered.status !== 307) return answered
      } else {
        const body = yield* readBody(options, request)
        if ("refusal" in body) return body.refusal
        const headers = {
          ...pick(request.headers, isPassedOn),
          [MemberRequests.passedOn]: "1",
          ...(body.bytes === undefined ? {} : { "content-length": String(body.bytes.length) })
        }
        const message = {
          id: place.id,
          url: place.url,
          path: request.url,
          method: request.method,
          headers,
          body: body.bytes
        }
        const sent = yield* Effect.result(
          Effect.raceFirst(options.members.sendKept(message), replaced(options, place.id))
        )
        if (sent._tag === "Success" && sent.success.statusCode !== 307) return toAnswer(request, sent.success)
        if (sent._tag === "Success") sent.success.destroy()
        else if (sent.failure.isSent && !isRead(request)) {
          return yield* respondTo(request, new RaftNode.OutcomeUnknown())
        } else if ((yield* Clock.currentTimeMillis) + retryMs >= untilMs) {
          return yield* notForwarded(request, place.id, sent.failure)
        }
      }
      if ((yield* Clock.currentTimeMillis) >= untilMs) return yield* respondTo(request, new RaftNode.NotLeader())
      yield* Effect.sleep(retryMs)
    }
  })

/**
 * Turns a request of the dashboard into a request to `/v1/…`. It drops the browser's headers,
 * because the API refuses requests of web pages.
 */
const toApi = (request: Request): Request =>
  request.modify({
    url: request.url.slice("/ui".length),
    headers: Headers.removeMany(request.headers, ["origin", "sec-fetch-site"])
  })

/**
 * Answers a request of the web dashboard for `/ui/v1/…` with the leader's response to `/v1/…`.
 * `routed` runs this server's own routes, and is used if this server answers the request itself.
 */
export const answerPage = <E, R>(
  options: PageOptions,
  page: Request,
  routed: Effect.Effect<Answer, E, R>
): Effect.Effect<Answer, E, R> => {
  const request = toApi(page)
  const { tokens } = options
  const refused = tokens === undefined ? undefined : AccessControl.refuseRoute(tokens, request, options.hasStore)
  if (refused !== undefined) return refused
  const own = Effect.provideService(routed, HttpServerRequest.HttpServerRequest, request)
  return isUnsized(request)
    ? Effect.succeed(errorAnswer(new Errors.LengthRequired({ message: RequestBody.noLength })))
    : RequestBody.keeping(request, answerAtLeader(options, request, own))
}

export interface ApiOptions extends Pick<Options, "node" | "urlOf"> {
  readonly tls: MemberRequests.Tls
  /** Also forwards requests without a token. */
  readonly forwardAll: boolean
}

/**
 * Returns true if the request may be forwarded to the leader instead of redirected. That holds for
 * requests with a token, or for all with `forwardAll`. It also holds for `/v1/machines/`, so that
 * procedures can be called at any server. A request is forwarded at most once.
 */
const mayForward = ({ headers, url }: Request, forwardAll: boolean): boolean =>
  (forwardAll || headers["authorization"] !== undefined || url.startsWith("/v1/machines/")) && url.startsWith("/v1/") &&
  headers[MemberRequests.passedOn] === undefined

/**
 * Forwards a request to the leader if this server's own routes answer it with a redirect. Those
 * routes run first, so they alone decide which requests need the leader, and they refuse invalid
 * requests without forwarding them.
 */
export const layer = ({ forwardAll, node, tls, urlOf }: ApiOptions): Layer.Layer<never, never, HttpRouter.HttpRouter> =>
  HttpRouter.use(Effect.fnUntraced(function*(router) {
    const options: Options = { node, urlOf, members: yield* MemberRequests.make(tls), bodyBytesMax: sqlBodyBytesMax }
    yield* router.addGlobalMiddleware((routed) =>
      Effect.flatMap(HttpServerRequest.HttpServerRequest, (request) => {
        if (!mayForward(request, forwardAll)) return routed
        // The router runs middleware in an uninterruptible region. Allow interruption here, because
        // a request to the leader may take long.
        const forwarded = (own: Answer): typeof routed =>
          own.status === 307 ? Effect.interruptible(answerAtLeader(options, request, routed)) : Effect.succeed(own)
        return RequestBody.keeping(request, Effect.flatMap(routed, forwarded))
      })
    )
  }))
