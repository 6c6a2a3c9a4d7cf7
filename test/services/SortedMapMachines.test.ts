/** Tests a `SortedMap` in the states, requests and replies of machines. */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as HashMap from "effect/HashMap"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { serveInMemory } from "../../src/promise.ts"
import * as ProcedureJson from "../../src/server/api/machines/ProcedureJson.ts"
import * as MachineHistory from "../../src/server/MachineHistory.ts"
import * as Machine from "../../src/services/Machine.ts"
import { between } from "../../src/services/machine/encoding/SchemaChanges.ts"
import { describe as layoutOf } from "../../src/services/machine/encoding/SchemaLayout.ts"
import * as StateEncoding from "../../src/services/machine/encoding/StateEncoding.ts"
import { latestEncodings } from "../../src/services/machine/state/LevelRules.ts"
import * as StateContent from "../../src/services/machine/state/StateContent.ts"
import * as StateOutline from "../../src/services/machine/state/StateOutline.ts"
import * as UnstableKeys from "../../src/services/machine/state/UnstableKeys.ts"
import { NamedMachine } from "../../src/services/named-machines/NamedMachine.ts"
import * as SortedMap from "../../src/services/SortedMap.ts"
import * as StateMachine from "../../src/services/StateMachine.ts"
import * as Simulation from "../../src/testing/Simulation.ts"
import * as Banks from "../server/bank.ts"
import { observed } from "./machine/generatedStates.ts"
import { alarms, assertAgreed, byNode, compared, inCluster } from "./node/comparedCluster.ts"

type AnySchema = Schema.Codec<unknown, unknown>

const Prices = SortedMap.schema(Schema.String, Schema.Int)
const Hashed = Schema.HashMap(Schema.String, Schema.Int)
const pricesOf = (prices: Record<string, number>) => SortedMap.fromIterable(Object.entries(prices))

const procedures = {
  commands: [Rpc.make("Put", { payload: { prices: Prices }, success: Prices })],
  queries: [Rpc.make("Page", { payload: { prefix: Schema.String }, success: Prices })],
  event: Prices
}
const Shop = Machine.make("shop", procedures)
const NextShop = Machine.make("shop", { ...procedures, version: 2, previous: Shop })

type ShopOf<Id> = Machine.Machine<Id, typeof procedures.commands[0], typeof procedures.queries[0], typeof Prices.Type>

const sortedShop = <Id>(shop: ShopOf<Id>) =>
  shop.implement({ state: Prices, initial: SortedMap.empty() })({
    Put: (all, { prices }) =>
      Result.succeed({
        state: [...prices].reduce((map, [name, price]) => SortedMap.set(map, name, price), all),
        result: all,
        events: [prices]
      }),
    Page: (all, { prefix }) => Result.succeed(SortedMap.fromIterable(SortedMap.range(all, { prefix })))
  })

const hashedShop = <Id>(shop: ShopOf<Id>) =>
  shop.implement({ state: Hashed, initial: HashMap.empty() })({
    Put: (all, { prices }) =>
      Result.succeed({ state: HashMap.setMany(all, prices), result: SortedMap.fromIterable(all), events: [prices] }),
    Page: (all) => Result.succeed(SortedMap.fromIterable(all))
  })

const ShopLive = sortedShop(Shop)
const fruit = pricesOf({ fig: 3, apricot: 2, apple: 1 })
const failureOf = (exit: Exit.Exit<unknown, unknown>): string =>
  Exit.isFailure(exit) ? String(Cause.squash(exit.cause)) : "it succeeded"

