/** Tests requests of the dashboard to the API, at the leader and at other servers. */
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import { createServer } from "node:http"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import * as FakeNode from "../../layers/fakeNode.ts"
import { bytes, json, listen, outcomeUnknown, send } from "../../layers/httpRequests.ts"
import * as DashboardServer from "../ui/dashboardServer.ts"

const changing = { "titan-changes": "enabled" }

const put = (url: string, value = "v", headers: Record<string, string> = changing) =>
  send(`${url}/ui/v1/kv/a%2Fb`, "PUT", bytes(value), headers)

const follower = (leaderId: string | undefined): FakeNode.FakeNode => {
  const node = FakeNode.make("n2")
  node.status = { ...node.status, role: "Follower", leaderId }
  return node
}

describe("the dashboard's requests to the API", () => {
  it.live("are answered by the leader, whichever server gets them", () =>
    Effect.gen(function*() {
      const urls: DashboardServer.Urls = new Map()
      const n1 = FakeNode.make("n1")
      const n2 = follower("n1")
      const first = yield* DashboardServer.start(urls, n1)
      const second = yield* DashboardServer.start(urls, n2)
      assert.strictEqual((yield* put(second, "from n2")).status, 200)
      assert.deepStrictEqual([n1.proposed, n2.proposed], [1, 0])
      for (const url of [first, second]) {
        assert.strictEqual((yield* send(`${url}/ui/v1/kv/a%2Fb`)).body.toString(), "from n2")
      }
      const { body, status } = yield* send(`${second}/ui/v1/kv/missing`)
      assert.deepStrictEqual([status, JSON.parse(body.toString())._tag], [404, "KeyNotFound"])
    }))

  it.live("wait for the result of an election", () =>
    Effect.gen(function*() {
      const urls: DashboardServer.Urls = new Map()
      const n1 = FakeNode.make("n1")
      const n2 = follower(undefined)
      yield* DashboardServer.start(urls, n1)
      const url = yield* DashboardServer.start(urls, n2)
      const writing = yield* Effect.forkChild(put(url))
      // Every server can answer this one, also without a leader.
      assert.strictEqual((json(yield* send(`${url}/ui/v1/status`)) as { id: string }).id, "n2")
      assert.strictEqual(n1.proposed, 0)
      n2.status = { ...n2.status, leaderId: "n1" }
      assert.strictEqual((yield* Fiber.join(writing)).status, 200)
      assert.deepStrictEqual([n1.proposed, n2.proposed], [1, 0])
    }))

  it.live("have an unknown outcome if the leader breaks off, unless they only read", () =>
    Effect.gen(function*() {
      const urls: DashboardServer.Urls = new Map()
      const n2 = follower("n1")
      const url = yield* DashboardServer.start(urls, n2)
      let asked = 0
      const broken = createServer((request) => {
        if (++asked > 1) n2.status = { ...n2.status, role: "Leader", leaderId: "n2" }
        request.socket.destroy()
      })
      urls.set("n1", yield* listen(broken))
      const written = yield* put(url)
      assert.deepStrictEqual([written.status, json(written)], [504, outcomeUnknown])
      assert.strictEqual(asked, 1)
      assert.strictEqual((yield* send(`${url}/ui/v1/kv`)).status, 200)
      assert.strictEqual(asked, 2)
    }))

  it.live("have an unknown outcome if their server stops while the leader works", () =>
    Effect.gen(function*() {
      const urls: DashboardServer.Urls = new Map()
      const n1 = FakeNode.make("n1")
      const isAsked = yield* Deferred.make<void>()
      n1.onPropose = Effect.andThen(Deferred.succeed(isAsked, undefined), Effect.never)
      yield* DashboardServer.start(urls, n1)
      const scope = yield* Scope.make()
      const url = yield* Scope.provide(DashboardServer.start(urls, follower("n1")), scope)
      const writing = yield* Effect.forkChild(put(url))
      yield* Deferred.await(isAsked)
      yield* Scope.close(scope, Exit.void)
      const { status } = yield* Fiber.join(writing)
      assert.strictEqual(status, 504)
    }))

  it.live("must not have a body that is longer than the API takes", () =>
    Effect.gen(function*() {
      const urls: DashboardServer.Urls = new Map()
      const n1 = FakeNode.make("n1")
      yield* DashboardServer.start(urls, n1)
      const url = yield* DashboardServer.start(urls, follower("n1"))
      assert.strictEqual((yield* put(url, "x".repeat(DashboardServer.valueBytesMax + 1))).status, 413)
      assert.strictEqual((yield* put(url, "x".repeat(100_000))).status, 413)
      assert.strictEqual(n1.proposed, 0)
    }))

  it.live("may do what the role of their token allows", () =>
    Effect.gen(function*() {
      const made = (["read", "write", "admin"] as const).map((role) => Tokens.create(role, role))
      const entries = Tokens.parse(made.map(({ line }) => line).join("\n"))
      if ("problem" in entries) return assert.fail(entries.problem)
      const tokens = new Tokens.Tokens(entries)
      const urls: DashboardServer.Urls = new Map()
      yield* DashboardServer.start(urls, FakeNode.make("n1"), tokens)
      const url = yield* DashboardServer.start(urls, follower("n1"), tokens)
      const statuses = yield* Effect.forEach(["", ...made.map(({ token }) => token)], (token) => {
        const headers = { ...changing, ...(token === "" ? {} : { authorization: `Bearer ${token}` }) }
        const requests = [
          send(`${url}/ui/v1/status`, "GET", undefined, headers),
          put(url, "v", headers),
          send(`${url}/ui/v1/members/n9?dry-run=true`, "DELETE", undefined, headers)
        ]
        return Effect.forEach(requests, Effect.map(({ status }) => status))
      })
      assert.deepStrictEqual(statuses, [[401, 401, 401], [200, 403, 403], [200, 200, 403], [200, 200, 200]])
      assert.strictEqual((yield* send(`${url}/ui/cluster`)).status, 401)
      assert.strictEqual((yield* send(`${url}/ui`)).status, 200)
    }))
})
