/** Tests that a consumer gets every event through drops, deployments and dead members. */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as Machine from "../../../src/services/Machine.ts"
import * as ConsumerEntries from "../../../src/services/machine/encoding/ConsumerEntries.ts"
import { RaftClient } from "../../../src/services/RaftClient.ts"
import * as StateMachine from "../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { counting, handlers, procedures, Till, TillLive, Total, upTo } from "./till.ts"

const quiet = Logger.layer([])

const onLeader = Effect.gen(function*() {
  const cluster = yield* TestCluster.TestCluster
  return (yield* cluster.node(yield* cluster.awaitLeader).status).ownMachines?.[0]
})

/** Runs the consumer `mail`, whose handler first runs `before`. */
const consume = Effect.fnUntraced(function*(
  start: "oldest" | "now",
  before: (event: string) => Effect.Effect<unknown, unknown> = () => Effect.void
) {
  const got: Array<string> = []
  yield* Layer.build(Till.layerConsumer("mail", { start }, (event) => Effect.map(before(event), () => got.push(event))))
  return got
})

const emit = (...events: Array<string>) => Till.client.use((till) => till.Emit({ events }))

const numbers = (length: number) => Array.from({ length }, (_, n) => String(n))

const SilentLive = Machine.make("till", { commands: procedures.commands, queries: procedures.queries })
  .implement(counting)(handlers as never)

