/** @module-tag slow */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import { writeFileSync } from "node:fs"
import { connect } from "node:net"
import { join } from "node:path"
import * as Tokens from "../../../../src/layers/http/Tokens.ts"
import * as Machine from "../../../../src/services/Machine.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { directory, freePorts } from "../../../cli/titan.ts"
import { following, release, type Shape } from "../../../services/machine/versions/counters.ts"
import { withoutLayouts } from "../../../services/machine/versions/withoutLayouts.ts"
import { TillLive } from "../../../services/procedures/till.ts"
import { single } from "../../singleServer.ts"
import { type Options, request, serve, ShopLive } from "./shop.ts"

type Answer = Effect.Success<ReturnType<typeof request>>

const until = (asked: Effect.Effect<Answer>, isDone = ({ status }: Answer) => status === 200) =>
  Effect.repeat(asked, { until: isDone, schedule: Schedule.spaced(50), times: 400 })

const assertRefused = ({ isTyped, json, status }: Answer, expected: number, text: string): void => {
  assert.deepStrictEqual([status, isTyped, json.outcome], [expected, false, "not-applied"], json.message)
  assert.include(json.message, text)
}

/** Sends what `curl -X POST` does: neither a length nor chunks. Returns the status. */
const postWithoutBody = (url: string, header: string): Effect.Effect<number> =>
  Effect.promise(async () => {
    const { host, hostname, pathname, port } = new URL(url)
    const socket = connect(Number(port), hostname)
    socket.write(`POST ${pathname} HTTP/1.1\r\nhost: ${host}\r\n${header}\r\nconnection: close\r\n\r\n`)
    return Number((await socket.toArray()).join("").split(" ")[1])
  })

const Plain = StateMachine.reducer({ command: Schema.Int, state: Schema.Int, initial: 0, apply: (a, b) => a + b })

const start = Effect.fnUntraced(function*(options: Partial<Options>) {
  const server = yield* single
  yield* serve({ ...server, ...options })
  const base = `${server.peers.n1}/v1/machines`
  const call = (name: string, body: unknown = "", headers = {}) => request(`${base}/shop/${name}`, body, headers)
  yield* until(call("Stock"))
  return { url: server.peers.n1, base, call }
})

it.live.each([false, true])("calls take and give JSON; the machine runs alone: %s", (alone) =>
  Effect.gen(function*() {
    const { base, call } = yield* start(alone ? { stateMachine: ShopLive.layer } : { machines: { shop: ShopLive } })
    assert.deepStrictEqual((yield* request(base)).json.machines, [
      { name: "shop", version: 1, commands: ["Buy", "Add", "Reset", "Seal"], queries: ["Stock", "Größe / Echo"] }
    ])
    assert.deepStrictEqual(yield* until(call("Buy", { order: "a" })), { status: 200, json: 9, isTyped: false })
    assert.strictEqual((yield* call("Buy", { order: "a", count: 1 })).json, 9)
    const reused = yield* call("Buy", { order: "a", count: 2 })
    assertRefused(reused, 422, "has run already")
    assert.strictEqual(reused.json.reason, "KeyReused")
    assert.deepStrictEqual(yield* call("Buy", { order: "b", count: 99 }), {
      status: 409,
      json: { _tag: "SoldOut", left: "9" },
      isTyped: true
    })
    const closed = yield* call("Buy", { order: "c", count: 0 })
    assert.deepStrictEqual(closed, { status: 422, json: { _tag: "Closed" }, isTyped: true })
    const echo = yield* call(encodeURIComponent("Größe / Echo"), { at: "2020-05-01T00:00:00Z", pin: "1234", box: {} })
    assert.deepStrictEqual(echo.json, { year: 2020, pin: "1234", count: "1" })
    const sealed = yield* call("Seal")
    assertRefused(sealed, 500, "Cannot serialize Redacted")
    assert.notInclude(sealed.json.message, "hunter2")
    assert.strictEqual((yield* call("Stock?consistency=stale", {})).json, 9)
    assert.deepStrictEqual(yield* call("Reset"), { status: 200, json: null, isTyped: false })
  }))

