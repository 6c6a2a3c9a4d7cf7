import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Scheduler from "effect/Scheduler"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as NodeMachine from "../../../../src/services/adapters/NodeMachine.ts"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"
import {
  emitted as storedEvents,
  messages,
  positions,
  requests
} from "../../../../src/services/machine/encoding/SubscriptionMessages.ts"
import { isPrompt } from "../../../../src/services/machine/interface/PromptQueries.ts"
import { EventCursor } from "../../../../src/services/machine/subscriptions/EventCursor.ts"
import { EventHistory } from "../../../../src/services/machine/subscriptions/EventHistory.ts"
import * as TypedSubscriptions from "../../../../src/services/machine/subscriptions/TypedSubscriptions.ts"
import { finish } from "../../../../src/services/scheduling/SlicedWork.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { quietly } from "../../../layers/storageDirectory.ts"

/** Each command emits an event of its own length. */
const Sum = StateMachine.make({
  command: Schema.Int,
  result: Schema.Void,
  query: Schema.String,
  answer: Schema.Int,
  state: Schema.Int,
  event: Schema.String,
  initial: 0,
  apply: (sum, add) => ({ state: sum + add, result: undefined, events: ["x".repeat(add)] }),
  respond: (sum, query) => query === "bad" ? assert.fail("no such sum") : query === "zero" ? 0 : sum,
  roles: { query: (query) => query === "secret" ? "admin" : undefined }
})

const collected = Effect.fnUntraced(function*<A, E>(stream: Stream.Stream<A, E>) {
  const items: Array<A> = []
  yield* Effect.forkScoped(Stream.runForEach(stream, (item) => Effect.sync(() => items.push(item))))
  yield* TestClock.adjust(1000)
  return items
})

const failureOf = <A, E>(stream: Stream.Stream<A, E>) => Effect.flip(Stream.runDrain(stream))

// Watches would only become slower, so nothing else shows this.
it.effect("a node can sweep the watches of a machine without a name", () =>
  Effect.gen(function*() {
    const machine = yield* NodeMachine.adopt(yield* StateMachine.StateMachine)
    assert.isTrue(isPrompt(NodeMachine.adapt(machine).query))
  }).pipe(Effect.provide(Sum.layer)))

describe.each([undefined, "sum"])("subscriptions to a machine with the name %s", (name) => {
  const inCluster = (layer = Sum.layer) =>
    Effect.provide(TestCluster.layer(name === undefined ? { stateMachine: layer } : { machines: { sum: layer } }))

  it.effect("begin at the present, and go on while each server crashes", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const sum = Sum.on(cluster.client, name)
      yield* sum.propose(10)
      const answers = yield* collected(sum.watch("sum"))
      const emitted = yield* collected(sum.events())
      for (const [i, id] of cluster.ids.entries()) {
        yield* cluster.crash(id)
        yield* sum.propose(i)
        yield* TestClock.adjust(5000)
        yield* cluster.restart(id)
      }
      assert.deepStrictEqual(answers, [10, 11, 13])
      assert.deepStrictEqual(emitted.map(({ events }) => events), [[""], ["x"], ["xx"]])
      assert.deepStrictEqual(yield* collected(sum.events({ after: emitted[0]?.index })), emitted.slice(1))
    }).pipe(Effect.scoped, inCluster()))

  it.effect("go on while the process of another subscriber is paused", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const leader = yield* cluster.awaitLeader
      const other = cluster.processes.get(leader === "n1" ? "n2" : "n1") ?? assert.fail("no process")
      const sum = Sum.on(cluster.node(leader), name)
      yield* sum.propose(1)
      yield* Effect.provideService(collected(sum.watch("zero")), Scheduler.Scheduler, other)
      const answers = yield* collected(sum.watch("sum"))
      other.pause()
      yield* sum.propose(2)
      yield* TestClock.adjust(100)
      other.resume()
      assert.deepStrictEqual(answers, [1, 3])
    }).pipe(Effect.scoped, inCluster()))

  it.effect("wait for a server that is behind", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      yield* Sum.on(cluster.client, name).propose(1)
      const leader = yield* cluster.awaitLeader
      const behind = leader === "n1" ? "n2" : "n1"
      yield* TestClock.adjust(100)
      yield* cluster.isolate(behind)
      const sum = Sum.on({ ...cluster.node(leader), subscribe: cluster.node(behind).subscribe }, name)
      yield* TestCluster.whileTimePasses(sum.propose(1))
      const answers = yield* collected(sum.watch("sum"))
      yield* cluster.heal
      yield* TestClock.adjust(5000)
      assert.deepStrictEqual(answers, [2])
    }).pipe(Effect.scoped, inCluster()))

  it.effect("fail clearly beyond the history and for bad input", () =>
    Effect.gen(function*() {
      const sum = Sum.on((yield* TestCluster.TestCluster).client, name)
      assert.include((yield* Effect.flip(sum.propose(1 << 20))).message, "the events of a command have at most")
      for (let i = 0; i < 10; i++) yield* sum.propose(1_000_000)
      yield* TestClock.adjust(100)
      const error = yield* failureOf(sum.events({ after: 0 }))
      assert(error._tag === "Compacted")
      assert.lengthOf(yield* collected(sum.events({ after: error.revision })), 8)
      const ahead = yield* failureOf(sum.events({ after: 1e12 }))
      assert.match(`${ahead._tag}: ${ahead.message}`, /^Compacted: after is ahead of this cluster/)
      assert.include((yield* failureOf(sum.events({ after: -1 }))).message, "after must be")
      assert.include((yield* failureOf(sum.events({ from: 1 } as never))).message, "from")
      assert.include((yield* failureOf(sum.watch("bad"))).message, "no such sum")
      assert.deepInclude(yield* failureOf(sum.watch(1 as never)), { reason: "Unencodable" })
    }).pipe(Effect.scoped, inCluster(), quietly))

  it.effect("deliver a burst that exceeds the history", () =>
    Effect.gen(function*() {
      const sum = Sum.on((yield* TestCluster.TestCluster).client, name)
      const emitted = yield* collected(Stream.map(sum.events(), ({ events }) => events[0]?.length))
      const lengths = Array.from({ length: 14 }, (_, i) => 1_000_000 + i)
      yield* Effect.forEach(lengths, (length) => sum.propose(length), { concurrency: "unbounded" })
      yield* TestClock.adjust(1000)
      assert.deepStrictEqual(emitted, lengths)
    }).pipe(Effect.scoped, inCluster()))

  it.effect("end a read with its position at the deadline", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const sum = Sum.on(cluster.client, name)
      yield* Effect.forEach(cluster.ids, (id) => cluster.crash(id))
      const error = yield* Effect.flip(Effect.timeout(sum.readWithPosition("sum"), "30 seconds"))
      assert.oneOf(error._tag, ["DeadlineExceeded", "NoLeader"])
    }).pipe(inCluster()))

  const { encode } = StateMachine.codec(Schema.String)
  const hiding = Layer.effect(
    StateMachine.StateMachine,
    StateMachine.StateMachine.useSync((inner) => ({
      ...inner,
      query: (query: Uint8Array) => inner.query(query.join() === encode("secret").join() ? encode("zero") : query)
    }))
  ).pipe(Layer.provide(Sum.layer))

  it.effect("keep the role and the decorator of their query", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const sum = Sum.on(cluster.client, name)
      yield* sum.propose(5)
      assert.deepStrictEqual(yield* collected(sum.watch("secret")), [0])
      const roles = ["sum", "secret"].map((query) => {
        const watch = requests.encode({ _tag: "Watch", query: encode(query), from: 1, isExact: false })
        return cluster.node("n1").roleFor?.("subscription", name ? StateMachine.requestTo(name, watch) : watch)
      })
      assert.deepStrictEqual(roles, ["read", "admin"])
    }).pipe(Effect.scoped, inCluster(hiding)))
})

