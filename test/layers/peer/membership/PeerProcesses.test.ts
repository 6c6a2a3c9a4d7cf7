/** Two processes under one id: with copies of one disk, and with two disks. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import * as Struct from "effect/Struct"
import * as Net from "node:net"
import { ofVoters } from "../../../../src/domain/Configuration.ts"
import * as PeerRpc from "../../../../src/layers/peer/connections/PeerRpc.ts"
import * as StorageMemory from "../../../../src/layers/storage/StorageMemory.ts"
import { Storage } from "../../../../src/services/Storage.ts"
import { heartbeat, listen, sendUntilReceived } from "../../../contracts/transport.ts"
import { disk, newDisk, refusal } from "../../peerDisks.ts"
import { hello, layers, over, rawClient } from "../../peerNode.ts"

/** An admitted storage of `id`. All with the same digit are copies of each other. */
const storageOf = (id: string, digit: string) =>
  Layer.effect(
    Storage,
    Effect.map(Storage, (memory) => ({
      ...memory,
      identity: { ...memory.identity, diskId: disk(digit) },
      knownDisks: { isAdmitted: true, disks: new Map() }
    }))
  ).pipe(Layer.provide(StorageMemory.layer({ disk: newDisk(id) })))

/** Forwards connections to `target.url`, and leaves the caller's side open for good. */
const proxy = Effect.fnUntraced(function*(target: { url: string }) {
  const sockets: Array<Net.Socket> = []
  const forwarded: Array<Net.Socket> = []
  const server = Net.createServer((from) => {
    const to = Net.connect(Number(new URL(target.url).port), "127.0.0.1")
    sockets.push(from.on("error", () => {}), to.on("error", () => {}))
    forwarded.push(to)
    from.pipe(to).pipe(from, { end: false })
  })
  yield* Effect.acquireRelease(
    Effect.callback<void>((resume) => void server.listen(0, "127.0.0.1", () => resume(Effect.void))),
    () =>
      Effect.sync(() => {
        server.close()
        for (const socket of sockets) socket.destroy()
      })
  )
  const cut = Effect.sync(() => forwarded.forEach((socket) => socket.destroy()))
  return { url: `http://127.0.0.1:${(server.address() as Net.AddressInfo).port}`, cut }
})

