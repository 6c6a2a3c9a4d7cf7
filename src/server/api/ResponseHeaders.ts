/** Completes the responses of a server just before it sends them. */
import * as Effect from "effect/Effect"
import * as HttpEffect from "effect/http/HttpEffect"
import * as HttpServerRespondable from "effect/http/HttpServerRespondable"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as RaftNode from "../../services/RaftNode.ts"
import { type Answer, isRead, type Request } from "./Responses.ts"

/**
 * Corrects the response to a request that was interrupted because the server stops. Effect answers
 * such a request with an empty 503, but in this API a 503 means that nothing was applied. That is
 * certain only for a read. A write may have been applied, so it gets `OutcomeUnknown`.
 */
const reportUnknownOutcome = (
  request: Request,
  response: Answer
): Effect.Effect<Answer> => {
  if (response.status !== 503 || response.body._tag !== "Empty") return Effect.succeed(response)
  return HttpServerRespondable.toResponse(isRead(request) ? new RaftNode.Stopped() : new RaftNode.OutcomeUnknown())
}

/**
 * Adds `Cache-Control: no-store` to every response that doesn't set that header, because a cache
 * would answer with old values. Also corrects the responses to interrupted requests.
 */
export const completeHeaders = HttpEffect.appendPreResponseHandler((request, response) =>
  Effect.map(reportUnknownOutcome(request, response), (known) => {
    const headers = {
      ...(known.headers["cache-control"] === undefined ? { "cache-control": "no-store" } : {}),
      // A 411 refuses a request that didn't declare the length of its body. Close the connection,
      // because that body would otherwise be read as the next request.
      ...(known.status === 411 ? { connection: "close" } : {})
    }
    return HttpServerResponse.setHeaders(known, headers)
  })
)