it.live("a server describes procedures, refuses mistakes by name, and applies a session's number once", () =>
  Effect.gen(function*() {
    const { base, call, url } = yield* start({ machines: { shop: ShopLive, plain: Plain } })
    const [buy, , reset] = (yield* request(`${base}/shop`)).json.procedures
    assert.deepInclude(buy, { name: "Buy", kind: "command", role: "write", hasKey: true })
    assert.deepInclude(buy.payload, { required: ["order"], additionalProperties: false })
    const errors = buy.error.anyOf.map(({ $ref }: { $ref: string }) => buy.error.$defs[$ref.slice("#/$defs/".length)])
    assert.strictEqual(errors[0].properties.left.type, "string")
    assert.deepInclude(reset, { role: "admin", hasKey: false, payload: null, success: { type: "null" }, error: null })
    assert.property((yield* request(`${url}/openapi.json`)).json.paths, "/v1/machines/{name}/{procedure}")

    const one = { count: 1 }
    assertRefused(yield* request(`${base}/shpo`), 404, "no machine \"shpo\"; it has shop")
    assertRefused(yield* request(`${base}/plain/Add`, one), 404, "have no procedures")
    assertRefused(yield* call("add", one), 404, "did you mean Add?")
    assertRefused(yield* call("Add", { cont: 1 }), 400, "no field \"cont\"; did you mean count?")
    assertRefused(yield* call("Add", { ...one, _tag: "Reset" }), 400, "no field \"_tag\"")
    assertRefused(yield* call("Reset", one), 400, "it has none")
    assertRefused(yield* call("Add"), 400, "count: is missing")
    assertRefused(yield* call("Add", [1]), 400, "must be a JSON object")
    assertRefused(yield* call("Add", "{"), 400, "must be JSON")
    assertRefused(yield* call("Add", `{"count":1,"count":2}`), 400, `"count" occurs twice`)
    assertRefused(yield* call("Add", `{"count":1.00000000000000001}`), 400, "would become 1;")
    assertRefused(yield* call("Add?consistency=stale", one), 400, "only for queries")
    assertRefused(yield* call("Add?dry-run=true", one), 400, "no such parameter")
    assertRefused(yield* call("Add", one, { "idempotency-key": "a" }), 400, "primaryKey")
    assertRefused(yield* call("Add", one, { origin: "http://localhost" }), 403, "web pages")
    assertRefused(yield* call("Add", { count: 13 }), 500, "unlucky")
    const nested = { at: "2020-05-01T00:00:00Z", pin: "1", box: { cont: 2 } }
    assertRefused(yield* call(encodeURIComponent("Größe / Echo"), nested), 400, "box.cont: there is no such property")
    assert.notInclude((yield* call("Add", { count: "hunter2" })).json.message, "hunter2")
    assert.strictEqual((yield* call("Stock")).json, 10)

    const { session } = (yield* request(`${url}/v1/sessions`, "")).json
    const numbered = { "titan-session": String(session), "titan-sequence": "1" }
    assert.strictEqual((yield* call("Add", one, numbered)).json, 11)
    assert.strictEqual((yield* call("Add", one, numbered)).json, 11)
    assertRefused(yield* call("Reset", {}, numbered), 400, "another write was applied with this number")
    assert.strictEqual((yield* call("Stock")).json, 11)
  }))

const counterOf = (field: string) => ({
  commands: [Rpc.make("Add", { payload: { [field]: Schema.Int }, success: Schema.Int })],
  queries: [Rpc.make("Total", { success: Schema.Int })]
})

const First = Machine.make("counter", counterOf("euros"))
const Second = Machine.make("counter", {
  ...counterOf("cents"),
  version: 2,
  previous: First,
  convert: (old) => ({ _tag: "Add", cents: 100 * Object(old).euros }) as never
})

