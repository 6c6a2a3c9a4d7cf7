/**
 * Admission of a new disk. It may replace a lost one, so its server asks the others before it takes
 * part.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import * as Net from "node:net"
import { make, ofVoters, unknown } from "../../../../src/domain/Configuration.ts"
import * as PeerRpc from "../../../../src/layers/peer/connections/PeerRpc.ts"
import { Admission } from "../../../../src/layers/peer/membership/Admission.ts"
import * as StorageMemory from "../../../../src/layers/storage/StorageMemory.ts"
import * as MessageCodec from "../../../../src/layers/wire/MessageCodec.ts"
import * as MessageFrame from "../../../../src/layers/wire/MessageFrame.ts"
import { type KnownDisks, Storage, StorageError } from "../../../../src/services/Storage.ts"
import { heartbeat, listen, sendUntilReceived, takeUntil } from "../../../contracts/transport.ts"
import { disk, newDisk, refusal, runAndStop, startCalled, three } from "../../peerDisks.ts"
import { hello, layers, over, rawClient, withLog } from "../../peerNode.ts"

for (const [kind, layer] of layers) {
  const { cluster, startNode } = over(layer)

  describe(kind, () => {
    describe("the first start on a new disk", () => {
      /**
       * Starts n1 for the first time as one of three servers. The test gives the addresses of the
       * others.
       */
      const startNew = Effect.fnUntraced(function*(others: ReadonlyArray<readonly [string, string]>) {
        const n1 = yield* startNode({ id: "n1", urls: new Map(others), disk: newDisk("n1"), connectTimeoutMs: 600_000 })
        const events = yield* listen(n1)
        yield* n1.reconfigure(three)
        const client = yield* rawClient(n1.url, PeerRpc.PeerRpcs)
        const { token } = yield* client.Hello({ ...hello, to: "n1" })
        const deliver = (round: number) =>
          client.Deliver({ token, messages: MessageFrame.encode([MessageCodec.toWire(heartbeat(round))]) })
        return { ...n1, client, deliver, events }
      })

      const nobody = "http://127.0.0.1:1"

      it.live("neither sends nor delivers messages until a majority has admitted it, but answers calls", () =>
        Effect.gen(function*() {
          const { start, urls } = yield* cluster()
          const { url } = yield* runAndStop(start("n2"))
          const n1 = yield* startNew([["n2", url], ["n3", nobody]])
          yield* n1.deliver(1)
          assert.deepStrictEqual(yield* Queue.clear(n1.events), [])
          urls.set("n2", url)
          const n2 = yield* start("n2")
          const events = yield* listen(n2)
          yield* sendUntilReceived(n1, "n2", heartbeat(2), events)
          yield* n1.deliver(3)
          const heard = yield* takeUntil(n1.events, ({ _tag }) => _tag === "Received")
          assert.deepStrictEqual(heard, { _tag: "Received", from: "n3", message: heartbeat(3) })
        }))

      it.live("logs once that its admission cannot be written, and takes part as soon as the write succeeds", () =>
        withLog((lines) =>
          Effect.gen(function*() {
            const n2 = yield* cluster().pipe(Effect.flatMap(({ start }) => start("n2")))
            const events = yield* listen(n2)
            const attempts = yield* Queue.unbounded<void>()
            let isFull = true
            const full = new StorageError({ reason: "DiskFull", path: "disks", message: "the disk is full" })
            const storage = Layer.effect(
              Storage,
              Effect.map(Storage, (memory) => ({
                ...memory,
                rememberDisks: (known: KnownDisks) =>
                  isFull
                    ? Effect.andThen(Queue.offer(attempts, undefined), Effect.fail(full))
                    : memory.rememberDisks(known)
              }))
            ).pipe(Layer.provide(StorageMemory.layer({ disk: newDisk("n1") })))
            const n1 = yield* startNode({ id: "n1", urls: new Map([["n2", n2.url]]), storage })
            yield* n1.reconfigure(ofVoters(["n1", "n2"]))
            for (let i = 0; i < 4; i++) {
              yield* n1.send("n2", heartbeat(1))
              yield* Queue.take(attempts)
            }
            assert.deepStrictEqual((yield* Queue.clear(events)).filter(({ _tag }) => _tag === "Received"), [])
            isFull = false
            yield* sendUntilReceived(n1, "n2", heartbeat(2), events)
            const said = (yield* Queue.clear(lines)).filter(({ text }) =>
              text.includes("the disks of the other servers")
            )
            assert.deepStrictEqual(said.map(({ level }) => level), ["Error", "Info"])
            assert.include(said[0]?.annotations, { node: "n1", problem: "the disk is full" })
          })
        ))

      it.live("waits until every other server was called, even if a majority has already admitted it", () =>
        Effect.gen(function*() {
          const { start } = yield* cluster()
          const n2 = yield* start("n2")
          const events = yield* listen(n2)
          // Accepts connections, and never answers until it is closed.
          const sockets: Array<Net.Socket> = []
          const called = yield* Deferred.make<void>()
          const silent = Net.createServer((socket) => {
            sockets.push(socket.on("error", () => {}))
            Deferred.doneUnsafe(called, Exit.void)
          })
          const close = () => {
            silent.close()
            for (const socket of sockets) socket.destroy()
          }
          yield* Effect.acquireRelease(
            Effect.callback<void>((resume) => void silent.listen(0, "127.0.0.1", () => resume(Effect.void))),
            () => Effect.sync(close)
          )
          const address = silent.address()
          const n3Url = `http://127.0.0.1:${typeof address === "object" ? address?.port : 0}`
          const n1 = yield* startNew([["n2", n2.url], ["n3", n3Url]])
          yield* Deferred.await(called)
          yield* n1.send("n2", heartbeat(1))
          yield* n1.deliver(2)
          for (let i = 0; i < 100; i++) yield* Effect.yieldNow
          assert.deepStrictEqual([yield* Queue.clear(n1.events), yield* Queue.clear(events)], [[], []])
          close()
          // The messages that waited are now sent.
          assert.deepStrictEqual(yield* Queue.take(events), { _tag: "Received", from: "n1", message: heartbeat(1) })
          yield* n1.deliver(3)
          assert.deepStrictEqual(yield* Queue.take(n1.events), { _tag: "Received", from: "n3", message: heartbeat(3) })
        }))

      it.live("fails if a called server knows another disk: nothing is sent or delivered any more", () =>
        Effect.gen(function*() {
          const { configuration, start } = yield* cluster()
          const n2 = yield* start("n2")
          const events = yield* listen(n2)
          yield* n2.reconfigure(configuration("n1", "n2", "n3"))
          const raw = yield* rawClient(n2.url, PeerRpc.PeerRpcs)
          yield* raw.Hello({ ...hello, from: "n1", diskId: disk("1") })
          const n1 = yield* startNew([["n2", n2.url], ["n3", nobody]])
          const { message } = yield* Effect.flip(n1.diskRefused)
          assert.include(message, "n2 knows n1 with another disk: that one was lost, replaced or emptied.")
          assert.include(message, "Run titan member replace n1 NEW=URL, with a new server under a new id")
          yield* n1.deliver(1)
          yield* n1.send("n2", heartbeat(2))
          for (let i = 0; i < 100; i++) yield* Effect.yieldNow
          // A race decides whether the second message is dropped before the refused call ends,
          // which is reported as a loss.
          const heard = [...yield* Queue.clear(n1.events), ...yield* Queue.clear(events)]
          assert.deepStrictEqual(heard.filter(({ _tag }) => _tag !== "PeerLost"), [])
        }))

      it.live("fails if a caller knows another disk, also later in the disk's first life", () =>
        Effect.gen(function*() {
          const of = newDisk("n2")
          yield* runAndStop(Effect.gen(function*() {
            // It waits to be added, so it does not have to ask the others.
            const n2 = yield* startCalled(of, unknown)
            const { token } = yield* n2.hello(hello)
            yield* n2.deliver(token, 1)
            assert.strictEqual((yield* Queue.clear(n2.events)).length, 1)
            const refused = yield* refusal(n2.hello({ ...hello, disks: [["n2", disk("2")]] }))
            assert.strictEqual(refused.reason, "CalledDisk")
            assert.strictEqual((yield* Effect.flip(n2.diskRefused)).message, refused.message)
            yield* n2.deliver(token, 2)
            assert.deepStrictEqual(yield* Queue.clear(n2.events), [])
          }))
          // In a later life this is no reason to stop: the server is told, and goes on with the
          // others.
          const n2 = yield* startCalled(of, unknown)
          const { token } = yield* n2.hello(hello)
          yield* refusal(n2.hello({ ...hello, from: "n1", disks: [["n2", disk("2")]] }))
          const stopped = yield* Effect.forkChild(n2.diskRefused, { startImmediately: true })
          yield* n2.deliver(token, 3)
          assert.strictEqual((yield* Queue.clear(n2.events)).length, 1)
          assert.isUndefined(stopped.pollUnsafe())
        }))

      it.live("does not fail if a removed server, or one that never was a member, knows another disk", () =>
        Effect.gen(function*() {
          const n2 = yield* startCalled(newDisk("n2"), ofVoters(["n2"]))
          const strangers = { ...hello, disks: [["n2", disk("2")], ["n1", disk("1")]] as const }
          assert.strictEqual((yield* refusal(n2.hello(strangers))).reason, "CalledDisk")
          yield* n2.reconfigure(ofVoters(["n1", "n2"]))
          yield* refusal(n2.hello(strangers))
          // Its report about other servers does not count either.
          const { token } = yield* n2.hello({ ...hello, from: "n1", diskId: disk("4") })
          yield* n2.deliver(token, 1)
          assert.strictEqual((yield* Queue.clear(n2.events)).length, 1)
        }))

      it.live("happens once: after it, the server takes part without asking, even if others are down", () =>
        Effect.gen(function*() {
          const { start } = yield* cluster()
          const other = yield* start("n1")
          const of = newDisk("n2")
          const urls = new Map([["n1", other.url], ["n3", nobody]])
          yield* runAndStop(Effect.gen(function*() {
            const n2 = yield* startNode({ id: "n2", urls: new Map(urls), disk: of })
            yield* n2.reconfigure(three)
            yield* sendUntilReceived(n2, "n1", heartbeat(1), yield* listen(other))
          }))
          const n2 = yield* startCalled(of)
          const { token } = yield* n2.hello(hello)
          yield* n2.deliver(token, 2)
          assert.strictEqual((yield* Queue.clear(n2.events)).length, 1)
        }))

      const asking = (voters: ReadonlyArray<string>, isAdmitted = false) => {
        const admission = new Admission("n1", isAdmitted)
        admission.begin(ofVoters(voters))
        return admission
      }
      const anybody = () => true

      it("needs no admission in a cluster of one, as a learner, while it waits to be added, or on an admitted disk", () => {
        const learner = new Admission("n1", false)
        learner.begin(make({ voters: ["n2", "n3"], learners: ["n1"] }))
        const all = [asking(["n1"]), asking([]), learner, asking(["n1", "n2", "n3"], true)]
        assert.deepStrictEqual(all.map(({ isOpen }) => isOpen), [true, true, true, true])
        assert.deepStrictEqual([asking(["n1", "n2"]).isOpen, asking(["n1", "n2", "n3"]).isOpen], [false, false])
      })

      it("is complete when all were called and a majority has admitted it, in any order", () => {
        const admission = asking(["n1", "n2", "n3", "n4", "n5"])
        const steps = [["n2", true], ["n3", false], ["n2", false], ["n4", false], ["n5", false], ["n5", true]] as const
        const due = steps.map(([peer, isLetIn]) => {
          admission.called(peer, isLetIn)
          return admission.isDue(anybody)
        })
        assert.deepStrictEqual(due, [false, false, false, false, false, true])
        assert.isFalse(admission.isOpen)
        admission.open()
        assert.isTrue(admission.isOpen)
      })

      it("does not wait for servers without an address, and is never complete after a refusal", () => {
        const admission = asking(["n1", "n2", "n3"])
        admission.called("n2", true)
        assert.isFalse(admission.isDue(anybody))
        assert.isTrue(admission.isDue((id) => id !== "n3"))
        admission.shut()
        assert.isFalse(admission.isDue(() => false))
        admission.open()
        assert.isFalse(admission.isOpen)
      })
    })
  })
}
