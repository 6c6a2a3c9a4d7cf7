/** Clients of etcd with tokens that are limited to parts of the store. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import * as Tokens from "../../../../src/layers/http/Tokens.ts"
import * as StoreAccess from "../../../../src/layers/kv/client/StoreAccess.ts"
import { groupedRequest } from "../../../../src/layers/kv/full-path/Messages.ts"
import * as Errors from "../../../../src/server/etcd/Errors.ts"
import * as Messages from "../../../../src/server/etcd/Messages.ts"
import { somewhere } from "../../../../src/server/etcd/Method.ts"
import * as Callers from "../../../../src/server/etcd/protocol/Callers.ts"
import * as RaftClient from "../../../../src/services/RaftClient.ts"
import { RaftNode } from "../../../../src/services/RaftNode.ts"
import { freePorts } from "../../../processes/LocalCluster.ts"
import { settings, start } from "../etcdServer.ts"
import * as FakeHere from "../fakeHere.ts"
import { text } from "../jsonCalls.ts"
import * as Teams from "../teams.ts"
import * as Sockets from "../webSockets.ts"

const bytes = (of: string): Uint8Array => new TextEncoder().encode(of)

const started = Effect.tap(Teams.startWithTeams(), Teams.untilUpgraded)

/** Returns the cases with another outcome than the expected one. */
const wrongAt = Effect.fnUntraced(function*(url: string) {
  const wrong: Array<string> = []
  for (const one of Teams.cases) {
    const [user, path, body, expected] = one
    const outcome = Teams.outcomeOf(path, yield* Teams.post(url, Teams.tokenOf(user), path, body))
    if (outcome !== expected) wrong.push(`${Teams.titleOf(one)}: ${outcome}`)
  }
  return wrong.join("\n")
})

describe("a limited token at the etcd port", () => {
  it.live("reaches only its own keys, leases, locks and role", () =>
    Effect.gen(function*() {
      const { url } = yield* started
      assert.strictEqual(yield* wrongAt(url), "")
      const metrics = (user: Teams.User) =>
        Effect.promise(async () =>
          (await fetch(`${url}/metrics`, { headers: { authorization: Teams.tokenOf(user) } })).status
        )
      assert.deepStrictEqual([yield* metrics("shop"), yield* metrics("root")], [403, 200])
    }), { tags: "slow" })

  it.live("gets the same outcomes at a follower", () =>
    Effect.gen(function*() {
      const first = yield* freePorts(4)
      const peers = { n1: `http://127.0.0.1:${first}`, n2: `http://127.0.0.1:${first + 1}` }
      const servers = yield* Effect.forEach(
        ["n1", "n2"],
        (id, i) => Teams.startWithTeams({ id, peers, settings, etcdListen: `127.0.0.1:${first + 2 + i}` })
      )
      const [status] = yield* Effect.forEach(servers, Teams.untilUpgraded)
      assert.strictEqual(yield* wrongAt(`http://127.0.0.1:${first + (status?.leaderId === "n1" ? 3 : 2)}`), "")
    }), { tags: ["slow"] })

  it.live("reads all pages of a large range, in both directions", () =>
    Effect.gen(function*() {
      const { call } = yield* started
      const put = call("KV/Put", Messages.PutRequest, Messages.PutResponse)
      const range = call("KV/Range", Messages.RangeRequest, Messages.RangeResponse)
      const own = [..."abcdefghijkl"].map((name) => `shop/${name}`)
      for (const key of ["shop.", ...own, "shop0"]) {
        yield* put({ key: bytes(key), value: new Uint8Array(1_000_000) }, Teams.tokenOf("root"))
      }
      for (const [serializable, sortOrder] of [[false, 1], [false, 2], [true, 1], [true, 2]] as const) {
        const request = { key: bytes("shop/"), rangeEnd: bytes("shop0"), serializable, sortOrder }
        const { kvs, more } = yield* range(request, Teams.tokenOf("viewer"))
        const found = kvs.map(({ key }) => new TextDecoder().decode(key))
        assert.deepStrictEqual([found, more], [sortOrder === 2 ? own.toReversed() : own, false])
      }
    }), { tags: "slow" })

  it.live("keeps its other watches when one is refused, and gets their progress", () =>
    Effect.gen(function*() {
      const { url } = yield* started
      const socket = yield* Sockets.open(`${url}/v3/watch`, ["Bearer", Teams.tokenOf("viewer")])
      const ask = (request: object) =>
        Effect.andThen(Effect.sync(() => socket.send(JSON.stringify(request))), socket.take)
      assert.notInclude(yield* ask({ create_request: Teams.prefix("shop/") }), "canceled")
      assert.include(yield* ask({ create_request: Teams.prefix("pay/") }), Teams.cancelled)
      for (const key of ["pay/a", "shop/a"]) yield* Teams.post(url, Teams.tokenOf("root"), "kv/put", { key: text(key) })
      const events = yield* socket.take
      assert.deepStrictEqual([events.includes(text("shop/a")), events.includes(text("pay/a"))], [true, false])
      assert.include(yield* ask({ progress_request: {} }), `"watch_id":"-1"`)
    }))

  it.live("waits for a lock until the holder gives it up", () =>
    Effect.gen(function*() {
      const { url } = yield* started
      const post = (path: string, body: object) => Teams.post(url, Teams.tokenOf("shop"), path, body)
      yield* post("lease/grant", { ID: 11, TTL: 900 })
      yield* post("lock/lock", { name: text("shop/lock"), lease: 11 })
      const waiting = yield* Effect.forkChild(post("lock/lock", { name: text("shop/lock") }))
      yield* Effect.repeat(post("kv/range", Teams.prefix("shop/lock/")), {
        until: ({ count }) => count === "2",
        schedule: Schedule.spaced(5)
      })
      yield* post("lease/revoke", { ID: 11 })
      assert.strictEqual(Teams.outcomeOf("lock/lock", yield* Fiber.join(waiting)), Teams.ok)
    }))
})