const adding = (field: string) => ({
  Add: (total: number, payload: object) => {
    const state = total + Number(Reflect.get(payload, field))
    return Result.succeed({ state, result: state })
  },
  Total: (total: number) => Result.succeed(total)
})

it.live("a deployment changes the procedures only when the cluster switches", () =>
  Effect.gen(function*() {
    const server = yield* single
    const base = `${server.peers.n1}/v1/machines/counter`
    const first = First.implement({ state: Schema.Int, initial: 0 })(adding("euros"))
    const second = Second.implement({ state: Schema.Int, initial: 0 })(adding("cents"))
    const counter = Machine.upgrade(first, second, { state: (euros) => 100 * euros })
    const stage = Effect.fnUntraced(function*(options: Partial<Options>, version: number, payload: object) {
      yield* serve({ ...server, ...options })
      yield* until(request(`${base}/Total`, {}, { connection: "close" }))
      const { json } = yield* until(request(base), (answer) => answer.json.version === version)
      assert.hasAllKeys(json.procedures[0].payload.properties, Object.keys(payload))
      const total = (yield* request(`${base}/Add`, payload)).json
      assert.strictEqual((yield* request(`${base}/Total`, {})).json, total)
      return total
    }, Effect.scoped)
    assert.strictEqual(yield* stage({ machines: { counter: first } }, 1, { euros: 1 }), 1)
    assert.strictEqual(yield* stage({ machines: { counter }, holdUpgrades: true }, 1, { euros: 2 }), 3)
    assert.strictEqual(yield* stage({ machines: { counter } }, 2, { cents: 4 }), 304)
  }))

it.live("a session's repetition with the payload of an earlier version is not reported as not applied", () =>
  Effect.gen(function*() {
    const server = yield* single
    const url = `${server.peers.n1}/v1`
    const first = First.implement({ state: Schema.Int, initial: 0 })(adding("euros"))
    const second = Second.implement({ state: Schema.Int, initial: 0 })(adding("cents"))
    const call = (name: string, payload: object, headers = {}) =>
      request(`${url}/machines/counter/${name}`, payload, { ...headers, connection: "close" })
    const numbered = yield* Effect.scoped(Effect.gen(function*() {
      yield* serve({ ...server, machines: { counter: first } })
      const { json } = yield* until(request(`${url}/sessions`, ""))
      const numbered = { "titan-session": String(json.session), "titan-sequence": "1" }
      assertRefused(yield* call("Add", { cents: 5 }, numbered), 400, "no field")
      assert.strictEqual((yield* until(call("Add", { euros: 5 }, numbered))).json, 5)
      return numbered
    }))
    yield* serve({
      ...server,
      machines: { counter: Machine.upgrade(first, second, { state: (euros) => 100 * euros }) }
    })
    yield* until(request(`${url}/machines/counter`), ({ json }) => json.version === 2)
    for (const [name, expected] of [["Add", 400], ["Removed", 404]] as const) {
      const { json, status } = yield* call(name, { euros: 5 }, numbered)
      assert.deepStrictEqual([status, json.outcome], [expected, "unknown"])
      assert.include(json.message, "keep its titan-sequence")
    }
    assertRefused(yield* call("Add", { euros: 5 }), 400, "no field")
    assert.strictEqual((yield* until(call("Add", { cents: 500 }, numbered))).json, 5)
    assert.strictEqual((yield* call("Total", {})).json, 500)
  }))

it.live("a server before its switch allows that a later version has applied a session's command", () =>
  Effect.gen(function*() {
    const server = yield* single
    const url = `${server.peers.n1}/v1/machines/counter`
    const first = First.implement({ state: Schema.Int, initial: 0 })(adding("euros"))
    const second = Second.implement({ state: Schema.Int, initial: 0 })(adding("cents"))
    const counter = Machine.upgrade(first, second, { state: (euros) => 100 * euros })
    const added = until(request(`${url}/Add`, { euros: 1 }, { connection: "close" }))
    yield* Effect.scoped(Effect.andThen(serve({ ...server, machines: { counter: first } }), added))
    // To this route, a held switch looks like one that a follower has not applied yet.
    yield* serve({ ...server, machines: { counter }, holdUpgrades: true })
    yield* added
    const { json, status } = yield* request(`${url}/Add`, { cents: 5 }, { "titan-session": "1", "titan-sequence": "1" })
    assert.deepStrictEqual([status, json.outcome], [400, "unknown"])
  }))

