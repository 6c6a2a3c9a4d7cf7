import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as HttpRouter from "effect/http/HttpRouter"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Configuration from "../../../src/domain/Configuration.ts"
import * as Settings from "../../../src/domain/Settings.ts"
import * as EffectCluster from "../../../src/features/effect-cluster/EffectCluster.ts"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as Persistence from "../../../src/features/persistence/Persistence.ts"
import * as Txn from "../../../src/layers/kv/client/Txn.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as TransportMemory from "../../../src/layers/peer/TransportMemory.ts"
import * as TransportSocket from "../../../src/layers/peer/TransportSocket.ts"
import * as StorageFile from "../../../src/layers/storage/StorageFile.ts"
import * as StorageMemory from "../../../src/layers/storage/StorageMemory.ts"
import * as Metrics from "../../../src/server/metrics/Metrics.ts"
import * as KnownOptions from "../../../src/services/options/KnownOptions.ts"
import * as RaftClient from "../../../src/services/RaftClient.ts"
import * as RaftNode from "../../../src/services/RaftNode.ts"
import * as StateMachine from "../../../src/services/StateMachine.ts"
import * as Simulation from "../../../src/testing/Simulation.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

interface Options {
  readonly ifRevision?: number
  readonly lease?: number
}

const names: KnownOptions.Names<Options> = { ifRevision: true, lease: true }

const problem = (given: object) => KnownOptions.problem<Options>(given, names, "put")

describe("KnownOptions", () => {
  it("accepts the options of a function, and none", () => {
    assert.isUndefined(problem({}))
    assert.isUndefined(problem({ ifRevision: 0, lease: 7 }))
  })

  it("an option that is undefined counts as absent", () => {
    assert.isUndefined(problem({ previous: undefined }))
  })

  it("names the option that was probably meant", () => {
    assert.strictEqual(
      problem({ lease: 7, "if-revision": 0 }),
      "put has no option \"if-revision\"; did you mean ifRevision?"
    )
  })

  it("names all options if none is similar", () => {
    assert.strictEqual(problem({ ttl: 5 }), "put has no option \"ttl\"; it has ifRevision and lease")
  })

  it("names that every object inherits are no options", () => {
    assert.include(problem({ constructor: 1 }), "no option \"constructor\"")
    assert.include(problem(JSON.parse("{\"__proto__\": 1}")), "no option \"__proto__\"")
  })

  it("a function without options refuses all", () => {
    assert.strictEqual(
      KnownOptions.problem<object>({ a: 1 }, {}, "a count"),
      "a count has no option \"a\"; it takes none"
    )
  })
})

/** A misspelt option, as programs without a compiler have it. */
const misspelt: {} = { "Prefix-": 1 }

const wrong = <O extends object>(options: O): O => ({ ...options, ...misspelt })

const disk = StorageMemory.makeDisk({ clusterId: "test", nodeId: "n1" })
const network = TransportMemory.makeNetwork({ seed: 1 })
const urls = new Map([["n1", "http://127.0.0.1:7101"]])
const configuration = Configuration.ofVoters(["n1"])
const schemas = { command: Schema.Int, result: Schema.Int, query: Schema.Int, answer: Schema.Int }
const parts = Layer.mergeAll(
  StorageMemory.layer({ disk }),
  TransportMemory.layer({ network, id: "n1" }),
  KeyValueStore.layer
)
const store = KeyValueClient.make({} as unknown as RaftClient.RaftClient["Service"])
const client = Layer.succeed(KeyValueClient.KeyValueClient, store)
const node = Layer.fresh(RaftNode.layer({ configuration })).pipe(Layer.provide(parts))
const eventLoop = { delay: () => ({ median: 0, p99: 0, max: 0 }), blocked: () => 0 }

const onNode = <A, E>(use: (node: RaftNode.Service) => Effect.Effect<A, E>) =>
  Effect.provide(Effect.flatMap(RaftNode.RaftNode, use), node)

const built = <A, E, R>(layer: Layer.Layer<A, E, R>) => Effect.scoped(Layer.build(layer))

