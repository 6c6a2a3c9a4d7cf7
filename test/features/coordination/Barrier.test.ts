/**
 * Barriers on a cluster in simulated time.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as Barrier from "../../../src/features/coordination/Barrier.ts"
import { codecs, decoded } from "../../../src/layers/kv/full-path/Messages.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import { OutcomeUnknown } from "../../../src/services/errors/RaftErrors.ts"
import type * as Durations from "../../../src/services/options/Durations.ts"
import { NoLeader } from "../../../src/services/RaftClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { as, cuttable, started } from "./programs.ts"

const { whileTimePasses } = TestCluster

/** One server that has little to do, so that hours pass quickly. */
const forHours = Effect.gen(function*() {
  const settings = { heartbeatIntervalMs: 5000, electionTimeoutMsMin: 15_000, electionTimeoutMsMax: 30_000 }
  const cluster = yield* TestCluster.make({ size: 1, seed: 1, settings })
  yield* TestClock.adjust("5 minutes")
  const { network, store: cut } = cuttable(cluster.client)
  const store = KeyValueClient.make(cluster.client)
  const arrive = (own: KeyValueClient.Service, ttl: Durations.Input = "1 minute") =>
    // Heartbeats are too rare here to give the fiber its turns.
    Effect.tap(Effect.forkChild(as(own)(Barrier.wait("start", 2, { ttl }))), whileTimePasses(Effect.sleep(500)))
  const compact = whileTimePasses(Effect.flatMap(store.put("a", ""), ({ revision }) => store.compact(revision)))
  return { arrive, compact, cut, network, store }
})

describe("a program that was cut off from a barrier for longer than its gate lasts", () => {
  const cutOff = Effect.fnUntraced(function*(isOpened: boolean) {
    const made = yield* forHours
    const waiting = yield* made.arrive(made.cut)
    yield* TestClock.adjust("1 second")
    made.network.isCut = true
    if (isOpened) yield* whileTimePasses(Effect.flatMap(made.arrive(made.store), Fiber.join))
    yield* TestClock.adjust("61 minutes")
    const reconnect = Effect.andThen(Effect.sync(() => made.network.isCut = false), TestClock.adjust("20 seconds"))
    return { ...made, reconnect, waiting }
  })

  it.effect("passes if it was counted, and leaves no key", () =>
    Effect.gen(function*() {
      const { reconnect, store, waiting } = yield* cutOff(true)
      yield* reconnect
      assert.deepStrictEqual(waiting.pollUnsafe(), Exit.void)
      assert.deepStrictEqual((yield* whileTimePasses(store.range("_titan/barriers/"))).items, [])
    }))

  it.effect("goes on waiting if it was not", () =>
    Effect.gen(function*() {
      const { arrive, reconnect, store, waiting } = yield* cutOff(false)
      yield* reconnect
      assert.isUndefined(waiting.pollUnsafe())
      yield* arrive(store)
      yield* whileTimePasses(Fiber.join(waiting))
    }))

  it.effect("fails with an unknown outcome if the history no longer tells", () =>
    Effect.gen(function*() {
      const { compact, reconnect, waiting } = yield* cutOff(true)
      yield* compact
      yield* reconnect
      assert.deepStrictEqual(waiting.pollUnsafe(), Exit.fail(new OutcomeUnknown()))
    }))
})

