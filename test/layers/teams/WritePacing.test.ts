/** Tests that the writes of one team delay or fail only that team. */
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { sizeBytes } from "../../../src/domain/Entry.ts"
import * as Connection from "../../../src/services/client/Connection.ts"
import * as RaftClient from "../../../src/services/RaftClient.ts"
import { Storage } from "../../../src/services/Storage.ts"
import { type Options, whileTimePasses } from "../../../src/testing/TestCluster.ts"
import { text } from "../../services/journal.ts"
import { openMachine, outcomeOf, start, tally, withTeams } from "../../services/teams.ts"

const small = new Uint8Array(10)
const large = new Uint8Array(1e6)

/** A disk that writes 5 MB a second. */
const slowDisk: NonNullable<Options["storage"]> = (_, memory) =>
  Layer.effect(Storage)(Effect.map(Storage, (storage): Storage["Service"] => ({
    ...storage,
    persist: (write) => {
      const bytes = write.entries.reduce((sum, entry) => sum + sizeBytes(entry), 0)
      return Effect.andThen(Effect.sleep(Math.ceil(bytes / 5000)), storage.persist(write))
    }
  }))).pipe(Layer.provide(memory))

const all = (count: number, request: Effect.Effect<string>) =>
  Effect.all(Array.from({ length: count }, () => request), { concurrency: "unbounded" })

