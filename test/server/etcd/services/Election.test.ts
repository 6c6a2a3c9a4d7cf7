/** Elections that the server manages, as clients of the JSON gateway see them. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { connect, until } from "../../../layers/connectionEnds.ts"
import { start } from "../etcdServer.ts"
import { callsOf, text } from "../jsonCalls.ts"

describe("elections of etcd clients", () => {
  it.live("have one leader, and the next one when it resigns", () =>
    Effect.gen(function*() {
      const { call, waiting } = callsOf(yield* start())
      const name = text("app")
      const noLeader = { status: 500, code: 2, message: "election: no leader" }
      assert.deepInclude(yield* Effect.flip(call("election/leader", { name })), noLeader)

      const first = yield* call("lease/grant", { TTL: "100" })
      const second = yield* call("lease/grant", { TTL: "100" })
      const { header, leader } = yield* call("election/campaign", { name, value: text("one"), lease: first.ID })
      const key = text(`app/${BigInt(first.ID).toString(16)}`)
      assert.deepStrictEqual(leader, { name, key, rev: header.revision, lease: first.ID })
      const next = yield* Effect.forkChild(call("election/campaign", { name, value: text("two"), lease: second.ID }))
      yield* waiting("app/", 2)
      const { kv } = yield* call("election/leader", { name })
      assert.deepStrictEqual([kv.key, kv.value, kv.lease], [key, text("one"), first.ID])

      yield* call("election/resign", { leader })
      assert.strictEqual((yield* Fiber.join(next)).leader.lease, second.ID)
      assert.strictEqual((yield* call("election/leader", { name })).kv.value, text("two"))
      const notLeader = { status: 500, code: 2, message: "election: not leader" }
      assert.deepInclude(yield* Effect.flip(call("election/proclaim", { leader, value: text("x") })), notLeader)
      // A leader that has resigned may do so again.
      yield* call("election/resign", { leader })
      assert.strictEqual((yield* call("election/leader", { name })).kv.value, text("two"))
    }))

  it.live("take a new value from a candidate that asks again", () =>
    Effect.gen(function*() {
      const { call, keys } = callsOf(yield* start())
      const { ID: lease } = yield* call("lease/grant", { TTL: "100" })
      const campaign = (value: string) => call("election/campaign", { name: text("app"), value: text(value), lease })
      const { leader } = yield* campaign("one")
      assert.deepStrictEqual((yield* campaign("two")).leader, leader)
      assert.deepStrictEqual((yield* keys("app/")).kvs.map(({ value }) => value), [text("two")])
    }))

  it.live("show their leaders and the values of each to observers", () =>
    Effect.gen(function*() {
      const server = yield* start()
      const { call } = callsOf(server)
      const body = JSON.stringify({ name: text("app") })
      const { heard, say } = yield* connect(server.url)
      say(`POST /v3/election/observe HTTP/1.1\r\nhost: localhost\r\ncontent-length: ${body.length}\r\n\r\n${body}`)
      const values = () => Array.from(heard().matchAll(/"value":"([^"]*)"/g), ([, value = ""]) => atob(value))
      const seen = (value: string) => until(`${value} is the leader's value`, () => values().at(-1) === value)

      const { leader } = yield* call("election/campaign", { name: text("app"), value: text("one") })
      yield* seen("one")
      yield* call("election/proclaim", { leader, value: text("two") })
      yield* seen("two")
      yield* call("election/resign", { leader })
      yield* call("election/campaign", { name: text("app"), value: text("three") })
      yield* seen("three")
      assert.deepStrictEqual(values(), ["one", "two", "three"])
    }))

  it.live("say which field is missing", () =>
    Effect.gen(function*() {
      const { call } = callsOf(yield* start())
      for (const path of ["election/proclaim", "election/resign"]) {
        const missing = { status: 500, code: 2, message: "\"leader\" field must be provided" }
        assert.deepInclude(yield* Effect.flip(call(path, {})), missing)
        const noKey = { status: 500, code: 2, message: "etcdserver: key is not provided" }
        assert.deepInclude(yield* Effect.flip(call(path, { leader: {} })), noKey)
      }
    }))
})
