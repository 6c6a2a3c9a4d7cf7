/** The spans of queues, and the trace that follows a job. */
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as TestClock from "effect/testing/TestClock"
import * as Tracer from "effect/Tracer"
import * as JobQueue from "../../../../src/features/queue/JobQueue.ts"
import { keysOf } from "../../../../src/features/queue/model/QueueKeys.ts"
import { textOf } from "../../../../src/features/queue/model/QueueRecords.ts"
import * as Txn from "../../../../src/layers/kv/client/Txn.ts"
import type * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import { whileTimePasses as run } from "../../../../src/testing/TestCluster.ts"
import { inBackground, startCluster, startQueuesWith } from "../QueueProcesses.ts"

const startQueues = startQueuesWith({ size: 1 })

const parentOf = (span: Tracer.Span | undefined) => span && Option.getOrUndefined(span.parent)

const exitOf = ({ status }: Tracer.Span) => status._tag === "Ended" ? status.exit : undefined

const record = (change: (span: Tracer.NativeSpan) => object = () => ({})) => {
  const spans: Array<Tracer.Span> = []
  const span = (options: ConstructorParameters<typeof Tracer.NativeSpan>[0]): Tracer.Span => {
    const made = new Tracer.NativeSpan(options)
    spans.push(Object.assign(made, change(made)))
    return made
  }
  /** Returns the names of a span and of the spans above it. */
  const pathOf = (one: Tracer.Span): string => {
    const parent = spans.find(({ spanId }) => spanId === parentOf(one)?.spanId)
    return parent?.traceId === one.traceId ? `${pathOf(parent)} > ${one.name}` : one.name
  }
  return {
    traced: <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.withTracer(effect, Tracer.make({ span })),
    named: (name: string) => spans.filter((one) => one.name === name),
    paths: (name: string) => spans.filter((one) => one.name === name).map(pathOf)
  }
}

const headers = (store: KeyValueClient.Service) =>
  Effect.map(run(store.range({ prefix: keysOf("jobs").waiting })), ({ items }) => items.map((e) => textOf(e.value)))

it.effect(
  "each attempt continues the trace of the request that has added its job",
  () =>
    Effect.gen(function*() {
      const queue = yield* (yield* startQueues).queue({ backoff: 0 })
      const { named, paths, traced } = record()
      const ends = [Effect.die(new RangeError()), Effect.fail(new JobQueue.RetryLater({ delay: 0 })), Effect.void]
      const worker = queue.work((): Effect.Effect<void, JobQueue.RetryLater> =>
        Effect.withSpan(ends.shift() ?? Effect.void, "work")
      )
      yield* inBackground(traced(Effect.withSpan(worker, "worker")))
      yield* run(traced(Effect.withSpan(queue.run("", { id: "a" }), "request")))
      assert.deepStrictEqual(paths("work"), Array(3).fill("request > send jobs > process jobs > work"))
      const [send] = named("send jobs")
      const attempts = named("process jobs")
      const attributes = (operation: string) => ({
        "messaging.system": "titan",
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
        "messaging.destination.name": "jobs",
        "messaging.message.id": "a"
      })
      assert.deepStrictEqual(
        [send, attempts[0]].map((span) => [span?.kind, Object.fromEntries(span?.attributes ?? [])]),
        [
          ["producer", attributes("send")],
          ["consumer", { ...attributes("process"), "messaging.titan.attempt": 1, "error.type": "RangeError" }]
        ]
      )
      assert.deepStrictEqual(attempts.map((span) => exitOf(span)?._tag), ["Failure", "Success", "Success"])
      assert.deepStrictEqual(attempts[0]?.links.map(({ span }) => span.spanId), [
        send?.spanId,
        named("worker")[0]?.spanId
      ])
    })
)

