import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as PlainMachine from "../../../../src/services/named-machines/PlainMachine.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { firstFailure, ready } from "../../../../src/services/status/Readiness.ts"
import { alarms, type Cluster, inCluster, type Machine } from "../comparedCluster.ts"

const Place = Schema.TaggedStruct("Place", { id: Schema.String })
const Order = Schema.Struct({ id: Schema.String })
const Numbered = Schema.Struct({ id: Schema.String, number: Schema.optionalKey(Schema.Int) })

interface Release {
  readonly order?: Schema.Codec<{ readonly id: string }, unknown>
  readonly make?: (id: string) => { readonly id: string; readonly number?: number }
  readonly hasCancel?: boolean
}

const shop = (
  { hasCancel, make = (id) => ({ id }), order = Order }: Release = {}
) =>
  StateMachine.make({
    command: Schema.Union([Place, ...hasCancel ? [Schema.TaggedStruct("Cancel", Order.fields)] : []]),
    result: Schema.Void,
    query: Schema.Void,
    answer: Schema.String,
    state: Schema.Array(order),
    initial: [],
    apply: (orders, { id }) => ({ state: [...orders, make(id)], result: undefined }),
    respond: (orders) => orders.map(({ id }) => id).join("")
  })

const Shop = shop()
const shouting = (id: string) => ({ id: id.toUpperCase() })
const Filling = shop({ order: Numbered, make: (id) => ({ id, number: 1 }) })

const problemOf = (cluster: Cluster, id: string) =>
  Effect.map(cluster.node(id).status, (one) => firstFailure(ready(one)))

/** Returns the problem that a tool for deployments would see when it gives up. */
const awaitReady = Effect.fnUntraced(function*(cluster: Cluster, id: string, ms = 3000) {
  for (let waited = 0; waited < ms && (yield* problemOf(cluster, id)) !== undefined; waited += 10) {
    yield* Effect.sleep(10)
  }
  return yield* problemOf(cluster, id)
})

/** With the default interval, only a trial compares within the time of these tests. */
const alone = (stateMachine: Machine) => ({ stateMachine, settings: {} })
const beside = (layer: Machine) => ({ machines: { shop: { layer } }, settings: {} })
const place = (cluster: Cluster, id: string, name?: string) =>
  Shop.on(cluster.client, name).propose({ _tag: "Place", id })
const restart = (cluster: Cluster, id: string) => Effect.andThen(cluster.crash(id), cluster.restart(id))
const settled = Effect.sleep(2000)

describe.each([
  { name: undefined, machine: "state machine", serve: alone, first: "leader" as const },
  { name: "shop", machine: "shop", serve: beside, first: "odd" as const }
])("the first server with a changed $machine ($first)", ({ first, machine, name, serve }) => {
  const releases = {
    "a fixed handler": shop({ make: shouting }),
    "a filled new field": Filling,
    "a changed handler and a new command": shop({ make: shouting, hasCancel: true })
  }
  for (const [title, { layer }] of Object.entries(releases)) {
    it.effect(
      `never becomes ready with ${title}`,
      inCluster(serve(Shop.layer), function*(cluster, roles) {
        yield* place(cluster, "a", name)
        yield* settled
        yield* cluster.node(roles[first]).takeSnapshot
        yield* cluster.crash(roles[first])
        yield* place(cluster, "b", name)
        yield* cluster.restartWith(roles[first], serve(layer))
        assert.include(yield* awaitReady(cluster, roles[first]), "a handler has probably changed")
        assert.deepStrictEqual(yield* alarms(cluster), [`${roles[first]} diverged: ${machine}`])
      })
    )
  }
})

