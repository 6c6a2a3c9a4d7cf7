/**
 * Access control of the dashboard, whose requests come from a web page. Pages of other sites must
 * not use the dashboard, so a request is refused if the browser says that it comes from such a
 * page.
 *
 * If the server has no access tokens, the dashboard answers only requests from the server's own
 * machine. The check of the `Host` header then prevents DNS rebinding, in which another site makes
 * its own host name resolve to this server.
 */
import * as Effect from "effect/Effect"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Option from "effect/Option"
import { isLoopbackAddress } from "../../layers/http/LoopbackAddress.ts"
import * as RequestBody from "../../layers/http/RequestBody.ts"
import { requestPath } from "../../layers/http/RequestUrl.ts"
import type * as Tokens from "../../layers/http/Tokens.ts"
import * as ErrorResponse from "../../services/errors/ErrorResponse.ts"
import * as AccessControl from "../api/AccessControl.ts"
import { type Answer, isRead, type Request } from "../api/Responses.ts"
import * as PageFiles from "./PageFiles.ts"

/**
 * Every request that changes data must carry this header. Pages of other sites can't send it,
 * because this server never allows it in a CORS response.
 */
const changesHeader = "titan-changes"

/**
 * Returns true if a browser will display the answer as a page, instead of passing it to a script.
 */
const isShown = ({ headers }: Request): boolean => headers["accept"]?.includes("text/html") === true

/**
 * Returns an HTML page that shows `message`. It needs no escaping, because it contains no text from
 * the request.
 */
const htmlOf = (message: string): string => `<!doctype html>
<html lang="en">
<head><meta charset="utf-8"><meta name="color-scheme" content="light dark"><title>Titan</title></head>
<body><h1>Titan</h1><p>${message}</p></body>
</html>
`

const refusal = (request: Request, message: string): Effect.Effect<Answer> => {
  const answer = isShown(request)
    ? HttpServerResponse.text(htmlOf(message), { status: 403, contentType: "text/html; charset=utf-8" })
    : ErrorResponse.json({ _tag: "Forbidden", message, outcome: ErrorResponse.refusedOutcome(request) })
  return Effect.as(RequestBody.drain(request), answer)
}

/**
 * Returns true if the browser says that another site's page sends the request. The header
 * `Sec-Fetch-Site` decides, but browsers send it only over TLS or to their own machine. Without
 * that header, `Origin` must match `Host`. This comparison is only the fallback, because some
 * proxies change `Host`.
 */
const isForeign = ({ headers }: Request): boolean => {
  const { host = "", origin } = headers
  const site = headers["sec-fetch-site"]
  if (site !== undefined) return site !== "same-origin" && site !== "none"
  if (origin === undefined) return false
  const url = URL.parse(origin)
  // Parse `Host` with the scheme of `Origin`, so that a default port is left out of both.
  return url === null || url.host !== URL.parse(`${url.protocol}//${host}`)?.host
}

/**
 * Returns true if a user has followed a link to the dashboard, for example from a wiki or from
 * another server's dashboard. Such a request is allowed although it comes from another site,
 * because the dashboard's files contain no data, and the other page can't read or frame them.
 */
const isLinkToPage = (request: Request): boolean =>
  isRead(request) && (requestPath(request) === "/ui/" || PageFiles.isFile(requestPath(request))) &&
  request.headers["sec-fetch-mode"] === "navigate" && request.headers["sec-fetch-dest"] === "document"

const isLocalHost = (header: string): boolean => {
  const host = AccessControl.parseHost(header)
  return host === "localhost" || host.endsWith(".localhost") || isLoopbackAddress(host.replace(/^\[|\]$/g, ""))
}

/** Returns true if the request comes from this machine, and not through a proxy. */
const isFromHere = ({ headers, remoteAddress }: Request): boolean =>
  Option.exists(remoteAddress, isLoopbackAddress) &&
  isLocalHost(headers["host"] ?? "") &&
  !Object.keys(headers).some((name) => /^(?:forwarded|via|x-real-ip|x-forwarded-.*)$/.test(name))

/**
 * Refuses a request that comes from another site's page, a change without `changesHeader`, and, on
 * a server without tokens, a request from another machine. Returns `undefined` if the request is
 * allowed.
 */
export const refuse = (request: Request, tokens: Tokens.Tokens | undefined): Effect.Effect<Answer> | undefined => {
  if (tokens === undefined && !isFromHere(request)) {
    return refusal(
      request,
      "Without tokens, the dashboard opens only on the machine of the server, at 127.0.0.1 and the server's port. " +
        "To open it from elsewhere, run titan token new --name operator --role admin --tokens FILE, and start all servers with --tokens FILE."
    )
  }
  if (isForeign(request) && !isLinkToPage(request)) {
    return refusal(
      request,
      "This request comes from a page of another site, which may not use the dashboard. " +
        "If it comes from the dashboard through a proxy, the proxy must pass on the header Host."
    )
  }
  if (!isRead(request) && request.headers[changesHeader] !== "enabled") {
    return refusal(request, `A request below /ui that changes something needs the header ${changesHeader}: enabled.`)
  }
  return undefined
}
