import { assert, describe, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { ofNode } from "../../../src/services/client/Connection.ts"
import { OwnServer } from "../../../src/services/client/NearbyReads.ts"
import * as RaftClient from "../../../src/services/RaftClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { leaderOf, others, settled } from "../cluster.ts"
import { Seat, SeatLive } from "../procedures/seats.ts"

/** A client in the process of a follower. `asked` lists the reads that it has sent. */
const inFollower = Effect.gen(function*() {
  const cluster = yield* settled({ stateMachine: SeatLive.layer, skipIdleTime: false })
  const leader = yield* leaderOf(cluster)
  const [own = ""] = others(cluster, leader)
  const asked: Array<string> = []
  const connect = (id: string): RaftClient.Connection => {
    const inner = ofNode(cluster.node(id), (to) => to)
    const read: typeof inner.read = (queries, consistency) => {
      asked.push(`${id === own ? "own" : "other"} ${consistency}`)
      return inner.read(queries, consistency)
    }
    return { ...inner, read }
  }
  const connection = connect(own)
  const client = yield* Effect.provideService(
    RaftClient.make({ endpoints: [own, leader] }, (id) => Effect.succeed(id === own ? connection : connect(id))),
    OwnServer,
    { url: own, connection, isCurrent: () => cluster.node(own).isCurrent?.() === true }
  )
  const seat = yield* Seat.client.pipe(
    Effect.provide(Seat.layerClient({ alone: true })),
    Effect.provideService(RaftClient.RaftClient, client)
  )
  return { asked, cluster, own, seat }
})

const test = (title: string, body: (given: Effect.Success<typeof inFollower>) => Effect.Effect<void, unknown>) =>
  it.effect(title, () => Effect.flatMap(inFollower, (given) => TestCluster.whileTimePasses(body(given))))

describe("a machine's client in a follower", () => {
  test("reads there, unless the caller names a consistency", ({ asked, seat }) =>
    Effect.gen(function*() {
      yield* seat.Hold({ name: "ada" })
      yield* Effect.sleep(100)
      assert.strictEqual(yield* seat.Holder(), "ada")
      assert.strictEqual(yield* seat.Holder(undefined, { consistency: "linearizable" }), "ada")
      assert.deepStrictEqual(asked, ["own follower", "other linearizable"])
    }))

  test("reads from the leader while the follower lacks entries", ({ asked, cluster: { network }, own, seat }) =>
    Effect.gen(function*() {
      const { send } = network
      vi.spyOn(network, "send").mockImplementation((from, to, message) =>
        to === own && message._tag === "AppendEntries" && message.entries.length > 0
          ? Effect.void
          : send(from, to, message)
      )
      yield* seat.Hold({ name: "ada" })
      yield* Effect.sleep(100)
      assert.strictEqual(yield* seat.Holder(), "ada")
      assert.deepStrictEqual(asked, ["other linearizable"])
    }))

  test("avoids the follower for a while if it gets no read index", ({ asked, cluster: { network }, seat }) =>
    Effect.gen(function*() {
      const { send } = network
      const loss = vi.spyOn(network, "send").mockImplementation((from, to, message) =>
        message._tag === "RequestReadIndex" ? Effect.void : send(from, to, message)
      )
      yield* seat.Hold({ name: "ada" })
      yield* Effect.replicateEffect(Effect.delay(seat.Holder(), 100), 2)
      loss.mockRestore()
      yield* Effect.ignore(Effect.delay(seat.Holder(), 5000))
      assert.deepStrictEqual(asked, ["own follower", "other linearizable", "other linearizable", "own follower"])
    }))

  test("sees a write of which the follower has not heard", ({ asked, cluster, own, seat }) =>
    Effect.gen(function*() {
      yield* cluster.isolate(own)
      yield* seat.Hold({ name: "ada" })
      assert.strictEqual(yield* seat.Holder(), "ada")
      assert.deepStrictEqual(asked, ["own follower", "other linearizable"])
    }))
})
