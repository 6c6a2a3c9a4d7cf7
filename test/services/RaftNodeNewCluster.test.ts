/**
 * Tests the first requests of a new cluster whose numbering comes from the clock, and a client that
 * finds another cluster at its addresses.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as Connection from "../../src/services/client/Connection.ts"
import * as RaftClient from "../../src/services/RaftClient.ts"
import * as StateMachine from "../../src/services/StateMachine.ts"
import { Storage, StorageError } from "../../src/services/Storage.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import { quietly } from "../layers/storageDirectory.ts"
import { during, equalLogs, leaderOf, settled } from "./cluster.ts"
import { Register } from "./register.ts"

const numbering = { firstTerm: 20, clockTermMin: 20, indicesPerTerm: 100 }

describe("a new cluster", () => {
  it.effect("answers requests that its first leader got before the log had moved, and opens sessions then", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 3, stateMachine: Register.layer, seed: 1, numbering })
      for (const disk of cluster.disks.values()) disk.syncDelayMs = 5
      while ((yield* cluster.leader) === undefined) yield* TestClock.adjust(1)
      const node = cluster.node(yield* leaderOf(cluster))
      assert.isBelow((yield* node.status).lastLogIndex, 10)
      const asked = yield* Effect.forkChild(
        Effect.all([node.openSession, Register.on(node).propose("first")], { concurrency: "unbounded" }),
        { startImmediately: true }
      )
      yield* TestClock.adjust("1 second")
      const [session] = yield* (asked.pollUnsafe() ?? assert.fail("it waits for its answer"))
      const { commitIndex, term } = yield* node.status
      assert.isAbove(session, term * numbering.indicesPerTerm)
      assert.isAtLeast(commitIndex, session)
      yield* TestClock.adjust("1 second")
      yield* equalLogs(cluster)
    }))
})

describe("the first command of a new cluster", () => {
  it.effect("is committed soon after the disks have written the beginning of the log", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 3, stateMachine: Register.layer, seed: 1, numbering })
      for (const disk of cluster.disks.values()) disk.syncDelayMs = 5
      while ((yield* cluster.leader) === undefined) yield* TestClock.adjust(1)
      const node = Register.on(cluster.node(yield* leaderOf(cluster)))
      assert.strictEqual((yield* during(node.propose("first"), 150))._tag, "Success")
    }))
})

describe("a new cluster whose state machine cannot write its initial state", () => {
  it.effect("still takes commands, with entries that count from 1", () =>
    Effect.gen(function*() {
      const Positive = StateMachine.make({
        command: Schema.Int,
        result: Schema.Int,
        query: Schema.Void,
        answer: Schema.Int,
        state: Schema.Int.check(Schema.isGreaterThan(0)),
        initial: 0,
        apply: (total, count) => ({ state: total + count, result: total + count }),
        respond: (total) => total
      })
      const cluster = yield* TestCluster.make({ size: 3, stateMachine: Positive.layer, seed: 1, numbering })
      yield* TestClock.adjust("10 seconds")
      const node = cluster.node(yield* leaderOf(cluster))
      assert.strictEqual(yield* TestCluster.whileTimePasses(Positive.on(node).propose(7)), 7)
      assert.isBelow((yield* node.status).lastLogIndex, 10)
    }))
})

describe("a new cluster whose disks have no room for its first snapshot", () => {
  it.effect("takes no commands until there is room, and then numbers them from the clock", () =>
    Effect.gen(function*() {
      const disks = { areFull: true }
      const full = new StorageError({ reason: "DiskFull", path: "snapshot", message: "the disk is full" })
      const filling = Effect.map(Storage, (inner) =>
        Storage.of({
          ...inner,
          prepareSnapshot: (of, content) =>
            disks.areFull ? Effect.fail(full) : inner.prepareSnapshot?.(of, content) ?? Effect.never
        }))
      const cluster = yield* settled({
        numbering,
        storage: (_, memory) => Layer.provide(Layer.effect(Storage, filling), memory)
      })
      const register = Register.on(cluster.client)
      for (let i = 0; i < 2; i++) {
        yield* TestClock.adjust("6 seconds")
        const result = yield* TestCluster.whileTimePasses(Effect.result(register.propose("early")))
        assert.strictEqual(result._tag === "Failure" && result.failure.outcome, "not-applied")
      }
      disks.areFull = false
      yield* TestClock.adjust("6 seconds")
      yield* TestCluster.whileTimePasses(register.propose("first"))
      assert.isAbove(
        (yield* cluster.node(yield* leaderOf(cluster)).status).commitIndex,
        numbering.firstTerm * numbering.indicesPerTerm
      )
      yield* TestClock.adjust("1 second")
      yield* equalLogs(cluster)
    }).pipe(quietly))
})

describe("a client", () => {
  for (const other of ["clusterId", "timeline"]) {
    it.effect(`warns once where a cluster with another ${other} answers at its addresses`, () =>
      Effect.gen(function*() {
        const cluster = yield* settled({ size: 1 })
        const connection = Connection.ofNode(cluster.node("n1"), () => undefined)
        let value: string | undefined = "first"
        const warnings: Array<string> = []
        let ids: Readonly<Record<string, unknown>> = {}
        const logger = Logger.make<unknown, void>(({ fiber, logLevel, message }) => {
          if (logLevel !== "Warn") return
          warnings.push(String(message))
          ids = fiber.getRef(References.CurrentLogAnnotations)
        })
        yield* Effect.gen(function*() {
          const client = yield* RaftClient.make({ endpoints: ["n1"] }, () =>
            Effect.succeed({
              ...connection,
              status: Effect.map(connection.status, (status) => ({ ...status, [other]: value }))
            }))
          const ask = Effect.andThen(
            TestCluster.whileTimePasses(Register.on(client).propose("x")),
            TestClock.adjust("11 seconds")
          )
          yield* ask
          yield* ask
          assert.deepStrictEqual(warnings, [])
          if (other === "timeline") {
            // The new cluster has not begun its timeline yet.
            value = undefined
            yield* ask
          }
          value = "second"
          for (let i = 0; i < 3; i++) yield* ask
        }).pipe(Effect.provide(Logger.layer([logger])))
        assert.strictEqual(warnings.length, 1)
        assert.match(warnings[0] ?? "", /another cluster answers at the addresses of this client.*a new start/)
        const name = other === "clusterId" ? "cluster" : other
        assert.deepInclude(ids, { [name]: "second" })
        assert.deepInclude(ids["earlier"], { [name]: "first" })
      }))
  }
})