describe.each([true, false])("a consumer of a machine that runs alone: %s", (alone) => {
  const programOf = (till: { readonly layer: Layer.Layer<StateMachine.StateMachine> }) =>
    alone ? { stateMachine: till.layer } : { machines: { till } }
  const inCluster = (options: TestCluster.LayerOptions = {}) => <A, E, R>(test: Effect.Effect<A, E, R>) =>
    Effect.provide(
      Effect.scoped(test),
      Till.layerClient({ alone }).pipe(
        Layer.provideMerge(TestCluster.layer({ ...programOf(TillLive), ...options })),
        Layer.provideMerge(quiet)
      )
    )
  const drop = Effect.flatMap(RaftClient, ({ propose }) => {
    const entry = ConsumerEntries.encode({ _tag: "Drop", name: "mail" })
    return propose(alone ? entry : StateMachine.requestTo("till", entry))
  })

  it.effect.each([1, 2, 3, 4, 5, 6])(
    "gets the first command of a test, with seed %i",
    (seed) =>
      Effect.gen(function*() {
        const got = yield* consume("now")
        yield* emit("a")
        yield* TestClock.adjust("1 second")
        assert.deepStrictEqual(got, ["a"])
      }).pipe(inCluster({ seed }))
  )

  it.effect.each([["fails", Effect.fail("refused")], ["hangs", Effect.never]] as const)(
    "gets the events after a drop at once, if its handler %s",
    ([, stuck]) =>
      Effect.gen(function*() {
        const got = yield* consume("now", (event) => event === "bad" ? stuck : Effect.void)
        yield* emit("bad", "given up")
        yield* TestClock.adjust("5 minutes")
        yield* drop
        yield* emit("a")
        yield* TestClock.adjust(100)
        assert.deepStrictEqual(got, ["a"])
      }).pipe(inCluster())
  )

  it.effect("gets the events that follow a drop in its batch", () =>
    Effect.gen(function*() {
      const got = yield* consume("now", (event) => event === "bad" ? Effect.never : Effect.void)
      yield* emit("bad")
      yield* Effect.all([drop, Effect.andThen(Effect.yieldNow, emit("a"))], { concurrency: 2 })
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(got, ["a"])
    }).pipe(inCluster()))

  it.effect("begins now if it returns to the program, although its server replays the drop", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      yield* Effect.scoped(Effect.andThen(consume("now"), emit()))
      yield* drop
      yield* emit("old")
      for (const id of cluster.ids) yield* cluster.crash(id)
      const got = yield* consume("now")
      for (const id of cluster.ids) yield* cluster.restart(id)
      yield* emit("new")
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(got, ["new"])
    }).pipe(inCluster()))

  it.effect("keeps the events after a drop while it waits for their conversion", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const Second = Machine.make("till", { ...procedures, version: 2, previous: Till })
      const next = Machine.upgrade(TillLive, Second.implement(counting)(handlers), { event: (old) => `new ${old}` })
      yield* emit()
      for (const id of ["n1", "n2"]) yield* cluster.restartWith(id, programOf(next))
      yield* TestClock.adjust("1 second")
      yield* cluster.client.transferLeadership("n1")
      const got: Array<string> = []
      yield* Layer.build(Layer.provide(
        Second.layerConsumer("mail", { start: "now" }, (event) => Effect.sync(() => got.push(event))),
        Second.layerClient({ alone })
      ))
      yield* emit("given up")
      yield* drop
      yield* emit("a")
      for (const id of cluster.ids) yield* cluster.restartWith(id, programOf(next))
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual(got, ["new a"])
    }).pipe(inCluster()))

  it.effect("begins while a member is down, under a leader that has never met it", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      yield* emit("before")
      yield* cluster.crash("n3")
      for (const id of ["n1", "n2"]) yield* cluster.restartWith(id, {})
      const got = yield* consume("now")
      yield* emit("a")
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(got, ["a"])
    }).pipe(inCluster()))

  it.effect("waits with a reason under a leader that has lacked its events", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      yield* emit()
      yield* cluster.crash("n3")
      let isUp = false
      const got = yield* consume("now", () => isUp ? Effect.void : Effect.never)
      yield* emit("a")
      yield* cluster.restartWith("n3", programOf(SilentLive))
      yield* TestClock.adjust("1 second")
      yield* cluster.node("n3").takeSnapshot
      yield* cluster.restartWith("n3", {})
      yield* TestClock.adjust("1 second")
      yield* cluster.client.transferLeadership("n3")
      isUp = true
      yield* emit("b")
      yield* TestClock.adjust("3 seconds")
      assert.isEmpty(got)
      assert.match((yield* onLeader)?.waitingConsumers?.[0]?.reason ?? "", /lacks the events .* transfer-leader/)
      yield* cluster.client.transferLeadership("n1")
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(got, ["a", "b"])
    }).pipe(inCluster()))

  it.effect("goes on under a leader that lacks only events from before its start", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      yield* emit()
      yield* cluster.restartWith("n3", programOf(SilentLive))
      for (const event of ["a", "b"]) yield* emit(event)
      yield* cluster.client.transferLeadership("n1")
      const got = yield* consume("oldest", (event) => event === "b" ? Effect.never : Effect.void)
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual((yield* onLeader)?.waitingConsumers, [
        { name: "mail", reason: "not every member has the machine's events: upgrade n3" }
      ])
      yield* cluster.node("n3").takeSnapshot
      yield* cluster.restartWith("n3", {})
      yield* TestClock.adjust("2 seconds")
      yield* cluster.client.transferLeadership("n3")
      yield* emit("c")
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(got, ["a", "c"])
    }).pipe(inCluster()))

  it.effect("counts failures and its position for each event of a command", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const failed = new Set<string>()
      const failingOnce = (event: string) =>
        Effect.suspend(() => failed.has(event) ? Effect.void : Effect.fail(failed.add(event).size))
      const got = yield* consume("now", failingOnce)
      yield* emit(...numbers(20))
      yield* TestClock.adjust(2700)
      assert.include((yield* onLeader)?.consumers?.[0], { backlog: 10, failures: 1 })
      yield* cluster.client.takeSnapshots
      for (const id of cluster.ids) yield* cluster.crash(id)
      for (const id of cluster.ids) yield* cluster.restart(id)
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual(got, numbers(20))
    }).pipe(inCluster()))

  it.effect("lets a switch drop its events under traffic, once it has been dropped", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const Second = Machine.make("till", { ...procedures, version: 2, previous: Till })
      const next = Machine.upgrade(TillLive, Second.implement(counting)(handlers), { event: Machine.dropEvents })
      yield* Effect.scoped(Effect.andThen(consume("now"), emit()))
      yield* emit("given up")
      for (const id of cluster.ids) yield* cluster.restartWith(id, programOf(next))
      // Start the new consumer only now, because the old program would give it the event at once.
      const got: Array<string> = []
      yield* Layer.build(Layer.provide(
        Second.layerConsumer("mail", { start: "now" }, (event) => Effect.sync(() => got.push(event))),
        Second.layerClient({ alone })
      ))
      yield* TestClock.adjust("5 seconds")
      yield* drop
      for (let i = 0; i < 20 && (yield* onLeader)?.version === 1; i++) {
        yield* emit("old")
        yield* TestClock.adjust(10)
      }
      yield* emit("new")
      yield* TestClock.adjust("1 second")
      // The last round of the loop may have come after the switch.
      assert.match(got.join(), /^(old,)?new$/)
    }).pipe(inCluster()))

  it.effect("is shown as missing once the program no longer has it", () =>
    Effect.gen(function*() {
      yield* Effect.scoped(Effect.gen(function*() {
        yield* consume("now")
        yield* emit()
        assert.doesNotHaveAnyKeys((yield* onLeader)?.consumers?.[0], ["isMissing"])
      }))
      assert.include((yield* onLeader)?.consumers?.[0], { isMissing: true })
    }).pipe(inCluster()))
})

