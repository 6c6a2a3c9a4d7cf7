/** Tests a `Table` in the states, requests and replies of machines. */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as HashMap from "effect/HashMap"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as SchemaGetter from "effect/SchemaGetter"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { deepStrictEqual } from "node:assert"
import * as ArchiveReader from "../../src/features/archive/reading/ArchiveReader.ts"
import { serveInMemory } from "../../src/promise.ts"
import * as ProcedureJson from "../../src/server/api/machines/ProcedureJson.ts"
import * as MachineHistory from "../../src/server/MachineHistory.ts"
import * as Machine from "../../src/services/Machine.ts"
import { latestEncodings } from "../../src/services/machine/state/LevelRules.ts"
import * as StateContent from "../../src/services/machine/state/StateContent.ts"
import * as StateMachine from "../../src/services/StateMachine.ts"
import * as Table from "../../src/services/Table.ts"
import * as Simulation from "../../src/testing/Simulation.ts"
import { whileTimePasses } from "../../src/testing/TestCluster.ts"
import * as Banks from "../server/bank.ts"
import * as Archived from "../simulation/archivedCluster.ts"
import { observed } from "./machine/generatedStates.ts"
import { alarms, assertAgreed, byNode, compared, inCluster } from "./node/comparedCluster.ts"

const Prices = Table.schema(Schema.String, Schema.Int)
const pricesOf = (prices: Record<string, number>) => Table.fromIterable(Object.entries(prices))
const fruit = pricesOf({ fig: 3, apricot: 2, apple: 1 })

const failureOf = (exit: Exit.Exit<unknown, unknown>): string =>
  Exit.isFailure(exit) ? Cause.pretty(exit.cause) : "it succeeded"

const procedures = {
  commands: [
    Rpc.make("Put", { payload: { prices: Prices }, success: Prices, error: Schema.Literal("free") }),
    Rpc.make("Drop", { payload: { name: Schema.String } })
  ],
  queries: [Rpc.make("All", { success: Prices })],
  event: Prices
}
const Shop = Machine.make("shop", procedures)
const NextShop = Machine.make("shop", { ...procedures, version: 2, previous: Shop })

type ShopOf<Id> = Machine.Machine<
  Id,
  typeof procedures.commands[number],
  typeof procedures.queries[number],
  typeof Prices.Type
>

/** `Put` returns the table from before it, and fails only after it has written. */
const tableShop = <Id>(shop: ShopOf<Id>) =>
  shop.implement({ state: Prices, initial: Table.empty() })({
    Put: (all, { prices }) => {
      const state = Table.union(all, prices)
      if (Table.some(prices, (price) => price === 0)) return Result.fail("free" as const)
      return Result.succeed({ state, result: all, events: [prices] })
    },
    Drop: (all, { name }) => Result.succeed({ state: Table.remove(all, name) }),
    All: (all) => Result.succeed(all)
  })

const ShopLive = tableShop(Shop)

