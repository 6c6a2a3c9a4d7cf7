/** Tests access control by tokens: the file, and requests over HTTP and RPC. */
import * as NodeWS from "@effect/platform-node/NodeWS"
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Redacted from "effect/Redacted"
import * as RaftClientHttp from "../../../src/layers/client-protocol/RaftClientHttp.ts"
import { makeParser } from "../../../src/layers/http/TokenFile.ts"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as AccessControl from "../../../src/server/api/AccessControl.ts"
import { RaftClient } from "../../../src/services/RaftClient.ts"
import { type Role, roles } from "../../../src/services/RaftNode.ts"
import * as FakeNode from "../fakeNode.ts"
import { bytes, json, send, start } from "../httpRequests.ts"
import { patientAttempts } from "./withoutPauses.ts"

const refusalOf = <A, E>(asked: Effect.Effect<A, E>): Effect.Effect<E> =>
  Effect.matchEffect(asked, { onFailure: Effect.succeed, onSuccess: () => Effect.die(new Error("it was done")) })

/** Opens a WebSocket that sends nothing. `ended` says whether it was closed within five seconds. */
const endsOf = (url: string, token: string) =>
  Effect.gen(function*() {
    const socket = new NodeWS.WebSocket(`${url.replace("http", "ws")}/rpc`, { headers: bearer(token) })
    yield* Effect.addFinalizer(() => Effect.sync(() => socket.terminate()))
    yield* Effect.callback<void>((resume) => void socket.once("open", () => resume(Effect.void)))
    const closed = Effect.callback<boolean>((resume) => void socket.once("close", () => resume(Effect.succeed(true))))
    return { ended: Effect.timeoutOrElse(closed, { duration: 5000, orElse: () => Effect.succeed(false) }) }
  })

const alice = Tokens.create("alice", "read")
const bob = Tokens.create("bob", "write")
const carol = Tokens.create("carol", "admin")
const holders: Readonly<Record<Role, string>> = { read: alice.token, write: bob.token, admin: carol.token }

const entriesOf = (...lines: ReadonlyArray<string>): ReadonlyArray<Tokens.Entry> => {
  const parsed = Tokens.parse(lines.join("\n"))
  assert(!("problem" in parsed))
  return parsed
}

const known = () => new Tokens.Tokens(entriesOf(alice.line, bob.line, carol.line))

const bearer = (token: string) => ({ authorization: `Bearer ${token}` })

describe("the file of tokens", () => {
  it("has a line for each token, and comments, but contains only hashes", () => {
    const text = ["# who may what", "", `  ${alice.line}  `, `${bob.line}\r`].join("\n")
    const parsed = Tokens.parse(text)
    assert.deepStrictEqual("problem" in parsed ? parsed : parsed.map(({ name, role }) => [name, role]), [
      ["alice", "read"],
      ["bob", "write"]
    ])
    assert.notInclude(text, alice.token)
    assert.notInclude(text, alice.token.slice("titan_".length))
  })

  it("gives a token all data only if its line has a star for its role, or the role admin", () => {
    assert.deepStrictEqual([alice, bob, carol].map(({ line }) => line.split(" ")[3]), ["read:*", "write:*", undefined])
    assert.deepStrictEqual(known().grants().map(({ rights }) => rights), [undefined, undefined, undefined])
    const [lowered] = entriesOf(bob.line.replace("write:*", "read:*"))
    assert.deepStrictEqual(lowered?.rights?.map(({ role }) => role), ["read"])
  })

  it("parses only the changed lines of its next version, and revokes only their tokens", () => {
    const limited = (name: string) => Tokens.create(name, "write", { only: [`${name}/`] }).line
    const shop = limited("shop")
    const payments = limited("payments")
    const parse = makeParser()
    const first = parse(`${shop}\n${payments}`)
    const second = parse(`${payments} read:config/\n${shop}`)
    assert(!("problem" in first) && !("problem" in second))
    assert.strictEqual(second[1], first[0])
    const tokens = new Tokens.Tokens(first)
    const before = tokens.grants()
    tokens.replace(second)
    assert.deepStrictEqual(before.map((grant) => grant.isRevoked()), [false, true])
    assert.deepStrictEqual(tokens.grants().map(({ rights }) => rights?.length), [2, 1])
    assert.deepStrictEqual(parse(`${shop}\n${shop}`), { problem: "line 2: its name is there twice" })
  })

  it("is refused as a whole if one line is wrong, with the line's number but not its content", () => {
    const hash = alice.line.split(" ")[2] ?? ""
    const wrong = [
      [alice.token, "the role must be one of"],
      [`${alice.token}/ read`, "a name has"],
      [`dave ${hash}`, "the role must be one of read, write, admin"],
      [`dave owner ${hash}`, "the role must be one of"],
      [`dave read ${alice.token}`, "with the hash of a token"],
      [`dave read ${hash} more`, "right 1: a right begins with its role"],
      [`dave read ${hash.toUpperCase()}`, "with the hash of a token"],
      [`dave read ${hash}`, "the token has no rights; append its rights, such as read:shop/, or read:*"],
      [`dave write ${hash}`, "the token has no rights; append its rights, such as write:shop/, or write:*"],
      [`dave write ${hash} write:* write:shop/`, "the other rights limit nothing"],
      [`dave admin ${hash} admin:shop/`, "admin can't be limited"],
      [`alice admin ${hash.replace(/.$/, (last) => last === "0" ? "1" : "0")}`, "its name is there twice"],
      [`dave admin ${hash}`, "its token is there twice"]
    ] as const
    for (const [line, says] of wrong) {
      const parsed = Tokens.parse(`${alice.line}\n${line}\n`)
      assert("problem" in parsed, line)
      assert.include(parsed.problem, "line 2: ")
      assert.include(parsed.problem, says)
      assert.notInclude(parsed.problem, alice.token)
      assert.notInclude(parsed.problem, hash)
    }
  })
})

