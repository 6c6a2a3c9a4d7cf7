/** Returns Node's own objects for a request to Effect's HTTP server. */
import * as Platform from "@effect/platform-node/NodeHttpServerRequest"
import type { HttpServerRequest } from "effect/http/HttpServerRequest"
import type { IncomingMessage, ServerResponse } from "node:http"
import type { Http2ServerRequest, Http2ServerResponse } from "node:http2"

export const toIncomingMessage: (request: HttpServerRequest) => IncomingMessage | Http2ServerRequest =
  Platform.toIncomingMessage

export const toServerResponse: (request: HttpServerRequest) => ServerResponse | Http2ServerResponse =
  Platform.toServerResponse
