import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import * as Store from "../../../../src/features/KeyValueStore.ts"
import { adapt, type NodeInbound, noteIn } from "../../../../src/services/adapters/NodeTransport.ts"
import * as LevelExchange from "../../../../src/services/node/cluster/LevelExchange.ts"
import { type Inbound, type PeerMessage, Transport } from "../../../../src/services/Transport.ts"
import { StartingNode } from "../../../../src/testing/cluster/Nodes.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { decorated, Visits } from "../../ownLayers.ts"

/** A released server sends no notes. */
type Program = "released" | "store" | "visits"

const withoutNotes = Layer.effect(Transport)(Effect.map(Transport, (inner) =>
  Transport.of({
    ...inner,
    send: (to, message) => noteIn(message) ? Effect.void : inner.send(to, message)
  })))

const start = Effect.fnUntraced(function*(programs: Record<string, Program>, options?: Partial<TestCluster.Options>) {
  const cluster = yield* TestCluster.make({
    size: 3,
    seed: 1,
    stateMachine: Layer.unwrap(
      StartingNode.useSync((id) => Store.layerWithMachines(programs[id] === "store" ? {} : { visits: Visits }))
    ),
    transport: (id, ...others) => {
      const bare = decorated.transport(id, ...others)
      return programs[id] === "released" ? Layer.provide(withoutNotes, bare) : bare
    },
    ...options
  })
  yield* TestClock.adjust("3 seconds")
  const restart = Effect.fnUntraced(function*(id: string, program: Program) {
    programs[id] = program
    yield* cluster.crash(id)
    yield* cluster.restart(id)
    yield* TestClock.adjust("2 seconds")
  })
  return { cluster, restart, visit: TestCluster.whileTimePasses(Visits.on(cluster.client, "visits").propose(1)) }
})

describe("nodes over a transport that announces no levels", () => {
  it.effect("open a machine although messages are lost and repeated, and then ask no more", () =>
    Effect.gen(function*() {
      let notes = 0
      const { cluster, visit } = yield* start(
        {},
        {
          network: { lossProbability: 0.3, duplicateProbability: 0.3, delayMsMax: 20 },
          tap: ({ message }) => void (notes += Number(noteIn(message)?.topic.startsWith("levels") === true))
        }
      )
      assert.strictEqual(yield* visit, 1)
      cluster.network.setFaults({ lossProbability: 0 })
      yield* TestClock.adjust("2 seconds")
      const before = notes
      yield* TestClock.adjust("5 seconds")
      assert.strictEqual(notes, before)
    }))

  it.effect.each(["released", "store"] as const)(
    "don't act on the announcement of a server that was downgraded while another ran %s",
    (earlier) =>
      Effect.gen(function*() {
        const { cluster, restart, visit } = yield* start({ n3: earlier })
        yield* TestCluster.whileTimePasses(cluster.client.transferLeadership("n1"))
        yield* TestClock.adjust("1 second")
        const { level } = yield* cluster.node("n1").status
        yield* restart("n2", "released")
        yield* restart("n3", "visits")
        assert.include((yield* Effect.flip(visit)).message, "upgrade n2, from which messages arrive but no feature")
        assert.strictEqual((yield* cluster.node("n1").status).level, level)
        yield* restart("n2", "visits")
        assert.strictEqual(yield* visit, 1)
      })
  )

  it.effect("don't act on the announcement of a server that is down", () =>
    Effect.gen(function*() {
      const { cluster, restart, visit } = yield* start({ n3: "store" })
      yield* TestCluster.whileTimePasses(cluster.client.transferLeadership("n1"))
      yield* TestClock.adjust("1 second")
      yield* cluster.crash("n2")
      yield* restart("n3", "visits")
      assert.include((yield* Effect.flip(visit)).message, "connect n2")
    }))

  it.effect("pass on other notes, and ignore an answer to another question", () =>
    Effect.gen(function*() {
      const note = (text: string): Inbound => ({
        _tag: "Received",
        from: "n2",
        message: { _tag: "InstallSnapshotResponse", note: text } as PeerMessage
      })
      const late = note(`levels {"life":"a","token":"b","support":{"level":5,"machines":{}}}`)
      const transport = yield* LevelExchange.around(
        adapt({
          send: () => Effect.void,
          reconfigure: () => Effect.void,
          contacts: Effect.succeed([]),
          inbound: (deliver) => Effect.sync(() => [late, note("other 1")].forEach(deliver))
        }),
        () => 0
      )
      const events: Array<NodeInbound> = []
      yield* transport.inbound((event) => void events.push(event))
      assert.deepStrictEqual(events, [{ _tag: "Note", from: "n2", note: { topic: "other", body: "1" } }])
      assert.strictEqual(transport.supportedLevels().get("n2"), 0)
    }))
})
