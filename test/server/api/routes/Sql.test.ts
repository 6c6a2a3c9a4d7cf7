/**
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { connect } from "../../../../src/promise.ts"
import { NotLeader } from "../../../../src/services/errors/RaftErrors.ts"
import * as HttpRequests from "../../../layers/httpRequests.ts"
import * as SqlServer from "./sqlServer.ts"

const asking = (url: string) => (body: unknown, headers: Record<string, string> = {}, path = "/v1/sql/shop") =>
  Effect.map(
    HttpRequests.send(
      url + path,
      "POST",
      HttpRequests.bytes(typeof body === "string" ? body : JSON.stringify(body)),
      headers
    ),
    (reply) => ({ ...Object(HttpRequests.json(reply)), status: reply.status, headers: reply.headers })
  )

const start = Effect.fnUntraced(function*(hasTokens = false) {
  const server = yield* SqlServer.start({ hasTokens })
  const shop = server.titan.database("shop")
  yield* Effect.promise(() => shop.run("create table t (id integer primary key, v unique)"))
  return { ...server, ask: asking(server.url), rows: Effect.promise(() => shop.all("select * from t")) }
})

const insert = (...values: ReadonlyArray<unknown>) => ({ sql: "insert into t (v) values (?)", values })

describe("POST /v1/sql/NAME", { tags: "slow" }, () => {
  it.live("runs statements and batches, and returns every value as it was sent", () =>
    Effect.gen(function*() {
      const { ask } = yield* start()
      const values = [null, "\ufeffa\0\"", -7, 1.5, { base64: "AP8=" }, { base64: "" }]
        .concat([{ integer: "-9223372036854775808" }, { real: "1e+300" }, { real: "-Infinity" }] as never)
      const batch = yield* ask({ statements: values.map((value) => insert(value)) })
      assert.deepStrictEqual(batch.results[1], { columns: [], rows: [], changes: 1, lastInsertRowid: 2 })
      const all = yield* ask({ sql: "select v from t where id > :id order by id", values: { id: 0 } })
      assert.deepInclude(all, { columns: ["v"], rows: values.map((value) => [value]), revision: batch.revision })
      const large = { integer: "9007199254740993" }
      const one = yield* ask({ sql: "insert into t values (?, ?) returning v", values: [large, "x"] })
      assert.deepInclude(one, { status: 200, rows: [["x"]], changes: 1, lastInsertRowid: large })
      const path = `/v1/sql/shop?consistency=stale&min-index=${one.revision}`
      const stale = yield* ask({ sql: "select count(*) from t" }, {}, path)
      assert.deepStrictEqual([stale.rows, stale.headers["titan-applied-index"]], [[[10]], String(one.revision)])
      assert.deepStrictEqual((yield* ask({ sql: "select ?", values: ["a\ud83d"] })).rows, [["a\ufffd"]])
    }))

  it.live("refuses bad requests, and changes nothing", () =>
    Effect.gen(function*() {
      const { ask, rows } = yield* start()
      const refusals: ReadonlyArray<readonly [unknown, string, number, string]> = [
        [{}, "shop", 400, "either sql"],
        [{ ...insert(1), statements: [] }, "shop", 400, "either sql"],
        [{ sql: "select 1", value: [] }, "shop", 400, "value"],
        [`{"sql":"insert into t (v) values (?)","values":[9007199254740993]}`, "shop", 400, "too large to be exact"],
        [{ statements: [insert(1), insert({ base64: "?" })] }, "shop", 400, "statements.1.values.0: must be"],
        [insert({ integer: "9223372036854775808" }), "shop", 400, "more than 64 bits"],
        [insert(), "shop", 400, "needs 1 value"],
        [["select 1"], "shop", 400, "This route takes"],
        [{ sql: "selec" }, "shop", 400, "syntax error"],
        [insert("x".repeat(33 << 20)), "shop", 413, "bytes"],
        [insert(1), "shop?consistency=stale", 400, "no read"],
        [{ statements: [insert(1)] }, "shop?consistency=stale", 400, "only for one statement"],
        [insert(1), "shop?dry-run=true", 400, "no such parameter"],
        [insert(1), "Shop", 400, "no name of a database"],
        [insert(1), "other", 404, `a database "other"`]
      ]
      for (const [body, path, status, message] of refusals) {
        const answer = yield* ask(body, {}, `/v1/sql/${path}`)
        assert.deepInclude(answer, { status, outcome: "not-applied" })
        assert.include(answer.message, message)
      }
      assert.deepInclude(yield* ask({ statements: [insert(1), insert(1)] }), {
        status: 409,
        _tag: "DatabaseError",
        reason: "Constraint",
        code: 2067,
        position: 1
      })
      assert.strictEqual((yield* ask(insert(1), { origin: "http://page.test" })).status, 403)
      assert.deepStrictEqual(yield* rows, [])
    }))

  it.live("answers a repeated request of a session as the first time", () =>
    Effect.gen(function*() {
      const { ask, rows } = yield* start()
      const { session } = yield* ask({}, {}, "/v1/sessions")
      const numbered = (sequence: number) => ({ "titan-session": String(session), "titan-sequence": String(sequence) })
      for (const [i, value] of ["unique", null].entries()) {
        const { changes, lastInsertRowid, revision } = yield* ask(insert(value), numbered(i + 1))
        assert.deepInclude(yield* ask(insert(value), numbered(i + 1)), {
          status: 200,
          changes,
          lastInsertRowid,
          revision
        })
      }
      assert.deepInclude(yield* ask(insert("unique"), numbered(3)), { status: 409, reason: "Constraint" })
      assert.lengthOf(yield* rows, 2)
    }))

  it.live("lets the role read only read, also over the protocol of clients", () =>
    Effect.gen(function*() {
      const { ask, rows, tokens, url } = yield* start(true)
      const [reader, writer] = [tokens.read, tokens.write].map((token) => ({ authorization: `Bearer ${token}` }))
      const other = yield* Effect.acquireRelease(
        Effect.sync(() => connect({ endpoints: [url], token: tokens.read })),
        (client) => Effect.promise(() => client.close())
      )
      const shop = other.database("shop")
      assert.strictEqual((yield* ask({ sql: "select 1" })).status, 401)
      assert.deepStrictEqual((yield* ask({ sql: "select 1" }, reader)).rows, [[1]])
      assert.deepStrictEqual(yield* Effect.promise(() => shop.all("select 1 as a")), [{ a: 1 }])
      for (
        const sql of [
          "with a as (select 1) insert into t (v) values (null)",
          "pragma user_version = 3",
          "delete from t"
        ]
      ) {
        assert.strictEqual((yield* ask({ sql }, writer)).status, 200)
        assert.deepInclude(yield* ask({ sql }, reader), { status: 403, role: "write" })
        assert.deepInclude(yield* ask({ sql }, { ...writer, "titan-read-only": "true" }), {
          status: 403,
          header: "titan-read-only"
        })
        assert.deepInclude(yield* ask({ statements: [{ sql }] }, reader), { status: 403 })
        assert.deepInclude(yield* Effect.promise(() => shop.run(sql).catch((error) => error)), { _tag: "Unauthorized" })
      }
      const begun = shop.begin().then((tx) => tx.run("insert into t (v) values (1)"))
      assert.deepInclude(yield* Effect.promise(() => begun.catch((error) => error)), { _tag: "Unauthorized" })
      assert.deepStrictEqual(yield* rows, [])
    }))

  it.live("redirects reads and writes to the leader", () =>
    Effect.gen(function*() {
      const { node, url } = yield* HttpRequests.start({ urlOf: () => "http://leader:7102" })
      node.onRead = node.onPropose = Effect.fail(new NotLeader({ leader: "n2" }))
      for (const body of [{ sql: "select 1" }, insert(1), { statements: [insert(1)] }]) {
        const { headers, status } = yield* asking(url)(body)
        assert.deepStrictEqual([status, headers.location], [307, "http://leader:7102/v1/sql/shop"])
      }
    }))
})
