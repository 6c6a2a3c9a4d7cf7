/**
 * Tests subscriptions to the state machine of one node.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import type { StateMachine } from "../../../../src/services/machine/interface/MachineService.ts"
import { Subscriptions } from "../../../../src/services/node/reads/Subscriptions.ts"
import * as Readiness from "../../../../src/services/status/Readiness.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { type Cluster, leaderOf, others, settled } from "../../cluster.ts"
import { bytes, journal, text } from "../../journal.ts"

/** Reads a subscription in the background. Returns what has arrived, and the fiber. */
const following = Effect.fnUntraced(function*(cluster: Cluster, id: string, request = "0") {
  const seen: Array<string> = []
  const reading = Stream.runForEach(
    cluster.node(id).subscribe(bytes(request)),
    (message) => Effect.sync(() => void seen.push(text(message)))
  )
  const fiber = yield* Effect.forkChild(reading, { startImmediately: true })
  return { seen, fiber }
})

const put = (cluster: Cluster, id: string, value: string) => whileTimePasses(cluster.node(id).propose(bytes(value)))

const reasonOf = (exit: Exit.Exit<unknown, { readonly reason: string }> | undefined) =>
  exit !== undefined && Exit.isFailure(exit)
    ? exit.cause.reasons.flatMap((r) => r._tag === "Fail" ? r.error.reason : r._tag)
    : exit

const made = (parts: Partial<ConstructorParameters<typeof Subscriptions>[0]>) =>
  new Subscriptions({
    subscribe: () => Stream.never,
    clusterId: "c",
    timeline: () => Stream.empty,
    max: 10,
    outage: () => undefined,
    run: Effect.runFork,
    ...parts
  })