it.live("a session's reply of an earlier version is never reported as not applied", () =>
  Effect.gen(function*() {
    const server = yield* single
    const url = `${server.peers.n1}/v1`
    const { queries } = counterOf("euros")
    const Add = Rpc.make("Add", { payload: { euros: Schema.Int }, success: Schema.Struct({ total: Schema.String }) })
    const options = { state: Schema.Int, initial: 0 }
    const first = First.implement(options)(adding("euros"))
    const second = Machine.make("counter", { commands: [Add], queries, version: 2, previous: First }).implement(
      options
    )({
      Add: (state) => Result.succeed({ state, result: { total: String(state) } }),
      Total: (total) => Result.succeed(total)
    })
    const add = (session: number) =>
      request(`${url}/machines/counter/Add`, { euros: 5 }, { "titan-session": String(session), "titan-sequence": "1" })
    const session: number = yield* Effect.scoped(Effect.gen(function*() {
      yield* serve({ ...server, machines: { counter: first } })
      const { json } = yield* until(request(`${url}/sessions`, ""))
      assert.strictEqual((yield* until(add(json.session))).json, 5)
      return json.session
    }))
    yield* serve({ ...server, machines: { counter: Machine.upgrade(first, second) } })
    yield* until(request(`${url}/machines/counter`), ({ json }) => json.version === 2)
    assert.strictEqual((yield* until(request(`${url}/machines/counter/Total`, {}))).json, 5)
    assert.deepInclude((yield* add(session)).json, { _tag: "OutcomeUnknown", outcome: "unknown" })
  }))

it.live.each([1, 2])(
  "a session's reply is not misread after version %i has changed its type",
  (version) =>
    Effect.gen(function*() {
      const server = yield* single
      const url = `${server.peers.n1}/v1`
      const first = release({ success: Schema.BigInt, result: 49n, hasKey: false })
      const text = { success: Schema.String, result: "new", hasKey: false }
      const counter = version === 1 ? release(text) : following(first, text)
      const close = { connection: "close" }
      const opened = Effect.map(until(request(`${url}/sessions`, "", close)), ({ json }) => String(json.session))
      const put = (session: string, key: number) =>
        request(
          `${url}/machines/counter/Put`,
          { key },
          { ...close, "titan-session": session, "titan-sequence": `${key}` }
        )
      const old = yield* Effect.scoped(Effect.gen(function*() {
        yield* serve({ ...server, machines: { counter: first } })
        const session = yield* opened
        assert.strictEqual((yield* until(put(session, 1))).json, "49")
        yield* request(`${url}/snapshot`, "", close)
        return session
      }))
      for (const key of [2, 3]) {
        yield* Effect.scoped(Effect.gen(function*() {
          yield* serve({ ...server, machines: { counter } })
          yield* until(request(`${url}/machines/counter`, undefined, close), ({ json }) => json.version === version)
          const fresh = yield* opened
          assert.strictEqual((yield* until(put(old, key))).json, "new")
          assert.deepInclude((yield* put(old, 1)).json, { _tag: "OutcomeUnknown", outcome: "unknown" })
          for (let i = 0; i < 2; i++) assert.strictEqual((yield* put(fresh, key)).json, "new")
          yield* request(`${url}/snapshot`, "", close)
        }))
      }
    })
)

const optionally = (type: Shape["success"], fee: unknown): Shape => ({
  success: Schema.Struct({ fee: Schema.optional(type) }),
  result: { fee }
})

