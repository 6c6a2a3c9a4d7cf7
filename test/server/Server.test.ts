/** Tests whole servers that run inside of this process, on free loopback ports. */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import { join } from "node:path"
import { KeyValueClient } from "../../src/layers/kv/KeyValueClient.ts"
import * as Server from "../../src/server/Server.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import { RaftNode } from "../../src/services/RaftNode.ts"
import * as StateMachine from "../../src/services/StateMachine.ts"
import { directory } from "../cli/titan.ts"
import { freePorts } from "../processes/LocalCluster.ts"
import { asOperator, withTokens } from "./singleServer.ts"

const textOf = (found: Option.Option<{ readonly value: Uint8Array }>): string =>
  new TextDecoder().decode(Option.getOrThrow(found).value)

const greeting = Effect.gen(function*() {
  const store = yield* KeyValueClient
  return HttpServerResponse.text(textOf(yield* store.get("greeting")))
})

/** Returns the status and the body. */
const get = (url: string) =>
  Effect.promise(async (signal) => {
    const response = await fetch(url, { signal, headers: asOperator })
    return [response.status, await response.text()] as const
  })

/** Returns the options of `count` servers of one new cluster. */
const cluster = Effect.fnUntraced(function*(count: number) {
  const first = yield* freePorts(count)
  const path = yield* directory
  const ids = Array.from({ length: count }, (_, i) => `n${i + 1}`)
  const peers = Object.fromEntries(ids.map((id, i) => [id, `http://127.0.0.1:${first + i}`]))
  return ids.map((id) => ({ id, peers, directory: join(path, id) }))
})

const urlOf = ({ id, peers = {} }: Server.Options): string => peers[id] ?? ""

/** Starts a server that can be stopped before the test ends. */
const start = Effect.fnUntraced(function*<A, E, R>(layer: Layer.Layer<A, E, R>) {
  const scope = yield* Scope.fork(yield* Effect.scope)
  return { services: yield* Layer.buildWithScope(layer, scope), stop: Scope.close(scope, Exit.void) }
})

const Total = StateMachine.reducer({
  command: Schema.Int,
  state: Schema.Int,
  initial: 0,
  apply: (total, add) => total + add
})

describe("a server in a program", () => {
  it.live("provides the store, and answers its own routes and the program's", () =>
    Effect.gen(function*() {
      const [one] = yield* cluster(1)
      assert(one !== undefined)
      const program = Effect.gen(function*() {
        const store = yield* KeyValueClient
        yield* store.put("greeting", "hello")
        assert.deepStrictEqual(yield* get(`${urlOf(one)}/greeting`), [200, "hello"])
        assert.deepStrictEqual(yield* get(`${urlOf(one)}/v1/kv/greeting`), [200, "hello"])
        for (const path of ["/readyz", "/livez", "/metrics", "/v1/status", "/openapi.json"]) {
          assert.strictEqual((yield* get(urlOf(one) + path))[0], 200, path)
        }
        assert.deepStrictEqual(yield* get(`${urlOf(one)}/other`), [404, ""])
      })
      const layer = Server.layer({ ...one, ...yield* withTokens, routes: HttpRouter.add("GET", "/greeting", greeting) })
      yield* Effect.provide(program, layer)
    }))

  it.live(
    "lets every program of a cluster write, also after the leader has stopped",
    () =>
      Effect.gen(function*() {
        // Long timeouts, so that only a handover can give the cluster another leader at once.
        const settings = { electionTimeoutMsMin: 2000, electionTimeoutMsMax: 4000 }
        const layerOf = (one: Server.Options) => Server.layer({ ...one, settings, client: { deadlineMs: 30_000 } })
        const all = yield* Effect.forEach(yield* cluster(3), (one) => start(layerOf(one)))
        const write = (key: string) => (one: typeof all[number]) =>
          Context.get(one.services, KeyValueClient).put(key, "x")
        const leaders = (some: typeof all) =>
          Effect.forEach(
            some,
            ({ services }) =>
              Effect.map(Context.get(services, RaftNode).status, ({ id, role }) => role === "Leader" ? id : undefined)
          )
        yield* Effect.forEach(all, write("a"))
        const leader = (yield* leaders(all)).findIndex((id) => id !== undefined)
        yield* all[leader]?.stop ?? Effect.die("nobody leads")
        const others = all.filter((_, i) => i !== leader)
        assert.isTrue((yield* leaders(others)).some((id) => id !== undefined), "the leader hands over before it stops")
        yield* Effect.forEach(others, write("b"))
      }),
    { tags: "slow" }
  )

  it.live("runs another state machine, without the routes of the store", () =>
    Effect.gen(function*() {
      const [one] = yield* cluster(1)
      assert(one !== undefined)
      const program = Effect.gen(function*() {
        const total = Total.on(yield* RaftClient)
        yield* total.propose(2)
        assert.strictEqual(yield* total.propose(3), 5)
        assert.strictEqual((yield* get(`${urlOf(one)}/v1/kv/a`))[0], 404)
        assert.strictEqual((yield* get(`${urlOf(one)}/v1/members`))[0], 200)
      })
      yield* Effect.provide(program, Server.layer({ ...one, stateMachine: Total.layer }))
    }))

  it.live("joins an existing cluster", () =>
    Effect.gen(function*() {
      const [one, two] = yield* cluster(2)
      assert(one !== undefined && two !== undefined)
      const first = yield* start(Server.layer({ ...one, peers: { n1: urlOf(one) } }))
      yield* Context.get(first.services, KeyValueClient).put("a", "x")
      const second = yield* start(Server.layer({ ...two, peers: { n2: urlOf(two) }, join: [urlOf(one)] }))
      assert.strictEqual(textOf(yield* Context.get(second.services, KeyValueClient).get("a")), "x")
      const members = Effect.map(
        Context.get(first.services, RaftNode).status,
        ({ configuration }) => configuration.voters
      )
      yield* Effect.repeat(members, {
        until: (voters) => voters.length === 2,
        schedule: Schedule.spaced(20)
      })
    }), { tags: "slow" })

  it.live("fails to start, and says why, if its port is in use", () =>
    Effect.gen(function*() {
      const [one, two] = yield* cluster(2)
      assert(one !== undefined && two !== undefined)
      yield* start(Server.layer({ ...one, peers: { n1: urlOf(one) } }))
      const same = Server.layer({ ...two, peers: { n2: urlOf(one) } })
      const refused = yield* Effect.flip(Effect.scoped(Layer.build(same)))
      assert(refused._tag === "ServerError")
      assert.strictEqual(refused.reason, "Listen")
      assert.match(refused.message, /the port is in use.*choose another port with listen and peers/)
    }))

  it.live("stops, and says what to do, if one of its peers belongs to an older cluster", () =>
    Effect.gen(function*() {
      const [one, two] = yield* cluster(2)
      assert(one !== undefined && two !== undefined)
      const first = yield* start(Server.layer({ ...one, peers: { n1: urlOf(one) } }))
      yield* Context.get(first.services, KeyValueClient).put("a", "x")
      const stopped = yield* Effect.flip(Server.run(two))
      assert(stopped._tag === "ServerError")
      assert.match(stopped.message, /n1 belongs to an existing cluster.*start it with the option join/)
    }))
})
