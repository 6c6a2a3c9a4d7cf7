/** A Layer provides only the services that its type declares. */
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import { createServer } from "node:http"
import * as Titan from "../src/index.ts"
import { directory } from "./cli/titan.ts"
import { send } from "./layers/httpRequests.ts"
import { freePorts } from "./processes/LocalCluster.ts"

const Sum = Titan.StateMachine.reducer({ command: Schema.Int, state: Schema.Int, initial: 0, apply: (a, b) => a + b })

const silently = Effect.provideService(References.MinimumLogLevel, "None")

const single = Effect.gen(function*() {
  return { id: "n1", peers: { n1: `http://127.0.0.1:${yield* freePorts(1)}` }, directory: yield* directory }
})

const identity = { clusterId: "test", nodeId: "n1" }
const urlOf = () => undefined
const peers = { id: "n1", urls: new Map() }
const disk = () => ({ disk: Titan.StorageMemory.makeDisk(identity) })
const network = () => ({ network: Titan.TransportMemory.makeNetwork({ seed: 1 }), id: "n1" })

/** Returns the number of services that each Layer declares, and its arguments. */
const declarations = Effect.gen(function*() {
  const { peers: { n1: url } } = yield* single
  return {
    "ClientHttp.layer": [0, { urlOf }],
    "EffectCluster.layerMessageStorage": [1],
    "EffectCluster.layerRunnerStorage": [1],
    "EffectCluster.layerStorage": [2],
    "KeyValueClient.layer": [1],
    // It replaces `ConfigProvider`, a reference, which no type names.
    "KeyValueConfig.layer": [1, "config/"],
    "KeyValueHttp.layer": [0, { urlOf }],
    "KeyValueHttp.layerWithoutStore": [0, { urlOf }],
    "KeyValueStore.layer": [1],
    "KeyValueStore.layerWithLimits": [1, {}],
    "KeyValueStore.layerWithMachines": [1, { sum: Sum }],
    "Metrics.layer": [0],
    "Persistence.layer": [1],
    "Persistence.layerBacking": [1],
    "Persistence.layerCircuitBreakerStore": [1],
    "Persistence.layerKeyValueStore": [1],
    "Persistence.layerPersistedQueueStore": [1],
    "Persistence.layerRateLimiterStore": [1],
    "RaftClient.layerNode": [1],
    "RaftClientHttp.layer": [1, { endpoints: [url] }],
    "RaftClientHttp.layerConfig": [1, { endpoints: [url] }],
    "RaftClientHttp.layerEmbedded": [1, { url, urlOf }],
    "RaftHttp.layer": [0],
    "RaftNode.layer": [1, { configuration: Titan.Configuration.ofVoters(["n1"]) }],
    "Server.layer": [4, yield* single],
    "Server.layerConfig": [3, { ...yield* single, stateMachine: Sum.layer }],
    "SqlDriver.layer": [1, { database: "shop" }],
    "StorageFile.layer": [1, { ...identity, directory: yield* directory }],
    "StorageMemory.layer": [1, disk()],
    "Sum.layer": [1],
    "TransportHttp.layer": [2, peers],
    "TransportMemory.layer": [1, network()],
    "TransportSocket.layer": [2, peers]
  } as Record<string, readonly [count: number, argument?: unknown]>
})

const exported = Object.entries({ ...Titan, Sum, KeyValueClient: Titan.KeyValueClient.KeyValueClient }).flatMap((
  [module, members]
) => Object.entries(members).flatMap(([name, value]) => name.startsWith("layer") ? [[`${module}.${name}`, value]] : []))

it.live("every public Layer provides only the services of its type", () =>
  Effect.gen(function*() {
    const declared = yield* declarations
    assert.sameMembers(exported.map(([name]) => name), Object.keys(declared))
    const server = yield* Layer.build(Titan.Server.layer({ ...yield* single, client: { deadlineMs: 30_000 } }))
    for (const [name, value] of exported) {
      const [count, argument] = declared[name] ?? assert.fail(name)
      const layer: Layer.Layer<never> = Layer.isLayer(value) ? value : value(argument)
      const { mapUnsafe } = yield* Effect.scoped(Layer.build(layer.pipe(
        Layer.provide([Titan.TransportSocket.layer(peers), HttpRouter.layer, NodeHttpServer.layerHttpServices]),
        Layer.provide([Layer.succeedContext(server), Titan.StorageMemory.layer(disk()), Sum.layer]),
        Layer.fresh
      )))
      const keys = [...mapUnsafe.keys()].filter((key) => key !== Layer.CurrentMemoMap.key)
      assert.lengthOf(keys, count, `${name} provides ${keys.join(", ")}`)
    }
  }).pipe(silently), { tags: "slow" })

describe.each(["the store", "an own machine"])("a program with its own port, and a server with %s", (kind) => {
  const hello = HttpRouter.add("GET", "/hello", HttpServerResponse.text("hello"))

  it.live.each(["provide", "provideMerge", "merge"] as const)(
    "keep their routes apart with Layer.%s",
    (how) =>
      Effect.gen(function*() {
        const options = yield* single
        const port = yield* freePorts(1)
        const titan: Layer.Layer<Titan.Server.Server, unknown> = kind === "the store"
          ? Titan.Server.layer(options)
          : Titan.Server.layer({ ...options, stateMachine: Sum.layer })
        const app = (Layer[how] as typeof Layer.provide)(hello, titan)
        yield* Layer.build(Layer.provide(
          HttpRouter.serve(app, { disableLogger: true, disableListenLog: true }),
          NodeHttpServer.layer(createServer, { host: "127.0.0.1", port, gracefulShutdownTimeout: 10 })
        ))
        const urls = [`http://127.0.0.1:${port}`, options.peers.n1].flatMap((
          url
        ) => [`${url}/hello`, `${url}/v1/status`])
        const answers = yield* Effect.forEach(urls, (url) => send(url))
        assert.deepStrictEqual(answers.map(({ status }) => status), [200, 404, 404, 200])
      }).pipe(silently)
  )
})
