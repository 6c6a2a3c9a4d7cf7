/** Tests the HTTP API, the client and the commands with a limited token. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import { connect, serve } from "../../../src/promise.ts"
import * as KvHttp from "../../../src/server/api/KeyValueHttp.ts"
import * as Titan from "../../cli/titan.ts"
import * as FakeNode from "../../layers/fakeNode.ts"
import { bytes, json, send } from "../../layers/httpRequests.ts"
import { base64, listen } from "../../layers/kv/http/storeServer.ts"

const root = Tokens.create("root", "admin")
const shop = Tokens.create("shop", "write", { only: ["shop/", "read:config/", "database:shop", "read:database:rates"] })

const viewer = Tokens.create("viewer", "read", { only: ["shop/"] })

const bearer = ({ token }: typeof root) => ({ authorization: `Bearer ${token}` })

const start = Effect.fnUntraced(function*(databases: Record<string, object> = {}) {
  const url = `http://127.0.0.1:${yield* Titan.freePorts(1)}`
  const directory = yield* Titan.directory
  const tokens = join(directory, "tokens")
  writeFileSync(tokens, `${root.line}\n${shop.line}\n${viewer.line}\n`, { mode: 0o600 })
  const options = { id: "n1", peers: { n1: url }, directory: join(directory, "n1"), log: () => {}, databases }
  const titan = yield* Effect.acquireRelease(
    Effect.promise(() => serve({ ...options, tokens, token: root.token })),
    (served) => Effect.promise(() => served.close())
  )
  for (const name of Object.keys(databases)) {
    yield* Effect.promise(() => titan.database(name).run("create table t (a)"))
  }
  const as = (holder: typeof root) => (method: string, path: string, body?: unknown) =>
    Effect.map(
      send(`${url}${path}`, method, body === undefined ? undefined : bytes(JSON.stringify(body)), bearer(holder)),
      (reply) => ({ status: reply.status, text: reply.body.toString(), body: json(reply) as Record<string, unknown> })
    )
  const asRoot = as(root)
  const ask = as(shop)
  for (const key of ["config/a", "pay/a", "shop/a"]) yield* Effect.promise(() => titan.put(key, "1"))
  // Leases need a feature level at which a new cluster may not be yet.
  const granted = yield* Effect.repeat(asRoot("POST", "/v1/leases", { ttlMs: 600_000 }), {
    until: ({ status }) => status === 200
  })
  return { url, ask, asRoot, foreignLease: String(granted.body["lease"]) }
})

const advice = "; check the token's rights in the servers' tokens file"

/** No right would help against the lease of another token. */
const withAdvice = (part: string) => part === "a lease of another token" ? part : part + advice