const functions: Readonly<Record<string, () => Effect.Effect<unknown, unknown, unknown>>> = {
  "RaftNode.layer": () => built(Layer.provide(RaftNode.layer(wrong({ configuration })), parts)),
  "the settings of RaftNode.layer": () =>
    built(Layer.provide(RaftNode.layer({ configuration, settings: misspelt }), parts)),
  "StorageFile.layer": () => built(StorageFile.layer(wrong({ directory: "none", clusterId: "c", nodeId: "n1" }))),
  "TransportSocket.layer": () => built(Layer.provide(TransportSocket.layer(wrong({ id: "n1", urls })), parts)),
  "StorageMemory.makeDisk": () => Effect.sync(() => StorageMemory.makeDisk(wrong({ clusterId: "test", nodeId: "n1" }))),
  "StorageMemory.layer": () => built(StorageMemory.layer(wrong({ disk }))),
  "TransportMemory.layer": () => built(TransportMemory.layer(wrong({ network, id: "n1" }))),
  "TransportMemory.makeNetwork": () => Effect.sync(() => TransportMemory.makeNetwork(wrong({ seed: 1 }))),
  "TestCluster.make": () => TestCluster.make(wrong({ size: 1, stateMachine: KeyValueStore.layer, seed: 1 })),
  "KeyValueStore.layerWithLimits": () => built(KeyValueStore.layerWithLimits(misspelt)),
  "StateMachine.protocol": () => Effect.sync(() => StateMachine.protocol(wrong(schemas))),
  "EffectCluster.layerStorage": () => built(Layer.provide(EffectCluster.layerStorage(misspelt), client)),
  "Persistence.layerKeyValueStore": () => built(Layer.provide(Persistence.layerKeyValueStore(misspelt), client)),
  "Persistence.layerRateLimiterStore": () => built(Layer.provide(Persistence.layerRateLimiterStore(misspelt), client)),
  "Persistence.layerCircuitBreakerStore": () =>
    built(Layer.provide(Persistence.layerCircuitBreakerStore(misspelt), client)),
  "Persistence.layerPersistedQueueStore": () =>
    built(Layer.provide(Persistence.layerPersistedQueueStore(misspelt), client)),
  "Metrics.text": () => Effect.provide(Metrics.text(misspelt), node),
  "Metrics.layer": () => built(Layer.provide(Metrics.layer(misspelt), [node, HttpRouter.layer])),
  "the event loop of Metrics.layer": () =>
    built(Layer.provide(Metrics.layer({ eventLoop: wrong(eventLoop) }), [node, HttpRouter.layer])),
  "Simulation.format": () =>
    Effect.sync(() => Simulation.format({ report: {} } as Simulation.Failure, wrong({ replay: "" }))),
  "leases.grant": () => store.leases.grant(wrong({ ttl: "1 minute" })),
  "a transaction": () => store.txn(Txn.all(Txn.get("a")), misspelt),
  "read of a node": () => onNode(({ read }) => read(new Uint8Array(), misspelt)),
  "readAll of a node": () => onNode(({ readAll }) => readAll([], misspelt)),
  "readStale of a node": () => onNode(({ readStale }) => readStale(new Uint8Array(), misspelt)),
  "read of a client": () =>
    Effect.flatMap(
      RaftClient.make({ endpoints: ["n1"] }, () => Effect.never),
      (raft) => raft.read(new Uint8Array(), misspelt)
    ),
  "readStale of a client": () =>
    Effect.flatMap(
      RaftClient.make({ endpoints: ["n1"] }, () => Effect.never),
      (raft) => raft.readStale(new Uint8Array(), misspelt)
    )
}

describe("an unknown option", () => {
  for (const [name, call] of Object.entries(functions)) {
    it.effect(`is refused by ${name}`, () =>
      Effect.gen(function*() {
        const exit = yield* Effect.exit(Effect.suspend(call) as Effect.Effect<unknown, unknown>)
        assert.isTrue(Exit.isFailure(exit))
        if (Exit.isFailure(exit)) assert.include(String(Cause.squash(exit.cause)), "has no option \"Prefix-\"")
      }))
  }

  it.effect("or an unknown consistency is refused by a node, which goes on", () =>
    onNode(({ read, readAll }) =>
      Effect.gen(function*() {
        const options = { consistency: "stale" } as never
        for (const ask of [read(new Uint8Array(), options), readAll([new Uint8Array()], options)]) {
          const exit = yield* Effect.exit(ask as Effect.Effect<unknown, unknown>)
          assert.isTrue(Exit.isFailure(exit))
          if (Exit.isFailure(exit)) {
            assert.include(String(Cause.squash(exit.cause)), "consistency must be \"linearizable\"")
          }
        }
      })
    ))

  it("is refused by Settings.make, which knows all settings of released versions", () => {
    const refused = Settings.make(misspelt)
    assert.include("problems" in refused ? refused.problems.join() : "", "settings has no option \"Prefix-\"")
    assert.property(Settings.make({ ...Settings.defaults }), "settings")
  })
})