describe("a token", () => {
  it("is looked for among all entries, and anything else gets no permission", () => {
    const tokens = known()
    for (const role of roles) assert.strictEqual(tokens.grantOf(`Bearer ${holders[role]}`)?.role, role)
    assert.strictEqual(tokens.grantOf(`bearer  ${bob.token}`)?.name, "bob")
    const none = [
      undefined,
      "",
      "Bearer",
      "Bearer ",
      alice.token,
      `Basic ${alice.token}`,
      `Bearer ${alice.token}x`,
      `Bearer ${alice.token.slice(0, -1)}`,
      `Bearer ${alice.token} ${bob.token}`,
      `Bearer ${alice.line.split("sha256:")[1]}`,
      `Bearer ${"x".repeat(100_000)}`
    ]
    for (const one of none) assert.isUndefined(tokens.grantOf(one), one?.slice(0, 100))
    assert.isUndefined(new Tokens.Tokens([]).grantOf(`Bearer ${alice.token}`))
  })

  it("is new each time, of 256 random bits", () => {
    const made = Array.from({ length: 100 }, () => Tokens.create("x", "read").token)
    assert.strictEqual(new Set(made).size, 100)
    for (const token of made) assert.match(token, /^titan_[\w-]{43}$/)
  })

  it.effect("is revoked when it is no longer in the file, or has another role there; others are not", () =>
    Effect.gen(function*() {
      const tokens = known()
      const grants = Object.values(holders).map((token) => tokens.grantOf(`Bearer ${token}`))
      const revoked = yield* Effect.forEach(
        grants,
        (grant) => Effect.forkChild(grant?.revoked ?? Effect.never, { startImmediately: true })
      )
      tokens.replace(entriesOf(carol.line, alice.line.replace(" read ", " write ")))
      yield* Effect.yieldNow
      assert.deepStrictEqual(revoked.map((fiber) => fiber.pollUnsafe() !== undefined), [true, true, false])
      assert.isUndefined(tokens.grantOf(`Bearer ${bob.token}`))
      assert.strictEqual(tokens.grantOf(`Bearer ${alice.token}`)?.role, "write")
      assert.strictEqual(tokens.grantOf(`Bearer ${carol.token}`), grants[2])
      yield* Fiber.interruptAll(revoked)
    }))
})

