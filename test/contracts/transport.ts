/**
 * The contract of `Transport`. Each test starts transports of one cluster by name. On a healthy
 * network, every sent message arrives.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import * as Configuration from "../../src/domain/Configuration.ts"
import { command, type Entry, noop } from "../../src/domain/Entry.ts"
import type { Message } from "../../src/domain/Message.ts"
import type { NodeId } from "../../src/domain/NodeId.ts"
import type { Snapshot } from "../../src/domain/Snapshot.ts"
import type { Inbound, InstallSnapshot, PeerMessage, Transport } from "../../src/services/Transport.ts"

export interface Harness {
  /**
   * Starts the transport of `n1`, `n2` or `n3` until the scope closes. Starting it again restarts
   * that server.
   */
  readonly start: (id: NodeId) => Effect.Effect<Transport["Service"], never, Scope.Scope>
  /**
   * Returns a configuration of these servers, which must be started, with their addresses if the
   * transport needs them.
   */
  readonly configuration: (...voters: ReadonlyArray<NodeId>) => Configuration.Configuration
}

/** Registers a test, as `it.effect` and `it.live` do. */
export type Test = (title: string, body: () => Effect.Effect<void, unknown, Scope.Scope>) => void

export const heartbeat = (round: number): Message => ({
  _tag: "AppendEntries",
  term: 3,
  prev: { term: 2, index: 9 },
  entries: [],
  leaderCommit: 7,
  round
})

const everyByte = Uint8Array.from({ length: 256 }, (_, i) => i)

/**
 * A configuration in the middle of a joint change. One server has the name of a property that every
 * object has.
 */
const configuration = Configuration.make({
  voters: ["n1", "n2", "n3"],
  learners: ["a.learner_with-a_longer.name", "__proto__"],
  joining: ["__proto__"],
  outgoing: ["n4", "n1"],
  addresses: new Map([["n1", "http://127.0.0.1:7101"], ["__proto__", "http://höst:7102/\u0007"]])
})

const entries: ReadonlyArray<Entry> = [
  { term: 2, index: 10, payload: noop },
  { term: 3, index: 11, payload: command(everyByte) },
  { term: 3, index: 12, payload: command(new Uint8Array(0)) },
  { term: 3, index: 13, payload: { _tag: "Configuration", configuration } },
  { term: 3, index: 14, payload: { _tag: "OpenSession", timeMs: 2 ** 47, sessionsMax: 2 ** 33, timeoutMs: 2 ** 46 } },
  {
    term: 3,
    index: 15,
    payload: {
      _tag: "SessionCommand",
      timeMs: 2 ** 47 + 1,
      sequenced: { session: 14, sequence: 2 ** 40, firstUnanswered: 2 ** 39 },
      bytes: everyByte
    }
  },
  { term: 3, index: 16, payload: { _tag: "Level", level: 2 ** 20 } }
]

const snapshot: Snapshot = {
  last: { term: 2, index: 2 ** 40 },
  configuration,
  sizeBytes: 2 ** 52,
  level: { level: 3, index: 2 ** 39 }
}

const answerChunk = { _tag: "InstallSnapshotResponse", term: 3, last: snapshot.last } as const

/** Messages of every kind. No field has a value that a decoder could use as a default. */
export const everyMessage: ReadonlyArray<PeerMessage> = [
  { _tag: "RequestVote", term: 4, last: { term: 3, index: 12 }, isTransfer: true },
  { _tag: "RequestVote", term: 1, last: { term: 0, index: 0 }, isTransfer: false },
  { _tag: "RequestVoteResponse", term: 4, voteGranted: true },
  { _tag: "RequestVoteResponse", term: 5, voteGranted: false },
  { _tag: "RequestPreVote", term: 2 ** 48 - 1, last: { term: 3, index: 2 ** 48 - 1 } },
  { _tag: "RequestPreVoteResponse", term: 6, voteGranted: true },
  { _tag: "RequestPreVoteResponse", term: 7, voteGranted: false },
  heartbeat(41),
  { _tag: "AppendEntries", term: 3, prev: { term: 2, index: 9 }, entries, leaderCommit: 8, round: 42 },
  { _tag: "AppendEntriesResponse", term: 3, round: 42, result: { _tag: "Matched", matchIndex: 12 } },
  {
    _tag: "AppendEntriesResponse",
    term: 3,
    round: 43,
    result: { _tag: "Rejected", prevIndex: 9, conflict: { term: 2, index: 5 } }
  },
  {
    _tag: "AppendEntriesResponse",
    term: 3,
    round: 44,
    result: { _tag: "Rejected", prevIndex: 10, conflict: { term: undefined, index: 6 } }
  },
  { _tag: "AppendEntriesResponse", term: 3, round: 45, result: { _tag: "NeedsSnapshot", prevIndex: 11 } },
  { _tag: "AppendEntriesResponse", term: 4, round: 46, result: { _tag: "Stale" } },
  { _tag: "RequestReadIndex", term: 3, ask: 2 ** 53 - 1 },
  { _tag: "RequestReadIndexResponse", term: 3, ask: 2 ** 53 - 2, readIndex: 12 },
  { _tag: "RequestReadIndexResponse", term: 4, ask: 2 ** 48, readIndex: undefined },
  { _tag: "InstallSnapshot", term: 3, snapshot, offset: 2 ** 51, bytes: everyByte },
  { _tag: "InstallSnapshot", term: 3, snapshot, offset: snapshot.sizeBytes, bytes: new Uint8Array(0) },
  { ...answerChunk, result: { _tag: "Expects", offset: 2 ** 51 + 256 } },
  { ...answerChunk, result: { _tag: "Received" } },
  { ...answerChunk, result: { _tag: "Damaged" } },
  { _tag: "TimeoutNow", term: 8 }
]

