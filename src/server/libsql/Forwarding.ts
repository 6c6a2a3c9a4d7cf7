/**
 * Forwards a libSQL request to the server that keeps the request's stream. A stream is the
 * equivalent of one connection to SQLite, and stays on one server while it has an open transaction
 * or stored SQL texts. A load balancer may still send each of its requests to a different server.
 */
import * as Effect from "effect/Effect"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import { type MemberRequest, type MemberRequests, passedOn } from "../../layers/http/MemberRequests.ts"
import * as NodeStream from "../../layers/http/platform/NodeStream.ts"
import type { Answer, Request } from "../api/Responses.ts"
import { expired } from "./Batons.ts"
import { type LibsqlError, unknownOutcome } from "./Errors.ts"
import { probeMs, silenceMs } from "./Limits.ts"

type Members = Pick<MemberRequests, "send">

/**
 * Keeps sending the request `probe` to the stream's server, and fails once that server has not
 * answered for `silenceMs`. This replaces a deadline for the forwarded request, which may be a
 * migration that takes minutes.
 */
const untilSilent = (members: Members, probe: MemberRequest): Effect.Effect<never, LibsqlError> =>
  Effect.suspend(() => members.send(probe)).pipe(
    Effect.map((response) => response.destroy()),
    Effect.delay(probeMs),
    Effect.eventually,
    Effect.timeoutOrElse({
      duration: silenceMs,
      orElse: () => Effect.fail(unknownOutcome(`the server of this stream has not answered for ${silenceMs} ms`))
    }),
    Effect.forever
  )

export const passOn = (
  members: Members,
  id: string,
  url: string | undefined,
  request: Pick<Request, "url" | "headers">,
  body: Uint8Array
): Effect.Effect<Answer, LibsqlError> => {
  if (url === undefined || request.headers[passedOn] !== undefined) return Effect.fail(expired())
  const { authorization } = request.headers
  const caller = { ...(authorization && { authorization }) }
  const headers = { ...caller, [passedOn]: "1", "content-length": String(body.length) }
  const answered = Effect.mapBoth(members.send({ id, url, path: request.url, method: "POST", headers, body }), {
    onFailure: ({ isSent, reason }) => isSent ? unknownOutcome(`the server of this stream ${reason}`) : expired(),
    onSuccess: (response) => {
      response.setTimeout(silenceMs, () => response.destroy(new Error("the response has stalled")))
      return HttpServerResponse.stream(NodeStream.fromReadable({ evaluate: () => response }), {
        status: response.statusCode,
        contentType: "application/json"
      })
    }
  })
  const path = request.url.replace(/\/(?:pipeline|cursor)(?:\?.*)?$/, "")
  return Effect.raceFirst(answered, untilSilent(members, { id, url, path, headers: caller }))
}
