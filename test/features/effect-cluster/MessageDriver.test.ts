/**
 * The message storage, on a cluster in simulated time.
 */
import { assert, describe, it } from "@effect/vitest"
import * as EntityAddress from "effect/cluster/EntityAddress"
import * as EntityId from "effect/cluster/EntityId"
import * as EntityType from "effect/cluster/EntityType"
import type * as Envelope from "effect/cluster/Envelope"
import * as MachineId from "effect/cluster/MachineId"
import type * as MessageStorage from "effect/cluster/MessageStorage"
import * as ShardId from "effect/cluster/ShardId"
import * as Snowflake from "effect/cluster/Snowflake"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as TestClock from "effect/testing/TestClock"
import { ClusterKeys } from "../../../src/features/effect-cluster/ClusterKeys.ts"
import { Mail } from "../../../src/features/effect-cluster/Mail.ts"
import * as MessageDriver from "../../../src/features/effect-cluster/MessageDriver.ts"
import { ShardLocks } from "../../../src/features/effect-cluster/ShardLocks.ts"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { acknowledge, chunk, exit, interrupt, keyOf, request } from "./messages.ts"

const { whileTimePasses } = TestCluster

const started = Effect.gen(function*() {
  const cluster = yield* TestCluster.make({ size: 1, stateMachine: KeyValueStore.layer, seed: 1 })
  yield* TestClock.adjust("1 second")
  const store = KeyValueClient.make(cluster.client)
  const storageOf = () => MessageDriver.make(new Mail(store, new ClusterKeys("test"), undefined))
  const writes = Effect.map(store.describe, ({ revision }) => revision)
  return { cluster, store, storage: storageOf(), storageOf, writes }
})

const all: [string, ...Array<string>] = ["default:1", "default:2"]

const save = (storage: MessageStorage.Encoded, envelope: Envelope.Encoded, primaryKey: string | null = null) =>
  storage.saveEnvelope({ envelope, primaryKey, deliverAt: null })

const idOf = ({ requestId }: Envelope.PartialRequestEncoded) => Snowflake.Snowflake(requestId)

const addressOf = ({ address }: Envelope.PartialRequestEncoded) =>
  EntityAddress.make({
    shardId: ShardId.make(address.shardId.group, address.shardId.id),
    entityType: EntityType.make(address.entityType),
    entityId: EntityId.make(address.entityId)
  })

const ids = (messages: ReadonlyArray<{ readonly envelope: Envelope.Encoded }>) =>
  messages.map(({ envelope }) => `${envelope._tag} ${envelope.requestId}`)