describe("a machine with a SortedMap", () => {
  it.effect(
    "has it as payload, result, answer and event, and agrees after a restart from a snapshot",
    inCluster({ machines: { shop: ShopLive } }, function*(cluster, { odd }) {
      const shop = yield* Banks.clientOf(Shop, cluster.client, false)
      yield* shop.Put({ prices: fruit })
      yield* Effect.andThen(compared, cluster.node(odd).takeSnapshot)
      yield* Effect.andThen(cluster.crash(odd), cluster.restart(odd))
      assert.deepStrictEqual(yield* shop.Put({ prices: pricesOf({ ape: 9 }) }), fruit)
      assert.deepStrictEqual([...yield* shop.Page({ prefix: "ap" })], [["ape", 9], ["apple", 1], ["apricot", 2]])
      const [first] = yield* Stream.runCollect(Stream.take(shop.events({ after: 0 }), 1))
      assert.deepStrictEqual(first?.events, [fruit])
      assert.include(failureOf(yield* Effect.exit(shop.Put({ prices: pricesOf({ "\ud83d": 1 }) }))), "surrogate")
      yield* Effect.andThen(compared, assertAgreed(cluster))
    })
  )

  it.effect(
    "passes a simulation with requests from its schemas",
    () => Simulation.check(ShopLive, {}, { seeds: 1, faultyMs: 1000, commands: 0 }),
    60_000
  )

  const storing = (key: string) =>
    StateMachine.make({
      command: Schema.Void,
      result: Schema.Void,
      query: Schema.Void,
      answer: Schema.Void,
      state: Prices,
      initial: SortedMap.empty(),
      apply: (all) => ({ state: SortedMap.set(all, key, 1), result: undefined }),
      respond: () => undefined
    })

  it.effect(
    "is marked if its keys differ from those of the other servers",
    inCluster({ stateMachine: byNode((id) => storing(id === "n3" ? "b" : "a").layer) }, function*(cluster) {
      yield* storing("a").on(cluster.client).propose()
      yield* compared
      assert.include((yield* alarms(cluster)).join(), "n3 diverged")
    })
  )

  it.effect("is replayed from an archive", () =>
    Effect.gen(function*() {
      const archive = yield* Banks.inCluster(
        { machines: { shop: ShopLive } },
        Effect.fnUntraced(function*({ archive, cluster }) {
          const shop = yield* Banks.clientOf(Shop, cluster.client, false)
          yield* shop.Put({ prices: fruit })
          yield* shop.Put({ prices: pricesOf({ fig: 4 }) })
          yield* TestClock.adjust("3 seconds")
          return archive
        })
      )
      const steps = yield* Stream.runCollect(MachineHistory.replay(ShopLive, { archive }))
      assert.deepStrictEqual(steps.map(({ state }) => state), [fruit, SortedMap.set(fruit, "fig", 4)])
    }))

  it.effect("takes it as JSON, and describes it as a list of pairs", () =>
    Effect.gen(function*() {
      const { decode, describe } = ProcedureJson.make(Rpc.make("Put", { payload: { prices: Prices } }))
      assert.deepStrictEqual<unknown>(yield* decode({ prices: [...fruit].toReversed() }), {
        _tag: "Put",
        prices: fruit
      })
      assert.include((yield* Effect.flip(decode({ prices: [["a", 1], ["a", 2]] }))).message, "has a key twice")
      assert.deepStrictEqual(
        describe(),
        ProcedureJson.make(Rpc.make("Put", { payload: { prices: Hashed } })).describe()
      )
      const byDay = SortedMap.schema(Schema.Date, Schema.Null)
      const unclear = ProcedureJson.make(Rpc.make("Put", { payload: { byDay } })).decode({ byDay: [["1/2/24", null]] })
      assert.include((yield* Effect.flip(unclear)).message, "must be a date")
    }))

  it("is refused in the promise form, whose states are JSON", async () => {
    const shop = {
      initial: {},
      apply: (state: { prices?: unknown }): void => void (state.prices = fruit),
      query: (state: object): object => state
    }
    await using titan = await serveInMemory({ machines: { shop } })
    const error = await titan.machine("shop", shop).propose(undefined).catch(String)
    assert.include(String(error), "state.prices is an object of the class SortedMap, which JSON can't keep")
    assert.deepStrictEqual(await titan.machine("shop", shop).read(), {})
  })
})

