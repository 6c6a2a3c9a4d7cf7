/**
 * Barriers whose cluster is recovered or restored. A program that was counted before and has not
 * noticed that must still pass. Arrivals from before count for nobody else.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as Barrier from "../../../src/features/coordination/Barrier.ts"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { replaceable } from "../../services/replaceable.ts"
import { as, cuttable } from "./programs.ts"

const { whileTimePasses } = TestCluster

/** Opens a barrier for three programs. One is cut off, and does not learn that it may pass. */
const opened = Effect.gen(function*() {
  const { client, servers } = yield* replaceable(KeyValueStore.layer)
  yield* servers.create()
  const { network, store: cut } = cuttable(client)
  const program = () => KeyValueClient.make(client)
  const arrive = (store: KeyValueClient.Service) => Effect.forkChild(as(store)(Barrier.wait("a", 3)))
  // An earlier opening.
  yield* whileTimePasses(Effect.flatMap(
    Effect.forEach([program(), program(), program()], arrive),
    Effect.forEach(Fiber.join)
  ))
  const early = yield* arrive(cut)
  yield* TestClock.adjust("1 second")
  network.isCut = true
  yield* whileTimePasses(Effect.flatMap(
    Effect.forEach([program(), program()], arrive),
    Effect.forEach(Fiber.join)
  ))
  assert.isUndefined(early.pollUnsafe())
  return { arrive, early, network, program, servers }
})

describe("a program that was counted at a barrier, and has not noticed that", () => {
  for (const way of ["recovered", "restored"]) {
    it.effect(`passes when the cluster was ${way}`, () =>
      Effect.gen(function*() {
        // The lease of the cut program ends in the program, in the lost cluster, or in the new one.
        for (const [downMs, awayMs] of [[0, 1000], [15_000, 0], [15_000, 30_000]] as const) {
          const { arrive, early, network, program, servers } = yield* opened
          const backup = way === "restored" ? yield* whileTimePasses(servers.backup("n1")) : undefined
          yield* servers.stop
          yield* TestClock.adjust(downMs)
          yield* way === "restored" ? servers.create(backup) : servers.recover("n1")
          yield* TestClock.adjust(awayMs)
          network.isCut = false
          yield* whileTimePasses(Fiber.join(early))
          const next = yield* Effect.forEach([program(), program()], arrive)
          yield* TestClock.adjust("20 seconds")
          assert.deepStrictEqual(next.map((fiber) => fiber.pollUnsafe()), [undefined, undefined], "two have arrived")
          yield* whileTimePasses(as(program())(Barrier.wait("a", 3)))
          yield* whileTimePasses(Effect.forEach(next, Fiber.join))
          yield* servers.stop
        }
      }))
  }

  it.effect("does not count again in a recovered cluster", () =>
    Effect.gen(function*() {
      const { arrive, early, network, program, servers } = yield* opened
      yield* servers.recover("n1")
      const next = yield* Effect.forEach([program(), program()], arrive)
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual(next.map((fiber) => fiber.pollUnsafe()), [undefined, undefined])
      yield* whileTimePasses(as(program())(Barrier.wait("a", 3)))
      network.isCut = false
      yield* whileTimePasses(Effect.forEach([...next, early], Fiber.join))
    }))
})

describe("a barrier at which two of three programs waited when the backup was saved", () => {
  const waiting = Effect.gen(function*() {
    const { client, servers } = yield* replaceable(KeyValueStore.layer)
    yield* servers.create()
    const arrive = Effect.suspend(() => Effect.forkChild(as(KeyValueClient.make(client))(Barrier.wait("a", 3))))
    const early = yield* Effect.all([arrive, arrive])
    yield* TestClock.adjust("5 seconds")
    const backup = yield* whileTimePasses(servers.backup("n1"))
    return { arrive, backup, early, servers }
  })

  it.effect("does not open for one program after the restore", () =>
    Effect.gen(function*() {
      const { arrive, backup, early, servers } = yield* waiting
      yield* whileTimePasses(Effect.forEach([...early, yield* arrive], Fiber.join))
      yield* servers.stop
      yield* servers.create(backup)
      const alone = yield* arrive
      yield* TestClock.adjust("5 seconds")
      assert.isUndefined(alone.pollUnsafe())
      yield* whileTimePasses(Effect.forEach([alone, yield* arrive, yield* arrive], Fiber.join))
    }))

  it.effect("opens after the restore for these two and a third one", () =>
    Effect.gen(function*() {
      const { arrive, backup, early, servers } = yield* waiting
      yield* servers.stop
      yield* servers.create(backup)
      yield* whileTimePasses(Effect.forEach([...early, yield* arrive], Fiber.join))
    }))
})