describe("a trial", () => {
  const deploy = Effect.fnUntraced(function*(cluster: Cluster, id: string, layer: Machine, ms = 1000) {
    yield* cluster.restartWith(id, beside(layer))
    assert.isUndefined(yield* awaitReady(cluster, id, ms))
  })
  const begin = Effect.fnUntraced(function*(cluster: Cluster) {
    yield* place(cluster, "a", "shop")
    yield* settled
    for (const id of cluster.ids) yield* cluster.node(id).takeSnapshot
  })
  const trigger = (cluster: Cluster) => Effect.andThen(place(cluster, "b", "shop"), Effect.sleep(1500))

  it.effect(
    "finds a later difference at once, which the former program ends",
    inCluster(beside(Shop.layer), function*(cluster, { odd }) {
      yield* begin(cluster)
      yield* deploy(cluster, odd, Filling.layer)
      yield* trigger(cluster)
      assert.include(yield* problemOf(cluster, odd), "start it with the former program")
      yield* restart(cluster, odd)
      assert.include(yield* awaitReady(cluster, odd), "start it with the former program")
      yield* deploy(cluster, odd, Shop.layer)
    })
  )

  const plain = (step: number, usesTime: boolean): Machine =>
    PlainMachine.make({ initial: {}, usesTime, apply: (state) => void Object.assign(state, { step }) }).layer
  it.effect(
    "covers a plain object that also begins to use the time",
    inCluster(beside(plain(1, false)), function*(cluster, { odd, other }) {
      const count = Effect.andThen(PlainMachine.on(cluster.client, "shop").propose(1), Effect.sleep(1500))
      yield* count
      yield* deploy(cluster, other, plain(1, true))
      yield* cluster.node(odd).takeSnapshot
      yield* deploy(cluster, odd, plain(2, true))
      yield* count
      assert.deepStrictEqual(yield* alarms(cluster), [`${odd} diverged: shop`])
    })
  )

  it.effect(
    "does not wait for a dead member, and fails only the restarted server of a dispute",
    inCluster(beside(Shop.layer), function*(cluster, { leader, odd, other }) {
      yield* begin(cluster)
      yield* cluster.crash(other)
      yield* deploy(cluster, odd, Filling.layer)
      yield* trigger(cluster)
      assert.deepStrictEqual(yield* alarms(cluster), [`${leader} disputed: shop`, `${odd} disputed: shop`].toSorted())
      assert.include(yield* problemOf(cluster, odd), "a handler has probably changed")
      assert.isUndefined(yield* problemOf(cluster, leader))
      yield* restart(cluster, odd)
      assert.include(yield* awaitReady(cluster, odd), "a handler has probably changed")
      for (const id of [leader, odd]) yield* cluster.crash(id)
      for (const id of [leader, odd]) yield* cluster.restart(id)
      yield* Effect.sleep(5000)
      for (const id of [leader, odd]) assert.isUndefined(yield* problemOf(cluster, id))
    })
  )

  it.effect(
    "ends if the leader does not compare",
    inCluster(beside(Shop.layer), function*(cluster, { leader, odd }) {
      yield* begin(cluster)
      yield* cluster.restartWith(leader, { compareIntervalMs: 0 })
      yield* settled
      yield* cluster.client.transferLeadership(leader)
      yield* restart(cluster, odd)
      assert.include(yield* awaitReady(cluster, odd, 1000), "is comparing its state")
      assert.isUndefined(yield* awaitReady(cluster, odd))
    })
  )

  it.effect(
    "tells the operator to keep the state of an old server that new ones outvote",
    inCluster(beside(Shop.layer), function*(cluster, { leader, odd, other }) {
      yield* begin(cluster)
      for (const id of [odd, other]) yield* deploy(cluster, id, Filling.layer)
      yield* trigger(cluster)
      assert.deepStrictEqual(yield* alarms(cluster), [`${leader} diverged: shop`])
      assert.include(yield* problemOf(cluster, leader), "don't repair or upgrade it yet")
      yield* restart(cluster, leader)
      assert.include(yield* awaitReady(cluster, leader), "don't repair or upgrade it yet")
    })
  )
})
