/**
 * Which addresses the transport uses for the other servers, and what happens to servers that it
 * cannot reach.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import * as Net from "node:net"
import { make, ofVoters } from "../../../../src/domain/Configuration.ts"
import type { NodeId } from "../../../../src/domain/NodeId.ts"
import * as PeerRpc from "../../../../src/layers/peer/connections/PeerRpc.ts"
import { Addresses } from "../../../../src/layers/peer/membership/Addresses.ts"
import * as Outboxes from "../../../../src/layers/peer/outbound/Outboxes.ts"
import { strangersMax } from "../../../../src/layers/peer/PeerLimits.ts"
import * as MessageCodec from "../../../../src/layers/wire/MessageCodec.ts"
import * as MessageFrame from "../../../../src/layers/wire/MessageFrame.ts"
import { heartbeat, listen, sendUntilReceived, takeUntil } from "../../../contracts/transport.ts"
import { admittedDisk, hello, layers, over, rawClient, takeLine, withLog } from "../../peerNode.ts"

/** Returns a configuration of voters with these addresses. */
const at = (places: Readonly<Record<NodeId, string>>) => ofVoters(Object.keys(places), new Map(Object.entries(places)))

const place = (number: number): string => `http://10.0.0.${number}:7101`

/** Accepts connections, closes them immediately and counts them. */
const dead = Effect.acquireRelease(
  Effect.callback<{ readonly url: string; readonly calls: Queue.Queue<number>; readonly close: () => void }>(
    (resume) => {
      const calls = Effect.runSync(Queue.unbounded<number>())
      let count = 0
      const server = Net.createServer((socket) => {
        socket.on("error", () => {})
        socket.destroy()
        Queue.offerUnsafe(calls, ++count)
      })
      server.listen(0, "127.0.0.1", () => {
        const address = server.address()
        const port = typeof address === "object" ? address?.port : 0
        resume(Effect.succeed({ url: `http://127.0.0.1:${port}`, calls, close: () => void server.close() }))
      })
    }
  ),
  ({ close }) => Effect.sync(close)
)

it.each([true, false])("a message restores its sender's address, and only a new server calls back (%s)", (isNew) => {
  const addresses = new Addresses("n2", new Map())
  const { onMessage } = Outboxes.make({ id: "n2", addresses, isNew: () => isNew } as never, Scope.makeUnsafe())
  assert.strictEqual(Effect.isEffect(onMessage("leader", place(1))), isNew)
  assert.strictEqual(addresses.of("leader"), place(1))
})

