/**
 * Adds this server to an existing cluster (`titan serve --join`). It asks the servers of the
 * cluster over HTTP, one after the other, until the leader has made it a learner. The request can
 * safely be repeated, so temporary failures are retried without a time limit.
 */
import * as Cause from "effect/Cause"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type { NodeId } from "../../domain/NodeId.ts"
import type { Security } from "../../layers/client-protocol/RaftClientHttp.ts"
import * as NodeHttpClient from "../../layers/http/platform/NodeHttpClient.ts"
import { describe } from "../../layers/peer/connections/PeerConnection.ts"
import * as Api from "../api/Api.ts"
import { ServerError } from "../ServerError.ts"

export interface Request {
  readonly id: NodeId
  /** The URL at which the other servers will reach this one. */
  readonly url: string
  readonly becomes: "voter" | "learner"
  /** Base URLs of servers of the cluster. */
  readonly servers: ReadonlyArray<string>
  readonly credentials: Security
}

/** A failure that may go away by asking another server, or by trying again later. */
class TemporaryFailure extends Data.TaggedError("TemporaryFailure")<{ readonly reason: string }> {}

const attemptMs = 8000
const pauseMs = 500
const lookUpMs = 2000

const decodeMembers = Schema.decodeUnknownResult(Schema.fromJsonString(Api.Members))
const decodeRefusal = Schema.decodeUnknownResult(
  Schema.fromJsonString(Schema.Struct({
    _tag: Schema.String,
    message: Schema.optionalKey(Schema.String),
    reason: Schema.optionalKey(Schema.Unknown)
  }))
)

const refused = (message: string, refusal?: string): ServerError =>
  new ServerError({ reason: "Join", message, ...(refusal === undefined ? {} : { refusal }) })

const redirectsMax = 4

/**
 * Returns true if a redirect leads from HTTPS to a URL without TLS, which must not get the token.
 */
const leavesTls = (from: string, to: URL): boolean => from.startsWith("https:") && to.protocol !== "https:"

/** Sends the request to a server and follows redirects to the leader. */
const post = Effect.fnUntraced(
  function*(server: string, { becomes, credentials: { tls, token }, id, url }: Request) {
    const client = yield* NodeHttpClient.make(tls?.ca === undefined ? {} : { ca: tls.ca })
    let to = `${server}/v1/members`
    for (let redirects = 0;; redirects++) {
      const request = HttpClientRequest.bodyJsonUnsafe(HttpClientRequest.post(to), { id, url, becomes })
      const response = yield* client.execute(
        token === undefined ? request : HttpClientRequest.bearerToken(request, token)
      )
      const { headers, status } = response
      const next = status === 307 ? URL.parse(headers["location"] ?? "", to) : null
      if (next === null || redirects === redirectsMax || leavesTls(to, next)) {
        return { status, retry: headers["retry-after"] !== undefined, body: yield* response.text }
      }
      to = next.href
    }
  },
  Effect.scoped,
  Effect.mapError((error) => new TemporaryFailure({ reason: describe(Cause.fail(error)) })),
  (effect, server) =>
    Effect.timeoutOrElse(effect, {
      duration: attemptMs,
      orElse: () => Effect.fail(new TemporaryFailure({ reason: `no answer within ${attemptMs} ms` }))
    }).pipe(Effect.mapError(({ reason }) => new TemporaryFailure({ reason: `${server}: ${reason}` })))
)

const attempt = Effect.fnUntraced(function*(server: string, request: Request) {
  const { body, retry, status } = yield* post(server, request)
  if (status === 200) {
    const decoded = decodeMembers(body)
    return Result.isSuccess(decoded)
      ? decoded.success
      : yield* refused(`${server} sent an answer that is not Titan's, so check the URL: ${body.slice(0, 200)}`)
  }
  const refusal = Result.getOrUndefined(decodeRefusal(body))
  const reason = `${server} answered ${status}: ${refusal?.message ?? refusal?._tag ?? body.slice(0, 200)}`
  // Retry after `QuorumLost`. Adding a learner can't break a quorum, so this refusal means that the
  // leader had already lost its quorum, and a retry may reach its successor.
  const lacksQuorum = refusal?.reason === "QuorumLost"
  // A proxy answers 502 while its server restarts. After that or a timeout (504), it is unknown
  // whether this server was added. Repeating the request is safe, and its answer settles that.
  if (retry || lacksQuorum || (status >= 502 && status <= 504)) return yield* new TemporaryFailure({ reason })
  return yield* refused(`the cluster refused ${request.id}: ${reason}`, refusal?._tag)
})

/**
 * Asks the servers until the cluster has added this one, and returns the members. Fails if the
 * cluster refuses this server permanently.
 */
export const ask = Effect.fnUntraced(function*(request: Request) {
  let reported: string | undefined
  for (;;) {
    // Report every server's reason for the failure, so that a server which is down can't hide the
    // reason that the leader gave.
    const reasons: Array<string> = []
    for (const server of request.servers) {
      const attempted = yield* Effect.result(attempt(server, request))
      if (Result.isSuccess(attempted)) return attempted.success
      if (attempted.failure._tag === "ServerError") return yield* attempted.failure
      reasons.push(attempted.failure.reason)
    }
    const reason = reasons.join("; ")
    if (reason !== reported) {
      reported = reason
      yield* Effect.annotateLogs(Effect.logWarning("cannot join the cluster yet; retrying"), {
        node: request.id,
        reason
      })
    }
    yield* Effect.sleep(pauseMs)
  }
})

/** Returns the id of the cluster of `server`, or `undefined` if it doesn't answer soon. */
export const clusterAt = Effect.fnUntraced(
  function*(server: string, { tls, token }: Security) {
    const client = yield* NodeHttpClient.make(tls?.ca === undefined ? {} : { ca: tls.ca })
    const request = HttpClientRequest.get(`${server}/v1/members`)
    const response = yield* client.execute(
      token === undefined ? request : HttpClientRequest.bearerToken(request, token)
    )
    return Result.getOrUndefined(decodeMembers(yield* response.text))?.clusterId
  },
  Effect.scoped,
  Effect.timeout(lookUpMs),
  Effect.orElseSucceed(() => undefined)
)