/** The role that every request needs; `undefined` if it needs none. */
const table: ReadonlyArray<readonly [string, string, Role | undefined]> = [
  ["GET", "/livez", undefined],
  ["GET", "/readyz", undefined],
  ["GET", "/v1/kv/k", "read"],
  ["HEAD", "/v1/kv/k", "read"],
  ["GET", "/v1/kv", "read"],
  ["GET", "/v1/status", "read"],
  ["GET", "/v1/members", "read"],
  ["GET", "/openapi.json", "read"],
  ["GET", "/nothing", "read"],
  ["PUT", "/v1/kv/k", "write"],
  ["DELETE", "/v1/kv/k", "write"],
  ["POST", "/v1/sessions", "write"],
  ["DELETE", "/v1/kv", "write"],
  ["POST", "/v1/txn", "read"],
  ["GET", "/v1/leases", "read"],
  ["POST", "/v1/leases", "write"],
  ["DELETE", "/v1/leases/1", "write"],
  ["POST", "/v1/compaction", "write"],
  ["POST", "/v1/compaction/", "admin"],
  ["POST", "/v1/members", "admin"],
  ["DELETE", "/v1/members/n2", "admin"],
  ["POST", "/v1/members/n2/promote", "admin"],
  ["POST", "/v1/configuration", "admin"],
  ["POST", "/v1/leadership", "admin"],
  ["POST", "/v1/archive/snapshot", "admin"],
  ["POST", "/v1/snapshot", "admin"],
  ["GET", "/v1/snapshot", "admin"],
  ["HEAD", "/v1/snapshot", "admin"],
  ["PUT", "/v1/%6bv/k", "admin"],
  ["POST", "/livez/../v1/snapshot", "admin"],
  ["PATCH", "/v1/kv/k", "admin"]
]

describe("a request over HTTP", () => {
  it.live("is answered if its token has the role that it needs, and gets 401 without a token, 403 with a lesser role", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start({ tokens: known() })
      for (const [method, path, needed] of table) {
        assert.strictEqual(AccessControl.requiredRole(method, path), needed, `${method} ${path}`)
        const statusWith = (headers: Record<string, string>) =>
          Effect.map(send(`${url}${path}`, method, undefined, headers), ({ status }) => status)
        assert.strictEqual((yield* statusWith({})) === 401, needed !== undefined, `${method} ${path} without a token`)
        for (const role of roles) {
          const isLess = needed !== undefined && roles.indexOf(role) < roles.indexOf(needed)
          const status = yield* statusWith(bearer(holders[role]))
          assert.strictEqual(status === 403, isLess, `${method} ${path} with ${role}: ${status}`)
          assert.notStrictEqual(status, 401)
        }
      }
      const before = node.proposed
      yield* send(`${url}/v1/kv/k`, "PUT", bytes("v"), bearer(alice.token))
      assert.strictEqual(node.proposed, before)
      yield* send(`${url}/v1/kv/k`, "PUT", bytes("v"), bearer(bob.token))
      assert.strictEqual(node.proposed, before + 1)
    }))

  it.live("gets no backup with less than admin, however the path is written", () =>
    Effect.gen(function*() {
      const { url } = yield* start({ tokens: known() })
      for (const path of ["/v1/%73napshot", "/v1/snapshot;a", "/v1/snapshot%3Fa", "/v1/snapshot/", "/v1//snapshot"]) {
        const { status } = yield* send(`${url}${path}`, "GET", undefined, bearer(holders.read))
        assert.include([400, 404], status, path)
      }
      const query = yield* send(`${url}/v1/snapshot?consistency=stale`, "GET", undefined, bearer(holders.read))
      assert.strictEqual(query.status, 403)
    }))

  it.live("learns what is missing and that nothing was applied, but not what is wrong with its token", () =>
    Effect.gen(function*() {
      const { url } = yield* start({ tokens: known() })
      const put = (headers: Record<string, string>) => send(`${url}/v1/kv/k`, "PUT", bytes("v"), headers)
      const without = yield* put({})
      assert.deepInclude(json(without), { _tag: "Unauthenticated", outcome: "not-applied" })
      assert.strictEqual(without.headers["www-authenticate"], "Bearer")
      for (const headers of [bearer("x"), bearer(`${bob.token}x`), { authorization: "Basic eDp5" }]) {
        assert.deepStrictEqual((yield* put(headers)).body, without.body)
      }
      assert.deepStrictEqual(json(yield* put(bearer(alice.token))), {
        _tag: "Forbidden",
        role: "write",
        outcome: "not-applied",
        message: "this needs a token with the role write"
      })
    }))

  it.live("is read to its end even if it is refused, so that a client that still sends gets the answer and not a broken connection", () =>
    Effect.gen(function*() {
      const { url } = yield* start({ tokens: known() })
      const { status } = yield* send(`${url}/v1/kv/k`, "PUT", new Uint8Array(8 << 20))
      assert.strictEqual(status, 401)
    }))

  it.live("learns from /openapi.json that a token may be needed", () =>
    Effect.gen(function*() {
      const { url } = yield* start()
      const { components, security } = json(yield* send(`${url}/openapi.json`)) as Record<string, unknown>
      assert.deepInclude(components, { securitySchemes: { token: { type: "http", scheme: "bearer" } } })
      assert.deepStrictEqual(security, [{ token: [] }, {}])
    }))
})

