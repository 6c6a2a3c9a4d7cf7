import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import { ofVoters } from "../../../src/domain/Configuration.ts"
import { RaftClient, RaftNode, StorageMemory, TransportMemory } from "../../../src/index.ts"
import * as Machine from "../../../src/services/Machine.ts"
import * as ConsumerEntries from "../../../src/services/machine/encoding/ConsumerEntries.ts"
import * as StateMachine from "../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { counting, handlers, procedures, Till, TillLive } from "./till.ts"

const quiet = Logger.layer([])

/** A receiver that a test can turn off. */
const receiver = <E = string>() => {
  const state = { isUp: true, attempts: 0, got: [] as Array<E> }
  const send = (event: E) =>
    Effect.suspend(() => {
      state.attempts++
      return state.isUp ? Effect.sync(() => state.got.push(event)) : Effect.fail("the receiver is down")
    })
  return Object.assign(state, { send })
}

const consumers = Effect.gen(function*() {
  const cluster = yield* TestCluster.TestCluster
  return (yield* cluster.node(yield* cluster.awaitLeader).status).ownMachines?.[0]?.consumers ?? []
})

const large = (n: number) => String(n).padEnd(500_000)

describe.each([true, false])("a consumer of a machine that runs alone: %s", (alone) => {
  const programOf = (till: { readonly layer: Layer.Layer<StateMachine.StateMachine> }) =>
    alone ? { stateMachine: till.layer } : { machines: { till } }
  const inCluster = (options: TestCluster.LayerOptions = {}) =>
    Effect.provide(
      Till.layerClient({ alone }).pipe(
        Layer.provideMerge(TestCluster.layer({ ...programOf(TillLive), ...options })),
        Layer.provideMerge(quiet)
      )
    )
  const consume = Effect.fnUntraced(function*(name = "mail", start: "now" | "oldest" = "oldest") {
    const mail = receiver()
    yield* Layer.build(Till.layerConsumer(name, { start }, mail.send))
    yield* TestClock.adjust("3 seconds")
    return mail
  })
  const drop = Effect.flatMap(RaftClient.RaftClient, ({ propose }) => {
    const entry = ConsumerEntries.encode({ _tag: "Drop", name: "mail" })
    return propose(alone ? entry : StateMachine.requestTo("till", entry))
  })

  it.effect("begins where it is told, and goes on from its position under the next leader", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const till = yield* Till.client
      yield* till.Emit({ events: ["a", "b"] })
      const oldest = yield* consume()
      const now = yield* consume("audit", "now")
      for (let i = 0; i < 2; i++) yield* till.Pay({ order: "c", cents: 1 })
      yield* TestClock.adjust("1 second")
      yield* cluster.crash(yield* cluster.awaitLeader)
      yield* till.Emit({ events: ["d"] })
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual([oldest.got, now.got], [["a", "b", "c", "d"], ["c", "d"]])
    }).pipe(Effect.scoped, inCluster()))

  it.effect("repeats a failed event after growing pauses, and shows its backlog and error", () =>
    Effect.gen(function*() {
      const mail = yield* consume()
      mail.isUp = false
      yield* (yield* Till.client).Emit({ events: ["a", "b"] })
      yield* TestClock.adjust("10 minutes")
      assert.strictEqual(mail.attempts, 17)
      assert.include((yield* consumers)[0], { backlog: 2, failures: 17, error: "Error: the receiver is down" })
      mail.isUp = true
      yield* TestClock.adjust("61 seconds")
      assert.deepStrictEqual(mail.got, ["a", "b"])
      assert.doesNotHaveAnyKeys((yield* consumers)[0], ["error"])
    }).pipe(Effect.scoped, inCluster()))

  it.effect(
    "keeps its events through an outage, and stops only its machine at the limit",
    () =>
      Effect.gen(function*() {
        const cluster = yield* TestCluster.TestCluster
        const till = yield* Till.client
        const mail = yield* consume()
        yield* till.Pay({ order: "first", cents: 1 })
        yield* TestClock.adjust("1 second")
        mail.isUp = false
        for (let n = 0; n < 22; n++) yield* till.Emit({ events: [large(n)] })
        yield* cluster.client.takeSnapshots
        for (const id of cluster.ids) yield* cluster.crash(id)
        for (const id of cluster.ids) yield* cluster.restart(id)
        const error = yield* Effect.flip(till.Emit({ events: [] }))
        assert.match(error.message, /^not applied: the consumer mail .* titan machine drop-consumer (till )?mail$/)
        assert.strictEqual(yield* till.Pay({ order: "first", cents: 1 }), 1)
        mail.isUp = true
        yield* TestClock.adjust("61 seconds")
        assert.deepStrictEqual(mail.got.slice(1).map(Number), Array.from({ length: 22 }, (_, n) => n))
        yield* till.Emit({ events: [] })
      }).pipe(Effect.scoped, inCluster({ backlogBytesMax: 11_000_000 })),
    { tags: "slow" }
  )

  it.effect("gives up its backlog when it is dropped, and goes on if the program has it", () =>
    Effect.gen(function*() {
      const till = yield* Till.client
      const mail = yield* consume()
      mail.isUp = false
      yield* till.Emit({ events: ["a"] })
      assert.include(yield* Effect.flip(till.Emit({ events: [] })), { reason: "DiskFull" })
      yield* drop
      assert.isEmpty(yield* consumers)
      yield* till.Emit({ events: ["b"] })
      yield* TestClock.adjust("2 seconds")
      mail.isUp = true
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual(mail.got, ["b"])
    }).pipe(Effect.scoped, inCluster({ backlogBytesMax: 100 })))

  it.effect("can send commands to its machine at the limit", () =>
    Effect.gen(function*() {
      const till = yield* Till.client
      const mail = receiver()
      const handler = (event: string) =>
        Effect.andThen(mail.send(event), event === "a" ? till.Emit({ events: ["sent"] }) : Effect.void)
      yield* Layer.build(Till.layerConsumer("mail", { start: "oldest" }, handler))
      yield* TestClock.adjust("3 seconds")
      yield* till.Emit({ events: ["a", "a", "a"] })
      yield* TestClock.adjust("3 seconds")
      assert.deepStrictEqual(mail.got, ["a", "a", "a", "sent", "sent", "sent"])
    }).pipe(Effect.scoped, inCluster({ backlogBytesMax: 100 })))

  it.effect("begins only when every member keeps events", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const Silent = Machine.make("till", { commands: procedures.commands, queries: procedures.queries })
      yield* (yield* Till.client).Emit({ events: ["a"] })
      yield* cluster.restartWith("n3", programOf(Silent.implement(counting)(handlers as never)))
      yield* cluster.client.transferLeadership("n1")
      const mail = yield* consume()
      assert.isEmpty(yield* consumers)
      yield* cluster.restartWith("n3", {})
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual(mail.got, ["a"])
    }).pipe(Effect.scoped, inCluster()))

  const Event = Schema.Struct({ text: Schema.String })
  const Second = Machine.make("till", { ...procedures, event: Event, version: 2, previous: Till })
  const SecondLive = Second.implement(counting)({
    ...handlers,
    Pay: (state) => Result.succeed({ state, result: 0 }),
    Emit: (state, { events }) => Result.succeed({ state, events: events.map((text) => ({ text })) })
  })

  it.effect.each([
    { kind: "without", conversions: {} },
    { kind: "with", conversions: { state: <S>(old: S): S => old } }
  ])(
    "gets its backlog in the form of the next version, whose switch $kind a function state drops none of it",
    ({ conversions }) =>
      Effect.gen(function*() {
        const cluster = yield* TestCluster.TestCluster
        const till = yield* Till.client
        const deploy = Effect.fnUntraced(function*(event: (text: string) => typeof Event.Type) {
          for (const id of cluster.ids) {
            yield* cluster.restartWith(id, programOf(Machine.upgrade(TillLive, SecondLive, { ...conversions, event })))
          }
          yield* TestClock.adjust("61 seconds")
        })
        yield* Effect.scoped(consume())
        yield* till.Emit({ events: ["a"] })
        const mail = receiver<typeof Event.Type>()
        yield* Layer.build(
          Layer.provide(Second.layerConsumer("mail", { start: "now" }, mail.send), Second.layerClient({ alone }))
        )
        yield* deploy(Machine.dropEvents)
        const { machineVersions, ownMachines } = yield* cluster.node(yield* cluster.awaitLeader).status
        assert.match(machineVersions?.[0]?.failure ?? "", /a consumer has not handled/)
        assert.match(ownMachines?.[0]?.waitingConsumers?.[0]?.reason ?? "", /version 2 would drop its backlog/)
        yield* deploy((text) => ({ text }))
        yield* till.Emit({ events: ["b"] })
        yield* TestClock.adjust("1 second")
        assert.deepStrictEqual(mail.got, [{ text: "a" }, { text: "b" }])
      }).pipe(Effect.scoped, inCluster())
  )

  it.effect("keeps a program from starting that can't read its backlog", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const till = yield* Till.client
      const Narrow = Machine.make("till", { ...procedures, event: Schema.Literals(["b", "c"]) })
      const restart = Effect.gen(function*() {
        yield* TestClock.adjust("1 second")
        yield* cluster.client.takeSnapshots
        return yield* cluster.restartWith("n1", programOf(Narrow.implement(counting)(handlers as never)))
      })
      yield* Effect.scoped(consume())
      yield* till.Emit({ events: ["a"] })
      assert.match((yield* Effect.flip(restart)).message, /cannot read events that a consumer has not handled/)
      yield* cluster.takeViolation
      yield* cluster.restartWith("n1", {})
      yield* Effect.scoped(consume())
      yield* restart
    }).pipe(Effect.scoped, inCluster()))
})