for (const [kind, layer] of layers) {
  const { cluster, startNode, strangers } = over(layer)

  describe(kind, () => {
    describe("an address", () => {
      it("comes from this process's options, else from the configuration, else from the server itself", () => {
        const addresses = new Addresses("n1", new Map([["n1", place(1)], ["n2", place(2)]]))
        addresses.reconfigure(at({ n1: place(11), n2: place(12), n3: place(13) }))
        for (const [id, number] of [["n2", 22], ["n3", 23], ["n4", 24]] as const) addresses.report(id, place(number))
        assert.deepStrictEqual(["n1", "n2", "n3", "n4", "n5"].map((id) => addresses.of(id)), [
          place(1),
          place(2),
          place(23),
          place(24),
          undefined
        ])
        assert.strictEqual(addresses.own(), place(1))
      })

      it.live("is logged as a warning and not sent to others if other machines cannot use it", () =>
        withLog((lines) =>
          Effect.gen(function*() {
            const urls = new Map([["n1", "http://0.0.0.0:7101"]])
            yield* startNode({ id: "n1", urls, port: 0, disk: yield* admittedDisk("n1") })
            const text = "other machines cannot call a server at the address that it has in urls"
            const { annotations, level } = yield* takeLine(lines, "n1", text)
            assert.deepStrictEqual([level, annotations["server"]], ["Warn", "n1"])
            assert.match(String(annotations["problem"]), /^http:\/\/0\.0\.0\.0:7101 is where a server may listen/)
          })
        ).pipe(Effect.scoped))

      it("comes from the server's latest report, if that is valid", () => {
        const addresses = new Addresses("n1", new Map())
        addresses.report("n2", place(2))
        addresses.report("n2", place(3))
        assert.strictEqual(addresses.of("n2"), place(3))
        for (const none of [undefined, "", "n2:7101", "ftp://n2", `http://n2/${"x".repeat(2048)}`]) {
          addresses.report("n2", place(2))
          addresses.report("n2", none)
          assert.isUndefined(addresses.of("n2"), none)
        }
      })

      it("is kept after the removal of its server, for a last message, and forgotten if a stranger is unreachable", () => {
        const addresses = new Addresses("n1", new Map([["n5", place(5)]]))
        addresses.reconfigure(at({ n1: place(1), n2: place(2) }))
        addresses.reconfigure(at({ n1: place(1) }))
        assert.strictEqual(addresses.of("n2"), place(2))
        assert.isFalse(addresses.unreachable("n2"))
        assert.isUndefined(addresses.of("n2"))
        assert.isFalse(addresses.unreachable("n5"))
        assert.strictEqual(addresses.of("n5"), place(5))
        addresses.reconfigure(make({ voters: ["n1"], learners: ["n2"], addresses: new Map([["n2", place(2)]]) }))
        assert.isTrue(addresses.unreachable("n2"))
        assert.strictEqual(addresses.of("n2"), place(2))
      })

      it("is remembered only for the latest strangers, however many call; members do not count as strangers", () => {
        const addresses = new Addresses("n1", new Map([["n2", place(2)]]))
        addresses.reconfigure(at({ n1: place(1), n3: place(3) }))
        addresses.report("n3", place(33))
        const ids = Array.from({ length: strangersMax + 3 }, (_, i) => `s${i}`)
        for (const id of ids) addresses.report(id, place(9))
        // A stranger that calls again counts as one of the latest.
        addresses.report("s4", place(9))
        addresses.report("last", place(9))
        assert.deepStrictEqual(ids.filter((id) => addresses.of(id) === undefined), ["s0", "s1", "s2", "s3"])
        addresses.reconfigure(ofVoters(["n1", "n3"]))
        assert.strictEqual(addresses.of("n3"), place(33))
      })
    })

    describe("a server whose address changes", () => {
      it.live("is disconnected at its old address and called at the new one", () =>
        Effect.gen(function*() {
          const n1 = yield* startNode({ id: "n1", urls: new Map(), disk: yield* admittedDisk("n1") })
          const before = yield* startNode({ id: "n2", urls: new Map() })
          const after = yield* startNode({ id: "n2", urls: new Map() })
          const lost = yield* listen(n1)
          const old = yield* listen(before)
          const events = yield* listen(after)
          yield* n1.reconfigure(at({ n1: n1.url, n2: before.url }))
          yield* n1.send("n2", heartbeat(1))
          yield* Queue.take(old)
          yield* n1.reconfigure(at({ n1: n1.url, n2: after.url }))
          assert.deepStrictEqual(yield* Queue.take(lost), { _tag: "PeerLost", peer: "n2" })
          yield* sendUntilReceived(n1, "n2", heartbeat(2), events)
          assert.deepStrictEqual(yield* Queue.clear(old), [])
        }))

      it.live("is called at the new address while a call to the old one still waits for an answer", () =>
        Effect.gen(function*() {
          // Accepts connections, and never answers.
          const silent = Net.createServer()
          yield* Effect.acquireRelease(
            Effect.callback<void>((resume) => void silent.listen(0, "127.0.0.1", () => resume(Effect.void))),
            () => Effect.sync(() => void silent.close())
          )
          const address = silent.address()
          const nowhere = `http://127.0.0.1:${typeof address === "object" ? address?.port : 0}`
          const limits = { connectTimeoutMs: 600_000 }
          const n1 = yield* startNode({ id: "n1", urls: new Map(), disk: yield* admittedDisk("n1"), ...limits })
          const n2 = yield* startNode({ id: "n2", urls: new Map() })
          const events = yield* listen(n2)
          yield* Effect.all([
            Effect.callback<void>((resume) => void silent.once("connection", () => resume(Effect.void))),
            n1.reconfigure(at({ n1: n1.url, n2: nowhere }))
          ], { concurrency: 2 })
          yield* n1.reconfigure(at({ n1: n1.url, n2: n2.url }))
          yield* sendUntilReceived(n1, "n2", heartbeat(1), events)
        }))
    })

    describe("a server that is down", () => {
      it.live("is called back immediately when it calls, however long the wait for the next attempt", () =>
        Effect.gen(function*() {
          const { configuration, start, urls } = yield* strangers({ retryMsMin: 600_000, retryMsMax: 600_000 })
          yield* Effect.scoped(start("n2"))
          const n1 = yield* start("n1")
          const lost = yield* listen(n1)
          yield* n1.reconfigure(configuration("n1", "n2"))
          yield* n1.send("n2", heartbeat(1))
          yield* takeUntil(lost, ({ _tag }) => _tag === "PeerLost")
          const port = Number(new URL(urls.get("n2") ?? "").port)
          const n2 = yield* startNode({ id: "n2", urls: new Map(), port, disk: yield* admittedDisk("n2") })
          const events = yield* listen(n2)
          yield* n2.reconfigure(configuration("n1", "n2"))
          yield* sendUntilReceived(n1, "n2", heartbeat(2), events)
        }))

      it.live("is not called any more after its removal from the configuration, and leaves no state behind", () =>
        Effect.gen(function*() {
          const n1 = yield* startNode({ id: "n1", urls: new Map(), disk: yield* admittedDisk("n1") })
          const removed = yield* dead
          const kept = yield* dead
          for (let i = 0; i < 20; i++) {
            yield* n1.reconfigure(at({ n1: n1.url, kept: kept.url, [`gone-${i}`]: removed.url }))
            yield* Queue.take(removed.calls)
          }
          yield* n1.reconfigure(at({ n1: n1.url, kept: kept.url }))
          // A removed server may be called once more, for a last message.
          yield* Queue.clear(kept.calls)
          for (let i = 0; i < 5; i++) yield* Queue.take(kept.calls)
          yield* Queue.clear(removed.calls)
          for (let i = 0; i < 10; i++) yield* Queue.take(kept.calls)
          assert.deepStrictEqual(yield* Queue.clear(removed.calls), [])
          yield* n1.send("gone-19", heartbeat(1))
          for (let i = 0; i < 3; i++) yield* Queue.take(kept.calls)
          assert.deepStrictEqual(yield* Queue.clear(removed.calls), [])
        }))
    })

    describe("a server that is no member", () => {
      it.live("is told so when it calls, and logs it once", () =>
        withLog((lines) =>
          Effect.gen(function*() {
            const { configuration, start } = yield* cluster()
            const n1 = yield* start("n1")
            for (let life = 1; life <= 3; life++) {
              const scope = yield* Scope.make()
              const n2 = yield* start("n2").pipe(Scope.provide(scope))
              const events = yield* listen(n2).pipe(Scope.provide(scope))
              yield* n2.reconfigure(life === 1 ? configuration("n1", "n2") : configuration("n2"))
              yield* sendUntilReceived(n1, "n2", heartbeat(life), events)
              yield* Scope.close(scope, Exit.void)
            }
            yield* takeLine(lines, "n1", "lost the connection to a peer")
            const said = (yield* Queue.clear(lines)).filter(({ text }) =>
              text.includes("count this server among the members")
            )
            assert.deepStrictEqual(said.map(({ annotations: { node, peer } }) => [node, peer]), [["n1", "n2"]])
          })
        ))

      it.live("is called again after a failed call, if it goes on sending", () =>
        Effect.gen(function*() {
          const n2 = yield* startNode({ id: "n2", urls: new Map(), disk: yield* admittedDisk("n2") })
          yield* n2.reconfigure(at({ n2: n2.url }))
          yield* listen(n2)
          const leader = yield* dead
          const client = yield* rawClient(n2.url, PeerRpc.PeerRpcs)
          const { token } = yield* client.Hello({ ...hello, from: "leader", url: leader.url })
          const messages = MessageFrame.encode([MessageCodec.toWire(heartbeat(1))])
          const exchange = Effect.andThen(client.Deliver({ token, messages }), n2.send("leader", heartbeat(1)))
          yield* Effect.forkChild(Effect.repeat(Effect.delay(exchange, 10), { times: 1000 }))
          assert.deepStrictEqual(yield* Queue.takeN(leader.calls, 3), [1, 2, 3])
        }))

      it.live("is not called again at each of its messages", () =>
        Effect.gen(function*() {
          const n2 = yield* startNode({
            id: "n2",
            urls: new Map(),
            disk: yield* admittedDisk("n2"),
            retryMsMax: 3_600_000
          })
          yield* n2.reconfigure(at({ n2: n2.url }))
          yield* listen(n2)
          const leader = yield* dead
          const client = yield* rawClient(n2.url, PeerRpc.PeerRpcs)
          const { token } = yield* client.Hello({ ...hello, from: "leader", url: leader.url })
          const messages = MessageFrame.encode([MessageCodec.toWire(heartbeat(1))])
          const exchange = Effect.andThen(client.Deliver({ token, messages }), n2.send("leader", heartbeat(1)))
          yield* Effect.andThen(exchange, Queue.take(leader.calls))
          yield* Effect.repeat(exchange, { times: 100 })
          assert.deepStrictEqual(yield* Queue.clear(leader.calls), [])
          // A new `Hello` shows that the server runs, and ends the pause.
          yield* client.Hello({ ...hello, from: "leader", url: leader.url })
          assert.strictEqual(yield* Queue.take(leader.calls), 2)
        }))

      it.live("keeps its conversation until too many other non-members have called", () =>
        Effect.gen(function*() {
          const n2 = yield* startNode({ id: "n2", urls: new Map() })
          const events = yield* listen(n2)
          const client = yield* rawClient(n2.url, PeerRpc.PeerRpcs)
          const ids = Array.from({ length: strangersMax + 2 }, (_, i) => `s${i}`)
          const tokens: Array<string> = []
          for (const from of ids) tokens.push((yield* client.Hello({ ...hello, from })).token)
          const refused: Array<number> = []
          for (const [i, token] of tokens.entries()) {
            const delivered = yield* Effect.exit(
              client.Deliver({ token, messages: MessageFrame.encode([MessageCodec.toWire(heartbeat(i))]) })
            )
            if (Exit.isFailure(delivered)) refused.push(i)
          }
          assert.deepStrictEqual(refused, [0, 1])
          const heard = (yield* Queue.clear(events)).flatMap((event) => event._tag === "Received" ? [event.from] : [])
          assert.deepStrictEqual(heard, ids.slice(2))
        }))
    })
  })
}
