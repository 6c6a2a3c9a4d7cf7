/**
 * A tunnel leads to one cluster, while another one answers at the URL of its leader.
 *
 * @module-tag long/tools
 */
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import { createServer } from "node:http"
import { connect as dial } from "node:net"
import * as KeyValueProtocol from "../src/features/KeyValueProtocol.ts"
import { RaftClient, RaftClientHttp, Server, StateMachine } from "../src/index.ts"
import { connect } from "../src/promise.ts"
import type { ServerStatus } from "../src/services/status/ServerStatus.ts"
import { directory } from "./cli/titan.ts"
import { listen } from "./layers/httpRequests.ts"
import { freePorts } from "./processes/LocalCluster.ts"

const Sum = StateMachine.reducer({ command: Schema.Int, state: Schema.Int, initial: 0, apply: (a, b) => a + b })

/** Forwards new connections to `target.port`, and leaves open ones as they are. */
const relay = (target: { port: number }) =>
  listen(
    createServer().removeAllListeners("connection").on("connection", (client) => {
      const server = dial(target.port, "127.0.0.1").on("error", () => client.destroy())
      client.on("error", () => {}).pipe(server).pipe(client)
    })
  )

it.live.each([false, true])(
  "a client stays with the cluster at its endpoint; own machine: %s",
  (isOwn) =>
    Effect.gen(function*() {
      const write = (client: RaftClient.RaftClient["Service"]): Effect.Effect<unknown, unknown> =>
        isOwn
          ? Sum.on(client).propose(1)
          : KeyValueProtocol.wire.on(client).propose({ _tag: "Put", key: "k", value: new Uint8Array() })
      const start = Effect.gen(function*() {
        const first = yield* freePorts(2)
        const targets = { n1: { port: first }, n2: { port: first + 1 } }
        const peers = { n1: yield* relay(targets.n1), n2: yield* relay(targets.n2) }
        const serve = Effect.fnUntraced(function*(id: "n1" | "n2") {
          const options = {
            id,
            peers,
            cluster: "shop",
            directory: yield* directory,
            listen: `127.0.0.1:${targets[id].port}`
          }
          const machine: object = isOwn ? { stateMachine: Sum.layer } : {}
          const layer = Server.layer({ ...options, ...machine, client: { deadlineMs: 30_000 } })
          return Context.get(yield* Layer.build(Layer.fresh(layer)), RaftClient.RaftClient)
        })
        const [client] = yield* Effect.all([serve("n1"), serve("n2")], { concurrency: 2 })
        yield* write(client)
        const status = Effect.promise(() =>
          fetch(`http://127.0.0.1:${first}/v1/status`).then((answer) => answer.json() as Promise<ServerStatus>)
        )
        const [leader, follower] = (yield* status).leader?.id === "n1" ? ["n1", "n2"] as const : ["n2", "n1"] as const
        return { leader: targets[leader], endpoint: peers[follower], client, status }
      })
      const [staging, laptop] = yield* Effect.all([start, start])
      // The log of a machine also grows by its leader's checksums.
      const written: Effect.Effect<number, unknown> = isOwn
        ? Sum.on(laptop.client).read()
        : Effect.map(laptop.status, ({ lastLogIndex }) => lastLogIndex)
      const before = yield* written
      staging.leader.port = laptop.leader.port
      const options = { endpoints: [staging.endpoint], deadlineMs: 1500 }
      yield* Effect.ignore(Effect.provide(Effect.flatMap(RaftClient.RaftClient, write), RaftClientHttp.layer(options)))
      const titan = connect(options)
      yield* Effect.promise(() => titan.put("k", "").catch(String).finally(() => titan.close()))
      assert.strictEqual(yield* written, before)
    }).pipe(Effect.provideService(References.MinimumLogLevel, "None"))
)
