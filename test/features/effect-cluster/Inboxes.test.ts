/**
 * Announced requests, which a runner finds in one round trip.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Envelope from "effect/cluster/Envelope"
import * as Message from "effect/cluster/Message"
import * as MessageStorage from "effect/cluster/MessageStorage"
import * as ShardId from "effect/cluster/ShardId"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import { ClusterKeys } from "../../../src/features/effect-cluster/ClusterKeys.ts"
import * as EffectCluster from "../../../src/features/effect-cluster/EffectCluster.ts"
import { Inboxes } from "../../../src/features/effect-cluster/Inboxes.ts"
import { Mail } from "../../../src/features/effect-cluster/Mail.ts"
import * as MessageDriver from "../../../src/features/effect-cluster/MessageDriver.ts"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { request } from "./messages.ts"

const driverOf = (store: KeyValueClient.Service) =>
  MessageDriver.make(new Mail(store, new ClusterKeys("default"), undefined))

const save = (storage: MessageStorage.Encoded, envelope: Envelope.Encoded) =>
  storage.saveEnvelope({ envelope, primaryKey: null, deliverAt: null })

const started = Effect.gen(function*() {
  const cluster = yield* TestCluster.make({ size: 1, stateMachine: KeyValueStore.layer, seed: 1 })
  yield* TestClock.adjust("1 second")
  const store = KeyValueClient.make(cluster.client)
  const steps: Array<string> = []
  const step = (name: string) => Effect.sync(() => void steps.push(name))
  const range: typeof store.range = (keys, options) =>
    Effect.ensuring(Effect.andThen(step("ask"), store.range(keys, options)), step("answer"))
  /** Returns the number of messages that a poll finds, and the steps of its reads. */
  const poll = <A, E>(messages: Effect.Effect<ReadonlyArray<A>, E>) =>
    Effect.map(messages, ({ length }) => [length, ...steps.splice(0)])
  return { observed: { ...store, range }, poll, sender: driverOf(store) }
})

const inOneRoundTrip = [1, "ask", "ask", "answer", "answer"]
const inTwoRoundTrips = [1, "ask", "answer", "ask", "answer"]

describe("a runner", () => {
  it.effect("finds the request of another runner in one round trip", () =>
    Effect.gen(function*() {
      const { observed, poll, sender } = yield* started
      const Store = Layer.succeed(KeyValueClient.KeyValueClient, observed)
      yield* TestCluster.whileTimePasses(
        Effect.gen(function*() {
          const storage = yield* MessageStorage.MessageStorage
          const read = poll(storage.unprocessedMessages([ShardId.make("default", 1)]))
          yield* read
          const unannounced = request()
          const announced = request()
          yield* save(sender, unannounced)
          assert.deepStrictEqual(yield* read, inTwoRoundTrips)
          yield* save(sender, announced)
          const sent = new Message.IncomingRequest({
            envelope: yield* Schema.decodeUnknownEffect(Schema.toCodecJson(Envelope.PartialRequest))(announced),
            lastSentReply: Option.none(),
            respond: () => Effect.void,
            codecFor: Schema.toCodecJson
          })
          yield* Effect.forkChild(storage.registerReplyHandler(sent), { startImmediately: true })
          assert.deepStrictEqual(yield* read, inOneRoundTrip)
          assert.deepStrictEqual(yield* read, [0, "ask", "answer"])
        }).pipe(Effect.provide(Layer.provide(EffectCluster.layerMessageStorage(), Store)))
      )
    }))

  it.effect("finds its own request in one round trip", () =>
    Effect.gen(function*() {
      const { observed, poll } = yield* started
      const storage = driverOf(observed)
      yield* TestCluster.whileTimePasses(Effect.gen(function*() {
        const read = poll(storage.unprocessedMessages(["default:1"], 0))
        yield* read
        yield* save(storage, request())
        assert.deepStrictEqual(yield* read, inOneRoundTrip)
      }))
    }))

  it.effect("polls again for the requests of other shards", () =>
    Effect.gen(function*() {
      const { observed, poll, sender } = yield* started
      const inboxes = new Inboxes(new Mail(observed, new ClusterKeys("default"), undefined))
      yield* TestCluster.whileTimePasses(Effect.gen(function*() {
        const read = poll(inboxes.read(["default:1", "default:2"], 0))
        yield* read
        let polls = 0
        const announced = request("a", 1)
        const other = request("b", 2)
        yield* save(sender, announced)
        yield* save(sender, other)
        inboxes.announce(announced.requestId, "default:1", Effect.sync(() => void polls++))
        assert.deepStrictEqual(yield* read, inOneRoundTrip)
        assert.strictEqual(polls, 1)
        assert.deepStrictEqual(yield* read, inOneRoundTrip)
        assert.deepStrictEqual(yield* read, [0, "ask", "answer"])
        assert.strictEqual(polls, 1)
        yield* save(sender, request("b", 2))
        assert.deepStrictEqual(yield* read, inTwoRoundTrips)
        assert.strictEqual(polls, 1)
      }))
    }))
})