it.live.each<[string, Shape, Shape, object]>([
  ["the same type", optionally(Schema.Int, 7), optionally(Schema.Int, 8), { fee: 7 }],
  ["another optional type", optionally(Schema.Int, 7), optionally(Schema.String, "new"), { outcome: "unknown" }],
  ["another type", { success: Schema.Int, result: 7 }, { success: Schema.String }, { outcome: "unknown" }]
])(
  "a session's reply without a recorded layout is checked: %s",
  ([, before, after, expected]) =>
    Effect.gen(function*() {
      const server = yield* single
      const url = `${server.peers.n1}/v1`
      const close = { connection: "close" }
      const put = (session: string) =>
        request(
          `${url}/machines/counter/Put`,
          { key: 1 },
          { ...close, "titan-session": session, "titan-sequence": "1" }
        )
      const session = yield* Effect.scoped(Effect.gen(function*() {
        yield* serve({ ...server, machines: { counter: release({ ...before, hasKey: false }) } })
        const opened = String((yield* until(request(`${url}/sessions`, "", close))).json.session)
        yield* until(put(opened))
        yield* request(`${url}/snapshot`, "", close)
        return opened
      })).pipe(withoutLayouts)
      yield* serve({ ...server, machines: { counter: release({ ...after, hasKey: false }) } })
      yield* until(request(`${url}/machines/counter/Count`, "", close), ({ json }) => json === 1)
      assert.deepInclude((yield* put(session)).json, expected)
    })
)

it.live("each of three servers answers with the rights of the caller's token", () =>
  Effect.gen(function*() {
    const root = yield* directory
    const port = yield* freePorts(3)
    const peers = Object.fromEntries([0, 1, 2].map((i) => [`n${i + 1}`, `http://127.0.0.1:${port + i}`]))
    const made = {
      admin: Tokens.create("admin", "admin"),
      writer: Tokens.create("writer", "write"),
      reader: Tokens.create("reader", "read"),
      team: Tokens.create("team", "write", { only: ["machine:till"] })
    }
    const tokens = join(root, "tokens")
    const lines = Object.values(made).map((one) => one.line)
    writeFileSync(tokens, lines.join("\n"), { mode: 0o600 })
    const machines = { shop: ShopLive, till: TillLive }
    yield* Effect.forEach(
      Object.keys(peers),
      (id) => serve({ id, peers, tokens, token: made.admin.token, machines, directory: join(root, id) }),
      { concurrency: "unbounded" }
    )
    for (const [i, url] of Object.values(peers).entries()) {
      const as = (name: keyof typeof made, path: string, body?: object) =>
        request(`${url}/v1/machines${path}`, body, { authorization: `Bearer ${made[name].token}` })
      assert.strictEqual((yield* until(as("writer", "/shop/Buy", { order: "a" }))).json, 9)
      assert.strictEqual((yield* until(as("team", "/till/Pay", { order: url, cents: 1 }))).json, i + 1)
      assert.strictEqual((yield* until(as("reader", "/till/Total", {}))).json, i + 1)
      assertRefused(yield* as("reader", "/shop/Add", { count: 1 }), 403, "write")
      assertRefused(yield* as("writer", "/shop/Reset", {}), 403, "admin")
      assertRefused(yield* as("team", "/shop/Stock", {}), 403, "machine:shop")
      assertRefused(yield* as("team", "/shop"), 403, "machine:shop")
      assertRefused(yield* as("team", "/absent"), 403, "machine:absent")
      assertRefused(yield* request(`${url}/v1/machines/shop/Stock`, {}), 401, "token")
      assert.deepStrictEqual((yield* as("team", "")).json.machines.map(({ name }: { name: string }) => name), ["till"])
      assert.strictEqual((yield* until(as("admin", "/shop/Reset", {}))).status, 200)
      const reset = `${url}/v1/machines/shop/Reset`
      const token = `authorization: Bearer ${made.admin.token}`
      assert.strictEqual(yield* postWithoutBody(reset, token), 200)
      assert.strictEqual(yield* postWithoutBody(reset, `${token}\r\ncontent-type: application/json`), 411)
    }
  }))
