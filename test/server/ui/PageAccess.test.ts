/** Tests which requests the dashboard accepts from browsers. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as Option from "effect/Option"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import * as PageAccess from "../../../src/server/ui/PageAccess.ts"

const own = { host: "127.0.0.1:7101" }

const isAccepted = (
  headers: Record<string, string>,
  { address = "127.0.0.1", method = "GET", path = "/ui/v1/status", tokens }: {
    readonly address?: string
    readonly method?: string
    readonly path?: string
    readonly tokens?: Tokens.Tokens
  } = {}
): boolean => {
  const request = HttpServerRequest.fromWeb(new Request(`http://server${path}`, { method, headers }))
  return PageAccess.refuse(request.modify({ remoteAddress: Option.some(address) }), tokens) === undefined
}

it("accepts its own page, and refuses the pages of other sites", () => {
  assert.isTrue(isAccepted(own))
  assert.isTrue(isAccepted({ ...own, "sec-fetch-site": "none" }))
  assert.isTrue(isAccepted({ ...own, "sec-fetch-site": "same-origin", origin: "http://127.0.0.1:7101" }))
  for (const site of ["cross-site", "same-site"]) assert.isFalse(isAccepted({ ...own, "sec-fetch-site": site }), site)
  for (const origin of ["http://evil.example", "http://127.0.0.1:7102", "null"]) {
    assert.isFalse(isAccepted({ ...own, origin }), origin)
  }
})

it("opens from a link on another site, which can do nothing else", () => {
  const link = { ...own, "sec-fetch-site": "cross-site", "sec-fetch-mode": "navigate", "sec-fetch-dest": "document" }
  for (const path of ["/ui", "/ui/", "/ui?from=wiki"]) assert.isTrue(isAccepted(link, { path }), path)
  for (const path of ["/ui/v1/kv/a", "/ui/v1/snapshot", "/ui/cluster", "/ui/jobs"]) {
    assert.isFalse(isAccepted(link, { path }), path)
  }
  assert.isFalse(isAccepted({ ...link, "sec-fetch-dest": "iframe" }, { path: "/ui" }))
  assert.isFalse(isAccepted({ ...link, "sec-fetch-mode": "no-cors" }, { path: "/ui/dashboard.js" }))
  assert.isFalse(isAccepted({ ...link, "titan-changes": "enabled" }, { path: "/ui", method: "POST" }))
  assert.isFalse(isAccepted({ ...link, host: "evil.example" }, { path: "/ui" }))
})

it("believes the browser rather than a host that a proxy has changed", () => {
  const headers = { ...own, origin: "https://titan.example", "titan-changes": "enabled" }
  const tokens = new Tokens.Tokens([])
  assert.isTrue(isAccepted({ ...headers, "sec-fetch-site": "same-origin" }, { method: "PUT", tokens }))
  assert.isFalse(isAccepted(headers, { method: "PUT", tokens }))
})

it("accepts only clients of the same machine if there are no tokens", () => {
  for (const host of ["localhost:7101", "titan.localhost", "[::1]:7101"]) assert.isTrue(isAccepted({ host }), host)
  assert.isTrue(isAccepted(own, { address: "::ffff:127.0.0.1" }))
  assert.isFalse(isAccepted(own, { address: "10.0.0.7" }))
  for (const host of ["evil.example", "10.0.0.1:7101", "127.0.0.1.evil.example"]) {
    assert.isFalse(isAccepted({ host }), host)
  }
  for (const name of ["x-forwarded-for", "x-forwarded-host", "x-real-ip", "forwarded", "via"]) {
    assert.isFalse(isAccepted({ ...own, [name]: "10.0.0.7" }), name)
  }
  const tokens = new Tokens.Tokens([])
  assert.isTrue(isAccepted({ host: "titan.example" }, { address: "10.0.0.7", tokens }))
  assert.isFalse(isAccepted({ host: "titan.example", origin: "http://evil.example" }, { address: "10.0.0.7", tokens }))
})

it("accepts changes only with a header that other sites can't send", () => {
  for (const method of ["PUT", "POST", "DELETE"]) {
    assert.isFalse(isAccepted(own, { method }), method)
    assert.isTrue(isAccepted({ ...own, "titan-changes": "enabled" }, { method }), method)
  }
})

it.effect("answers a browser with a page that says what to do", () =>
  Effect.gen(function*() {
    const headers = { host: "titan.example", accept: "text/html" }
    const answer = yield* PageAccess.refuse(
      HttpServerRequest.fromWeb(new Request("http://server/ui", { headers })),
      undefined
    ) ?? assert.fail("accepted")
    assert.strictEqual(answer.status, 403)
    assert.include(answer.headers["content-type"], "text/html")
    assert.include(
      JSON.stringify(new TextDecoder().decode(answer.body._tag === "Uint8Array" ? answer.body.body : undefined)),
      "titan token new"
    )
  }))