it.effect("a trace follows lists, flows, transactions and the jobs that a job adds", () =>
  Effect.gen(function*() {
    const { queue: open, store } = yield* startQueues
    const { named, paths, traced } = record()
    const queue = yield* open()
    const other = yield* open({ name: "other" })
    yield* run(traced(Effect.all([
      Effect.withSpan(queue.addMany([{ payload: "" }, { payload: "adds" }]), "list"),
      Effect.withSpan(queue.add("", { children: [{ payload: "", queue: "other" }] }), "flow"),
      Effect.withSpan(Effect.flatMap(queue.adding(""), (job) => store.txn(Txn.all(job))), "txn")
    ])))
    yield* inBackground(traced(queue.work((text) => text === "adds" ? Effect.asVoid(other.add("")) : Effect.void)))
    yield* inBackground(traced(other.work(() => Effect.void)))
    yield* TestClock.adjust("1 second")
    assert.sameMembers(
      [...paths("process jobs"), ...paths("process other")],
      [
        "list > send jobs > process jobs",
        "list > send jobs > process jobs",
        "list > send jobs > process jobs > send other > process other",
        "flow > send jobs > process jobs",
        "flow > send jobs > process other",
        "txn > create jobs > process jobs"
      ]
    )
    assert.strictEqual(named("send jobs")[0]?.attributes.get("messaging.batch.message_count"), 2)
  }))

it.effect("a trace follows a job of PersistedQueue", () =>
  Effect.gen(function*() {
    const texts = yield* (yield* (yield* startCluster(1, { size: 1 })).program).texts()
    const { named, paths, traced } = record()
    yield* run(traced(Effect.withSpan(texts.offer(""), "request")))
    yield* run(traced(Effect.exit(texts.take(() => Effect.die(new RangeError())))))
    assert.match(paths("process jobs").join(), /^request > (.* > )?send jobs > process jobs$/)
    assert.strictEqual(named("process jobs")[0]?.attributes.get("error.type"), "RangeError")
  }))

it.effect("a job has no trace without a tracer, or if tracing is off", () =>
  Effect.gen(function*() {
    const { queue: open, store } = yield* startQueues
    const { traced } = record()
    const queue = yield* open()
    yield* run(Effect.withSpan(queue.add(""), "request"))
    yield* run(traced(Effect.withSpan(Effect.withTracerEnabled(queue.add(""), false), "request")))
    yield* run(record(() => ({ _traceId: "0".repeat(32) })).traced(queue.add("")))
    assert.deepStrictEqual(yield* headers(store), Array(3).fill("[0,2,0,0]"))
    const spans: Array<Option.Option<Tracer.Span>> = []
    yield* inBackground(queue.work(() => Effect.map(Effect.option(Effect.currentSpan), (span) => spans.push(span))))
    yield* TestClock.adjust("1 second")
    assert.deepStrictEqual(spans, Array(3).fill(Option.none()))
  }))

it.effect("an attempt is not sampled if its request was not", () =>
  Effect.gen(function*() {
    const queue = yield* (yield* startQueues).queue()
    const { named, traced } = record()
    yield* inBackground(traced(queue.work(() => Effect.void)))
    yield* run(traced(Effect.withSpan(queue.run(""), "request", { sampled: false })))
    assert.deepStrictEqual(named("process jobs").map(({ sampled }) => sampled), [false])
  }))

it.effect("spans end with a refusal, and with the stop of their worker", () =>
  Effect.gen(function*() {
    const queue = yield* (yield* startQueues).queue()
    const { named, traced } = record()
    yield* run(traced(Effect.flip(queue.add("", { attempts: 0 }))))
    assert.strictEqual(named("send jobs")[0]?.attributes.get("error.type"), "Malformed")
    const worker = yield* inBackground(traced(queue.work(() => Effect.never)))
    yield* run(queue.add("", { id: "a" }))
    yield* TestClock.adjust("1 second")
    yield* run(Fiber.interrupt(worker))
    const exits = named("process jobs").map(exitOf)
    assert.deepStrictEqual(exits.map((exit) => exit && Exit.isFailure(exit) && Cause.hasInterruptsOnly(exit.cause)), [
      true
    ])
    assert.deepInclude(Option.getOrThrow(yield* run(queue.get("a"))), { state: "waiting", attempts: 0 })
  }))

it.effect("a job ends although its tracer throws", () =>
  Effect.gen(function*() {
    const queue = yield* (yield* startQueues).queue({ attempts: 1 })
    const { traced } = record(() => ({ end: () => assert.fail("the tracer can't read the error") }))
    yield* inBackground(traced(queue.work(() => Effect.fail("no"))))
    assert.strictEqual((yield* run(Effect.flip(queue.run("")))).message.split(": ").at(-1), "no")
  }))