/**
 * Returns piece `number` of a snapshot. Each of its bytes differs from the same byte in the
 * neighboring pieces.
 */
export const chunk = (number: number, bytes: number): InstallSnapshot => ({
  _tag: "InstallSnapshot",
  term: 3,
  // Use a small configuration, so that the size of a piece is little more than its bytes.
  snapshot: { ...snapshot, configuration: Configuration.ofVoters(["n1", "n2", "n3"]) },
  offset: number * bytes,
  bytes: Uint8Array.from({ length: bytes }, (_, i) => (i * 7 + number) % 256)
})

/** Collects everything that `transport` reports from now on in a queue. */
export const listen = Effect.fnUntraced(function*(transport: Transport["Service"]) {
  const events = yield* Queue.unbounded<Inbound>()
  yield* transport.inbound((event) => Queue.offerUnsafe(events, event))
  return events
})

/** Takes events from the queue up to the first one that is `wanted`, and returns that one. */
export const takeUntil = (events: Queue.Dequeue<Inbound>, wanted: (event: Inbound) => boolean) =>
  Queue.take(events).pipe(Effect.repeat({ until: wanted }))

/** Sends `message` repeatedly, as Raft does, until a message arrives. */
export const sendUntilReceived = Effect.fnUntraced(function*(
  transport: Transport["Service"],
  to: NodeId,
  message: PeerMessage,
  events: Queue.Dequeue<Inbound>
) {
  for (;;) {
    yield* transport.send(to, message)
    yield* Effect.yieldNow
    const arrived = yield* Queue.clear(events)
    const received = arrived.find((event) => event._tag === "Received")
    if (received !== undefined) return received
  }
})

export const roundOf = (event: Inbound): number =>
  event._tag === "Received" && event.message._tag === "AppendEntries" ? event.message.round : -1

const deliveryClaims = (test: Test, makeHarness: Effect.Effect<Harness, never, Scope.Scope>): void => {
  test("every kind of message arrives intact, with the name of its sender", () =>
    Effect.gen(function*() {
      const { start } = yield* makeHarness
      const n1 = yield* start("n1")
      const events = yield* listen(yield* start("n2"))
      for (const message of everyMessage) yield* n1.send("n2", message)
      for (const message of everyMessage) {
        assert.deepStrictEqual(yield* Queue.take(events), { _tag: "Received", from: "n1", message })
      }
    }))

  test("messages on a healthy link arrive in the order in which they were sent", () =>
    Effect.gen(function*() {
      const { start } = yield* makeHarness
      const n1 = yield* start("n1")
      const events = yield* listen(yield* start("n2"))
      for (let round = 1; round <= 2000; round++) {
        yield* n1.send("n2", heartbeat(round))
        if (round % 37 === 0) yield* Effect.yieldNow
      }
      for (let round = 1; round <= 2000; round++) assert.strictEqual(roundOf(yield* Queue.take(events)), round)
    }))

  test("pieces of a snapshot arrive complete and in order between other messages, and do not share buffers", () =>
    Effect.gen(function*() {
      const { start } = yield* makeHarness
      const n1 = yield* start("n1")
      const events = yield* listen(yield* start("n2"))
      const sent = Array.from({ length: 12 }, (_, number) => [chunk(number, 256 << 10), heartbeat(number)]).flat()
      for (const message of sent) {
        yield* n1.send("n2", message)
        yield* Effect.yieldNow
      }
      // Compare only after all have arrived, because a later piece must not overwrite an earlier
      // one.
      const arrived = yield* Queue.takeN(events, sent.length)
      for (const [i, message] of sent.entries()) {
        assert.deepStrictEqual(arrived[i], { _tag: "Received", from: "n1", message })
      }
    }))

  test("servers can send in both directions, and only the addressed server receives a message", () =>
    Effect.gen(function*() {
      const { start } = yield* makeHarness
      const n1 = yield* start("n1")
      const n2 = yield* start("n2")
      const n3 = yield* start("n3")
      const events1 = yield* listen(n1)
      const events2 = yield* listen(n2)
      const events3 = yield* listen(n3)
      yield* n1.send("n2", heartbeat(1))
      yield* n2.send("n1", heartbeat(2))
      yield* n3.send("n1", heartbeat(3))
      assert.strictEqual(roundOf(yield* Queue.take(events2)), 1)
      const atN1 = [yield* Queue.take(events1), yield* Queue.take(events1)]
      assert.deepStrictEqual(atN1.map(roundOf).toSorted(), [2, 3])
      assert.deepStrictEqual(yield* Queue.clear(events3), [])
    }))

  test("a burst of 10,000 messages arrives, or the sender is told that some were lost", () =>
    Effect.gen(function*() {
      const { start } = yield* makeHarness
      const n1 = yield* start("n1")
      const lost = yield* listen(n1)
      const events = yield* listen(yield* start("n2"))
      for (let round = 1; round <= 10_000; round++) yield* n1.send("n2", heartbeat(round))
      const allArrived = takeUntil(events, (event) => roundOf(event) === 10_000)
      const someLost = takeUntil(lost, (event) => event._tag === "PeerLost" && event.peer === "n2")
      yield* Effect.raceFirst(allArrived, someLost)
    }))
}

