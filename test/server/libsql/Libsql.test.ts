import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import { serve } from "../../../src/promise.ts"
import { conditionDepthMax } from "../../../src/server/libsql/Limits.ts"
import * as Titan from "../../cli/titan.ts"
import * as SqlServer from "../api/routes/sqlServer.ts"
import {
  batch,
  codeOf,
  endingsOf,
  execute,
  insert,
  ok,
  post,
  sequence,
  sharedServer,
  Stream,
  transaction
} from "./hrana.ts"

const nested = (depth: number): object => depth === 0 ? ok(0) : { type: "not", cond: nested(depth - 1) }

describe("the routes of libSQL", { tags: "slow" }, () => {
  const { open, stored } = sharedServer()

  it("refuse a pipeline with a bad request as a whole", async () => {
    const stmt = { sql: "select 1" }
    const values = [{ type: "integer", value: 1 }, { type: "integer", value: "1.5" }, { type: "blob", base64: "?" }]
    const requests = [
      null,
      { type: "open_cursor" },
      { type: "execute" },
      ...values.map((value) => execute("select ?", { args: [value] })),
      batch([{ stmt }, { stmt: { sql: 1 } }]),
      batch([{ stmt, condition: nested(conditionDepthMax + 1) }])
    ]
    for (const request of requests) {
      const { code, message, status } = await open().pipeline([execute(insert(1)), request])
      assert.match(`${status} ${code} ${message}`, /^400 PROTOCOL_ERROR not applied: (?:request|step) \d/)
    }
    assert.strictEqual(await stored(), "")
  })

  it("refuse a bad body, baton or address, and change nothing", async () => {
    const { url } = open()
    const requests = [execute(insert(1))]
    const foreign = `${"0".repeat(36)} 0 0 1`
    const refusals: ReadonlyArray<readonly [url: string, body: unknown, RegExp]> = [
      [url, "{", /^400 .*must be JSON/],
      [url, {}, /^400 .*requests/],
      [url, { requests, baton: "a" }, /^400 .*not from Titan/],
      [url, { requests, baton: `${foreign} n1` }, /^400 .*STREAM_EXPIRED/],
      [url, { requests, baton: `${foreign} n9` }, /^400 .*STREAM_EXPIRED/],
      [url, { requests, padding: " ".repeat(48 << 20) }, /^413 .*SQLITE_TOOBIG/],
      [url.replace("/shop", ""), { requests }, /^400 .*must end with \/v1\/sql\/NAME\/.*SQLITE_CANTOPEN/],
      [url.replace("/v1/sql", ""), { requests }, /^404 .*must end with \/v1\/sql\/NAME\//],
      [new URL(url).origin, { requests }, /^404 .*must end with \/v1\/sql\/NAME\//],
      [url.replace("shop", "other"), { requests }, /^200 .*SQLITE_CANTOPEN/]
    ]
    for (const [address, body, expected] of refusals) {
      const { status, text } = await post(`${address}/v2/pipeline`, body)
      assert.match(`${status} ${text}`, expected)
    }
    assert.strictEqual(await stored(), "")
  })

  it("don't claim a rollback when a commit is sent again", async () => {
    const stream = open()
    await stream.run("begin", insert(1))
    const { baton } = stream
    await stream.run("commit")
    stream.baton = baton
    const { error } = await stream.send(execute("commit"))
    assert.match(`${error?.code} ${error?.message}`, /^STREAM_EXPIRED .*unless an earlier request had its commit$/)
    assert.strictEqual(await stored(), "1")
  })

  it("ignore unknown fields", async () => {
    assert.strictEqual(await open().rows("select 1", { replication_index: null }), "1")
  })

  it("answer a wrong method with 405, and Protobuf with 404", async () => {
    const requests = [["GET", "v2/pipeline"], ["PUT", "v3/cursor"], ["POST", "v3"], ["GET", "v3-protobuf"]] as const
    const answers = await Promise.all(requests.map(([method, path]) => fetch(`${open().url}/${path}`, { method })))
    assert.deepStrictEqual(
      answers.map(({ headers, status }) => [status, headers.get("allow")]),
      [[405, "POST"], [405, "POST"], [405, "GET, HEAD"], [404, null]]
    )
  })

  it("let the event loop run between statements that never leave the server", async () => {
    let turns = 0
    let immediate = setImmediate(function count() {
      turns++
      immediate = setImmediate(count)
    })
    const steps = Array.from({ length: 5000 }, () => ({ stmt: { sql: "select ?" } }))
    await open().send(batch(steps)).finally(() => clearImmediate(immediate))
    assert.isAtLeast(turns, steps.length)
  })

  it("roll a transaction back if its client goes away during a request", async () => {
    const leaving = new AbortController()
    const stream = open({ signal: leaving.signal })
    const holder = open()
    await stream.run(insert(1))
    const sent = stream.send(
      sequence(`${insert(2)}; begin; ${"select 1; savepoint a;".repeat(20_000)} ${insert(3)}; end`)
    )
    for (let i = 0; i < 1000 && await stored() !== "1 2"; i++);
    leaving.abort()
    assert.instanceOf(await sent.catch((error) => error), Error)
    await holder.run(insert(4))
    assert.strictEqual(await stored(), "1 2 4")
  })
})

const limited = (name: string, right: string) => Tokens.create(name, "write", { only: [right] })

const tokens = {
  writer: Tokens.create("writer", "write"),
  reader: Tokens.create("reader", "read"),
  shop: limited("shop", "write:database:shop"),
  stranger: limited("stranger", "write:database:other")
}

const startWithTokens = Effect.gen(function*() {
  const url = `http://127.0.0.1:${yield* Titan.freePorts(1)}`
  const directory = yield* Titan.directory
  const file = join(directory, "tokens")
  const allow = (...entries: ReadonlyArray<{ readonly line: string }>) =>
    writeFileSync(file, entries.map(({ line }) => `${line}\n`).join(""), { mode: 0o600 })
  allow(...Object.values(tokens))
  const options = { id: "n1", peers: { n1: url }, directory: join(directory, "n1"), log: () => {}, tokens: file }
  yield* Effect.acquireRelease(
    Effect.promise(() => serve({ ...options, token: tokens.writer.token, databases: { shop: {} } })),
    (served) => Effect.promise(() => served.close())
  )
  const open = (name: keyof typeof tokens) => new Stream(`${url}/v1/sql/shop`, { token: tokens[name].token })
  yield* Effect.promise(() => open("writer").run("create table t (v)", insert(1)))
  return { allow, open, stored: () => open("writer").rows("select v from t") }
})

describe("libSQL with tokens", { tags: "slow" }, () => {
  it.live("each token has only its rights, and only its own streams", () =>
    Effect.flatMap(startWithTokens, ({ open, stored }) =>
      Effect.promise(async () => {
        const reader = open("reader")
        const stranger = open("stranger")
        const owner = open("shop")
        assert.deepStrictEqual(await new Stream(owner.url).codes("select 1"), ["401"])
        for (const stream of [reader, stranger]) {
          const writes = [insert(2), `with a as (select 1) ${insert(2)}`, "pragma user_version = 1"]
          assert.deepStrictEqual(await stream.codes(...writes), writes.map(() => "SQLITE_AUTH"))
          assert.strictEqual(endingsOf(await stream.send(transaction([insert(2)])))[0], "SQLITE_AUTH")
          assert.deepStrictEqual(await stream.codes("begin", insert(2), "rollback"), ["ok", "SQLITE_AUTH", "ok"])
        }
        assert.strictEqual(await reader.rows("select v from t"), "1")
        assert.deepStrictEqual(await stranger.codes("select v from t"), ["SQLITE_AUTH"])
        assert.strictEqual(codeOf(await stranger.send({ type: "describe", sql: "select * from t" })), "SQLITE_AUTH")
        assert.include(
          (await new Stream(new URL(owner.url).origin, owner.options).pipeline([])).message,
          "/v1/sql/NAME/"
        )
        assert.strictEqual((await post(`${owner.url}/v2/cursor`, {}, owner.options)).status, 403)

        await owner.run("begin", insert(3))
        for (const other of [open("writer"), new Stream(owner.url.replace("shop", "other"), owner.options)]) {
          other.baton = owner.baton
          assert.deepStrictEqual(await other.codes("commit"), ["STREAM_EXPIRED"])
        }
        await owner.run("commit")
        assert.strictEqual(await stored(), "1 3")
      })))

  it.live("a token that is revoked, or loses its right, cannot commit its open transaction", () =>
    Effect.gen(function*() {
      const { allow, open, stored } = yield* startWithTokens
      const revoked = open("stranger")
      const reduced = open("shop")
      yield* Effect.promise(() => Promise.all([revoked.run("begin"), reduced.run("begin", insert(2))]))
      allow(tokens.writer, { line: tokens.shop.line.replace("write:database", "read:database") })
      yield* Effect.repeat(Effect.promise(() => open("reader").codes("select 1")), {
        until: ([code]) => code === "401",
        schedule: Schedule.spaced(50)
      })
      yield* Effect.promise(async () => {
        assert.deepStrictEqual(
          [await revoked.codes("commit"), await reduced.codes("commit")],
          [["401"], ["SQLITE_AUTH"]]
        )
        assert.strictEqual(await stored(), "1")
      })
    }))
})

describe("a planned stop", { tags: "slow" }, () => {
  it.live("refuses new transactions, and lets the open ones finish", () =>
    Effect.flatMap(SqlServer.start(), ({ titan, url }) =>
      Effect.promise(async () => {
        const open = (): Stream => new Stream(`${url}/v1/sql/shop`)
        const writer = open()
        const reader = open()
        await writer.run("create table t (v)", "begin immediate", insert(1))
        await reader.run("begin", "select * from t")
        const closed = titan.close()
        let code: string | undefined = "ok"
        for (let i = 0; i < 1000 && code === "ok"; i++) [code] = await open().codes("begin", "rollback")
        assert.strictEqual(code, "SQLITE_BUSY")
        await writer.run(insert(2), "commit")
        assert.strictEqual(await reader.rows("select count(*) from t"), "0")
        await reader.run("commit")
        await closed
      })))
})
