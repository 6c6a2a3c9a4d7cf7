/**
 * Timelines in whole clusters of the key-value store.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Numbering from "../../src/domain/Numbering.ts"
import * as Protocol from "../../src/features/KeyValueProtocol.ts"
import * as KeyValueStore from "../../src/features/KeyValueStore.ts"
import { codecs, replyWritten } from "../../src/layers/kv/fast-path/Wire.ts"
import { watchRequest } from "../../src/layers/kv/full-path/Messages.ts"
import * as WatchFrames from "../../src/layers/kv/full-path/WatchFrames.ts"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import { SessionExpired } from "../../src/services/errors/RaftErrors.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import { during, leaderOf } from "./cluster.ts"

const start = () => TestCluster.make({ size: 3, stateMachine: KeyValueStore.layer, seed: 1 })

const succeeded = <A, E>(effect: Effect.Effect<A, E>, ms = 2000) =>
  Effect.flatMap(during(effect, ms), (result) => Effect.fromResult(result))

const everything = watchRequest.encode({ keys: { from: new Uint8Array(), to: new Uint8Array() } })

describe("the timeline of a cluster", () => {
  it.effect("begins before the first command, although clients send it while no server leads", () =>
    Effect.gen(function*() {
      const cluster = yield* start()
      const store = KeyValueClient.make(cluster.client)
      const { revision } = yield* succeeded(store.put("a", "1"))
      const timeline = yield* succeeded(store.timeline)
      assert.isDefined(timeline)
      assert.match(timeline?.id ?? "", /^[0-9a-f]{16}$/)
      assert.isBelow(timeline?.revision ?? Infinity, revision)
      assert.isAbove(timeline?.revision ?? 0, 0)
      const first = yield* succeeded(Stream.runHead(store.watch("", { from: 1 })))
      assert.strictEqual(first._tag === "Some" ? first.value.key : undefined, "a")
    }))

  it.effect("begins before the first command of a cluster whose last member connects a moment later", () =>
    Effect.gen(function*() {
      const cluster = yield* start()
      yield* cluster.isolate("n1")
      const store = KeyValueClient.make(cluster.client)
      const put = yield* Effect.forkChild(store.put("a", "1"))
      for (let i = 0; i < 30; i++) yield* TestClock.adjust(50)
      assert.isUndefined(put.pollUnsafe())
      yield* cluster.heal
      const { revision } = yield* succeeded(Fiber.join(put), 5000)
      const timeline = yield* succeeded(store.timeline)
      assert.isAbove(timeline?.revision ?? 0, 0)
      assert.isBelow(timeline?.revision ?? Infinity, revision)
    }))

  it.effect("stays the same under the next leader", () =>
    Effect.gen(function*() {
      const cluster = yield* start()
      const store = KeyValueClient.make(cluster.client)
      const before = yield* succeeded(store.timeline)
      yield* cluster.crash(yield* leaderOf(cluster))
      yield* succeeded(store.put("a", "1"), 5000)
      assert.deepStrictEqual(yield* succeeded(store.timeline), before)
    }))

  it.effect("is awaited by watches, however late the last member connects", () =>
    Effect.gen(function*() {
      const cluster = yield* start()
      yield* cluster.crash("n3")
      const store = KeyValueClient.make(cluster.client)
      const groups: Array<KeyValueClient.Changes> = []
      const next = yield* Effect.forkChild(
        Stream.runForEach(store.watchRevisions(""), (group) => Effect.sync(() => void groups.push(group)))
      )
      const first = yield* Effect.forkChild(Stream.runHead(store.watch("", { from: 1 })))
      const resumed = yield* Effect.forkChild(
        Effect.flip(Stream.runDrain(store.watch("", { after: "7@0123456789abcdef" })))
      )
      yield* TestClock.adjust("1 minute")
      const fibers = [next, first, resumed]
      assert.deepStrictEqual(fibers.map((fiber) => fiber.pollUnsafe()), [undefined, undefined, undefined])
      yield* cluster.restart("n3")
      yield* TestClock.adjust("5 seconds")
      const { revision } = yield* succeeded(store.put("a", "1"))
      const found = yield* succeeded(Fiber.join(first))
      assert.strictEqual(found._tag === "Some" ? found.value.revision : undefined, revision)
      assert.strictEqual((yield* succeeded(Fiber.join(resumed)))._tag, "Compacted")
      const { id = "" } = (yield* succeeded(store.timeline)) ?? {}
      assert.deepStrictEqual(groups.map(({ position }) => position), [`0@${id}`, `${revision}@${id}`])
      yield* Fiber.interrupt(next)
    }))

  it.effect("is noticed by a watch whose reader was busy when it began", () =>
    Effect.gen(function*() {
      const cluster = yield* start()
      yield* cluster.crash("n3")
      yield* TestClock.adjust("5 seconds")
      const pull = yield* Stream.toPull(cluster.node("n1").subscribe(everything))
      assert.deepStrictEqual(yield* pull, [new Uint8Array()])
      yield* cluster.restart("n3")
      yield* succeeded(KeyValueClient.make(cluster.client).put("a", "1"), 5000)
      const events = (yield* succeeded(pull)).flatMap((message) => WatchFrames.decode(message))
      assert.deepStrictEqual(events.map(({ _tag }) => _tag), ["Started"])
    }))

  it.effect("lets only commands of a limited size wait", () =>
    Effect.gen(function*() {
      const cluster = yield* start()
      yield* cluster.crash("n1")
      yield* TestClock.adjust("1 second")
      const node = cluster.node(yield* leaderOf(cluster))
      const propose = Effect.result(node.propose(new Uint8Array(1 << 20)))
      const waiting = yield* Effect.forEach(
        Array.from({ length: 70 }),
        () => Effect.forkChild(propose, { startImmediately: true })
      )
      yield* TestClock.adjust(500)
      const answers = waiting.flatMap((fiber) => fiber.pollUnsafe() ?? [])
      assert.strictEqual(answers.length, 6)
      for (const answer of answers) {
        const result = yield* answer
        assert.strictEqual(result._tag === "Failure" ? result.failure._tag : result._tag, "Overloaded")
      }
    }))

  it.effect("has no sessions with numbers from before it", () =>
    Effect.gen(function*() {
      const cluster = yield* start()
      const store = KeyValueClient.make(cluster.client)
      const { revision = 0 } = (yield* succeeded(store.timeline)) ?? {}
      const node = cluster.node(yield* leaderOf(cluster))
      const command = Protocol.wire.on({
        propose: (bytes) => node.proposeInSession(bytes, { session: revision - 1, sequence: 1, firstUnanswered: 1 }),
        read: node.read
      })
      const error = yield* succeeded(
        Effect.flip(command.propose({ _tag: "Put", key: "a", value: Uint8Array.of(1) }))
      )
      assert.deepInclude(error, { _tag: "SessionExpired", outcome: "unknown" })
    }))

  it.effect("answers each command of a batch with sessions from before it and new ones", () =>
    Effect.gen(function*() {
      const numbering = Numbering.at(Date.UTC(2027, 0))
      const cluster = yield* TestCluster.make({ size: 3, stateMachine: KeyValueStore.layer, seed: 1, numbering })
      yield* succeeded(KeyValueClient.make(cluster.client).timeline)
      const node = cluster.node(yield* leaderOf(cluster))
      const old = 7
      const present = yield* succeeded(node.openSession)
      const { lastLogIndex } = yield* node.status
      const { Answer: answer, Command: command, Query: query, Result: result } = Protocol
      const codec = codecs({ command, result, query, answer }).command
      const batch = [old, present, old, undefined, present, old].map((session, i) => ({
        command: codec.encode({ _tag: "Put", key: `k${i}`, value: Uint8Array.of(i) }),
        sequenced: session === undefined ? undefined : { session, sequence: i + 1, firstUnanswered: 1 }
      }))
      const expired = Exit.fail(new SessionExpired())
      const written = (nth: number) => Exit.succeed(replyWritten(lastLogIndex + nth))
      assert.deepStrictEqual(
        yield* succeeded(node.proposeAll(batch)),
        [expired, written(1), expired, written(2), written(3), expired]
      )
    }))

  it.effect("refuses commands of a session that names another timeline", () =>
    Effect.gen(function*() {
      const cluster = yield* start()
      yield* succeeded(KeyValueClient.make(cluster.client).timeline)
      const node = cluster.node(yield* leaderOf(cluster))
      const session = yield* succeeded(node.openSession)
      const { timeline } = yield* node.status
      assert.isDefined(timeline)
      const put = (sequence: number, named: string | undefined) =>
        Protocol.wire.on({
          propose: (bytes) => node.proposeInSession(bytes, { session, sequence, firstUnanswered: sequence }, named),
          read: node.read
        }).propose({ _tag: "Put", key: "a", value: Uint8Array.of(1) })
      assert.strictEqual((yield* succeeded(put(1, timeline)))._tag, "Written")
      const error = yield* Effect.flip(put(2, "0123456789abcdef"))
      assert.deepInclude(error, { _tag: "SessionExpired", outcome: "unknown" })
      assert.strictEqual((yield* succeeded(put(2, undefined)))._tag, "Written", "the number is still free")
    }))

  it.effect("is begun by no client", () =>
    Effect.gen(function*() {
      const cluster = yield* start()
      const store = KeyValueClient.make(cluster.client)
      const before = yield* succeeded(store.timeline)
      const leader = yield* leaderOf(cluster)
      const command = cluster.machine(leader).timelines?.begin({ id: "f".repeat(16), clusterId: "other", timeMs: 1 })
      assert.isDefined(command)
      if (command === undefined) return
      assert.deepStrictEqual(yield* succeeded(cluster.node(leader).propose(command)), Uint8Array.of(1))
      assert.deepStrictEqual(yield* succeeded(store.timeline), before)
    }))
})
