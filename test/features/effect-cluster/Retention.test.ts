/**
 * The deletion of completed requests, on a cluster in simulated time.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Snowflake from "effect/cluster/Snowflake"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import { ClusterKeys } from "../../../src/features/effect-cluster/ClusterKeys.ts"
import * as EffectCluster from "../../../src/features/effect-cluster/EffectCluster.ts"
import { Inboxes } from "../../../src/features/effect-cluster/Inboxes.ts"
import { Mail } from "../../../src/features/effect-cluster/Mail.ts"
import * as MessageDriver from "../../../src/features/effect-cluster/MessageDriver.ts"
import { MessageRemoval } from "../../../src/features/effect-cluster/MessageRemoval.ts"
import * as Retention from "../../../src/features/effect-cluster/Retention.ts"
import type * as Durations from "../../../src/services/options/Durations.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { on, start } from "../expiring-state/storeCluster.ts"
import { exit, request } from "./messages.ts"

const { whileTimePasses } = TestCluster

const dayMs = 86_400_000

/** Starts a server whose wall clock the test can set, and a storage on it. */
const started = Effect.gen(function*() {
  const { cluster, store } = yield* start(1)
  const jump = (ms: number) => cluster.processes.get("n1")?.setWallClock(ms)
  const mail = new Mail(store, new ClusterKeys("test"), undefined)
  const inboxes = new Inboxes(mail)
  const removal = new MessageRemoval(mail, inboxes)
  const storage = MessageDriver.make(mail, inboxes, removal)
  const snowflakes = yield* Snowflake.makeGenerator
  const ids: Array<string> = []
  const complete = (entityType: string, replyId: bigint = snowflakes.nextUnsafe()) =>
    whileTimePasses(Effect.gen(function*() {
      const plain = request()
      const envelope = { ...plain, address: { ...plain.address, entityType } }
      yield* storage.saveEnvelope({ envelope, primaryKey: null, deliverAt: null })
      yield* storage.saveReply({ ...exit(envelope), id: String(replyId) })
      ids.push(envelope.requestId)
    }))
  const keptAfter = Effect.fnUntraced(function*(seconds: number) {
    yield* TestClock.adjust(seconds * 1000)
    const found = yield* whileTimePasses(Effect.forEach(ids, (id) => mail.request(id)))
    return found.flatMap((stored) => stored === undefined ? [] : [stored.envelope.address.entityType])
  })
  const begin = (after: Durations.Input = "1 minute") => Effect.forkScoped(Retention.run(mail, removal, after))
  const outage = Effect.all([cluster.crash("n1"), TestClock.adjust("2 minutes"), cluster.restart("n1")])
  return { begin, complete, jump, keptAfter, outage, snowflakes }
})

describe("retention", () => {
  it.effect("deletes completed requests of all entities but not those of workflows", () =>
    Effect.gen(function*() {
      const { begin, complete, keptAfter } = yield* started
      const types = ["A", "A/B", "Workflow/Order", "Z"]
      for (const type of types) yield* complete(type)
      yield* begin()
      assert.deepStrictEqual(yield* keptAfter(50), types)
      assert.deepStrictEqual(yield* keptAfter(30), ["Workflow/Order"])
    }))

  it.effect.each(["an outage", "an outage of the runners too", "a jump of the clock"])(
    "leaves callers their time to read a reply after %s",
    (fault) =>
      Effect.gen(function*() {
        const { begin, complete, jump, keptAfter, outage } = yield* started
        if (fault !== "an outage of the runners too") yield* begin()
        yield* TestClock.adjust("20 seconds")
        yield* complete("A")
        if (fault === "a jump of the clock") jump(dayMs)
        else yield* outage
        if (fault === "an outage of the runners too") yield* begin()
        assert.deepStrictEqual(yield* keptAfter(50), ["A"])
        assert.deepStrictEqual(yield* keptAfter(30), [])
      })
  )

  it.effect("counts from the time at which a reply was stored, which may be long after it was made", () =>
    Effect.gen(function*() {
      const { begin, complete, keptAfter, snowflakes } = yield* started
      const replyId = snowflakes.nextUnsafe()
      yield* begin()
      yield* TestClock.adjust("80 seconds")
      yield* complete("A", replyId)
      assert.deepStrictEqual(yield* keptAfter(55), ["A"])
      assert.deepStrictEqual(yield* keptAfter(25), [])
    }))

  it.effect("deletes old requests although no runner lasts for the whole time, and ignores a jump then too", () =>
    Effect.gen(function*() {
      const { begin, complete, jump, keptAfter } = yield* started
      const madeAt = (timestamp: number) => Snowflake.make({ machineId: 1 as never, sequence: 0, timestamp })
      jump(2 * dayMs)
      yield* complete("Old", madeAt(0))
      yield* complete("New", madeAt(2 * dayMs))
      yield* begin("1 day")
      assert.deepStrictEqual(yield* keptAfter(1), ["Old", "New"])
      jump(2 * dayMs)
      assert.deepStrictEqual(yield* keptAfter(190), ["New"])
    }))

  it.effect("refuses a value that is no duration, which would delete all requests", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const layer = on(store, EffectCluster.layerMessageStorage({ retention: Number.NaN }))
      assert.include(String(yield* Effect.exit(Layer.build(layer))), "retention must be a duration")
    }))
})