describe("the call of a limited token", () => {
  const { line, token } = Tokens.create("shop", "write")
  const entriesWith = (rights: string) => {
    const entries = Tokens.parse(line.replace("write:*", rights))
    return "problem" in entries ? assert.fail(entries.problem) : entries
  }
  const header = (name: string) => name === "token" ? token : undefined
  const admitting = Effect.gen(function*() {
    const { node } = yield* Effect.tap(start(), Teams.untilUpgraded)
    const tokens = new Tokens.Tokens(entriesWith("write:shop/"))
    const client = Layer.provide(RaftClient.layerNode(), Layer.succeed(RaftNode, node))
    return { tokens, admit: yield* Callers.make(FakeHere.make({ service: node }, tokens), () => client) }
  })

  it.live("has a guarded node, for a method that checks nothing itself", () =>
    Effect.gen(function*() {
      const { admit } = yield* admitting
      const { node, unguarded } = yield* admit(somewhere("read"), header, Effect.succeed)
      const keys = { from: bytes("pay/a") }
      const read = StoreAccess.direct(node).readStale({ _tag: "Run", operation: { _tag: "Get", keys } }, ["Done"])
      const watched = Stream.runHead(node.subscribe(groupedRequest.encode({ group: "g", watch: { keys } })))
      assert.strictEqual((yield* Effect.flip(read))._tag, "Forbidden")
      assert.strictEqual((yield* Effect.flip(watched))._tag, "Forbidden")
      assert.deepStrictEqual(yield* Effect.flip(unguarded("read")), Errors.permissionDenied())
    }))

  it.live("ends when the rights change, with an error after which clients connect again", () =>
    Effect.gen(function*() {
      const { admit, tokens } = yield* admitting
      const endAfter = (entries: ReadonlyArray<Tokens.Entry>) =>
        Effect.flip(
          admit(
            somewhere("read"),
            header,
            () => Effect.andThen(Effect.sync(() => tokens.replace(entries)), Effect.never)
          )
        )
      assert.strictEqual((yield* endAfter(entriesWith("write:pay/"))).code, Errors.codes.unavailable)
      const { mayRead } = yield* admit(somewhere("read"), header, Effect.succeed)
      assert.deepStrictEqual([mayRead({ from: bytes("shop/a") }), mayRead({ from: bytes("pay/a") })], [false, true])
      assert.deepStrictEqual(yield* endAfter([]), Errors.invalidToken())
    }))
})