describe("the message storage", () => {
  it.effect("delivers a request once, and a new owner gets it again until it has a reply", () =>
    Effect.gen(function*() {
      const { storage, storageOf } = yield* started
      yield* whileTimePasses(Effect.gen(function*() {
        const first = request()
        const second = request("b", 2)
        yield* save(storage, first)
        yield* save(storage, second)
        assert.deepStrictEqual(ids(yield* storage.unprocessedMessages(all, 0)), [
          `Request ${first.requestId}`,
          `Request ${second.requestId}`
        ])
        assert.deepStrictEqual(yield* storage.unprocessedMessages(all, 0), [])
        yield* storage.saveReply(exit(first))
        const other = storageOf()
        assert.deepStrictEqual(yield* other.unprocessedMessages(["default:2"], 0), [
          { envelope: second, lastSentReply: Option.none() }
        ])
        yield* storage.resetShards(all)
        assert.deepStrictEqual(ids(yield* storage.unprocessedMessages(all, 0)), [`Request ${second.requestId}`])
      }))
    }))

  it.effect("answers a duplicate with the original id and the first reply", () =>
    Effect.gen(function*() {
      const { storage } = yield* started
      yield* whileTimePasses(Effect.gen(function*() {
        const first = request()
        const second = request()
        assert.strictEqual((yield* save(storage, first, keyOf(first, "k")))._tag, "Success")
        const early = yield* save(storage, second, keyOf(second, "k"))
        assert.deepStrictEqual(early, {
          _tag: "Duplicate",
          originalId: Snowflake.Snowflake(first.requestId),
          lastReceivedReply: Option.none()
        })
        const reply = exit(first, "done")
        yield* storage.saveReply(reply)
        const error = yield* Effect.flip(storage.saveReply(exit(first, "late")))
        assert.include(String(error.cause), "has a final reply already")
        const late = yield* save(storage, second, keyOf(second, "k"))
        assert.deepStrictEqual(late._tag === "Duplicate" && late.lastReceivedReply, Option.some(reply))
        assert.deepStrictEqual(yield* storage.repliesFor([first.requestId]), [reply])
      }))
    }))

  it.effect("writes twice for a request and its reply, whether or not it is polled", () =>
    Effect.gen(function*() {
      const { cluster, storage } = yield* started
      const length = Effect.map(cluster.statuses, ([status]) => status?.commitIndex ?? 0)
      // The first write of a client also opens its session.
      yield* whileTimePasses(save(storage, request()))
      const before = yield* length
      yield* whileTimePasses(Effect.gen(function*() {
        const first = request()
        yield* save(storage, first, keyOf(first, "k"))
        for (let i = 0; i < 3; i++) yield* storage.unprocessedMessages(all, 0)
        yield* storage.saveReply(exit(first))
        yield* storage.repliesFor([first.requestId])
      }))
      assert.strictEqual((yield* length) - before, 2)
    }))

  it.effect("holds a stream back until its last chunk was acknowledged", () =>
    Effect.gen(function*() {
      const { storage, storageOf } = yield* started
      yield* whileTimePasses(Effect.gen(function*() {
        const stream = request()
        yield* save(storage, stream)
        const part = chunk(stream, 0)
        yield* storage.saveReply(part)
        assert.deepStrictEqual(yield* storageOf().unprocessedMessages(all, 0), [])
        assert.deepStrictEqual(yield* storage.repliesFor([stream.requestId]), [part])
        const ack = acknowledge(stream, part)
        yield* save(storage, ack)
        assert.deepStrictEqual(yield* storageOf().unprocessedMessages(all, 0), [
          { envelope: stream, lastSentReply: Option.some(part) },
          { envelope: ack, lastSentReply: Option.none() }
        ])
        assert.deepStrictEqual(yield* storage.repliesFor([stream.requestId]), [])
        assert.deepStrictEqual(yield* storage.repliesForUnfiltered([stream.requestId]), [part])
        const stop = interrupt(stream)
        yield* save(storage, stop)
        assert.deepStrictEqual(ids(yield* storageOf().unprocessedMessages(all, 0)), [
          `Request ${stream.requestId}`,
          `AckChunk ${stream.requestId}`,
          `Interrupt ${stream.requestId}`
        ])
        yield* storage.saveReply(exit(stream))
        assert.deepStrictEqual(yield* storageOf().unprocessedMessages(all, 0), [])
      }))
    }))

  it.effect("delivers a delayed request when its time has come", () =>
    Effect.gen(function*() {
      const { storage } = yield* started
      yield* whileTimePasses(Effect.gen(function*() {
        const later = request()
        yield* storage.saveEnvelope({ envelope: later, primaryKey: null, deliverAt: 500 })
        assert.deepStrictEqual(yield* storage.unprocessedMessages(all, 499), [])
        assert.deepStrictEqual(yield* storage.unprocessedMessagesById([idOf(later)], 499), [])
        assert.deepStrictEqual(ids(yield* storage.unprocessedMessagesById([idOf(later)], 500)), [
          `Request ${later.requestId}`
        ])
        assert.deepStrictEqual(ids(yield* storage.unprocessedMessages(all, 500)), [`Request ${later.requestId}`])
        assert.deepStrictEqual(yield* storage.unprocessedMessages(all, 501), [])
      }))
    }))

  it.effect("delivers messages again that were reset, or not answered for ten minutes", () =>
    Effect.gen(function*() {
      const { storage } = yield* started
      const requests = [request("a"), request("b"), request("c", 2)] as const
      const [a, b, c] = requests.map(({ requestId }) => `Request ${requestId}`)
      const read = Effect.map(storage.unprocessedMessages(all, 0), ids)
      yield* whileTimePasses(Effect.gen(function*() {
        for (const each of requests) yield* save(storage, each)
        assert.deepStrictEqual(yield* read, [a, b, c])
        yield* storage.resetRequests([idOf(requests[0])])
        assert.deepStrictEqual(yield* read, [a])
        yield* storage.resetAddresses([addressOf(requests[1])])
        assert.deepStrictEqual(yield* read, [b])
        yield* storage.resetShards(["default:2"])
        assert.deepStrictEqual(yield* read, [c])
        yield* storage.saveReply(exit(requests[1]))
      }))
      yield* TestClock.adjust("9 minutes")
      assert.deepStrictEqual(yield* whileTimePasses(read), [])
      yield* TestClock.adjust("3 minutes")
      assert.deepStrictEqual(yield* whileTimePasses(read), [a, c])
    }), { tags: "slow" })

  it.effect("returns at most as many messages as requested, and only those of the requested addresses", () =>
    Effect.gen(function*() {
      const { storage } = yield* started
      yield* whileTimePasses(Effect.gen(function*() {
        const requests = Array.from({ length: 5 }, (_, i) => request(i === 3 ? "b" : "a", 1 + i % 2))
        for (const each of requests) yield* save(storage, each)
        const [first, second, third, fourth, fifth] = requests.map(({ requestId }) => `Request ${requestId}`)
        const read = (options: Parameters<typeof storage.unprocessedMessages>[2]) =>
          Effect.map(storage.unprocessedMessages(all, 0, options), ids)
        const [, , , other] = requests
        assert.deepStrictEqual(yield* read({ limit: 2 }), [first, second])
        assert.deepStrictEqual(yield* read({ addresses: other === undefined ? [] : [addressOf(other)] }), [fourth])
        assert.deepStrictEqual(yield* read({ limit: 1 }), [third])
        assert.deepStrictEqual(yield* read({ limit: 9 }), [fifth])
      }))
    }))

  it.effect("clears replies only if the expected one is the last, and then delivers the request again", () =>
    Effect.gen(function*() {
      const { storage } = yield* started
      yield* whileTimePasses(Effect.gen(function*() {
        const first = request()
        yield* save(storage, first, keyOf(first, "k"))
        yield* storage.unprocessedMessages(all, 0)
        const reply = exit(first)
        yield* storage.saveReply(reply)
        yield* storage.clearReplies(idOf(first), { expectedReplyId: Snowflake.Snowflake("7") })
        assert.deepStrictEqual(yield* storage.repliesFor([first.requestId]), [reply])
        yield* storage.clearReplies(idOf(first), { expectedReplyId: Snowflake.Snowflake(reply.id) })
        assert.deepStrictEqual(yield* storage.repliesFor([first.requestId]), [])
        assert.deepStrictEqual(ids(yield* storage.unprocessedMessages(all, 0)), [`Request ${first.requestId}`])
        yield* storage.clearReplies(idOf(first))
        assert.deepStrictEqual(ids(yield* storage.unprocessedMessages(all, 0)), [`Request ${first.requestId}`])
        yield* storage.saveReply(exit(first))
        assert.strictEqual((yield* storage.repliesFor([first.requestId])).length, 1)
      }))
    }))

  it.effect("finds and clears the requests of an address, and not those of similar ones", () =>
    Effect.gen(function*() {
      const { storage, store } = yield* started
      yield* whileTimePasses(Effect.gen(function*() {
        const requests = [request("a"), request("a"), request("a/Add"), request("ab")] as const
        const [plain, keyed, nested, longer] = requests
        const longKey = keyOf(keyed, "k".repeat(5000))
        yield* save(storage, plain)
        yield* save(storage, keyed, longKey)
        yield* save(storage, nested, keyOf(nested, "x"))
        yield* save(storage, longer)
        yield* storage.saveReply(exit(keyed))
        const found = yield* storage.requestsForAddress({ address: addressOf(plain), tag: "Add" })
        assert.sameDeepMembers(found, [plain, keyed])
        assert.deepStrictEqual(yield* storage.requestsForAddress({ address: addressOf(plain), tag: "Sub" }), [])
        assert.deepStrictEqual(yield* storage.requestIdForPrimaryKey(longKey), Option.some(idOf(keyed)))
        assert.deepStrictEqual(yield* storage.requestIdForPrimaryKey(`${longKey}k`), Option.none())
        yield* storage.clearAddress(addressOf(plain))
        assert.deepStrictEqual(yield* storage.requestIdForPrimaryKey(longKey), Option.none())
        assert.deepStrictEqual(yield* storage.repliesForUnfiltered([keyed.requestId]), [])
        assert.deepStrictEqual(ids(yield* storage.unprocessedMessages(all, 0)), [
          `Request ${nested.requestId}`,
          `Request ${longer.requestId}`
        ])
        for (const each of [nested, longer]) yield* storage.clearAddress(addressOf(each))
        const left = yield* store.range("_titan/", { keysOnly: true })
        assert.deepStrictEqual(left.items.map(({ key }) => key), [
          "_titan/cluster/test/heads/default:1/"
        ])
      }))
    }))

  it.effect("recognizes a duplicate after its address was cleared while an earlier request got its reply", () =>
    Effect.gen(function*() {
      const { storage, store } = yield* started
      yield* whileTimePasses(Effect.gen(function*() {
        const first = request()
        const second = request()
        const third = request()
        const reply = exit(first)
        let isArmed = true
        const clearing = MessageDriver.make(
          new Mail(
            {
              ...store,
              txn: (txn) =>
                Effect.suspend(() => {
                  if (!isArmed) return store.txn(txn)
                  isArmed = false
                  return Effect.andThen(Effect.orDie(storage.saveReply(reply)), store.txn(txn))
                })
            },
            new ClusterKeys("test"),
            undefined
          )
        )
        yield* save(storage, first, keyOf(first, "k"))
        yield* clearing.clearAddress(addressOf(first))
        assert.isFalse(isArmed)
        assert.deepStrictEqual(yield* storage.repliesFor([first.requestId]), [])
        assert.strictEqual((yield* save(storage, second, keyOf(second, "k")))._tag, "Success")
        yield* storage.deleteProcessed({ entityType: "Counter", completedBefore: Infinity, limit: 10 })
        assert.strictEqual((yield* save(storage, third, keyOf(third, "k")))._tag, "Duplicate")
      }))
    }))

  it.effect("recognizes a duplicate although an earlier program has left a record of a cleared request", () =>
    Effect.gen(function*() {
      const { storage, store } = yield* started
      yield* whileTimePasses(Effect.gen(function*() {
        const first = request()
        const second = request()
        const third = request()
        yield* save(storage, first, keyOf(first, "k"))
        yield* storage.saveReply(exit(first))
        const [done] = (yield* store.range("_titan/cluster/test/done/")).items
        assert.isDefined(done)
        yield* storage.clearAddress(addressOf(first))
        yield* store.put(done.key, done.value)
        yield* save(storage, second, keyOf(second, "k"))
        const deleted = yield* storage.deleteProcessed({ entityType: "Counter", completedBefore: Infinity, limit: 10 })
        assert.strictEqual(deleted, 1)
        assert.strictEqual((yield* save(storage, third, keyOf(third, "k")))._tag, "Duplicate")
      }))
    }))

  it.effect("deletes the oldest completed requests of an entity type", () =>
    Effect.gen(function*() {
      const { cluster, storage, store } = yield* started
      yield* whileTimePasses(Effect.gen(function*() {
        const requests = Array.from({ length: 100 }, () => request())
        yield* Effect.forEach(requests, (each) => save(storage, each, keyOf(each, each.requestId)), {
          concurrency: "unbounded"
        })
        const open = request()
        yield* save(storage, open)
        const at = (ms: number) => Snowflake.make({ timestamp: ms, machineId: MachineId.make(1), sequence: 0 })
        yield* Effect.forEach(
          requests,
          (each, i) => storage.saveReply({ ...exit(each), id: String(at(1_800_000_000_000 + i)) }),
          { concurrency: "unbounded" }
        )
        const remove = (completedBefore: number, limit = 1000) =>
          storage.deleteProcessed({ entityType: "Counter", completedBefore, limit })
        assert.strictEqual(yield* remove(1_800_000_000_000), 0)
        assert.strictEqual(yield* remove(1_800_000_000_090, 10), 10)
        const before = (yield* cluster.statuses)[0]?.commitIndex ?? 0
        assert.strictEqual(yield* remove(1_800_000_000_090), 80)
        assert.strictEqual(((yield* cluster.statuses)[0]?.commitIndex ?? 0) - before, 4)
        assert.strictEqual(
          yield* storage.deleteProcessed({ entityType: "Count", completedBefore: Infinity, limit: 9 }),
          0
        )
        assert.strictEqual(yield* remove(Infinity), 10)
        const [first] = requests
        assert.isDefined(first)
        assert.strictEqual((yield* save(storage, first, keyOf(first, first.requestId)))._tag, "Success")
        yield* storage.clearAddress(addressOf(open))
        assert.strictEqual((yield* store.range("_titan/")).count, 1)
      }))
    }))

  it.effect("applies the writes of a transaction together, or not at all", () =>
    Effect.gen(function*() {
      const { cluster, storage } = yield* started
      yield* whileTimePasses(Effect.gen(function*() {
        const first = request("a")
        yield* save(storage, first)
        const read = Effect.map(storage.unprocessedMessages(all, 0), ids)
        assert.deepStrictEqual(yield* read, [`Request ${first.requestId}`])
        const sent = request("b")
        const work = Effect.gen(function*() {
          assert.strictEqual((yield* save(storage, sent, keyOf(sent, "k")))._tag, "Success")
          assert.strictEqual((yield* save(storage, request("b"), keyOf(sent, "k")))._tag, "Duplicate")
          yield* storage.withTransaction(storage.saveReply(exit(first)))
          assert.deepStrictEqual(yield* read, [])
        })
        const before = (yield* cluster.statuses)[0]?.commitIndex ?? 0
        assert.strictEqual(yield* Effect.flip(storage.withTransaction(Effect.andThen(work, Effect.fail("no")))), "no")
        assert.strictEqual((yield* cluster.statuses)[0]?.commitIndex, before)
        assert.deepStrictEqual(yield* storage.repliesFor([first.requestId]), [])
        yield* storage.withTransaction(work)
        assert.strictEqual(((yield* cluster.statuses)[0]?.commitIndex ?? 0) - before, 1)
        assert.strictEqual((yield* storage.repliesFor([first.requestId])).length, 1)
        assert.deepStrictEqual(yield* read, [`Request ${sent.requestId}`])
      }))
    }))

  it.effect("refuses the reply of a runner whose shard belongs to another one", () =>
    Effect.gen(function*() {
      const { store } = yield* started
      yield* whileTimePasses(Effect.gen(function*() {
        const keys = new ClusterKeys("test")
        const scope = yield* Effect.scope
        const old = new ShardLocks(store, keys, scope)
        const owner = new ShardLocks(store, keys, scope)
        const [late, current] = [old, owner].map((locks) => MessageDriver.make(new Mail(store, keys, locks)))
        assert.isDefined(late)
        assert.isDefined(current)
        const first = request()
        yield* save(current, first)
        assert.deepStrictEqual(yield* old.acquire("old:1", all), all)
        assert.deepStrictEqual(yield* owner.acquire("new:1", all), [])
        assert.deepStrictEqual(ids(yield* late.unprocessedMessages(all, 0)), [`Request ${first.requestId}`])
        yield* store.leases.revoke(yield* old.leaseOf("old:1"))
        assert.deepStrictEqual(yield* owner.acquire("new:1", all), all)
        const error: { readonly _tag: string } = yield* Effect.flip(late.saveReply(exit(first, "late")))
        assert.strictEqual(error._tag, "EntityNotAssignedToRunner")
        assert.deepStrictEqual(ids(yield* current.unprocessedMessages(all, 0)), [`Request ${first.requestId}`])
        const reply = exit(first, "right")
        yield* current.saveReply(reply)
        assert.deepStrictEqual(yield* late.repliesFor([first.requestId]), [reply])
      }))
    }))
})