const receiverClaims = (test: Test, makeHarness: Effect.Effect<Harness, never, Scope.Scope>): void => {
  test("a message to the sender itself, or to an unknown server, is dropped silently", () =>
    Effect.gen(function*() {
      const { start } = yield* makeHarness
      const n1 = yield* start("n1")
      const events1 = yield* listen(n1)
      const events2 = yield* listen(yield* start("n2"))
      yield* n1.send("nobody", heartbeat(1))
      yield* n1.send("n1", heartbeat(2))
      yield* n1.send("n2", heartbeat(3))
      assert.strictEqual(roundOf(yield* Queue.take(events2)), 3)
      assert.deepStrictEqual(yield* Queue.clear(events1), [])
    }))

  test("send returns before a receiver is called", () =>
    Effect.gen(function*() {
      const { start } = yield* makeHarness
      const n1 = yield* start("n1")
      const n2 = yield* start("n2")
      let isSending = false
      const calls = yield* Queue.unbounded<boolean>()
      yield* n2.inbound(() => Queue.offerUnsafe(calls, isSending))
      const send = Effect.suspend(() => {
        isSending = true
        return n1.send("n2", heartbeat(1))
      })
      yield* Effect.ensuring(send, Effect.sync(() => void (isSending = false)))
      assert.isFalse(yield* Queue.take(calls))
    }))

  test("a new receiver replaces the old one", () =>
    Effect.gen(function*() {
      const { start } = yield* makeHarness
      const n1 = yield* start("n1")
      const n2 = yield* start("n2")
      const old = yield* listen(n2)
      yield* n1.send("n2", heartbeat(1))
      yield* Queue.take(old)
      const events = yield* listen(n2)
      yield* n1.send("n2", heartbeat(2))
      assert.strictEqual(roundOf(yield* Queue.take(events)), 2)
      assert.deepStrictEqual(yield* Queue.clear(old), [])
    }))

  test("after a restart, the new instance of a server receives messages, and the old one does not", () =>
    Effect.gen(function*() {
      const { start } = yield* makeHarness
      const n1 = yield* start("n1")
      const firstLife = yield* Scope.make()
      const old = yield* Effect.flatMap(start("n2"), listen).pipe(Scope.provide(firstLife))
      yield* n1.send("n2", heartbeat(1))
      yield* Queue.take(old)
      yield* Scope.close(firstLife, Exit.void)
      yield* n1.send("n2", heartbeat(2))
      const events = yield* listen(yield* start("n2"))
      const received = yield* sendUntilReceived(n1, "n2", heartbeat(3), events)
      assert.include([2, 3], roundOf(received))
      assert.deepStrictEqual(yield* Queue.clear(old), [])
    }))
}

/**
 * The part of the contract about configurations, for a harness whose servers know each other only
 * through them.
 */