describe("a limited token over HTTP", () => {
  it.live("uses its own keys and leases, and lists and watches leave out the others", () =>
    Effect.gen(function*() {
      const { ask, asRoot, url } = yield* start()
      const { lease } = (yield* ask("POST", "/v1/leases", { ttlMs: 600_000 })).body
      const watch = yield* listen(`${url}/v1/watch`, bearer(shop))
      yield* watch.next
      yield* asRoot("PUT", "/v1/kv/pay%2Fb", 2)
      const permitted: ReadonlyArray<Parameters<typeof ask>> = [
        ["PUT", `/v1/kv/shop%2Fb?lease=${lease}`, 2],
        ["GET", "/v1/kv/config%2Fa"],
        ["POST", "/v1/txn", { then: [{ put: { key: "shop/c", value: base64("3") } }] }],
        ["DELETE", "/v1/kv?prefix=shop/c"],
        ["POST", `/v1/leases/${lease}/keep-alive`],
        ["GET", `/v1/leases/${lease}`],
        ["POST", "/v1/sessions"],
        ["GET", "/v1/store"],
        ["GET", "/v1/status"],
        ["GET", "/v1/members"]
      ]
      for (const request of permitted) assert.strictEqual((yield* ask(...request)).status, 200, request[1])
      for (const path of ["/v1/kv", "/v1/kv?keys-only"]) {
        const { items } = (yield* ask("GET", path)).body as { items: ReadonlyArray<{ key: string }> }
        assert.deepStrictEqual(items.map(({ key }) => key), ["config/a", "shop/a", "shop/b"], path)
      }
      const { leases } = (yield* ask("GET", "/v1/leases?keys")).body as { leases: ReadonlyArray<{ lease: string }> }
      assert.deepStrictEqual(leases.map((one) => one.lease), [lease])
      yield* Effect.repeat(watch.next, { until: () => watch.text().includes("shop/b") })
      assert.notInclude(watch.text(), "pay/")
    }))

  it.live("gets 403 with the missing part, and changes nothing", () =>
    Effect.gen(function*() {
      const { ask, asRoot, foreignLease } = yield* start()
      const before = (yield* asRoot("GET", "/v1/kv")).body["items"]
      const all = "all data (without --only)"
      const readAll = "all data (the right read:*)"
      const writeAll = "all data (the right write:*)"
      const lease = "a lease of another token"
      const refused: ReadonlyArray<readonly [role: string, part: string, ...Parameters<typeof ask>]> = [
        ["read", "the key \"pay/a\"", "GET", "/v1/kv/pay%2Fa"],
        ["read", "the key \"pay/a\"", "GET", "/v1/kv/pay%2Fa?consistency=stale"],
        ["write", "the key \"config/a\"", "PUT", "/v1/kv/config%2Fa", 2],
        ["write", "the key \"pay/a\"", "DELETE", "/v1/kv/pay%2Fa"],
        ["write", "all keys with the prefix \"shop\"", "DELETE", "/v1/kv?prefix=shop"],
        ["read", "all keys with the prefix \"pay/\"", "GET", "/v1/kv?prefix=pay/"],
        ["read", "all keys with the prefix \"pay/\"", "GET", "/v1/watch?prefix=pay/"],
        ["write", "the key \"pay/a\"", "POST", "/v1/txn", { else: [{ delete: { key: "pay/a" } }] }],
        ["write", lease, "PUT", `/v1/kv/shop%2Fa?lease=${foreignLease}`, 2],
        ["write", lease, "DELETE", `/v1/leases/${foreignLease}`],
        ["write", writeAll, "POST", "/v1/compaction", {}],
        ["read", readAll, "GET", "/metrics"],
        ["read", readAll, "GET", "/v1/events"],
        ["read", readAll, "GET", "/v1/log-level"],
        ["read", readAll, "GET", "/v1/leases/own/route"],
        ["admin", all, "GET", "/v1/snapshot"],
        ["admin", all, "DELETE", "/v1/members/n1"]
      ]
      for (const [role, part, ...request] of refused) {
        const { body, status } = yield* ask(...request)
        const message = `this needs a token with the role ${role} for ${withAdvice(part)}`
        assert.deepStrictEqual(
          [status, body],
          [403, { _tag: "Forbidden", role, part, outcome: "not-applied", message }],
          request[1]
        )
      }
      assert.deepStrictEqual((yield* asRoot("GET", "/v1/kv")).body["items"], before)
    }))

  it.live("uses only its databases, and finds no others in the status", () =>
    Effect.gen(function*() {
      const { ask, asRoot } = yield* start({ shop: {}, rates: {}, "shop-pay": {} })
      const statusOf = (name: string, sql: string) =>
        Effect.map(ask("POST", `/v1/sql/${name}`, { sql }), ({ status }) => status)
      for (const [name, read, write] of [["shop", 200, 200], ["rates", 200, 403], ["shop-pay", 403, 403]] as const) {
        assert.strictEqual(yield* statusOf(name, "select * from t"), read, name)
        assert.strictEqual(yield* statusOf(name, "insert into t values (1)"), write, name)
      }
      const { text } = yield* ask("GET", "/v1/status")
      assert.include(text, "sql.shop-bytes")
      assert.notInclude(text, "shop-pay")
      assert.include((yield* asRoot("GET", "/v1/status")).text, "sql.shop-pay-bytes")
    }), { tags: "slow" })

  it.live("can't use a program's own route at a path of the store", () =>
    Effect.gen(function*() {
      const entries = Tokens.parse(`${root.line}\n${shop.line}`)
      assert(!("problem" in entries))
      const url = yield* FakeNode.serve(
        FakeNode.make(),
        Layer.merge(
          KvHttp.layerWithoutStore({ urlOf: () => undefined, tokens: new Tokens.Tokens(entries) }),
          HttpRouter.add("GET", "/v1/kv", HttpServerResponse.text("own"))
        )
      )
      const statusOf = (holder: typeof root, path: string) =>
        Effect.map(send(`${url}${path}`, "GET", undefined, bearer(holder)), ({ status }) => status)
      assert.deepStrictEqual(
        [yield* statusOf(root, "/v1/kv"), yield* statusOf(shop, "/v1/kv"), yield* statusOf(shop, "/v1/status")],
        [200, 403, 200]
      )
    }))
})

