/**
 * The methods that each path of a server accepts. A request with another method gets a 405 with
 * `Allow`.
 */
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as RpcPaths from "../../layers/http/RpcPaths.ts"
import * as Api from "./Api.ts"
import type { Answer, Request } from "./Responses.ts"

interface Route {
  readonly path: string
  readonly method: string
}

const routes: ReadonlyArray<Route> = [
  ...Object.values(Api.Api.groups).flatMap((group): ReadonlyArray<Route> => Object.values(group.endpoints)),
  // Routes that other layers serve.
  { path: "/openapi.json", method: "GET" },
  { path: "/metrics", method: "GET" },
  { path: "/v1/log-level", method: "GET" },
  { path: "/v1/log-level", method: "PUT" },
  { path: "/v1/sql/:name/v[23]", method: "GET" },
  { path: "/v1/sql/:name/(v[23]/pipeline|v3/cursor)", method: "POST" },
  { path: RpcPaths.peerPath, method: "GET" },
  { path: RpcPaths.clientPath, method: "GET" },
  { path: RpcPaths.memberPath, method: "GET" },
  { path: RpcPaths.passPath, method: "GET" }
]

const patterns = routes.map(({ method, path }) => ({
  // The router also answers HEAD for every GET route.
  methods: method === "GET" ? ["GET", "HEAD"] : [method],
  pattern: new RegExp(`^${path.replaceAll(".", "\\.").replaceAll(/:\w+/g, "[^/]*")}$`)
}))

/**
 * Returns a 405 if the path is known but does not accept the request's method. Otherwise returns
 * `undefined`.
 */
export const refused = ({ method, url }: Request): Answer | undefined => {
  const [path = ""] = url.split(/[?;#]/, 1)
  const allowed = patterns.flatMap(({ methods, pattern }) => pattern.test(path) ? methods : [])
  if (allowed.length === 0 || allowed.includes(method)) return undefined
  const allow = allowed.join(", ")
  const error = new Api.NotFound({ message: `this path takes ${allow}, not ${method}; nothing was changed` })
  return HttpServerResponse.jsonUnsafe({ ...error, message: error.message }, { status: 405, headers: { allow } })
}