describe("a machine with a Table", () => {
  it.effect(
    "uses it as payload, result, answer and event, and keeps its order through a restart from a snapshot",
    inCluster({ machines: { shop: ShopLive } }, function*(cluster, { odd }) {
      const shop = yield* Banks.clientOf(Shop, cluster.client, false)
      yield* shop.Put({ prices: fruit })
      assert.strictEqual(yield* Effect.flip(shop.Put({ prices: pricesOf({ fig: 9, air: 0 }) })), "free")
      yield* Effect.andThen(compared, cluster.node(odd).takeSnapshot)
      yield* Effect.andThen(cluster.crash(odd), cluster.restart(odd))
      assert.deepStrictEqual([...yield* shop.Put({ prices: pricesOf({ kiwi: 4, apple: 5 }) })], [...fruit])
      yield* shop.Drop({ name: "fig" })
      assert.deepStrictEqual([...yield* shop.All()], [["kiwi", 4], ["apricot", 2], ["apple", 5]])
      const [first] = yield* Stream.runCollect(Stream.take(shop.events({ after: 0 }), 1))
      deepStrictEqual(first?.events, [fruit])
      yield* Effect.andThen(compared, assertAgreed(cluster))
    })
  )

  it.effect(
    "sends a watch each new answer",
    inCluster({ size: 1, machines: { shop: ShopLive } }, function*(cluster) {
      const shop = yield* Banks.clientOf(Shop, cluster.client, false)
      const answers = yield* Effect.forkChild(Stream.runCollect(Stream.take(shop.watch.All(), 3)))
      for (const fig of [1, 2]) yield* Effect.andThen(Effect.sleep(500), shop.Put({ prices: pricesOf({ fig }) }))
      assert.deepStrictEqual((yield* Fiber.join(answers)).map(Table.toValues), [[], [1], [2]])
    })
  )

  it.effect(
    "passes a simulation, whose invariant sees the rows from before each command",
    () =>
      Simulation.check(
        ShopLive,
        {
          command: (draws) =>
            draws.pick(
              [
                { _tag: "Put", prices: pricesOf({ [draws.pick(["a", "b", "c", "d"])]: draws.between(0, 3) }) },
                { _tag: "Drop", name: draws.pick(["a", "b", "c", "d"]) }
              ] as const
            ),
          invariant: (all, { before, command }) =>
            command._tag !== "Drop" || Table.size(all) === [...before].filter(([name]) => name !== command.name).length
        },
        { seeds: 1, faultyMs: 1000 }
      ),
    60_000
  )

  const storing = (names: string) =>
    StateMachine.make({
      command: Schema.Void,
      result: Schema.Void,
      query: Schema.Void,
      answer: Schema.Void,
      state: Prices,
      initial: Table.empty(),
      apply: (all) => ({ state: Table.setMany(all, Array.from(names, (name) => [name, 1])), result: undefined }),
      respond: () => undefined
    })

  it.effect(
    "is reported as diverged if its rows have another order than on the other servers",
    inCluster({ stateMachine: byNode((id) => storing(id === "n3" ? "ba" : "ab").layer) }, function*(cluster) {
      yield* storing("").on(cluster.client).propose()
      yield* compared
      assert.include((yield* alarms(cluster)).join(), "n3 diverged")
    })
  )

  it.effect("is replayed from an archive, and each step keeps its own rows", () =>
    Effect.gen(function*() {
      const figs = Array.from({ length: 80 }, (_, i) => i + 1)
      const archive = yield* Banks.inCluster(
        { machines: { shop: ShopLive } },
        Effect.fnUntraced(function*({ archive, cluster }) {
          const shop = yield* Banks.clientOf(Shop, cluster.client, false)
          for (const fig of figs) yield* shop.Put({ prices: pricesOf({ fig }) })
          yield* TestClock.adjust("3 seconds")
          return archive
        })
      )
      const steps = yield* Stream.runCollect(MachineHistory.replay(ShopLive, { archive }))
      assert.deepStrictEqual(
        steps.map(({ before, state }) => [Option.getOrElse(Table.get(before, "fig"), () => 0), Table.toValues(state)]),
        figs.map((fig) => [fig - 1, [fig]])
      )
    }))

  it.effect("is restored from an archived snapshot with blocks, in the order of its rows", () => {
    const program = { machines: { shop: ShopLive }, size: 1, seed: 1 }
    return Banks.inCluster(
      program,
      Effect.fnUntraced(function*({ archive, cluster, uploadBase }) {
        const shop = yield* Banks.clientOf(Shop, cluster.client, false)
        const prices = Table.fromIterable(Array.from({ length: 40 }, (_, i) => [`lot ${i}`, i + 1] as const))
        yield* Effect.andThen(shop.Put({ prices }), shop.Drop({ name: "lot 3" }))
        yield* whileTimePasses(Effect.andThen(cluster.node("n1").takeSnapshot, uploadBase("n1")))
        yield* Effect.andThen(shop.Drop({ name: "lot 5" }), TestClock.adjust("3 seconds"))
        const { bases, last } = (yield* Archived.periodsIn(archive)).at(-1) ?? assert.fail()
        const folder = Archived.folderOf(archive, bases[0]?.name.split("/")[0] ?? "")
        const { content } = yield* ArchiveReader.open(folder, { index: last })
        assert.include(new TextDecoder().decode(yield* Stream.mkUint8Array(content)), "\0tree 7")
        const restored = yield* Banks.clientOf(Shop, yield* Archived.restore(folder, last, program), false)
        assert.deepStrictEqual([...yield* whileTimePasses(restored.All())], [...yield* whileTimePasses(shop.All())])
      })
    )
  })

  it.effect("accepts a Table as JSON, and refuses a duplicate key", () =>
    Effect.gen(function*() {
      const { decode } = ProcedureJson.make(Rpc.make("Put", { payload: { prices: Prices } }))
      deepStrictEqual(yield* decode({ prices: [...fruit] }), { _tag: "Put", prices: fruit })
      assert.include((yield* Effect.flip(decode({ prices: [["a", 1], ["a", 2]] }))).message, "has a key twice")
    }))

  it("is refused in the promise form, whose states are JSON", async () => {
    const shop = { initial: {}, apply: (state: { prices?: unknown }): void => void (state.prices = fruit) }
    await using titan = await serveInMemory({ machines: { shop } })
    const error = await titan.machine("shop", shop).propose(undefined).catch(String)
    assert.include(String(error), "state.prices is an object of the class Table, which JSON can't keep")
  })
})