describe("the events of a message", () => {
  it.effect("arrive as one chunk, up to the first unreadable entry", () =>
    Effect.gen(function*() {
      const event = StateMachine.codec(Schema.String)
      const all = [1, 2, 3, 4].map((index) => ({
        index,
        events: [index === 3 ? Uint8Array.of(255) : event.encode("a")]
      }))
      const { events } = TypedSubscriptions.make({
        read: () => Effect.succeed(Reply.success(positions.encode(4))),
        subscribe: () => Stream.succeed(messages.encode({ _tag: "Events", all })),
        encodeQuery: event.encode,
        answer: event,
        event
      })
      const pull = yield* Stream.toPull(events({ after: 0 }))
      assert.deepStrictEqual((yield* pull).map(({ index }) => index), [1, 2])
      assert.deepInclude(yield* Effect.flip(pull), { reason: "Unreadable" })
    }))

  it("have the released bytes for indices of every size", () => {
    const released = Schema.Array(Schema.Struct({ index: Schema.Int, events: Schema.Array(Schema.Uint8Array) }))
    const all = Array.from({ length: 49 }, (_, bits) => ({ index: 2 ** bits - 1, events: [Uint8Array.of(1)] }))
    assert.deepStrictEqual(storedEvents.encode(all), StateMachine.codec(released).encode(all))
  })
})

describe("a history of events", () => {
  const historyAt = (...indices: ReadonlyArray<number>) => {
    const history = new EventHistory(Schema.String)
    for (const index of indices) {
      history.advance(index)
      history.add(history.encode(["a"]), 1)
    }
    return history
  }
  const restored = (history: EventHistory, event: Schema.Codec<unknown, unknown> = Schema.String) => {
    const next = new EventHistory(event)
    finish(next.restore([...history.capture()]))
    return next
  }

  it("refuses the positions that a restore or a recovery has lost", () => {
    const recovered = historyAt(5, 7)
    recovered.renumber({ after: 5, by: 2e9 })
    for (const history of [restored(historyAt(5, 2e9 + 7)), restored(recovered)]) {
      assert.deepStrictEqual([0, 5, 7, 2e9 + 7].filter((position) => history.lostUpTo(position) !== undefined), [7])
      assert.deepStrictEqual(history.after(0).map(({ index }) => index), [5, 2e9 + 7])
    }
  })

  it.each([[60, "Events"], [90, "Compacted"]])("gives a subscriber that is %i MB behind %s", (count, tag) => {
    const history = historyAt()
    const cursor = new EventCursor(history, 0)
    history.beforeDrop.add(cursor.keep)
    const event = new Uint8Array(1_000_000)
    for (let index = 1; index <= count; index++) {
      history.advance(index)
      history.add([event], 1)
    }
    assert.strictEqual(cursor.next()?._tag, tag)
  })

  it("begins anew if its schema would misread it", () => {
    assert.strictEqual(restored(historyAt(5, 7), Schema.Int).lostUpTo(5), 7)
  })
})