describe("the writes of a team", () => {
  it.effect(
    "fail no other team when they arrive faster than the disk writes, and their client retries",
    () =>
      Effect.gen(function*() {
        const { as, cluster, leader } = yield* withTeams({ size: 1, storage: slowDisk })
        const clientOf = (name: string) =>
          RaftClient.make({ endpoints: [leader] }, () => Effect.succeed(Connection.ofNode(as(name), () => undefined)))
        const shop = yield* clientOf("shop")
        const pay = yield* clientOf("pay")
        const { term } = yield* cluster.node(leader).status
        const loud: Array<Fiber.Fiber<string>> = []
        const quiet: Array<Fiber.Fiber<string>> = []
        for (let ms = 0; ms < 8000; ms += 50) {
          loud.push(yield* start(outcomeOf(shop.propose(large))))
          if (ms % 500 === 0) quiet.push(yield* start(outcomeOf(pay.propose(small))))
          yield* TestClock.adjust(50)
        }
        assert.deepStrictEqual(tally(yield* whileTimePasses(Fiber.joinAll(quiet))), { ok: 16 })
        assert.includeMembers(yield* whileTimePasses(Fiber.joinAll(loud)), ["ok", "OutcomeUnknown"])
        assert.strictEqual((yield* cluster.node(leader).status).term, term)
      }),
    { tags: "slow" }
  )

  it.effect("keep their order, let others pass, and are refused as not applied if they wait too long", () =>
    Effect.gen(function*() {
      const { as, cluster, leader } = yield* withTeams({ size: 1, storage: slowDisk })
      const before = (yield* cluster.node(leader).status).lastLogIndex
      const position = (answer: Uint8Array): string => String(Number(text(answer)) - before)
      const send = (name: string, command: Uint8Array) =>
        Effect.match(as(name).propose(command), { onSuccess: position, onFailure: ({ _tag }) => _tag })
      const loud = yield* start(all(20, send("shop", large)))
      yield* TestClock.adjust(10)
      assert.strictEqual(yield* whileTimePasses(send("pay", small)), "3")
      const outcomes = yield* whileTimePasses(Fiber.join(loud))
      const applied = outcomes.filter((outcome) => outcome !== "Overloaded")
      assert.deepStrictEqual(outcomes.slice(0, 6), ["1", "2", "4", "5", "6", "7"])
      assert.deepStrictEqual(outcomes.slice(-4), Array(4).fill("Overloaded"))
      assert.strictEqual((yield* cluster.node(leader).status).lastLogIndex, before + applied.length + 1)
    }))

  it.effect("are refused in portions if thousands have waited too long", () =>
    Effect.gen(function*() {
      const { as } = yield* withTeams({ size: 1, storage: slowDisk })
      yield* start(all(3, outcomeOf(as("shop").propose(new Uint8Array(8e6)))))
      const outcomes: Array<string> = []
      const first = { portion: Infinity }
      const write = Effect.map(outcomeOf(as("shop").propose(small)), (outcome) => {
        if (outcomes.push(outcome) === 1) queueMicrotask(() => void (first.portion = outcomes.length))
        return outcome
      })
      yield* TestClock.adjust(10)
      assert.deepStrictEqual(tally(yield* whileTimePasses(all(2500, write))), { Overloaded: 2500 })
      assert.isAtMost(first.portion, 1000)
    }))

  it.effect("stay in the window if their callers give up, and leave the queue", () =>
    Effect.gen(function*() {
      const { as, cluster, leader } = yield* withTeams({ size: 1, storage: slowDisk })
      const before = (yield* cluster.node(leader).status).lastLogIndex
      for (let i = 0; i < 10; i++) yield* Fiber.interrupt(yield* start(as("shop").propose(large)))
      yield* TestClock.adjust(2000)
      assert.strictEqual((yield* cluster.node(leader).status).lastLogIndex, before + 2)
      assert.deepStrictEqual((yield* cluster.node(leader).measures).waiting, { requests: 0, bytes: 0 })
      assert.deepStrictEqual(yield* whileTimePasses(all(2, outcomeOf(as("shop").propose(large)))), ["ok", "ok"])
    }))

  it.effect("leave room among the uncommitted entries, also if several teams are loud", () =>
    Effect.gen(function*() {
      const { as, cluster } = yield* withTeams({ settings: { uncommittedBytesMax: 100_000, appendBytesMax: 50_000 } })
      for (const disk of cluster.disks.values()) disk.syncDelayMs = 20
      const teams = ["a", "b", "c", "d"].map((name) => all(30, outcomeOf(as(name).propose(new Uint8Array(5000)))))
      const outcomes = yield* whileTimePasses(Effect.all(teams, { concurrency: "unbounded" }))
      assert.deepStrictEqual(tally(outcomes.flat()), { ok: 120 })
    }))

  it.effect("leave room in the log while a snapshot is written, and go on afterwards", () =>
    Effect.gen(function*() {
      const written = yield* Deferred.make<void>()
      const room = { isSlow: false }
      const content = Stream.suspend(() => room.isSlow ? Stream.fromEffectDrain(Deferred.await(written)) : Stream.empty)
      const { as } = yield* withTeams({
        size: 1,
        stateMachine: openMachine({ snapshot: Effect.succeed(content) }),
        settings: { snapshotBytes: 100_000, logBytesMax: 1_000_000 }
      })
      room.isSlow = true
      const write = outcomeOf(as("shop").propose(new Uint8Array(50_000)))
      const loud = yield* start(Effect.replicateEffect(Effect.delay(write, 10), 30))
      yield* TestClock.adjust(1000)
      assert.strictEqual(yield* whileTimePasses(outcomeOf(as("pay").propose(small))), "ok")
      yield* Deferred.succeed(written, undefined)
      assert.deepStrictEqual(tally(yield* whileTimePasses(Fiber.join(loud))), { ok: 30 })
    }))

  it.effect("are refused with NotLeader if they still wait when the leader steps down", () =>
    Effect.gen(function*() {
      const { as, cluster, leader } = yield* withTeams()
      yield* cluster.isolate(leader)
      const outcomes = yield* whileTimePasses(all(4, outcomeOf(as("shop").propose(large))))
      assert.deepStrictEqual(outcomes, ["OutcomeUnknown", "OutcomeUnknown", "NotLeader", "NotLeader"])
    }))

  it.effect("have an unknown outcome if a retry is refused while the first attempt waits", () =>
    Effect.gen(function*() {
      const room = { isFull: false }
      const stateMachine = openMachine({ isFullFor: () => room.isFull })
      const { as } = yield* withTeams({ size: 1, storage: slowDisk, stateMachine })
      const session = yield* whileTimePasses(as("shop").openSession)
      yield* start(all(2, outcomeOf(as("shop").propose(large))))
      const attempt = outcomeOf(as("shop").proposeInSession(large, { session, sequence: 1, firstUnanswered: 1 }))
      yield* TestClock.adjust(10)
      const first = yield* start(attempt)
      yield* TestClock.adjust(10)
      room.isFull = true
      assert.strictEqual(yield* attempt, "OutcomeUnknown")
      assert.strictEqual(yield* whileTimePasses(Fiber.join(first)), "ok")
    }))

  it.effect("don't make the outcome of a refused command unknown while they wait", () =>
    Effect.gen(function*() {
      const stateMachine = openMachine({ isFullFor: (command) => command.length === small.length })
      const { as } = yield* withTeams({ size: 1, storage: slowDisk, stateMachine })
      const attempt = Effect.fnUntraced(function*(name: string, command: Uint8Array) {
        const session = yield* whileTimePasses(as(name).openSession)
        return outcomeOf(as(name).proposeInSession(command, { session, sequence: 1, firstUnanswered: 1 }))
      })
      const late = yield* attempt("shop", large)
      const refused = yield* attempt("pay", small)
      yield* start(all(20, outcomeOf(as("shop").propose(new Uint8Array(1_500_000)))))
      yield* TestClock.adjust(10)
      assert.deepStrictEqual([yield* refused, yield* whileTimePasses(late)], ["DiskFull", "Overloaded"])
    }))
})