describe("a barrier", () => {
  it.effect("needs no history after a short outage, however long a program has waited", () =>
    Effect.gen(function*() {
      const { arrive, compact, cut, network } = yield* forHours
      const waiting = yield* arrive(cut)
      yield* TestClock.adjust("61 minutes")
      network.isCut = true
      yield* TestClock.adjust("2 minutes")
      yield* compact
      network.isCut = false
      yield* TestClock.adjust("20 seconds")
      assert.isUndefined(waiting.pollUnsafe())
    }))

  it.effect("does not count a dead program again whose lease lasts for hours", () =>
    Effect.gen(function*() {
      const { arrive, cut, network, store } = yield* forHours
      const dead = yield* arrive(cut, "3 hours")
      yield* TestClock.adjust("1 second")
      network.isCut = true
      yield* whileTimePasses(Effect.flatMap(arrive(store, "3 hours"), Fiber.join))
      yield* TestClock.adjust("61 minutes")
      const alone = yield* arrive(store, "3 hours")
      yield* TestClock.adjust("20 seconds")
      const end = alone.pollUnsafe()
      network.isCut = false
      yield* whileTimePasses(Fiber.interruptAll([dead, alone]))
      assert.isUndefined(end)
    }))

  it.effect("opens when all parties have arrived, again and again", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const rounds: Array<string> = []
      const party = (id: string, pauseMs: number) =>
        Effect.gen(function*() {
          for (let round = 1; round <= 5; round++) {
            yield* Effect.sleep(pauseMs)
            rounds.push(`arrives ${round}`)
            yield* Barrier.wait("start", 3)
            rounds.push(`passes ${round}`)
          }
          return id
        })
      const parties = [10, 200, 400].map((pauseMs, i) => as(program())(party(`p${i}`, pauseMs)))
      yield* whileTimePasses(Effect.all(parties, { concurrency: "unbounded" }))
      for (let round = 1; round <= 5; round++) {
        assert.isAbove(rounds.indexOf(`passes ${round}`), rounds.lastIndexOf(`arrives ${round}`))
      }
    }))

  it.effect(
    "lets all of one opening pass, or none, although one of them gives up at the same moment",
    () =>
      Effect.gen(function*() {
        const { cluster } = yield* started
        const outcomes = new Set<string>()
        /** A program whose writes take `writeMs`. */
        const slow = (writeMs: number) =>
          KeyValueClient.make({
            ...cluster.client,
            propose: (command) => Effect.delay(cluster.client.propose(command), writeMs),
            read: (query, options) => Effect.delay(cluster.client.read(query, options), 10)
          })
        for (let ms = 930; ms <= 1030; ms += 5) {
          const wait = (limit: number, writeMs: number) =>
            as(slow(writeMs))(Barrier.wait(`start ${ms}`, 3, { wait: limit })).pipe(
              Effect.match({ onFailure: ({ _tag }) => _tag, onSuccess: () => "passed" })
            )
          const waits = [wait(3000, 10), wait(1000, 40), Effect.delay(wait(2000, 10), ms)]
          const results = yield* whileTimePasses(Effect.all(waits, { concurrency: "unbounded" }))
          outcomes.add(results.join(" "))
        }
        assert.deepStrictEqual(
          [...outcomes].toSorted(),
          ["BarrierTimeout BarrierTimeout BarrierTimeout", "passed passed passed"]
        )
      }),
    { tags: "slow", timeout: 60_000 }
  )

  it.effect("lets a program pass that was cut off after it was counted, but not one that was cut off before", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const cut = program()
      const arrive = (store: typeof cut) => Effect.forkChild(as(store)(Barrier.wait("start", 3)))
      const early = yield* arrive(cut)
      yield* TestClock.adjust("1 second")
      const { items: [own] } = yield* whileTimePasses(program().range("_titan/barriers/start/3/"))
      // The client notices the loss with its next renewal.
      yield* whileTimePasses(program().leases.revoke(own?.lease ?? 0))
      const others = [yield* arrive(program()), yield* arrive(program()), yield* arrive(program())]
      yield* whileTimePasses(Effect.forEach(others, Fiber.join))
      yield* TestClock.adjust("10 seconds")
      assert.isUndefined(early.pollUnsafe())
      yield* Effect.all([arrive(program()), arrive(program())])
      yield* whileTimePasses(Fiber.join(early))
    }))

  it.effect("counts a program once that arrives again while its former lease still lasts", () =>
    Effect.gen(function*() {
      const { cluster, program } = yield* started
      let isCut = false
      const noLeader = Effect.delay(Effect.fail(new NoLeader({ deadlineMs: 500, attempts: [] })), 500)
      const request = <A, E>(one: Effect.Effect<A, E>): Effect.Effect<A, E | NoLeader> =>
        Effect.suspend((): Effect.Effect<A, E | NoLeader> => isCut ? noLeader : one)
      const cut = KeyValueClient.make({
        ...cluster.client,
        propose: (command) => {
          const isRevocation = JSON.stringify(decoded(codecs.command, command)).includes("RevokeLease")
          return Effect.delay(request(cluster.client.propose(command)), isRevocation ? 10_000 : 0)
        },
        read: (query, options) => request(cluster.client.read(query, options))
      })
      const early = yield* Effect.forEach(
        [cut, program()],
        (store) => Effect.forkChild(as(store)(Barrier.wait("start", 3)))
      )
      yield* TestClock.adjust("1 second")
      isCut = true
      yield* TestClock.adjust("8 seconds")
      // The next leader counts the time of all leases anew.
      const leader = (yield* cluster.leader) ?? "n1"
      yield* cluster.crash(leader)
      yield* TestClock.adjust("4 seconds")
      yield* cluster.restart(leader)
      isCut = false
      yield* TestClock.adjust("20 seconds")
      assert.deepStrictEqual(early.map((fiber) => fiber.pollUnsafe()), [undefined, undefined])
      yield* whileTimePasses(as(program())(Barrier.wait("start", 3)))
      yield* whileTimePasses(Effect.forEach(early, Fiber.join))
    }))

  it.effect("does not count a program that has died or given up", () =>
    Effect.gen(function*() {
      const { cluster, program } = yield* started
      const { network, store } = cuttable(cluster.client)
      yield* Effect.forkChild(as(store)(Barrier.wait("start", 3)))
      const impatient = yield* Effect.forkChild(
        as(program())(Effect.flip(Barrier.wait("start", 3, { wait: "2 seconds" })))
      )
      yield* TestClock.adjust("3 seconds")
      assert.strictEqual((yield* Fiber.join(impatient))._tag, "BarrierTimeout")
      network.isCut = true
      yield* TestClock.adjust("20 seconds")
      const second = yield* Effect.forkChild(as(program())(Barrier.wait("start", 3)))
      const third = yield* Effect.forkChild(as(program())(Barrier.wait("start", 3)))
      yield* TestClock.adjust("20 seconds")
      assert.deepStrictEqual([second.pollUnsafe(), third.pollUnsafe()], [undefined, undefined])
      const mismatch = yield* Effect.flip(whileTimePasses(as(program())(Barrier.wait("start", 4))))
      assert.deepInclude(mismatch, { _tag: "SizeMismatch", inUse: 3 })
      yield* whileTimePasses(as(program())(Barrier.wait("start", 3)))
      yield* whileTimePasses(Effect.all([Fiber.join(second), Fiber.join(third)]))
      network.isCut = false
    }))
})
