/**
 * A server is identified by its disk: a server that returns without the disk that recorded its
 * promises is refused.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import { make, ofVoters } from "../../../../src/domain/Configuration.ts"
import { PeerInbox } from "../../../../src/layers/peer/connections/PeerInbox.ts"
import * as PeerRpc from "../../../../src/layers/peer/connections/PeerRpc.ts"
import { tombstoneOf } from "../../../../src/layers/peer/membership/PeerDisks.ts"
import * as StorageMemory from "../../../../src/layers/storage/StorageMemory.ts"
import { type KnownDisks, Storage } from "../../../../src/services/Storage.ts"
import { heartbeat, listen, sendUntilReceived, takeUntil } from "../../../contracts/transport.ts"
import { disk, newDisk, refusal, runAndStop, startCalled, three } from "../../peerDisks.ts"
import { admittedDisk, hello, layers, type Line, over, rawClient, serving, takeLine, withLog } from "../../peerNode.ts"

const warnings = (lines: ReadonlyArray<Line>) =>
  lines.filter(({ level }) => level === "Warn").map(({ annotations, text }) => ({
    node: annotations["node"],
    text,
    why: String(annotations["reason"] ?? annotations["problem"])
  }))

for (const [kind, layer] of layers) {
  const { cluster, startNode } = over(layer)

  describe(kind, () => {
    describe("a server with another disk than before", () => {
      it.live("is refused when it calls, and both logs explain why and what to do", () =>
        withLog((lines) =>
          Effect.gen(function*() {
            const { configuration, start, urls } = yield* cluster()
            const n2 = yield* start("n2")
            const events = yield* listen(n2)
            yield* n2.reconfigure(configuration("n1", "n2"))
            yield* runAndStop(Effect.gen(function*() {
              const n1 = yield* start("n1")
              yield* sendUntilReceived(n1, "n2", heartbeat(1), events)
            }))
            yield* Queue.clear(events)
            // This disk has taken part before, so n1 keeps running, but no server accepts its
            // messages.
            const n1 = yield* startNode({ id: "n1", urls, disk: yield* admittedDisk("n1") })
            const lost = yield* listen(n1)
            for (let attempts = 0; attempts < 3; attempts++) {
              yield* n1.send("n2", heartbeat(2))
              yield* takeUntil(lost, ({ _tag }) => _tag === "PeerLost")
            }
            yield* n2.send("n1", heartbeat(3))
            assert.isFalse(n1.isRefusedBy("n2"))
            // The loss of n1's first connection may be reported late.
            const messages = (yield* Queue.clear(events)).filter(({ _tag }) => _tag === "Received")
            assert.deepStrictEqual(messages, [])
            const said = warnings(yield* Queue.clear(lines))
            for (const { why } of said) {
              assert.include(why, "n2 knows n1 with another disk")
              assert.include(why, "titan member replace n1 NEW=URL")
              assert.include(
                why,
                "If it must keep its id, and all servers run 0.7.0 or later, run titan member remove n1 first, "
                  + "start it with an empty data directory, and then run titan member add n1 URL"
              )
            }
            // n2 also calls n1, which is refused as well. Each line is logged once.
            const texts = said.map(({ node, text }) => `${node}: ${text}`)
            assert.includeMembers(texts, ["n1: a peer refused this server", "n2: refused a server that called"])
            assert.strictEqual(new Set(texts).size, texts.length)
          })
        ))

      it.live("is refused when it is called: it gets no messages, its messages are ignored, and it learns why", () =>
        withLog((lines) =>
          Effect.gen(function*() {
            const { configuration, start, urls } = yield* cluster()
            const n1 = yield* start("n1")
            yield* n1.reconfigure(configuration("n1", "n2"))
            const { url } = yield* runAndStop(
              Effect.tap(
                start("n2"),
                (n2) => Effect.flatMap(listen(n2), (events) => sendUntilReceived(n1, "n2", heartbeat(1), events))
              )
            )
            const lost = yield* listen(n1)
            const port = Number(new URL(url).port)
            const n2 = yield* startNode({ id: "n2", urls: new Map(), port, disk: newDisk("n2") })
            const events = yield* listen(n2)
            for (let attempts = 0; attempts < 3; attempts++) {
              yield* n1.send("n2", heartbeat(2))
              yield* takeUntil(lost, ({ _tag }) => _tag === "PeerLost")
            }
            const line = yield* takeLine(lines, "n1", "a peer has another disk than before and takes no part")
            assert.include(String(line.annotations["reason"]), "n1 knows n2 with another disk")
            assert.isTrue(n1.isRefusedBy("n2"))
            assert.include((yield* Effect.flip(n2.diskRefused)).message, "titan member replace n2 NEW=URL")
            assert.deepStrictEqual(yield* Queue.clear(events), [])
            assert.isTrue(urls.has("n2"))
          })
        ))

      it.live("is refused by its caller even if it accepts the call itself", () =>
        Effect.gen(function*() {
          const { configuration, start, urls } = yield* cluster()
          const n1 = yield* start("n1")
          const lost = yield* listen(n1)
          const delivered = yield* Queue.unbounded<string>()
          let diskId = disk("a")
          const inbox = PeerInbox.of({
            id: "n2",
            clusterId: "c1",
            isCertified: false,
            isStranger: () => false,
            isRefusedBy: () => false,
            greet: () => Effect.succeed({ diskId, standing: "Member" }),
            beforeHearing: () => undefined,
            deliver: () => void Queue.offerUnsafe(delivered, diskId),
            diskRefused: Effect.never
          })
          const scope = yield* Scope.make()
          const n2 = yield* serving(inbox).pipe(Scope.provide(scope))
          urls.set("n2", n2.url)
          yield* n1.reconfigure(configuration("n1", "n2"))
          yield* n1.send("n2", heartbeat(1))
          assert.strictEqual(yield* Queue.take(delivered), disk("a"))
          diskId = disk("b")
          yield* Scope.close(scope, Exit.void)
          yield* takeUntil(lost, ({ _tag }) => _tag === "PeerLost")
          yield* serving(inbox, Number(new URL(n2.url).port))
          for (let attempts = 0; attempts < 3; attempts++) {
            yield* n1.send("n2", heartbeat(2))
            yield* takeUntil(lost, ({ _tag }) => _tag === "PeerLost")
          }
          assert.deepStrictEqual(yield* Queue.clear(delivered), [])
          assert.isTrue(n1.isRefusedBy("n2"))
        }))

      it.live("is refused by a server that knows the other disk only from a third server's report", () =>
        Effect.gen(function*() {
          const n2 = yield* startCalled(yield* admittedDisk("n2"), ofVoters(["n1", "n2", "n3", "n4"]))
          yield* n2.hello({ ...hello, from: "n1", diskId: disk("1"), disks: [["n3", disk("3")], ["n9", disk("9")]] })
          assert.strictEqual((yield* refusal(n2.hello({ ...hello, diskId: disk("4") }))).reason, "CallerDisk")
          const { disks, token } = yield* n2.hello({ ...hello, diskId: disk("3") })
          yield* n2.deliver(token, 1)
          // n2 does not pass on reports about servers that are not members.
          assert.sameDeepMembers([...disks ?? []], [["n1", disk("1")], ["n3", disk("3")]])
          // Reports do not replace what n2 already knows.
          yield* n2.hello({ ...hello, from: "n1", diskId: disk("1"), disks: [["n3", disk("5")], ["n4", disk("4")]] })
          yield* n2.hello({ ...hello, diskId: disk("3") })
        }))

      it.live("is still refused after the servers that knew the first disk have restarted", () =>
        Effect.gen(function*() {
          const of = yield* admittedDisk("n2")
          yield* runAndStop(Effect.flatMap(startCalled(of), (n2) => n2.hello(hello)))
          for (let starts = 0; starts < 2; starts++) {
            yield* runAndStop(Effect.gen(function*() {
              const n2 = yield* startCalled(of)
              assert.strictEqual((yield* refusal(n2.hello({ ...hello, diskId: disk("4") }))).reason, "CallerDisk")
              yield* n2.hello(hello)
            }))
          }
        }))

      it.live("is accepted after its name was removed from the configuration and added again", () =>
        Effect.gen(function*() {
          const of = yield* admittedDisk("n2")
          const other = { ...hello, diskId: disk("4") }
          yield* runAndStop(Effect.gen(function*() {
            const n2 = yield* startCalled(of)
            yield* n2.hello(hello)
            yield* refusal(n2.hello(other))
            yield* n2.reconfigure(ofVoters(["n1", "n2"]))
            // A server that is not a member may call with any disk.
            yield* n2.hello(other)
            yield* n2.hello(hello)
            yield* n2.reconfigure(three)
            yield* n2.hello(other)
            assert.strictEqual((yield* refusal(n2.hello(hello))).reason, "CallerDisk")
          }))
          const n2 = yield* startCalled(of)
          assert.strictEqual((yield* refusal(n2.hello(hello))).reason, "CallerDisk")
        }))

      it.live("is reported to others only while its server is a member, because the name may be reused later", () =>
        Effect.gen(function*() {
          const n2 = yield* startCalled(yield* admittedDisk("n2"))
          const from = { ...hello, from: "n1", diskId: disk("1") }
          yield* n2.hello(hello)
          assert.deepStrictEqual((yield* n2.hello(from)).disks?.map(([id]) => id).toSorted(), ["n1", "n3"])
          yield* n2.reconfigure(ofVoters(["n1", "n2"]), three)
          assert.deepStrictEqual((yield* n2.hello(from)).disks?.map(([id]) => id), ["n1"])
        }))

      it.live("is refused if the removal of its name was rolled back, because the name was never removed", () =>
        Effect.gen(function*() {
          const n2 = yield* startCalled(yield* admittedDisk("n2"))
          const other = { ...hello, diskId: disk("4") }
          const without = ofVoters(["n1", "n2"])
          yield* n2.hello(hello)
          yield* n2.reconfigure(without, three)
          yield* n2.reconfigure(three, three)
          assert.strictEqual((yield* refusal(n2.hello(other))).reason, "CallerDisk")
          // Adding the name again shows that its removal was committed.
          yield* n2.reconfigure(without, three)
          yield* n2.reconfigure(three, without)
          yield* n2.hello(other)
          assert.strictEqual((yield* refusal(n2.hello(hello))).reason, "CallerDisk")
        }))

      it.live("is accepted if the name has a new address, because it was removed in between", () =>
        Effect.gen(function*() {
          const at = (url: string) => make({ ...three, addresses: new Map([["n3", url]]) })
          const n2 = yield* startCalled(yield* admittedDisk("n2"), at("http://127.0.0.1:1"))
          yield* n2.hello(hello)
          yield* n2.reconfigure(at("http://127.0.0.1:1"))
          yield* refusal(n2.hello({ ...hello, diskId: disk("4") }))
          yield* n2.reconfigure(at("http://127.0.0.1:2"))
          yield* n2.hello({ ...hello, diskId: disk("4") })
        }))

      it.live("is refused if its server has only moved, because the log shows that the name was never removed", () =>
        Effect.gen(function*() {
          const at = (url: string) => make({ ...three, addresses: new Map([["n3", url]]) })
          const n2 = yield* startCalled(yield* admittedDisk("n2"), at("http://127.0.0.1:1"))
          yield* n2.hello(hello)
          yield* n2.reconfigure(at("http://127.0.0.1:2"), undefined, ["n1", "n2", "n3"])
          assert.strictEqual((yield* refusal(n2.hello({ ...hello, diskId: disk("4") }))).reason, "CallerDisk")
          yield* n2.hello(hello)
        }))
    })

    describe("a disk", () => {
      it.live("is remembered before its server is accepted", () =>
        Effect.gen(function*() {
          const of = yield* admittedDisk("n2")
          const isWriting = yield* Deferred.make<void>()
          const canWrite = yield* Deferred.make<void>()
          const storage = Layer.effect(
            Storage,
            Effect.map(Storage, (memory) => ({
              ...memory,
              rememberDisks: (known: KnownDisks) =>
                Deferred.succeed(isWriting, undefined).pipe(
                  Effect.andThen(Deferred.await(canWrite)),
                  Effect.andThen(memory.rememberDisks(known))
                )
            }))
          ).pipe(Layer.provide(StorageMemory.layer({ disk: of })))
          const n2 = yield* startNode({ id: "n2", urls: new Map(), storage })
          yield* n2.reconfigure(three)
          const client = yield* rawClient(n2.url, PeerRpc.PeerRpcs)
          const letIn = yield* Effect.forkChild(client.Hello(hello))
          yield* Deferred.await(isWriting)
          for (let i = 0; i < 100; i++) yield* Effect.yieldNow
          assert.isUndefined(letIn.pollUnsafe())
          yield* Deferred.succeed(canWrite, undefined)
          yield* Fiber.join(letIn)
        }))

      it.live("is a reason to refuse its server while it cannot be written down", () =>
        Effect.gen(function*() {
          const of = yield* admittedDisk("n2")
          const n2 = yield* startCalled(of)
          of.nextFailure = "DiskFull"
          const refused = yield* refusal(n2.hello(hello))
          assert.strictEqual(refused.reason, "NotRemembered")
          assert.include(refused.message, "n2 could not write down which disk n3 has: the disk is full")
          // n3 was refused, so n2 may meet it with another disk first.
          yield* n2.hello({ ...hello, diskId: disk("4") })
          assert.strictEqual((yield* refusal(n2.hello(hello))).reason, "CallerDisk")
        }))

      it.live("is remembered when its server becomes a member, before the server's messages count", () =>
        Effect.gen(function*() {
          const n2 = yield* startCalled(yield* admittedDisk("n2"), ofVoters(["n1", "n2"]))
          const { token } = yield* n2.hello(hello)
          yield* n2.deliver(token, 1)
          yield* n2.reconfigure(three)
          for (let round = 2; round <= 4; round++) yield* n2.deliver(token, round)
          assert.strictEqual((yield* Queue.clear(n2.events)).length, 4)
          assert.strictEqual((yield* refusal(n2.hello({ ...hello, diskId: disk("4") }))).reason, "CallerDisk")
        }))

      it.live("is refused when its server becomes a member if another disk is known under the same name by then", () =>
        Effect.gen(function*() {
          const n2 = yield* startCalled(yield* admittedDisk("n2"), ofVoters(["n1", "n2"]))
          const { token } = yield* n2.hello(hello)
          yield* n2.reconfigure(three)
          yield* n2.hello({ ...hello, from: "n1", diskId: disk("1"), disks: [["n3", disk("4")]] })
          assert.strictEqual((yield* refusal(n2.deliver(token, 1))).reason, "CallerDisk")
          assert.deepStrictEqual(yield* Queue.clear(n2.events), [])
        }))
    })
  })
}

describe("a disk that has forgotten entries", () => {
  const n3 = (diskId: string) => ({ ...hello, from: "n3", diskId })
  const report = { ...hello, from: "n1", disks: [["n3", tombstoneOf(disk("c"))] as const] }

  it.live("is refused by a server that has heard of it, in an open conversation and after a restart", () =>
    Effect.gen(function*() {
      const own = yield* admittedDisk("n2")
      yield* runAndStop(Effect.gen(function*() {
        const n2 = yield* startCalled(own)
        const { token } = yield* n2.hello(n3(disk("c")))
        yield* n2.hello(report)
        assert.strictEqual((yield* refusal(n2.deliver(token, 1))).reason, "CallerDisk")
      }))
      const n2 = yield* startCalled(own)
      yield* n2.hello({ ...hello, from: "n1", disks: [["n3", disk("c")]] })
      const { isCopy, message } = yield* refusal(n2.hello(n3(disk("c"))))
      assert.isTrue(isCopy)
      assert.include(message, "n3 has forgotten entries")
    }))

  it.live("does not exclude a later disk of the same name", () =>
    Effect.gen(function*() {
      const n2 = yield* startCalled(yield* admittedDisk("n2"))
      yield* n2.hello(n3(disk("d")))
      yield* n2.hello(report)
      assert.isTrue((yield* n2.hello(n3(disk("d")))).isMember)
    }))
})