const served = Effect.provide([Machine.serve([TillLive], (machines) => TestCluster.layer({ machines })), quiet])

describe("a consumer", () => {
  it.effect("gets one id for each event, also for timers of one entry and under the next leader", () => {
    const Ring = Rpc.make("Ring", { payload: { name: Schema.String } })
    const Bell = Machine.make("bell", { commands: [Rpc.make("Arm"), Ring], queries: [Total], event: Schema.String })
    const BellLive = Bell.implement({ ...counting, usesTime: true })({
      Arm: (state, _, { timeMs }) =>
        Result.succeed({
          state,
          events: ["armed", "too"],
          timers: new Map(
            ["x", "y"].map((name) => [name, { atMs: timeMs + 100, command: { _tag: "Ring", name } as const }])
          )
        }),
      Total: handlers.Total,
      Ring: (state, { name }) => Result.succeed({ state, events: [name] })
    })
    return Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const offers: Array<readonly [string, string]> = []
      // Every first attempt hangs, and is repeated by a leader that has read a snapshot.
      yield* Layer.build(
        Bell.layerConsumer(
          "log",
          { start: "now" },
          (event, { id }) => Effect.suspend(() => offers.push([event, id]) % 2 === 1 ? Effect.never : Effect.void)
        )
      )
      yield* (yield* Bell.client).Arm()
      for (let i = 0; i < 4; i++) {
        yield* TestClock.adjust("1 second")
        yield* cluster.client.takeSnapshots
        for (const id of cluster.ids) yield* cluster.crash(id)
        for (const id of cluster.ids) yield* cluster.restart(id)
        yield* cluster.awaitLeader
      }
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(offers.map(([event]) => event), ["armed", "armed", "too", "too", "x", "x", "y", "y"])
      assert.lengthOf(new Set(offers.map(String)), 4)
      assert.lengthOf(new Set(offers.map(([, id]) => id)), 4)
    }).pipe(
      Effect.scoped,
      Effect.provide([Machine.serve([BellLive], (machines) => TestCluster.layer({ machines })), quiet])
    )
  })

  it.effect("stores nothing new at the level of 0.6.0", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const ids: Array<string> = []
      yield* Layer.build(
        Till.layerConsumer(
          "mail",
          { start: "now" },
          (event, { id }) => event === "b" ? Effect.never : Effect.sync(() => ids.push(id))
        )
      )
      yield* emit("a", "b")
      yield* TestClock.adjust("1 second")
      const open = StateMachine.requestTo("till", ConsumerEntries.encode({ _tag: "Open", name: "mail", start: "now" }))
      const stored = yield* Effect.flatMap(cluster.client.propose(open), ConsumerEntries.progressIn)
      assert.hasAllKeys(stored, ["position", "hasBegun", "failures", "error"])
      assert.match(ids.join(), /^0-\d+-0$/)
    }).pipe(
      Effect.scoped,
      Effect.provide([Layer.provideMerge(Till.layerClient(), TestCluster.layer({ stateMachine: upTo(8) })), quiet])
    ))

  it.effect("lets other work run between handlers that never wait", () =>
    Effect.gen(function*() {
      const clock = yield* Clock.Clock
      let busyNanos = 0n
      let inTurn = 0
      let most = 0
      const computing: Clock.Clock = Object.create(clock, {
        monotonicTimeNanosUnsafe: { value: () => clock.monotonicTimeNanosUnsafe() + busyNanos }
      })
      const compute = Effect.suspend(() => {
        busyNanos += 2_000_000n
        most = Math.max(most, ++inTurn)
        return Effect.forkDetach(Effect.sync(() => inTurn = 0))
      })
      const got = yield* Effect.provideService(consume("now", () => compute), Clock.Clock, computing)
      yield* emit(...numbers(60))
      for (let i = 0; i < 200 && got.length < 60; i++) yield* TestClock.adjust(10)
      assert.lengthOf(got, 60)
      assert.isAtMost(most, 4)
    }).pipe(Effect.scoped, served))

  it.effect("logs an error with control characters as plain text", () =>
    Effect.gen(function*() {
      const lines: Array<string> = []
      const logger = Logger.layer([Logger.map(Logger.formatLogFmt, (line) => lines.push(line))])
      yield* Effect.provide(consume("now", () => Effect.die(new Error("bad\u001b[2J\nforged"))), logger)
      yield* emit("a")
      yield* TestClock.adjust(100)
      assert.include(lines.join(), "u001b[2J")
      assert.notMatch(lines.join(), /\p{Cc}|cause=/u)
    }).pipe(Effect.scoped, served))
})
