/**
 * Callers that wait for the reply to a request that the store does not have.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as ClusterSchema from "effect/cluster/ClusterSchema"
import * as Entity from "effect/cluster/Entity"
import { MessageStorage } from "effect/cluster/MessageStorage"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import { vi } from "vitest"
import { Mail } from "../../../src/features/effect-cluster/Mail.ts"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import { whileTimePasses } from "../../../src/testing/TestCluster.ts"
import { replaceable } from "../../services/replaceable.ts"
import * as Runners from "./runners.ts"

const Shop = Entity.make("Shop", [
  Rpc.make("Order", { payload: { id: Schema.String }, primaryKey: ({ id }) => id, success: Schema.String })
]).annotateRpcs(ClusterSchema.Persisted, true)

const Bank = Entity.make("Bank", [
  Rpc.make("Pay", { payload: { id: Schema.String }, primaryKey: ({ id }) => id, success: Schema.String })
]).annotateRpcs(ClusterSchema.Persisted, true)

const config = { shardLockExpiration: "9 seconds", refreshAssignmentsInterval: 500 } as const

/** Starts a runner whose entity takes 20 s for an order, and a program that runs no entities. */
const started = Effect.gen(function*() {
  const { servers } = yield* replaceable(KeyValueStore.layer, 1)
  yield* servers.create()
  yield* TestClock.adjust("5 seconds")
  const begun: Array<string> = []
  const ShopLive = Shop.toLayer({
    Order: ({ payload: { id } }) =>
      Effect.andThen(
        Effect.sync(() => void begun.push(id)),
        Effect.delay(Effect.succeed(`${id} is sold`), "20 seconds")
      )
  })
  const runner = yield* whileTimePasses(Runners.start(servers, 1, ShopLive, config))
  const program = yield* whileTimePasses(
    Runners.start(servers, 2, Layer.empty, { ...config, runnerAddress: Option.none() })
  )
  yield* TestClock.adjust("2 seconds")
  const orderFrom = ({ run }: Pick<typeof program, "run">) => (id: string) =>
    run(Effect.flatMap(Shop.client, (client) => client(id).Order({ id })))
  return { begun, order: orderFrom(program), orderAtRunner: orderFrom(runner), program, servers }
})

describe("a caller that waits for a reply", () => {
  it.effect(
    "learns that a restored cluster does not know its request, and can send it again",
    () =>
      Effect.gen(function*() {
        const { begun, order, orderAtRunner, servers } = yield* started
        const early = yield* Effect.forkChild(order("chair"))
        yield* TestClock.adjust("5 seconds")
        const backup = yield* whileTimePasses(servers.backup("n1"))
        assert.isDefined(backup)
        const late = yield* Effect.forEach([order("lamp"), orderAtRunner("table")], (one) => Effect.forkChild(one))
        yield* TestClock.adjust("5 seconds")
        assert.deepStrictEqual(begun.toSorted(), ["chair", "lamp", "table"])
        yield* servers.create(backup)
        for (const caller of late) {
          const error = yield* whileTimePasses(Effect.flip(Fiber.join(caller)))
          assert.strictEqual(error._tag, "PersistenceError")
          assert.include(String("cause" in error && error.cause), "send it again")
        }
        assert.strictEqual(yield* whileTimePasses(Fiber.join(early)), "chair is sold")
        assert.strictEqual(yield* whileTimePasses(order("lamp")), "lamp is sold")
      }),
    { tags: "slow", timeout: 60_000 }
  )

  it.effect(
    "gets the reply to a request that is stored with a transaction, later than it was sent",
    () =>
      Effect.gen(function*() {
        const { order, program } = yield* started
        const caller = yield* whileTimePasses(
          program.run(Effect.flatMap(MessageStorage, (storage) =>
            storage.withTransaction(Effect.gen(function*() {
              const sent = yield* Effect.forkDetach(order("lamp"))
              yield* Effect.sleep("5 seconds")
              return sent
            }))))
        )
        assert.strictEqual(yield* whileTimePasses(Fiber.join(caller)), "lamp is sold")
      }),
    { tags: "slow" }
  )

  it.effect(
    "asks every five seconds whether its request is still stored, and more often for the reply",
    () =>
      Effect.gen(function*() {
        const { order } = yield* started
        const looks = vi.spyOn(Mail.prototype, "isMissing")
        const reads = vi.spyOn(Mail.prototype, "replies")
        yield* whileTimePasses(order("lamp"))
        assert.isAbove(reads.mock.calls.length, 50)
        assert.closeTo(looks.mock.calls.length, 4, 1)
      }).pipe(Effect.ensuring(Effect.sync(() => vi.restoreAllMocks()))),
    { tags: "slow" }
  )

  it.effect("learns that the transaction which sent its request was not applied", () =>
    Effect.gen(function*() {
      const { order, program } = yield* started
      const callers: Array<Fiber.Fiber<string, unknown>> = []
      const failing = Effect.gen(function*() {
        callers.push(yield* Effect.forkDetach(order("lamp")))
        yield* Effect.sleep("5 seconds")
        return yield* Effect.fail("changed my mind")
      })
      yield* whileTimePasses(
        program.run(Effect.flip(Effect.flatMap(MessageStorage, (storage) => storage.withTransaction(failing))))
      )
      const errors = yield* whileTimePasses(Effect.forEach(callers, (caller) => Effect.flip(Fiber.join(caller))))
      const tags = errors.map((error) => Predicate.hasProperty(error, "_tag") && error._tag)
      assert.deepStrictEqual(tags, ["PersistenceError"])
    }))
})

describe("an entity whose request to another one is lost", () => {
  it.effect("gets no error, because it runs again", () =>
    Effect.gen(function*() {
      const { servers } = yield* replaceable(KeyValueStore.layer, 1)
      yield* servers.create()
      yield* TestClock.adjust("5 seconds")
      const BankLive = Bank.toLayer({ Pay: () => Effect.delay(Effect.succeed("paid"), "20 seconds") })
      const ShopLive = Shop.toLayer(Effect.gen(function*() {
        const bank = yield* Bank.client
        return {
          Order: ({ payload: { id } }) =>
            bank(`${id}-payment`).Pay({ id }).pipe(
              Effect.delay("5 seconds"),
              Effect.catch(({ _tag }) => Effect.succeed(_tag))
            )
        }
      }))
      const work = Layer.merge(BankLive, ShopLive)
      const { run } = yield* whileTimePasses(Runners.start(servers, 1, work, config))
      yield* whileTimePasses(Runners.start(servers, 2, work, config))
      yield* TestClock.adjust("5 seconds")
      const order = (id: string) => run(Effect.flatMap(Shop.client, (client) => client(id).Order({ id })))
      const callers = yield* Effect.forEach(["a", "b", "c", "d", "e", "f"], (id) => Effect.forkChild(order(id)))
      yield* TestClock.adjust("3 seconds")
      const backup = yield* whileTimePasses(servers.backup("n1"))
      yield* TestClock.adjust("10 seconds")
      yield* servers.create(backup)
      yield* TestClock.adjust("90 seconds")
      const replies = yield* whileTimePasses(Effect.forEach(callers, (caller) => Fiber.join(caller)))
      assert.deepStrictEqual(replies, callers.map(() => "paid"))
    }), { tags: "slow", timeout: 60_000 })
})
