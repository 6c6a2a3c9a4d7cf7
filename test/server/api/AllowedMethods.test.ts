/** Requests that match no route, and a route that fails. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { bytes, json, send, start } from "../../layers/httpRequests.ts"

describe("a request that matches no route", () => {
  it.live("gets a 404 in JSON for an unknown path, whatever the method", () =>
    Effect.gen(function*() {
      const { url } = yield* start()
      for (const [method, path] of [["GET", "/"], ["GET", "/v1"], ["GET", "/V1/KV/a"], ["PUT", "/x"]]) {
        const reply = yield* send(`${url}${path}`, method)
        const { _tag, outcome } = json(reply) as { _tag: string; outcome: string }
        assert.deepStrictEqual([reply.status, _tag, outcome], [404, "NotFound", "not-applied"])
      }
    }))

  it.live("gets a 405 for a wrong method, with the accepted methods in Allow", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start()
      const refused: ReadonlyArray<readonly [method: string, path: string, allow: string]> = [
        ["POST", "/v1/kv/a", "PUT, GET, HEAD, DELETE"],
        ["PATCH", "/v1/kv/a%2Fb;c?if-revision=1", "PUT, GET, HEAD, DELETE"],
        ["PUT", "/v1/kv", "GET, HEAD, DELETE"],
        ["GET", "/v1/txn", "POST"],
        ["POST", "/v1/watch", "GET, HEAD"],
        ["PUT", "/v1/leases", "GET, HEAD, POST"],
        ["GET", "/v1/leases/1/keep-alive", "POST"],
        ["GET", "/v1/sessions", "POST"],
        ["HEAD", "/v1/sessions", "POST"],
        ["PUT", "/v1/members", "GET, HEAD, POST"],
        ["GET", "/v1/members/n1", "DELETE"],
        ["PUT", "/v1/members/n1/promote", "POST"],
        ["OPTIONS", "/v1/status", "GET, HEAD"],
        ["DELETE", "/v1/snapshot", "POST, GET, HEAD"],
        ["POST", "/livez", "GET, HEAD"],
        ["POST", "/openapi.json", "GET, HEAD"],
        ["POST", "/rpc", "GET, HEAD"]
      ]
      for (const [method, path, allow] of refused) {
        const reply = yield* send(`${url}${path}`, method, method === "PATCH" ? bytes("v") : undefined)
        assert.deepStrictEqual([reply.status, reply.headers["allow"]], [405, allow], `${method} ${path}`)
        if (method === "HEAD") continue
        const message = `this path takes ${allow}, not ${method}; nothing was changed`
        assert.deepStrictEqual(json(reply), { _tag: "NotFound", message, outcome: "not-applied" })
      }
      assert.strictEqual(node.proposed + node.reads, 0)
    }))
})

describe("a snapshot that fails", () => {
  it.live("gets a 507 that reports that nothing was applied", () =>
    Effect.gen(function*() {
      const { url } = yield* start()
      const reply = yield* send(`${url}/v1/snapshot`)
      assert.strictEqual(reply.status, 507)
      assert.deepInclude(json(reply), { _tag: "SnapshotFailed", outcome: "not-applied" })
    }))
})