describe("a consumer", () => {
  it.effect("runs on bare Layers", () =>
    Effect.gen(function*() {
      const mail = receiver()
      const node = RaftNode.layer({ configuration: ofVoters(["n1"]) }).pipe(Layer.provide([
        TillLive.layer,
        TransportMemory.layer({ id: "n1", network: TransportMemory.makeNetwork({ seed: 1 }) }),
        StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "test", nodeId: "n1" }) })
      ]))
      const services = yield* Till.layerConsumer("mail", { start: "oldest" }, mail.send).pipe(
        Layer.provideMerge(Till.layerClient({ alone: true })),
        Layer.provide(RaftClient.layerNode()),
        Layer.provide(node),
        Layer.build
      )
      yield* TestCluster.whileTimePasses(Context.get(services, Till.client).Emit({ events: ["a"] }))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(mail.got, ["a"])
    }))

  it.effect("is refused by a server that lacks its machine", () =>
    Effect.gen(function*() {
      const node = RaftNode.layer({ configuration: ofVoters(["n1"]) }).pipe(Layer.provide([
        TillLive.layer,
        TransportMemory.layer({ id: "n1", network: TransportMemory.makeNetwork({ seed: 1 }) }),
        StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "test", nodeId: "n1" }) })
      ]))
      const outcome = yield* Till.layerConsumer("mail", { start: "oldest" }, receiver().send).pipe(
        Layer.provide(Till.layerClient()),
        Layer.provide(RaftClient.layerNode()),
        Layer.provide(node),
        Layer.build,
        Effect.as("started"),
        Effect.catchDefect((defect) => Effect.succeed(String(defect))),
        Effect.provide(quiet)
      )
      assert.match(outcome, /the consumer mail would get no events.* give its client alone: true$/)
    }))

  it.effect("begins at the oldest event of a history that has been trimmed, and survives a defect", () =>
    Effect.gen(function*() {
      const till = yield* Till.client
      for (let n = 0; n < 20; n++) yield* till.Emit({ events: [large(n)] })
      const got: Array<number> = []
      let attempts = 0
      yield* Layer.build(Till.layerConsumer("mail", { start: "oldest" }, (event) => {
        if (attempts++ === 0) throw new Error("a bug")
        return Effect.sync(() => got.push(Number(event)))
      }))
      yield* TestClock.adjust("3 seconds")
      assert.deepStrictEqual(got, Array.from({ length: 17 }, (_, n) => n + 3))
    }).pipe(Effect.provide([Machine.serve([TillLive], (machines) => TestCluster.layer({ machines, size: 1 })), quiet])))

  const served = Effect.provide([Machine.serve([TillLive], (machines) => TestCluster.layer({ machines })), quiet])

  it.effect.each([
    { handler: () => Effect.never, error: /not finished one event for over 60 s/ },
    {
      handler: () =>
        Effect.tryPromise(() => Promise.reject(new TypeError("fetch failed", { cause: new Error("refused") }))),
      error: /fetch failed; Error: refused$/
    },
    {
      handler: () =>
        Effect.tryPromise(() => Promise.reject(Object.assign(new AggregateError([]), { code: "ECONNREFUSED" }))),
      error: /AggregateError: ECONNREFUSED$/
    },
    { handler: () => Effect.tryPromise(() => Promise.reject({ token: "hunter2" })), error: /Effect.tryPromise$/ },
    { handler: (async () => {}) as never, error: /must return an Effect/ }
  ])("shows that its handler $error", ({ error, handler }) =>
    Effect.gen(function*() {
      yield* Layer.build(Till.layerConsumer("mail", { start: "oldest" }, handler))
      yield* (yield* Till.client).Emit({ events: ["a"] })
      yield* TestClock.adjust("2 minutes")
      assert.match((yield* consumers)[0]?.error ?? "", error)
    }).pipe(Effect.scoped, served))

  it.effect.each([1, 2, 3, 4])("begins as soon as a new cluster takes commands, with seed %i", (seed) => {
    const mail = receiver()
    const cluster = Machine.serve([TillLive], (machines) => TestCluster.layer({ machines, seed }))
    const consumer = Till.layerConsumer("mail", { start: "oldest" }, mail.send)
    return Effect.gen(function*() {
      const { awaitLeader, crash } = yield* TestCluster.TestCluster
      yield* (yield* Till.client).Emit({ events: ["a"] })
      yield* TestClock.adjust(10)
      yield* crash(yield* awaitLeader)
      yield* TestClock.adjust("5 seconds")
      assert.include(mail.got, "a")
    }).pipe(Effect.provide([Layer.provideMerge(consumer, cluster), quiet]))
  })

  it.effect("releases the resources of a handler after each event", () =>
    Effect.gen(function*() {
      const released: Array<string> = []
      const handler = (event: string) => Effect.addFinalizer(() => Effect.sync(() => released.push(event)))
      yield* Layer.build(Till.layerConsumer("mail", { start: "oldest" }, handler))
      yield* (yield* Till.client).Emit({ events: ["a"] })
      yield* TestClock.adjust("3 seconds")
      assert.deepStrictEqual(released, ["a"])
    }).pipe(Effect.scoped, served))

  it.effect("gets no event before its conversion, even if the schema stays", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const Second = Machine.make("till", { ...procedures, version: 2, previous: Till })
      const till = Machine.upgrade(TillLive, Second.implement(counting)(handlers), { event: (old) => `new ${old}` })
      const mail = receiver()
      yield* (yield* Till.client).Emit({ events: ["a"] })
      yield* cluster.restartWith("n1", { machines: { till } })
      yield* TestClock.adjust("1 second")
      yield* cluster.client.transferLeadership("n1")
      yield* Layer.build(
        Layer.provide(Second.layerConsumer("mail", { start: "oldest" }, mail.send), Second.layerClient())
      )
      yield* TestClock.adjust("3 seconds")
      for (const id of ["n2", "n3"]) yield* cluster.restartWith(id, { machines: { till } })
      yield* TestClock.adjust("20 seconds")
      assert.deepStrictEqual(mail.got, ["new a"])
    }).pipe(Effect.scoped, served))

  it.effect("needs the role admin for its entries", () =>
    Effect.gen(function*() {
      const { roleFor } = yield* StateMachine.StateMachine
      assert.strictEqual(roleFor?.("command", ConsumerEntries.encode({ _tag: "Drop", name: "mail" })), "admin")
    }).pipe(Effect.provide(TillLive.layer)))

  it.effect("refuses a second one of its name, a remote client and wrong arguments", () =>
    Effect.gen(function*() {
      const mail = () => Till.layerConsumer("mail", { start: "now" }, () => Effect.void)
      const defectOf = (layer: Layer.Layer<never, never, RaftClient.RaftClient>) =>
        Effect.catchDefect(Effect.as(Layer.build(layer), ""), (defect) => Effect.succeed(String(defect)))
      assert.match(yield* defectOf(Layer.provide(Layer.merge(mail(), mail()), Till.layerClient())), /two consumers/)
      const remote = Layer.succeed(
        RaftClient.RaftClient,
        Object.fromEntries(Object.entries(yield* RaftClient.RaftClient)) as never
      )
      assert.match(
        yield* defectOf(mail().pipe(Layer.provide(Till.layerClient()), Layer.provide(remote))),
        /inside the servers/
      )
      assert.throws(() => Till.layerConsumer("mail", {} as never, () => Effect.void), /needs the option start/)
      assert.throws(() => Till.layerConsumer("a b", { start: "now" }, () => Effect.void), /name of a consumer/)
      const Silent = Machine.make("till", { commands: procedures.commands, queries: procedures.queries })
      assert.throws(() => Silent.layerConsumer("mail", { start: "now" }, () => Effect.void), /has no events/)
    }).pipe(Effect.provide(TestCluster.layer({ machines: { till: TillLive } }))))
})
