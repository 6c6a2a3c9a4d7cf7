/** Tests the exported layers in a program that uses two clusters. */
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Titan from "../../../src/index.ts"
import * as Testing from "../../../src/testing.ts"

const { KeyValueClient: { KeyValueClient }, Persistence, RaftClient: { RaftClient } } = Titan

/** Lists the layers among the members of modules and their classes. */
const layersIn = (holder: object, depth: number): ReadonlyArray<string> =>
  Object.entries(holder).flatMap(([name, member]) => {
    if (Layer.isLayer(member)) return [name]
    return depth === 0 ? [] : layersIn(Object(member), depth - 1).map((inner) => `${name}.${inner}`)
  })

type ClientLayer = Layer.Layer<never, unknown, Titan.KeyValueClient.KeyValueClient | Titan.RaftClient.RaftClient>

const constants: Readonly<Record<string, ClientLayer>> = {
  "KeyValueClient.KeyValueClient.layer": KeyValueClient.layer,
  "Persistence.layer": Persistence.layer,
  "Persistence.layerBacking": Persistence.layerBacking
}

const reused: Readonly<Record<string, ClientLayer>> = {
  layerKeyValueStore: Persistence.layerKeyValueStore(),
  layerCircuitBreakerStore: Persistence.layerCircuitBreakerStore(),
  layerPersistedQueueStore: Persistence.layerPersistedQueueStore(),
  layerRateLimiterStore: Persistence.layerRateLimiterStore(),
  layerStorage: Titan.EffectCluster.layerStorage(),
  layerRunnerStorage: Titan.EffectCluster.layerRunnerStorage(),
  layerMessageStorage: Titan.EffectCluster.layerMessageStorage(),
  "KeyValueConfig.layer": Titan.KeyValueConfig.layer("settings/"),
  "SqlDriver.layer": Titan.SqlDriver.layer({ database: "shop" })
}

/** Builds the layers in one program, and returns the first service of each. */
const servicesOf = Effect.fnUntraced(function*(layers: ReadonlyArray<Layer.Layer<never, unknown>>) {
  const memoMap = yield* Layer.makeMemoMap
  const scope = yield* Effect.scope
  const built = yield* Effect.forEach(layers, (layer) => Layer.buildWithMemoMap(layer, memoMap, scope))
  return built.map((context): unknown => [...Context.omit(Layer.CurrentMemoMap)(context).mapUnsafe.values()][0])
})

it("the package exports no constant layers but the known ones", () => {
  assert.sameMembers(
    [...layersIn({ ...Titan, ...Testing }, 2)],
    [...Object.keys(constants), "KeyValueStore.layer", "RaftHttp.layer"]
  )
})

for (const [name, layer] of Object.entries({ ...constants, ...reused })) {
  it.effect(`${name} is built once for each cluster`, () =>
    Effect.gen(function*() {
      const cluster = Testing.TestCluster.make({ size: 1, seed: 1, stateMachine: Titan.KeyValueStore.layer })
      const europe = yield* cluster
      const america = yield* cluster
      const layers = [europe, america, europe].map(({ client }) =>
        Layer.provide(layer, Layer.provideMerge(KeyValueClient.layer, Layer.succeed(RaftClient, client)))
      )
      const [first, other, again] = yield* Testing.TestCluster.whileTimePasses(servicesOf(layers))
      assert.isTrue(first !== other)
      assert.isTrue(first === again)
    }))
}

it.effect("two nodes never share a store, even a decorated one", () =>
  Effect.gen(function*() {
    const { layer } = Titan.KeyValueStore
    const decorated = Titan.StateMachine.around(layer, {})
    assert.strictEqual(new Set(yield* servicesOf([layer, layer, decorated, decorated])).size, 4)
  }))
