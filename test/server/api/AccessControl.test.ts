/** Requests of web pages, which could use their reader's machine to reach a server. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { bytes, json, keyPath, send, start } from "../../layers/httpRequests.ts"

describe("a web page", () => {
  const own = { isOwnHost: (host: string) => host === "n1.example" }
  const put = (url: string, headers: Record<string, string>, path = keyPath("k")) =>
    send(
      `${url}${path}`,
      path === keyPath("k") ? "PUT" : "GET",
      path === keyPath("k") ? bytes("v") : undefined,
      headers
    )

  it.live("can neither read nor change anything: a request with an Origin is refused, and the response says why", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start()
      for (const path of [keyPath("k"), "/v1/kv", "/v1/status"]) {
        const reply = yield* put(url, { origin: "http://evil.example" }, path)
        assert.strictEqual(reply.status, 403, path)
        assert.include(String((json(reply) as { message: string }).message), "not web pages")
      }
      assert.strictEqual(node.proposed, 0)
      assert.strictEqual((yield* put(url, { origin: "http://evil.example" }, "/livez")).status, 200)
    }))

  it.live("cannot trigger a snapshot or a watch with a picture or a frame, for which browsers send no Origin", () =>
    Effect.gen(function*() {
      const { url } = yield* start()
      const asked = (site: string, path = "/v1/snapshot") =>
        Effect.map(send(`${url}${path}`, "GET", undefined, { "sec-fetch-site": site }), ({ status }) => status)
      // 507: the server has applied nothing yet.
      assert.deepStrictEqual(
        [yield* asked("cross-site"), yield* asked("same-site"), yield* asked("none")],
        [403, 403, 507]
      )
      assert.strictEqual(yield* asked("cross-site", "/v1/watch"), 403)
      assert.strictEqual(yield* asked("cross-site", "/v1/status"), 200)
    }))

  it.live("is refused if its own name resolves to the server; programs that use a server's address or name are not", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start(own)
      for (
        const host of [
          "evil.example",
          "evil.example:7101",
          "localhost.evil.example",
          "127.0.0.1.evil.example",
          "n1.example.evil"
        ]
      ) {
        for (const path of [keyPath("k"), "/v1/status"]) {
          const reply = yield* put(url, { host }, path)
          assert.strictEqual(reply.status, 403, host)
          const { message } = json(reply) as { message: string }
          assert.include(message, `Host "${host.replace(":7101", "")}" is not a name of this server`)
          assert.include(message, "--allowed-host")
        }
      }
      assert.strictEqual(node.proposed, 0)
      for (
        const host of [
          "127.0.0.1:7101",
          "10.0.0.1",
          "[::1]:7101",
          "localhost:1",
          "LOCALHOST",
          "n1.example:7101",
          "N1.example."
        ]
      ) {
        assert.strictEqual((yield* put(url, { host }, "/v1/status")).status, 200, host)
      }
      assert.strictEqual((yield* put(url, { host: "evil.example" }, "/livez")).status, 200)
    }))
})
