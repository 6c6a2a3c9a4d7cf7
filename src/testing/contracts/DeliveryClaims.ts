/** Checks for `TransportContract`: which messages a transport delivers, and to whom. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import { Buffer } from "node:buffer"
import { command, origin } from "../../domain/Entry.ts"
import type { Message } from "../../domain/Message.ts"
import { messageBytesMax } from "../../domain/Settings.ts"
import { carrierOf } from "../../services/adapters/NodeTransport.ts"
import { topic } from "../../services/node/cluster/PeerNotes.ts"
import { type Claim, claim } from "./Check.ts"
import * as Expect from "./Expect.ts"
import { chunk, everyMessage, heartbeat } from "./Samples.ts"
import { type Harness, listen, roundOf, sendUntilReceived, takeUntil } from "./TransportCalls.ts"

export const delivery: ReadonlyArray<Claim<Harness>> = [
  claim("every kind of message arrives intact, with the name of its sender", function*(create) {
    const { configuration, start } = yield* create
    const n1 = yield* start("n1")
    const events = yield* listen(yield* start("n2"))
    yield* n1.reconfigure(configuration("n1", "n2"))
    for (const message of everyMessage) yield* n1.send("n2", structuredClone(message))
    for (const message of everyMessage) {
      Expect.equal("the received event", yield* Queue.take(events), { _tag: "Received", from: "n1", message })
    }
  }),
  claim("messages on a healthy link arrive in the order in which they were sent", function*(create) {
    const { configuration, start } = yield* create
    const n1 = yield* start("n1")
    const events = yield* listen(yield* start("n2"))
    yield* n1.reconfigure(configuration("n1", "n2"))
    for (let round = 1; round <= 2000; round++) {
      yield* n1.send("n2", heartbeat(round))
      if (round % 37 === 0) yield* Effect.yieldNow
    }
    for (let round = 1; round <= 2000; round++) {
      Expect.equal("the round of the received message", roundOf(yield* Queue.take(events)), round)
    }
  }),
  claim(
    "pieces of a snapshot arrive complete and in order between other messages, and do not share buffers",
    function*(create) {
      const { configuration, start } = yield* create
      const n1 = yield* start("n1")
      const events = yield* listen(yield* start("n2"))
      yield* n1.reconfigure(configuration("n1", "n2"))
      const sent = Array.from({ length: 12 }, (_, number) => [chunk(number, 256 << 10), heartbeat(number)]).flat()
      for (const message of sent) {
        yield* n1.send("n2", message)
        yield* Effect.yieldNow
      }
      // Compare only after all pieces have arrived, so that the check notices if a later piece has
      // overwritten the bytes of an earlier one.
      const arrived = yield* Queue.takeN(events, sent.length)
      for (const [i, message] of sent.entries()) {
        Expect.equal("the received event", arrived[i], { _tag: "Received", from: "n1", message })
      }
    }
  ),
  claim("servers can send in both directions, and only the addressed server receives a message", function*(create) {
    const { configuration, start } = yield* create
    const n1 = yield* start("n1")
    const n2 = yield* start("n2")
    const n3 = yield* start("n3")
    for (const transport of [n1, n2, n3]) yield* transport.reconfigure(configuration("n1", "n2", "n3"))
    const events1 = yield* listen(n1)
    const events2 = yield* listen(n2)
    const events3 = yield* listen(n3)
    yield* n1.send("n2", heartbeat(1))
    yield* n2.send("n1", heartbeat(2))
    yield* n3.send("n1", heartbeat(3))
    Expect.equal("the round of the received message", roundOf(yield* Queue.take(events2)), 1)
    const atN1 = [yield* Queue.take(events1), yield* Queue.take(events1)]
    Expect.equal("the round of the received message", atN1.map(roundOf).toSorted(), [2, 3])
    Expect.equal("the events of n3", yield* Queue.clear(events3), [])
  }),
  claim("a burst of 10,000 messages arrives, or the sender is told that some were lost", function*(create) {
    const { configuration, start } = yield* create
    const n1 = yield* start("n1")
    const lost = yield* listen(n1)
    const events = yield* listen(yield* start("n2"))
    yield* n1.reconfigure(configuration("n1", "n2"))
    for (let round = 1; round <= 10_000; round++) yield* n1.send("n2", heartbeat(round))
    const allArrived = takeUntil(events, (event) => roundOf(event) === 10_000)
    const someLost = takeUntil(lost, (event) => event._tag === "PeerLost" && event.peer === "n2")
    yield* Effect.raceFirst(allArrived, someLost)
  }),
  claim("a message to the sender itself, or to an unknown server, is dropped silently", function*(create) {
    const { configuration, start } = yield* create
    const n1 = yield* start("n1")
    const events1 = yield* listen(n1)
    const events2 = yield* listen(yield* start("n2"))
    yield* n1.reconfigure(configuration("n1", "n2"))
    yield* n1.send("nobody", heartbeat(1))
    yield* n1.send("n1", heartbeat(2))
    yield* n1.send("n2", heartbeat(3))
    Expect.equal("the round of the received message", roundOf(yield* Queue.take(events2)), 3)
    Expect.equal("the events of n1", yield* Queue.clear(events1), [])
  }),
  claim("send returns before a receiver is called", function*(create) {
    const { configuration, start } = yield* create
    const n1 = yield* start("n1")
    const n2 = yield* start("n2")
    yield* n1.reconfigure(configuration("n1", "n2"))
    let isSending = false
    const calls = yield* Queue.unbounded<boolean>()
    yield* n2.inbound(() => Queue.offerUnsafe(calls, isSending))
    const send = Effect.suspend(() => {
      isSending = true
      return n1.send("n2", heartbeat(1))
    })
    yield* Effect.ensuring(send, Effect.sync(() => void (isSending = false)))
    Expect.that(!(yield* Queue.take(calls)), "send has called the receiver; it must only queue the message")
  }),
  claim("a new receiver replaces the old one", function*(create) {
    const { configuration, start } = yield* create
    const n1 = yield* start("n1")
    const n2 = yield* start("n2")
    yield* n1.reconfigure(configuration("n1", "n2"))
    const old = yield* listen(n2)
    yield* n1.send("n2", heartbeat(1))
    yield* Queue.take(old)
    const events = yield* listen(n2)
    yield* n1.send("n2", heartbeat(2))
    Expect.equal("the round of the received message", roundOf(yield* Queue.take(events)), 2)
    Expect.equal("the events of the old receiver", yield* Queue.clear(old), [])
  }),
  claim("after a restart, the new instance of a server receives messages, and the old one does not", function*(create) {
    const { configuration, start } = yield* create
    const n1 = yield* start("n1")
    const firstLife = yield* Scope.make()
    const old = yield* Effect.flatMap(start("n2"), listen).pipe(Scope.provide(firstLife))
    yield* n1.reconfigure(configuration("n1", "n2"))
    yield* n1.send("n2", heartbeat(1))
    yield* Queue.take(old)
    yield* Scope.close(firstLife, Exit.void)
    yield* n1.send("n2", heartbeat(2))
    const events = yield* listen(yield* start("n2"))
    const received = yield* sendUntilReceived(n1, "n2", heartbeat(3), events)
    Expect.that([2, 3].includes(roundOf(received)), "the new instance received a message of the old one")
    Expect.equal("the events of the old receiver", yield* Queue.clear(old), [])
  }),
  claim("the field note arrives unchanged", function*(create) {
    const { configuration, start } = yield* create
    const n1 = yield* start("n1")
    const events = yield* listen(yield* start("n2"))
    yield* n1.reconfigure(configuration("n1", "n2"))
    const message = carrierOf(topic("contract", Schema.String).encode("ñ \u0000 🗳".repeat(500)))
    yield* n1.send("n2", message)
    Expect.equal("the received event", yield* Queue.take(events), { _tag: "Received", from: "n1", message })
  }),
  claim("a message of nearly 16 MiB arrives, and the sender keeps its bytes", function*(create) {
    const { configuration, start } = yield* create
    const n1 = yield* start("n1")
    const events = yield* listen(yield* start("n2"))
    yield* n1.reconfigure(configuration("n1", "n2"))
    const sizeBytes = messageBytesMax - 4096
    const bytes = Buffer.alloc(sizeBytes, "command")
    const entries = [{ term: 1, index: 1, payload: command(bytes) }]
    const message: Message = { _tag: "AppendEntries", term: 1, prev: origin, entries, leaderCommit: 0, round: 1 }
    yield* n1.send("n2", message)
    const event = yield* Queue.take(events)
    Expect.that(bytes.length === sizeBytes, "send has transferred bytes that the log still needs; copy them")
    Expect.equal("the received event", event, { _tag: "Received", from: "n1", message })
  })
]