describe.each([
  {
    name: "a HashMap with a SortedMap",
    before: hashedShop(Shop),
    after: ShopLive,
    upgrade: Machine.upgrade(hashedShop(Shop), sortedShop(NextShop), { state: SortedMap.fromIterable }),
    undone: Machine.upgrade(hashedShop(Shop), hashedShop(NextShop), { state: (all) => all }),
    problem: "state was a HashMap or another collection and is a SortedMap"
  },
  {
    name: "a SortedMap with a HashMap",
    before: ShopLive,
    after: hashedShop(Shop),
    upgrade: Machine.upgrade(ShopLive, hashedShop(NextShop), { state: (all) => HashMap.fromIterable(all) }),
    undone: Machine.upgrade(ShopLive, sortedShop(NextShop), { state: (all) => all }),
    problem: "state was a SortedMap and is a HashMap or another collection"
  }
])("replacing $name", ({ after, before, problem, undone, upgrade }) => {
  for (const [alone, hasSnapshot] of [[true, true], [true, false], [false, true], [false, false]] as const) {
    const program = (shop: typeof after | typeof undone | typeof upgrade) =>
      alone ? { stateMachine: shop } : { machines: { shop } }
    it.effect(
      `is refused at the start, and works as a version; alone: ${alone}, snapshot: ${hasSnapshot}`,
      inCluster(program(before), function*(cluster, { odd }) {
        const shop = yield* Banks.clientOf(Shop, cluster.client, alone)
        yield* Effect.andThen(shop.Put({ prices: fruit }), compared)
        if (hasSnapshot) yield* cluster.node(odd).takeSnapshot
        yield* cluster.crash(odd)
        const refusal = failureOf(yield* Effect.exit(cluster.restartWith(odd, program(after))))
        assert.match(refusal, new RegExp(`${problem}.*Nothing was changed.*upgrade`))
        for (const id of [odd, ...cluster.ids.filter((id) => id !== odd)]) {
          yield* cluster.restartWith(id, program(upgrade))
        }
        yield* TestClock.adjust("10 seconds")
        assert.deepStrictEqual(yield* shop.Put({ prices: fruit }), fruit)
        yield* Effect.andThen(compared, assertAgreed(cluster))
        assert.include(failureOf(yield* Effect.exit(cluster.restartWith(odd, program(undone)))), "has another order")
      })
    )
  }
})

describe("a named machine without a snapshot", () => {
  const withState = <S>(state: Schema.Codec<S, unknown>, initial: S) =>
    Shop.implement({ state, initial })({
      Put: (state) => Result.succeed({ state, result: fruit }),
      Page: () => Result.succeed(fruit)
    })

  it.effect(
    "may gain a SortedMap as an optional field",
    inCluster({ machines: { shop: withState(Schema.Struct({}), {}) } }, function*(cluster, { odd }) {
      const shop = yield* Banks.clientOf(Shop, cluster.client, false)
      yield* Effect.andThen(shop.Put({ prices: fruit }), compared)
      const added = withState(Schema.Struct({ prices: Schema.optionalKey(Prices) }), {})
      yield* cluster.restartWith(odd, { machines: { shop: added } })
      yield* Effect.andThen(shop.Put({ prices: fruit }), compared)
      yield* assertAgreed(cluster)
    })
  )

  it.effect("takes an opening of 0.6.0, which has no schema of the state, only without a SortedMap", () =>
    Effect.gen(function*() {
      const check = ({ layer }: Pick<typeof ShopLive, "layer">) =>
        StateMachine.StateMachine.useSync((machine) =>
          new NamedMachine("shop", machine).requireSameOrder(undefined, { name: "shop", level: 0 })
        ).pipe(Effect.provide(layer))
      yield* check(hashedShop(Shop))
      assert.match(failureOf(yield* Effect.exit(check(ShopLive))), /has gained a SortedMap.*upgrade.*take a snapshot/)
    }))
})