const clientOf = (url: string, token: string | undefined) =>
  Effect.map(
    Layer.build(
      KeyValueClient.KeyValueClient.layer.pipe(
        Layer.provideMerge(
          RaftClientHttp.layer({
            endpoints: [url],
            deadlineMs: 20_000,
            ...patientAttempts,
            token: token && Redacted.make(token)
          })
        )
      )
    ),
    (context) => ({
      store: Context.get(context, KeyValueClient.KeyValueClient),
      client: Context.get(context, RaftClient)
    })
  )

describe("a connection of a client", () => {
  it.live("is opened with a token, and has the permissions of its role", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start({ tokens: known() })
      const reader = yield* clientOf(url, alice.token)
      const writer = yield* clientOf(url, bob.token)
      const operator = yield* clientOf(url, carol.token)
      yield* writer.store.put("k", "v")
      yield* operator.store.put("k", "w")
      for (const { store } of [reader, writer, operator]) {
        yield* store.get("k")
        yield* store.get("k", { consistency: "follower" })
      }
      const proposed = node.proposed
      const refusals = [
        yield* refusalOf(reader.store.put("k", "x")),
        yield* refusalOf(reader.client.reconfigure([])),
        yield* refusalOf(writer.client.reconfigure([])),
        yield* refusalOf(writer.client.previewReconfigure([])),
        yield* refusalOf(writer.client.transferLeadership())
      ]
      assert.deepStrictEqual(refusals.map(({ _tag }) => _tag), refusals.map(() => "Unauthorized"))
      assert.deepStrictEqual(refusals.map(({ message }) => /role (\w+)/.exec(message)?.[1]), [
        "write",
        "admin",
        "admin",
        "admin",
        "admin"
      ])
      assert.strictEqual(node.proposed, proposed)
      assert.deepInclude(refusals[0], { outcome: "not-applied" })
      const [snapshot] = yield* writer.client.takeSnapshots
      assert.deepInclude(snapshot, { _tag: "Failed", reason: "this needs a token with the role admin" })
      assert.deepStrictEqual((yield* reader.client.status).map(({ _tag }) => _tag), ["Up"])
      yield* operator.client.transferLeadership()
      assert.deepStrictEqual(node.successors, [undefined])
    }))

  it.live("is not opened without a token, or with an unknown one, and the client learns that at once", () =>
    Effect.gen(function*() {
      const { url } = yield* start({ tokens: known() })
      for (const token of [undefined, "titan_x", alice.token.slice(0, -1)]) {
        const { client, store } = yield* clientOf(url, token)
        const error = yield* Effect.flip(store.get("k"))
        assert.strictEqual(error._tag, "Unauthorized")
        assert.include(error.message, "requires a valid token")
        const [status] = yield* client.status
        assert.strictEqual(status?._tag, "Down")
      }
    }))

  it.live("needs no token if the server requires none", () =>
    Effect.gen(function*() {
      const { url } = yield* start()
      const { store } = yield* clientOf(url, undefined)
      yield* store.put("k", "v")
    }))

  it.live("ends when its token is revoked, with the calls in flight; other connections continue", () =>
    Effect.gen(function*() {
      const tokens = known()
      const node = FakeNode.make()
      const { url } = yield* start({ tokens, node })
      const writer = yield* clientOf(url, bob.token)
      const operator = yield* clientOf(url, carol.token)
      yield* writer.store.put("k", "v")
      yield* operator.store.put("k", "v")
      node.onSequenced = Effect.never
      const waiting = yield* Effect.forkChild(Effect.flip(writer.store.put("k", "w")))
      const { ended } = yield* endsOf(url, bob.token)
      while (node.sequenced.length < 3) yield* Effect.sleep("1 millis")
      tokens.replace(entriesOf(alice.line, carol.line))
      assert.isTrue(yield* ended)
      // The write had been sent, and no answer can arrive any more.
      const told = yield* Fiber.join(waiting)
      assert.strictEqual(told._tag, "OutcomeUnknown")
      node.onSequenced = undefined
      assert.strictEqual((yield* Effect.flip(writer.store.put("k", "x")))._tag, "Unauthorized")
      assert.isTrue(Exit.isSuccess(yield* Effect.exit(operator.store.put("k", "y"))))
    }))
})