for (const [kind, layer] of layers) {
  const { startNode } = over(layer)

  /** Starts a server that knows only its own address. */
  const start = Effect.fnUntraced(function*(id: string, digit: string, pingTimeoutMs = 60_000, reported?: string) {
    const urls = new Map(reported === undefined ? [] : [[id, reported]])
    const node = yield* startNode({ id, urls, port: 0, storage: storageOf(id, digit), pingTimeoutMs })
    return { ...node, events: yield* listen(node) }
  })

  const pair = (n1: string, n2: string) => ofVoters(["n1", "n2"], new Map([["n1", n1], ["n2", n2]]))

  const connected = Effect.gen(function*() {
    const n1 = yield* start("n1", "1")
    const n2 = yield* start("n2", "2")
    const configuration = pair(n1.url, n2.url)
    yield* Effect.forEach([n1, n2], (node) => node.reconfigure(configuration))
    yield* sendUntilReceived(n1, "n2", heartbeat(1), n2.events)
    return { n1, n2, configuration }
  })

  describe(kind, () => {
    for (const where of ["its own address", "the address of the original"]) {
      it.live(`a copy that reports ${where} stops, and the original goes on`, () =>
        Effect.gen(function*() {
          const { configuration, n1, n2 } = yield* connected
          const isElsewhere = where === "its own address"
          const copy = yield* start("n2", "2", 60_000, isElsewhere ? undefined : n2.url)
          yield* copy.reconfigure(configuration)
          yield* copy.send("n1", heartbeat(2))
          const { isCopy, message } = yield* Effect.flip(copy.diskRefused)
          assert.isTrue(isCopy)
          assert.include(message, `the original at ${n2.url}, and a copy ${isElsewhere ? `at ${copy.url}` : "else"}`)
          assert.deepStrictEqual((yield* Queue.clear(n1.events)).filter(({ _tag }) => _tag === "Received"), [])
          assert.strictEqual(n1.moved?.().size, 0)
          const [contact] = yield* n1.contacts
          assert.include(contact?.copy, { originalUrl: n2.url, url: isElsewhere ? copy.url : undefined })
          yield* sendUntilReceived(n2, "n1", heartbeat(3), n1.events)
        }))
    }

    it.live("a caller of the first release, which reports no standing, is told how to upgrade", () =>
      Effect.gen(function*() {
        const { n1 } = yield* connected
        const client = yield* rawClient(n1.url, PeerRpc.PeerRpcs)
        const earlier = { ...Struct.omit(hello, ["standing"]), to: "n1" }
        assert.include((yield* refusal(client.Hello(earlier))).message, "stop all servers, and start the new release")
      }))

    it.live("the process at the configured address is not told to stop, even if the copy came first", () =>
      Effect.gen(function*() {
        const n1 = yield* start("n1", "1")
        const copy = yield* start("n2", "2")
        const configured = "http://127.0.0.1:1"
        yield* Effect.forEach([n1, copy], (node) => node.reconfigure(pair(n1.url, configured)))
        yield* sendUntilReceived(n1, "n2", heartbeat(1), copy.events)
        const client = yield* rawClient(n1.url, PeerRpc.PeerRpcs)
        const original = { ...hello, from: "n2", to: "n1", diskId: disk("2"), url: configured, processId: "p" }
        const { isCopy, message } = yield* refusal(client.Hello(original))
        assert.isFalse(isCopy)
        assert.include(message, `the original at ${configured}, and a copy at ${copy.url}`)
      }))

    it.live("a server that restarts behind a half-open connection is no copy", () =>
      Effect.gen(function*() {
        const life = yield* Scope.make()
        const target = { url: "" }
        const { cut, url } = yield* proxy(target)
        const n1 = yield* start("n1", "1", 500)
        const before = yield* Scope.provide(start("n2", "2", 500, url), life)
        target.url = before.url
        yield* Effect.forEach([n1, before], (node) => node.reconfigure(pair(n1.url, url)))
        yield* sendUntilReceived(n1, "n2", heartbeat(1), before.events)
        yield* cut
        yield* Scope.close(life, Exit.void)
        const after = yield* start("n2", "2", 500, url)
        target.url = after.url
        yield* after.reconfigure(pair(n1.url, url))
        yield* sendUntilReceived(after, "n1", heartbeat(2), n1.events)
        assert.isUndefined((yield* n1.contacts)[0]?.copy)
      }))

    it.live("a new server with the id of one that runs is told to take another id, not to replace it", () =>
      Effect.gen(function*() {
        const { configuration, n2 } = yield* connected
        const second = yield* startNode({ id: "n2", urls: new Map() })
        yield* second.reconfigure(configuration)
        const { isCopy, message } = yield* Effect.flip(second.diskRefused)
        assert.isUndefined(isCopy)
        assert.include(message, `another server runs as n2 already, at ${n2.url}`)
        assert.notInclude(message, "replace")
      }))

    it.live("a new server that calls first under a wrong id does not lock out the right one", () =>
      Effect.gen(function*() {
        const urls = new Map<string, string>()
        const n1 = yield* startNode({ id: "n1", urls })
        const n2 = yield* startNode({ id: "n2", urls })
        const both = ofVoters(["n1", "n2"])
        const at1 = yield* listen(n1)
        // n1 can't reach n2 yet.
        urls.set("n2", "http://127.0.0.1:1")
        yield* n1.reconfigure(both, both, [], true)
        const client = yield* rawClient(n1.url, PeerRpc.PeerRpcs)
        yield* client.Hello({ ...hello, from: "n2", to: "n1", standing: "New" })
        urls.set("n2", n2.url)
        yield* n2.reconfigure(both, both, [], true)
        yield* Effect.raceFirst(sendUntilReceived(n2, "n1", heartbeat(1), at1), n2.diskRefused)
        const late = yield* refusal(client.Hello({ ...hello, from: "n2", to: "n1", standing: "New" }))
        assert.strictEqual(late.reason, "CallerDisk")
      }))

    it.live("a new server that listens at the address of another one stops, and names the id that belongs there", () =>
      Effect.gen(function*() {
        const urls = new Map([["n1", "http://127.0.0.1:1"]])
        const wrong = yield* startNode({ id: "n1", urls, port: 0 })
        urls.set("n2", wrong.url)
        const both = ofVoters(["n1", "n2"])
        yield* wrong.reconfigure(both, both, [], true)
        assert.include((yield* Effect.flip(wrong.diskRefused)).message, "give it an id of its own, n2")
      }))
  })
}
