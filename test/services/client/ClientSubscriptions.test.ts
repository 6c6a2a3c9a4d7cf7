/**
 * Tests subscriptions of a client in simulated time: where it subscribes, when it tries another
 * server, and which error the caller gets.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as RaftClient from "../../../src/services/RaftClient.ts"
import { SubscriptionFailed } from "../../../src/services/RaftNode.ts"
import { whileTimePasses } from "../../../src/testing/TestCluster.ts"
import { type Cluster, settled } from "../cluster.ts"
import { bytes, journal, text } from "../journal.ts"

const put = (cluster: Cluster, value: string) => whileTimePasses(cluster.client.propose(bytes(value)))

/** Collects messages until the subscription ends. Returns them with the fiber. */
const following = Effect.fnUntraced(function*(cluster: Cluster, position = "0") {
  const seen: Array<string> = []
  const reading = Stream.runForEach(
    RaftClient.subscribe(cluster.client, bytes(position)),
    (message) => Effect.sync(() => void seen.push(text(message)))
  )
  const fiber = yield* Effect.forkChild(Effect.flip(reading), { startImmediately: true })
  return { seen, fiber }
})

/** Returns the only server that has a subscription. */
const serving = Effect.fnUntraced(function*(cluster: Cluster) {
  const open = yield* Effect.filter(
    cluster.running(),
    (id) => Effect.map(cluster.node(id).measures, ({ subscriptions }) => subscriptions.open > 0)
  )
  assert.lengthOf(open, 1)
  return open[0] ?? ""
})

const failing = (reason: SubscriptionFailed["reason"]): Stream.Stream<never, SubscriptionFailed> =>
  Stream.fail(new SubscriptionFailed({ reason, message: "as the test wants" }))

/** Returns the error of a client whose servers answer every subscription with `answers`. */
const errorWith = (answers: Readonly<Record<string, RaftClient.Connection["subscribe"] | "down">>) =>
  Effect.gen(function*() {
    const client = yield* RaftClient.make({ endpoints: Object.keys(answers) }, (url) => {
      const subscribe = answers[url]
      return subscribe === "down"
        ? Effect.fail(new RaftClient.Unreachable({ reason: "down" }))
        : Effect.succeed({ subscribe } as RaftClient.Connection)
    })
    return yield* whileTimePasses(Effect.flip(Stream.runDrain(RaftClient.subscribe(client, bytes("0")))))
  })

describe("a client's subscription", () => {
  it.effect("begins at the leader if it asks for that, and otherwise at one server after the other", () =>
    Effect.gen(function*() {
      const cluster = yield* settled({ stateMachine: journal() })
      yield* put(cluster, "a")
      const serversOf = (options?: { readonly atLeader: boolean }) =>
        Effect.forEach([1, 2, 3], () =>
          Effect.scoped(Effect.gen(function*() {
            const reading = Stream.runDrain(RaftClient.subscribe(cluster.client, bytes("0"), options))
            yield* Effect.forkScoped(Effect.ignore(reading), { startImmediately: true })
            yield* TestClock.adjust("1 second")
            return yield* serving(cluster)
          })))
      const leader = yield* cluster.leader
      assert.deepStrictEqual(yield* serversOf({ atLeader: true }), [leader, leader, leader])
      assert.sameMembers([...(yield* serversOf())], ["n1", "n2", "n3"])
    }))

  for (const fault of ["crash", "isolate", "pause"] as const) {
    it.effect(`moves to another server before the first message if its own fails: ${fault}`, () =>
      Effect.gen(function*() {
        const cluster = yield* settled({ stateMachine: journal() })
        const { fiber, seen } = yield* following(cluster)
        const first = yield* serving(cluster)
        yield* cluster[fault](first)
        yield* TestClock.adjust("10 seconds")
        yield* put(cluster, "a")
        yield* TestClock.adjust("1 second")
        assert.deepStrictEqual(seen, ["a"])
        assert.isUndefined(fiber.pollUnsafe())
        if (fault !== "pause") assert.notStrictEqual(yield* serving(cluster), first)
      }))

    it.effect(`ends after a message, so that the caller resumes: ${fault}`, () =>
      Effect.gen(function*() {
        const cluster = yield* settled({ stateMachine: journal() })
        yield* put(cluster, "a")
        const { fiber, seen } = yield* following(cluster)
        yield* TestClock.adjust("1 second")
        assert.deepStrictEqual(seen, ["a"])
        yield* cluster[fault](yield* serving(cluster))
        yield* TestClock.adjust("10 seconds")
        const error = yield* whileTimePasses(Fiber.join(fiber))
        assert.strictEqual(error.reason, "Interrupted")
        assert.isTrue(error.message.startsWith(error.problem ?? "no problem"))
        assert.isTrue(error.canRetry)
        const resumed = yield* following(cluster, "1")
        yield* put(cluster, "b")
        yield* TestClock.adjust("1 second")
        assert.deepStrictEqual(resumed.seen, ["b"])
      }))
  }

  it.effect("continues at the same server after it has restarted", () =>
    Effect.gen(function*() {
      const cluster = yield* settled({ stateMachine: journal(), size: 1 })
      yield* put(cluster, "a")
      const { fiber } = yield* following(cluster)
      yield* cluster.crash("n1")
      assert.strictEqual((yield* whileTimePasses(Fiber.join(fiber))).reason, "Interrupted")
      const resumed = yield* following(cluster)
      yield* TestClock.adjust("1 second")
      yield* cluster.restart("n1")
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual(resumed.seen, ["a"])
    }))

  it.effect("fails at once if no server can ever serve it, and otherwise at the deadline", () =>
    Effect.gen(function*() {
      const lasting = ["Refused", "TooMany", "Unsupported"] as const
      for (const reason of lasting) {
        const startMs = yield* Effect.clockWith((clock) => clock.currentTimeMillis)
        const error = yield* errorWith({ a: () => failing(reason), b: () => failing(reason) })
        assert.deepStrictEqual([error.reason, error.canRetry], [reason, false])
        const endMs = yield* Effect.clockWith((clock) => clock.currentTimeMillis)
        assert.isBelow(endMs - startMs, 100, reason)
      }
      const old = yield* errorWith({ a: undefined, b: "down" })
      assert.strictEqual(old.reason, "Unsupported", "one is down, and the other one is too old")
      const none = yield* errorWith({ a: () => failing("Unavailable"), b: "down" })
      assert.deepStrictEqual([none.reason, none.canRetry], ["Unavailable", true])
      assert.include(none.message, "b: down")
    }))

  it.effect("finds the server that can serve it", () =>
    Effect.gen(function*() {
      const good = () => Stream.make(bytes("a"), bytes("b"))
      const client = yield* RaftClient.make({ endpoints: ["old", "full", "good"] }, (url) => {
        const subscribe = { old: undefined, full: () => failing("TooMany"), good }[url]
        return Effect.succeed({ subscribe, status: Effect.never } as unknown as RaftClient.Connection)
      })
      for (let i = 0; i < 3; i++) {
        const messages = yield* Stream.runCollect(RaftClient.subscribe(client, bytes("0")))
        assert.deepStrictEqual(messages.map(text), ["a", "b"])
      }
    }))

  it.effect("is unsupported by a client of an earlier version", () =>
    Effect.gen(function*() {
      const cluster = yield* settled({ size: 1 })
      const { subscribe: _, ...earlier } = cluster.client
      const error = yield* Effect.flip(Stream.runDrain(RaftClient.subscribe(earlier, bytes("0"))))
      assert.strictEqual(error.reason, "Unsupported")
    }))
})