describe("a subscription", () => {
  it.effect("delivers what every server applies, from the requested position", () =>
    Effect.gen(function*() {
      const cluster = yield* settled({ stateMachine: journal() })
      const leader = yield* leaderOf(cluster)
      yield* put(cluster, leader, "a")
      yield* put(cluster, leader, "b")
      const all = yield* Effect.forEach(cluster.ids, (id) => following(cluster, id, "1"))
      yield* put(cluster, leader, "c")
      yield* TestClock.adjust(100)
      assert.deepStrictEqual(all.map(({ seen }) => seen), [["b", "c"], ["b", "c"], ["b", "c"]])
      const { subscriptions } = yield* cluster.node(leader).measures
      assert.deepStrictEqual(subscriptions, { open: 1, messages: 2 })
      yield* Effect.forEach(all, ({ fiber }) => Fiber.interrupt(fiber))
      assert.strictEqual((yield* cluster.node(leader).measures).subscriptions.open, 0)
    }))

  it.effect("ends when its server crashes", () =>
    Effect.gen(function*() {
      const cluster = yield* settled({ stateMachine: journal() })
      const { fiber } = yield* following(cluster, "n1")
      yield* cluster.crash("n1")
      yield* TestClock.adjust(0)
      assert.deepStrictEqual(reasonOf(fiber.pollUnsafe()), ["Interrupted"])
    }))

  /** Checks that a follower serves clients for `forMs` without a leader, and no longer. */
  const outlasts = Effect.fnUntraced(function*(cluster: Cluster, id: string, cut: () => void, forMs: number) {
    const { fiber } = yield* following(cluster, id)
    const { status } = cluster.node(id)
    const isReady = Effect.map(status, (now) => Readiness.firstFailure(Readiness.ready(now)) === undefined)
    cut()
    while ((yield* status).leaderless === undefined) yield* TestClock.adjust(10)
    yield* TestClock.adjust(forMs - 20)
    assert.deepStrictEqual([reasonOf(fiber.pollUnsafe()), yield* isReady], [undefined, true])
    yield* TestClock.adjust(500)
    assert.deepStrictEqual([reasonOf(fiber.pollUnsafe()), yield* isReady], [["Interrupted"], false])
  })

  const withGrace = () => settled({ stateMachine: journal(), settings: { electionGraceMsMax: 2000 } })

  it.effect("outlasts three elections with the grace of its server, which stays ready", () =>
    Effect.gen(function*() {
      const cluster = yield* withGrace()
      const [follower = ""] = others(cluster, yield* leaderOf(cluster))
      yield* cluster.pause(follower)
      yield* TestClock.adjust(1500)
      yield* cluster.resume(follower)
      yield* TestClock.adjust(100)
      yield* outlasts(cluster, follower, () => cluster.network.isolate(follower), 1500 + 3 * 2000)
    }))

  it.effect("allows for the grace of other servers only if a majority answers", () =>
    Effect.gen(function*() {
      const cluster = yield* withGrace()
      const leader = yield* leaderOf(cluster)
      const [follower = ""] = others(cluster, leader)
      yield* outlasts(cluster, follower, () => cluster.network.cut(leader, follower), 1500 + 2000)
      yield* cluster.heal
      yield* TestClock.adjust(1000)
      yield* outlasts(cluster, follower, () => cluster.network.isolate(follower), 1500)
    }))

  it.effect("ends when its server hears no leader, which then refuses others until it hears one again", () =>
    Effect.gen(function*() {
      const cluster = yield* settled({ stateMachine: journal() })
      const [follower = ""] = others(cluster, yield* leaderOf(cluster))
      const { fiber } = yield* following(cluster, follower)
      yield* cluster.isolate(follower)
      yield* TestClock.adjust("1 second")
      assert.isUndefined(fiber.pollUnsafe(), "an election may take this long")
      yield* TestClock.adjust("1500 millis")
      assert.deepStrictEqual(reasonOf(fiber.pollUnsafe()), ["Interrupted"])
      const refused = yield* Effect.exit(Stream.runDrain(cluster.node(follower).subscribe(bytes("0"))))
      assert.deepStrictEqual(reasonOf(refused), ["Unavailable"])
      yield* cluster.heal
      yield* TestClock.adjust("2 seconds")
      const again = yield* following(cluster, follower)
      assert.isUndefined(again.fiber.pollUnsafe())
    }))

  it.effect("fails for a request that the machine refuses or dies at, and for a machine without subscriptions", () =>
    Effect.gen(function*() {
      const cluster = yield* settled({ stateMachine: journal(), size: 1 })
      for (const request of ["nonsense", "defect"]) {
        const exit = yield* Effect.exit(Stream.runDrain(cluster.node("n1").subscribe(bytes(request))))
        assert.deepStrictEqual(reasonOf(exit), ["Refused"], request)
      }
      const without = yield* settled({ size: 1 })
      const exit = yield* Effect.exit(Stream.runDrain(without.node("n1").subscribe(bytes("0"))))
      assert.deepStrictEqual(reasonOf(exit), ["Unsupported"])
    }))

  it.effect("is refused above the limit, until another one ends", () =>
    Effect.gen(function*() {
      const subscriptions = made({ max: 2 })
      const open = Effect.forkChild(Stream.runDrain(subscriptions.subscribe(bytes("0"))), { startImmediately: true })
      const first = yield* open
      yield* open
      assert.deepStrictEqual(reasonOf((yield* open).pollUnsafe()), ["TooMany"])
      yield* Fiber.interrupt(first)
      assert.isUndefined((yield* open).pollUnsafe())
      assert.strictEqual(subscriptions.counts.open, 2)
    }))

  it.effect("ends with many others in portions, so that the process does other work in between", () =>
    Effect.gen(function*() {
      const run = Effect.runForkWith(yield* Effect.context<never>())
      for (const isStopping of [false, true]) {
        let outage: string | undefined
        const subscriptions = made({ max: 5000, outage: () => outage, run })
        const open = Effect.forkChild(Stream.runDrain(subscriptions.subscribe(bytes("0"))), { startImmediately: true })
        const all = yield* Effect.replicateEffect(open, 5000)
        if (isStopping) yield* Effect.forkChild(subscriptions.close)
        else {
          outage = "no leader"
          subscriptions.observe()
          subscriptions.observe()
        }
        const left = new Set<number>()
        for (let i = 0; i < 100; i++) {
          left.add(subscriptions.counts.open)
          yield* Effect.yieldNow
        }
        assert.isAbove(left.size, 4)
        assert.strictEqual(subscriptions.counts.open, 0)
        for (const fiber of all) assert.deepStrictEqual(reasonOf(fiber.pollUnsafe()), ["Interrupted"])
      }
    }))

  it.effect("ends at the next read of a slow reader when the node stops", () =>
    Effect.gen(function*() {
      const subscribe: StateMachine["Service"]["subscribe"] = (request, { clusterId }) =>
        Stream.forever(Stream.succeed(bytes(`${text(request)} ${clusterId}`)))
      const subscriptions = made({ subscribe })
      const pull = yield* Stream.toPull(subscriptions.subscribe(bytes("x")))
      assert.deepStrictEqual((yield* pull).map(text), ["x c"])
      yield* subscriptions.close
      assert.deepStrictEqual(
        reasonOf(
          yield* Effect.exit(
            Effect.scoped(Effect.mapError(pull, (error) => ({ reason: "reason" in error ? error.reason : "done" })))
          )
        ),
        ["Interrupted"]
      )
      assert.deepStrictEqual(reasonOf(yield* Effect.exit(Stream.runDrain(subscriptions.subscribe(bytes("x"))))), [
        "Unavailable"
      ])
    }))
})
