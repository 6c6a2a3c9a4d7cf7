/** Serves the files of the page. `npm run build` creates its script. */
import { Effect } from "effect"
import { HttpRouter, HttpServerResponse } from "effect/http"
import { readFileSync } from "node:fs"
import * as Config from "./config.ts"

const files = [
  ["/", "page/index.html", "text/html; charset=utf-8"],
  ["/style.css", "page/style.css", "text/css"],
  ["/page.js", "dist/page.js", "text/javascript"]
] as const

export const SiteLive = HttpRouter.use(Effect.fnUntraced(function*(router) {
  const origins = yield* Config.origins
  const servers = origins.flatMap((origin) => [origin, origin.replace("http", "ws")]).join(" ")
  const headers = {
    "cache-control": "no-cache",
    "content-security-policy":
      `default-src 'self'; img-src 'self' data:; connect-src 'self' ${servers}; frame-ancestors 'none'`
  }
  for (const [path, file, contentType] of files) {
    const body = readFileSync(new URL(file, import.meta.url))
    yield* router.add("GET", path, HttpServerResponse.uint8Array(body, { contentType, headers }))
  }
  yield* router.add("GET", "/origins.json", HttpServerResponse.jsonUnsafe(origins))
}))