export const reconfigureContract = (test: Test, makeHarness: Effect.Effect<Harness, never, Scope.Scope>): void => {
  test("messages reach a server once the configuration contains it, and stay in order through later changes", () =>
    Effect.gen(function*() {
      const { configuration, start } = yield* makeHarness
      const n1 = yield* start("n1")
      const events = yield* listen(yield* start("n2"))
      yield* start("n3")
      const changes = [configuration("n1", "n2"), configuration("n1", "n2", "n3"), configuration("n2", "n3")]
      let round = 0
      for (const change of [...changes, ...changes.toReversed()]) {
        yield* n1.reconfigure(change)
        for (let i = 0; i < 20; i++) yield* n1.send("n2", heartbeat(++round))
        yield* Effect.yieldNow
      }
      for (let expected = 1; expected <= round; expected++) {
        assert.strictEqual(roundOf(yield* Queue.take(events)), expected)
      }
    }))

  test("a server receives messages from a server outside its configuration, and its answers arrive", () =>
    Effect.gen(function*() {
      const { configuration, start } = yield* makeHarness
      const n1 = yield* start("n1")
      const n2 = yield* start("n2")
      const events1 = yield* listen(n1)
      const events2 = yield* listen(n2)
      yield* n1.reconfigure(configuration("n1", "n2"))
      yield* n2.reconfigure(configuration("n2"))
      yield* n1.send("n2", heartbeat(1))
      assert.strictEqual(roundOf(yield* Queue.take(events2)), 1)
      yield* n2.send("n1", heartbeat(2))
      assert.strictEqual(roundOf(yield* Queue.take(events1)), 2)
    }))

  test("a server that waits to be added receives messages from the leader that adds it, and its answers arrive", () =>
    Effect.gen(function*() {
      const { configuration, start } = yield* makeHarness
      const n1 = yield* start("n1")
      const n2 = yield* start("n2")
      const events1 = yield* listen(n1)
      const events2 = yield* listen(n2)
      yield* n2.reconfigure(Configuration.unknown)
      yield* n1.reconfigure(configuration("n1", "n2"))
      yield* n1.send("n2", heartbeat(1))
      assert.strictEqual(roundOf(yield* Queue.take(events2)), 1)
      yield* n2.send("n1", heartbeat(2))
      assert.strictEqual(roundOf(yield* Queue.take(events1)), 2)
      yield* n2.reconfigure(configuration("n1", "n2"))
      yield* n2.send("n1", heartbeat(3))
      assert.strictEqual(roundOf(yield* Queue.take(events1)), 3)
    }))

  test("a removed server still receives the news of its removal, and its answers arrive", () =>
    Effect.gen(function*() {
      const { configuration, start } = yield* makeHarness
      const n1 = yield* start("n1")
      const n2 = yield* start("n2")
      const events1 = yield* listen(n1)
      const events2 = yield* listen(n2)
      for (const transport of [n1, n2]) yield* transport.reconfigure(configuration("n1", "n2"))
      yield* n1.send("n2", heartbeat(1))
      assert.strictEqual(roundOf(yield* Queue.take(events2)), 1)
      yield* n1.reconfigure(configuration("n1"))
      yield* n1.send("n2", heartbeat(2))
      assert.strictEqual(roundOf(yield* Queue.take(events2)), 2)
      yield* n2.reconfigure(configuration("n1"))
      yield* n2.send("n1", heartbeat(3))
      assert.strictEqual(roundOf(yield* Queue.take(events1)), 3)
    }))
}

const contactClaims = (test: Test, makeHarness: Effect.Effect<Harness, never, Scope.Scope>): void => {
  /**
   * Waits until `transport` reports `id` as reached, or as not reached, and returns the state of
   * all members.
   */
  const contacts = (transport: Transport["Service"], id: NodeId, isReached: boolean) =>
    Effect.yieldNow.pipe(
      Effect.andThen(transport.contacts),
      Effect.repeat({ until: (all) => all.some((one) => one.id === id && (one.problem === undefined) === isReached) })
    )

  test("contacts tells which members are reached, and why others are not", () =>
    Effect.gen(function*() {
      const { configuration, start } = yield* makeHarness
      const n1 = yield* start("n1")
      yield* listen(n1)
      const lifeOfN2 = yield* Scope.make()
      const n2 = yield* Scope.provide(start("n2"), lifeOfN2)
      yield* Scope.provide(listen(n2), lifeOfN2)
      yield* n1.reconfigure(configuration("n1", "n2"))
      yield* n2.reconfigure(configuration("n1", "n2"))
      const [reached] = yield* contacts(n1, "n2", true)
      assert.deepInclude(reached, {
        id: "n2",
        problem: undefined,
        reason: undefined,
        ageMs: 0,
        roundTripMs: undefined
      })
      yield* Scope.close(lifeOfN2, Exit.void)
      const [gone] = yield* contacts(n1, "n2", false)
      assert.isString(gone?.reason)
    }))
}

/** Registers the tests of the contract. Example: `transportContract(it.effect, makeHarness)`. */
export const transportContract = (test: Test, makeHarness: Effect.Effect<Harness, never, Scope.Scope>): void => {
  deliveryClaims(test, makeHarness)
  receiverClaims(test, makeHarness)
  reconfigureContract(test, makeHarness)
  contactClaims(test, makeHarness)
}
