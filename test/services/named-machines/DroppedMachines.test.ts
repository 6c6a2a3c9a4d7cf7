/** Tests the drop of a machine on whole clusters, and the releases that follow it. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import { besideStore } from "../../../src/server/history/OneMachine.ts"
import * as LiveQuery from "../../../src/services/LiveQuery.ts"
import * as ConsumerEntries from "../../../src/services/machine/encoding/ConsumerEntries.ts"
import * as DropEntries from "../../../src/services/machine/encoding/DropEntries.ts"
import * as NamedRequests from "../../../src/services/machine/encoding/NamedRequests.ts"
import { hostedBy } from "../../../src/services/machine/interface/HostedMachines.ts"
import { definitionsOf } from "../../../src/services/machine/typed/Definition.ts"
import * as StateMachine from "../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { quietly } from "../../layers/storageDirectory.ts"
import { leaderOf, others } from "../cluster.ts"
import { alarms, compared, inCluster, layer, Letters } from "../node/comparedCluster.ts"
import { counting, handlers, Till, TillLive, upTo } from "../procedures/till.ts"
import { clusterOf, Counter, counter, failureOf, onlyOrders } from "./deployments.ts"

const { whileTimePasses } = TestCluster

const both = KeyValueStore.layerWithMachines({ orders: Counter, promos: Counter })
const voters = ["n1", "n2", "n3"]
const wasDropped = /the state machine \w+ was dropped at revision \d+/
const started = "it started"

const withPromos = Effect.gen(function*() {
  const made = yield* clusterOf(both)
  const orders = Counter.on(made.cluster.client, "orders")
  const promos = Counter.on(made.cluster.client, "promos")
  yield* whileTimePasses(Effect.all([orders.propose({ add: 1 }), promos.propose({ add: 5 })]))
  return { ...made, orders, promos, drop: whileTimePasses(made.cluster.dropMachine("promos")) }
})

describe("a dropped machine", () => {
  it.effect("leaves by a rolling release, and neither program opens it again", () =>
    Effect.gen(function*() {
      const { drop, orders, promos, restart } = yield* withPromos
      yield* drop
      let total = 1
      for (const program of [both, onlyOrders, both]) {
        for (const id of voters) {
          assert.deepStrictEqual(yield* restart([id], program), [started])
          for (const error of [yield* failureOf(promos.propose({ add: 1 })), yield* failureOf(promos.read())]) {
            assert.match(error.message, wasDropped)
            assert.propertyVal(error, "outcome", "not-applied")
          }
          assert.strictEqual(yield* whileTimePasses(orders.propose({ add: 1 })), ++total)
        }
      }
    }))

  it.effect("ignores an opening that the leader has appended before it applied the drop", () =>
    Effect.gen(function*() {
      const opening = NamedRequests.encodeOpening({ name: "promos", level: 0 })
      const log = [opening, DropEntries.encode("promos"), opening].map((command, i) => ({
        index: i + 1,
        term: 1,
        command
      }))
      const old = yield* Effect.provide(StateMachine.StateMachine, both)
      yield* old.apply(log)
      assert.isFalse(hostedBy(old).all.find(({ name }) => name === "promos")?.isOpen())
      const next = yield* Effect.provide(StateMachine.StateMachine, onlyOrders)
      yield* next.restore(yield* old.snapshot)
      assert.isUndefined(next.machines?.problemWith(log.slice(2)))
      yield* next.apply(log.slice(2))
    }))

  it.effect("is gone from the drop on in a replay of its history", () =>
    Effect.gen(function*() {
      const names = new Set<string>()
      const replayed = besideStore("promos", yield* Effect.provide(StateMachine.StateMachine, Counter.layer), names)
      const opening = NamedRequests.encodeOpening({ name: "promos", level: 0 })
      const present: Array<boolean> = []
      for (const command of [opening, DropEntries.encode("orders"), DropEntries.encode("promos"), opening]) {
        yield* replayed.apply([{ index: present.length + 1, term: 1, command }])
        present.push(names.has("promos"))
      }
      assert.deepStrictEqual(present, [true, true, false, false])
    }))

  it.effect("does not apply a command that was sent together with the drop", () =>
    Effect.gen(function*() {
      const { cluster, restart } = yield* withPromos
      const { client } = cluster
      const [, late] = yield* whileTimePasses(Effect.all(
        [client.propose(DropEntries.encode("promos")), Effect.result(Counter.on(client, "promos").propose({ add: 1 }))],
        { concurrency: "unbounded" }
      ))
      assert(Result.isFailure(late))
      assert.propertyVal(late.failure, "outcome", "not-applied")
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(yield* restart(voters, onlyOrders), [started, started, started])
    }))

  it.effect.each([false, true])(
    "is needed once more by a server that was down, which catches up by a snapshot: %s",
    (isCompacted) =>
      Effect.gen(function*() {
        const { cluster, drop, orders, restart, totalAt } = yield* withPromos
        const [id = ""] = others(cluster, yield* leaderOf(cluster))
        if (isCompacted) yield* cluster.crash(id)
        else yield* cluster.pause(id)
        if (isCompacted) yield* drop
        else yield* whileTimePasses(cluster.client.propose(DropEntries.encode("promos")))
        const [refusal = ""] = yield* restart([id], onlyOrders)
        assert.include(refusal, "contains promos. If you want to delete the machine")
        assert.deepStrictEqual(yield* restart([id], both), [started])
        yield* drop
        assert.deepStrictEqual(yield* restart([id], onlyOrders), [started])
        yield* whileTimePasses(orders.propose({ add: 1 }))
        yield* TestClock.adjust("1 second")
        assert.strictEqual(yield* totalAt(id, "orders"), 2)
      })
  )

  it.effect("is not needed by a new server, and gives its name to no other machine", () =>
    Effect.gen(function*() {
      const { cluster, drop, promos, restart, totalAt } = yield* withPromos
      yield* drop
      yield* restart(["n4"], onlyOrders)
      yield* whileTimePasses(
        cluster.client.reconfigure([{ _tag: "Add", id: "n4", address: undefined, becomes: "Voter" }])
      )
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual(yield* totalAt("n4", "orders"), 1)
      const other = counter(Schema.Struct({ add: Schema.Int, by: Schema.String }))
      const reusing = KeyValueStore.layerWithMachines({ orders: Counter, promos: other })
      assert.deepStrictEqual(yield* restart(cluster.ids, reusing), Array(4).fill(started))
      assert.include((yield* failureOf(promos.propose({ add: 1 }))).message, "A new machine needs another name")
    }))

  it.effect(
    "no longer keeps a server whose state of it differed from serving",
    inCluster({ machines: { letters: { layer } } }, function*(cluster, { odd }) {
      yield* Letters.on(cluster.client, "letters").propose({ [odd]: "x" })
      yield* Effect.sleep("6 seconds")
      assert.deepStrictEqual(yield* alarms(cluster), [`${odd} diverged: letters`])
      yield* cluster.dropMachine("letters")
      yield* compared
      assert.deepStrictEqual(yield* alarms(cluster), [])
      yield* cluster.restartWith(odd, { machines: {} })
    })
  )

  it.effect("ends its watches, timers and consumers, frees its data, and leaves the cluster idle", () => {
    const lines: Array<string> = []
    const ticking = Till.implement(counting)({
      ...handlers,
      Emit: (total) =>
        Result.succeed({
          state: total,
          timers: { tick: { atMs: Date.now() + 500, command: { _tag: "Emit", events: [] } } }
        })
    })
    return Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const till = yield* Till.client
      let isUp = false
      const send = () => isUp ? Effect.void : Effect.fail("the receiver is down")
      yield* Layer.build(Till.layerConsumer("mail", { start: "oldest" }, send))
      yield* till.Pay({ order: "a", cents: 7 })
      yield* till.Emit({ events: [] })
      const seen: Array<number> = []
      const watch = yield* Stream.runForEach(
        LiveQuery.follow(till.watch.Total()),
        (total) => Effect.sync(() => seen.push(total))
      ).pipe(
        Effect.flip,
        Effect.forkChild
      )
      yield* TestClock.adjust("2 seconds")
      const { message } = yield* Effect.flip(cluster.dropMachine("till"))
      assert.match(message, /mail of till still has a backlog of 1.*titan machine drop-consumer till mail$/)
      assert.strictEqual(yield* till.Total(), 7)
      isUp = true
      yield* TestClock.adjust("10 seconds")

      yield* cluster.dropMachine("till")
      assert.match((yield* Fiber.join(watch)).message, wasDropped)
      assert.deepStrictEqual(seen, [7])
      assert.match((yield* Effect.flip(till.Pay({ order: "a", cents: 7 }))).message, wasDropped)
      yield* TestClock.adjust("5 seconds")
      const before = yield* cluster.node("n1").status
      lines.length = 0
      yield* TestClock.adjust("2 minutes")
      const after = yield* cluster.node("n1").status
      assert.deepStrictEqual([after.lastApplied, after.ownMachines, lines], [before.lastApplied, [], []])
      for (const id of voters) {
        const { clocks, delivery } = hostedBy(cluster.machine(id)).all[1]?.machine.nodeHooks ?? {}
        const held = [delivery?.keys.size, delivery?.consumers.report(0), clocks?.[0]?.dueMs()]
        assert.deepStrictEqual(held, [0, [], Infinity])
      }
    }).pipe(Effect.provide(
      Till.layerClient().pipe(
        Layer.provideMerge(TestCluster.layer({ machines: { till: ticking } })),
        Layer.provideMerge(Logger.layer([Logger.make(({ message }) => void lines.push(String(message)))]))
      )
    ))
  })
})

describe("a drop is refused, and changes nothing,", () => {
  it.effect("for an unknown machine, a database, and a machine that runs alone", () =>
    Effect.gen(function*() {
      const { cluster } = yield* withPromos
      const refusalOf = (name: string) => Effect.map(failureOf(cluster.dropMachine(name)), ({ message }) => message)
      assert.include(yield* refusalOf("promo"), "no state machine \"promo\"; it has orders, promos")
      assert.include(yield* refusalOf("sql.shop"), "shop is a database, and only your own state machines")
      const alone = yield* clusterOf(Counter.layer)
      assert.include((yield* failureOf(alone.cluster.dropMachine("orders"))).message, "runs alone")
    }))

  it.effect.each(["in the same batch", "in the log"])(
    "if a command that emits an event is %s, but not applied",
    (where) =>
      Effect.gen(function*() {
        const cluster = yield* TestCluster.TestCluster
        const till = yield* Till.client
        yield* Layer.build(Till.layerConsumer("mail", { start: "oldest" }, () => Effect.fail("the receiver is down")))
        yield* till.Emit({ events: [] })
        yield* TestClock.adjust("2 seconds")
        const id = yield* leaderOf(cluster)
        const { propose } = cluster.node(id)
        const { encode } = (definitionsOf(TillLive) ?? assert.fail("no handlers"))[0].codecs.command
        const emit = propose(StateMachine.requestTo("till", encode({ _tag: "Emit", events: ["a"] })))
        const drop = Effect.delay(Effect.flip(propose(DropEntries.encode("till"))), where === "in the log" ? 20 : 0)
        yield* Effect.forEach(others(cluster, id), cluster.pause)
        const calls = yield* Effect.forkChild(Effect.all([Effect.retry(emit, { times: 1 }), drop], { concurrency: 2 }))
        yield* TestClock.adjust("40 millis")
        yield* Effect.forEach(others(cluster, id), cluster.resume)
        assert.strictEqual((yield* whileTimePasses(Fiber.join(calls)))[1]._tag, "Overloaded")
        const { message } = yield* failureOf(cluster.dropMachine("till"))
        assert.include(message, "mail of till still has a backlog of 1")
      }).pipe(
        Effect.provide(Layer.provideMerge(Till.layerClient(), TestCluster.layer({ machines: { till: TillLive } }))),
        quietly
      )
  )

  it.effect("below its feature level", () =>
    Effect.gen(function*() {
      const { cluster, restart } = yield* clusterOf(upTo(9))
      yield* TestClock.adjust("3 seconds")
      const leader = yield* leaderOf(cluster)
      const [old = "", other = ""] = others(cluster, leader)
      yield* restart([leader, other], KeyValueStore.layerWithMachines({ till: TillLive }))
      if ((yield* leaderOf(cluster)) === old) yield* whileTimePasses(cluster.node(old).transferLeadership(leader))
      assert.include((yield* failureOf(cluster.dropMachine("till"))).message, `upgrade ${old}`)
      const open = ConsumerEntries.encode({ _tag: "Open", name: "mail", start: "now" })
      const reply = yield* whileTimePasses(cluster.client.propose(StateMachine.requestTo("till", open)))
      assert.isDefined(yield* ConsumerEntries.progressIn(reply))
    }))
})