describe("a state with several tables", () => {
  const Row = Schema.Struct({ count: Schema.mutableKey(Schema.Int) })
  const Rows = Table.schema(Schema.Int, Row)

  /** Each command archives the table, raises its row, and sets a timer that brings it back. */
  const Days = StateMachine.make({
    command: Schema.Union([Schema.Literals(["count", "modify"]), Rows]),
    result: Schema.Void,
    query: Schema.Void,
    answer: Schema.Array(Schema.Int),
    state: Schema.Struct({ today: Rows, past: Table.schema(Schema.Int, Rows) }),
    initial: { today: Table.make([1, { count: 0 }]), past: Table.empty() },
    apply: ({ past, today }, command, { timeMs }) => {
      if (command === "modify") Table.getUnsafe(today, 1).count++
      const next = typeof command === "string" ? Table.modify(today, 1, ({ count }) => ({ count: count + 1 })) : command
      const timers = command === "count" ? { undo: { atMs: timeMs + 60_000, command: today } } : {}
      return { state: { today: next, past: Table.set(past, Table.size(past), today) }, result: undefined, timers }
    },
    respond: ({ past, today }) => [...Table.values(past), today].map((rows) => Table.getUnsafe(rows, 1).count)
  })

  it.effect(
    "keeps its old tables in rows and timers, and agrees after a restart from a snapshot",
    inCluster({ stateMachine: Days.layer, skipIdleTime: true }, function*(cluster, { odd }) {
      const days = Days.on(cluster.client)
      yield* Effect.andThen(days.propose("count"), days.propose("count"))
      yield* Effect.andThen(compared, cluster.node(odd).takeSnapshot)
      yield* Effect.andThen(cluster.crash(odd), cluster.restart(odd))
      yield* days.propose("count")
      yield* TestClock.adjust("61 seconds")
      assert.deepStrictEqual(yield* days.read(), [0, 1, 2, 3, 2])
      assert.deepStrictEqual(yield* alarms(cluster), [])
    })
  )

  it.effect("fails a handler that modifies a row which a command has set", () =>
    Effect.gen(function*() {
      const run = inCluster({ size: 1, stateMachine: Days.layer }, function*(cluster) {
        yield* Effect.andThen(Days.on(cluster.client).propose("count"), Days.on(cluster.client).propose("modify"))
      })
      assert.include(failureOf(yield* Effect.exit(run())), "must not change the state in place")
    }))
})