const clientOf = (url: string, { token }: typeof root) =>
  Effect.acquireRelease(
    Effect.promise(async () => connect({ endpoints: [url], token, deadlineMs: 60_000 })),
    (client) => Effect.promise(() => client.close())
  )

const outcomeOf = (asked: Promise<unknown>): Promise<string> =>
  asked.then(() => "done", (error: Error) => `${error.name}: ${error.message}`)

const lacks = (role: string, part: string): string =>
  `Unauthorized: not applied: this needs a token with the role ${role} for ${withAdvice(part)}`

describe("a client with a limited token", () => {
  it.live("fails only the refused requests of a batch, each with its own part", () =>
    Effect.gen(function*() {
      const { foreignLease, url } = yield* start()
      const client = yield* clientOf(url, shop)
      for (let round = 0; round < 2; round++) {
        const asked = [
          client.put("shop/b", "2"),
          client.put("pay/a", "2"),
          client.put("config/a", "2"),
          client.put("shop/c", "2", { lease: Number(foreignLease) }),
          client.put("shop/d", "2"),
          client.get("pay/b"),
          client.get("pay/c", { consistency: "stale" }),
          client.get("config/a")
        ]
        assert.deepStrictEqual(yield* Effect.promise(() => Promise.all(asked.map(outcomeOf))), [
          "done",
          lacks("write", "the key \"pay/a\""),
          lacks("write", "the key \"config/a\""),
          lacks("write", "a lease of another token"),
          "done",
          lacks("read", "the key \"pay/b\""),
          lacks("read", "the key \"pay/c\""),
          "done"
        ])
      }
    }))

  it.live("is not told to check its token if it may only read", () =>
    Effect.gen(function*() {
      const client = yield* clientOf((yield* start()).url, viewer)
      const asked = [client.put("shop/a", "2"), client.get("shop/a")]
      assert.deepStrictEqual(yield* Effect.promise(() => Promise.all(asked.map(outcomeOf))), [
        lacks("write", "the data of this request, but this token has no right with this role"),
        "done"
      ])
    }))

  it.live("ends a command with the exit code 1 and the missing part", () =>
    Effect.gen(function*() {
      const { url } = yield* start()
      const run = (...args: ReadonlyArray<string>) =>
        Titan.runHere(args, { TITAN_ENDPOINTS: url, TITAN_TOKEN: viewer.token, TITAN_TIMEOUT_MS: "60000" })
      for (
        const [args, needed] of [
          [["watch", "pay/"], "read for all keys with the prefix \"pay/\""],
          [["transfer-leader"], "admin for all data (without --only)"]
        ] as const
      ) {
        const { code, stderr } = yield* run(...args)
        assert.deepStrictEqual([code, stderr.split("this needs a token with the role ")[1]], [1, needed + advice])
        assert.notInclude(stderr, "check its token")
      }
    }))
})