describe("a state with a SortedMap", () => {
  const { snapshot } = latestEncodings
  const encode = (schema: AnySchema, state: unknown, encoding = snapshot) =>
    StateContent.make(schema).encode(state, encoding)
  const many = Array.from({ length: 500 }, (_, i) => [`lot ${i}`, i] as const)

  it("has the same bytes after any order of updates", () => {
    const [a, b] = [many, many.toReversed()].map(SortedMap.fromIterable)
    for (const encoding of [snapshot, StateEncoding.unordered]) {
      assert.deepStrictEqual(encode(Prices, a, encoding), encode(Prices, b, encoding))
    }
  })

  it("has a copy as large as that of a HashMap, which may exceed the map itself, as for a Map", () => {
    const { size } = StateContent.surveying(Prices, snapshot)(SortedMap.fromIterable(many))
    assert.isAbove(size.objectBytes, 10 * many.length)
    assert.strictEqual(size.pairBytes, 80 * many.length)
    const hashed = StateContent.surveying(Hashed, snapshot)(HashMap.fromIterable(many))
    assert.deepStrictEqual(hashed.size, { ...size, pairBytes: 0 })
    const native = StateContent.surveying(Schema.ReadonlyMap(Schema.String, Schema.Int), snapshot)(new Map(many))
    assert.deepStrictEqual(native.size, size)
  })

  it.each<[string, AnySchema, unknown]>([
    ["an unfit value", Prices, pricesOf({ a: 0.5 })],
    ["an unfit value in a union", Schema.NullOr(Prices), pricesOf({ a: 0.5 })],
    [
      "an unfit key",
      SortedMap.schema(Schema.Int, Schema.Int),
      SortedMap.fromIterable<SortedMap.Key, number>([[0.5, 1], [[new Date(1)], 2]])
    ],
    ["halves of characters", Prices, pricesOf({ "\ud83d": 1, "\ud83e": 2 })],
    ["the map in the place of another type", Hashed, fruit],
    ["another type in the place of the map", Prices, HashMap.make(["a", 1])]
  ])("keeps %s in a snapshot", (_, schema, state) => {
    assert.deepStrictEqual(observed(StateContent.make(schema).decode(encode(schema, state))), observed(state))
  })

  it("gets no snapshot if a modified key would make that unreadable", () => {
    const days = SortedMap.fromIterable([[new Date(1), null], [new Date(2), null]])
    for (const [day] of days) day.setTime(0)
    assert.throws(() => encode(SortedMap.schema(Schema.Date, Schema.Null), days), "a key of a SortedMap was modified")
  })

  it("stays comparable with an optional field, but not with a HashMap", () => {
    const outline = (schema: AnySchema) => StateOutline.of(schema, "") ?? assert.fail("no outline")
    const lots = (fields: Schema.Struct.Fields) =>
      outline(SortedMap.schema(Schema.Int, Schema.Struct(fields)) as AnySchema)
    assert.isTrue(StateOutline.areComparable(lots({}), lots({ note: Schema.optionalKey(Schema.String) })))
    assert.isFalse(StateOutline.areComparable(lots({}), lots({ note: Schema.String })))
    assert.isFalse(StateOutline.areComparable(outline(Prices), outline(Hashed)))
  })

  it("differs from other collections at any depth, and leaves their layouts as they are", () => {
    const within = (prices: AnySchema) => layoutOf(Schema.Struct({ shops: Schema.Array(Schema.NullOr(prices)) }))
    const Mapped = Schema.ReadonlyMap(Schema.String, Schema.Int)
    assert.include(between(within(Mapped), within(Prices), "state").misread, "state.shops[…] { array } was")
    assert.isUndefined(between(within(Mapped), within(Hashed), "state").misread)
    assert.notInclude(JSON.stringify(within(Hashed)), "isSorted")
  })

  it("has a stable hash as the key of a HashSet", () => assert.isFalse(UnstableKeys.areIn(Schema.HashSet(Prices))))
})

describe("the audit", () => {
  const Days = SortedMap.schema(Schema.Date, Schema.mutable(Schema.Array(Schema.Int)))
  it.effect.each<[string, (day: Date, items: Array<number>) => unknown, string]>([
    ["key", (day) => day.setTime(5), "apply modified its state argument"],
    ["value", (_, items) => items.push(1), "must not change the state in place"]
  ])("finds a handler that modifies a %s", ([, modify, problem]) => {
    const machine = StateMachine.make({
      command: Schema.Void,
      result: Schema.Void,
      query: Schema.Void,
      answer: Schema.Void,
      state: Days,
      initial: SortedMap.fromIterable<Date, Array<number>>([[new Date(0), []]]),
      apply: (days) => {
        for (const [day, items] of days) modify(day, items)
        return { state: days, result: undefined }
      },
      respond: () => undefined
    })
    const run = inCluster({ size: 1, stateMachine: machine.layer }, function*(cluster) {
      yield* machine.on(cluster.client).propose()
    })
    return Effect.map(Effect.exit(run()), (exit) => {
      assert.include(Exit.isFailure(exit) ? Cause.pretty(exit.cause) : "it passed", problem)
    })
  })
})