describe("replacing a HashMap with a Table", () => {
  const HashedLive = Shop.implement({ state: Schema.HashMap(Schema.String, Schema.Int), initial: HashMap.empty() })({
    Put: (all, { prices }) => Result.succeed({ state: HashMap.setMany(all, prices), result: Table.fromIterable(all) }),
    Drop: (all, { name }) => Result.succeed({ state: HashMap.remove(all, name) }),
    All: (all) => Result.succeed(Table.fromIterable(all))
  })
  const upgrade = Machine.upgrade(HashedLive, tableShop(NextShop), { state: (all) => Table.fromIterable(all) })

  it("is refused as a transformation, which would store the rows in another order", () => {
    const rows = Schema.HashMap(Schema.String, Schema.Int).pipe(
      Schema.decodeTo(Table.schema(Schema.String, Schema.Int), {
        decode: SchemaGetter.transform((all) => Table.fromIterable(all)),
        encode: SchemaGetter.transform((all) => HashMap.fromIterable(all))
      })
    )
    const same = <S>(state: S) => Result.succeed({ state, result: Table.empty<string, number>() })
    assert.throws(
      () =>
        Shop.implement({ state: Schema.Struct({ rows }), initial: { rows: Table.empty() } })({
          Put: same,
          Drop: (state) => Result.succeed({ state }),
          All: ({ rows }) => Result.succeed(rows)
        }),
      /stores a Table as a HashMap/
    )
  })

  for (const hasSnapshot of [true, false]) {
    it.effect(
      `is refused at the start, and works as a version; snapshot: ${hasSnapshot}`,
      inCluster({ machines: { shop: HashedLive } }, function*(cluster, { odd }) {
        const shop = yield* Banks.clientOf(Shop, cluster.client, false)
        yield* Effect.andThen(shop.Put({ prices: fruit }), compared)
        if (hasSnapshot) yield* cluster.node(odd).takeSnapshot
        yield* cluster.crash(odd)
        assert.match(
          failureOf(yield* Effect.exit(cluster.restartWith(odd, { machines: { shop: ShopLive } }))),
          /state was a HashMap or another collection and is a Table.*Nothing was changed\. Declare the change with upgrade/
        )
        for (const id of [odd, ...cluster.ids.filter((id) => id !== odd)]) {
          yield* cluster.restartWith(id, { machines: { shop: upgrade } })
        }
        yield* TestClock.adjust("10 seconds")
        assert.strictEqual(yield* Effect.flip(shop.Put({ prices: pricesOf({ air: 0 }) })), "free")
        deepStrictEqual(yield* shop.All(), fruit)
        yield* Effect.andThen(compared, assertAgreed(cluster))
      })
    )
  }
})

describe("a snapshot of a Table", () => {
  const many = Table.fromIterable(Array.from({ length: 3000 }, (_, i) => [`lot ${i}`, i] as const))

  it.each<[string, Schema.Codec<unknown, unknown>, unknown]>([
    ["an unfit value", Prices, Table.set(many, "lot 2000", 0.5)],
    ["an unfit value in a union", Schema.NullOr(Prices), pricesOf({ a: 0.5 })],
    ["unfit keys", Prices, Table.fromIterable<Table.Key, number>([[0.5, 1], [1n, 2], [true, 3]])],
    ["halves of characters", Prices, pricesOf({ "\ud83d": 1, "\ud83e": 2 })],
    ["the table in the place of another type", Schema.HashMap(Schema.String, Schema.Int), fruit],
    ["another type in the place of the table", Prices, HashMap.make(["a", 1])]
  ])("keeps %s", (_, schema, state) => {
    const { decode, encode } = StateContent.make(schema)
    assert.deepStrictEqual(observed(decode(encode(state, latestEncodings.snapshot))), observed(state))
  })

  it.effect("has the rows from its beginning, while commands change them", () =>
    Effect.gen(function*() {
      const { read, write } = StateContent.make(Prices)
      const taken = Table.set(many, "fig", 1)
      let live = taken
      const change = Effect.sync(() =>
        live = Table.remove(Table.set(live, "lot 2500", -1), `lot ${Table.size(live) - 900}`)
      )
      const restored = yield* read(Stream.tap(write(taken, latestEncodings.snapshot), () => change))
      assert.isBelow(Table.size(live), Table.size(taken))
      assert.deepStrictEqual([...restored], [...many, ["fig", 1]])
    }))
})
