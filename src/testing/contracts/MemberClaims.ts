/**
 * Checks for `TransportContract`: a transport follows changes of the configuration, and reports
 * which members it can reach.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import * as Configuration from "../../domain/Configuration.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import type { Transport } from "../../services/Transport.ts"
import { type Claim, claim } from "./Check.ts"
import * as Expect from "./Expect.ts"
import { heartbeat } from "./Samples.ts"
import { type Harness, listen, roundOf } from "./TransportCalls.ts"

const startPair = Effect.fnUntraced(function*({ configuration, start }: Harness) {
  const n1 = yield* start("n1")
  const n2 = yield* start("n2")
  return { configuration, n1, n2, events1: yield* listen(n1), events2: yield* listen(n2) }
})

export const configurations: ReadonlyArray<Claim<Harness>> = [
  claim(
    "messages reach a server once the configuration contains it, and stay in order through later changes",
    function*(create) {
      const { configuration, start } = yield* create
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
        Expect.equal("the round of the received message", roundOf(yield* Queue.take(events)), expected)
      }
    }
  ),
  claim(
    "a server receives messages from a server outside its configuration, and its answers arrive",
    function*(create) {
      const { configuration, events1, events2, n1, n2 } = yield* startPair(yield* create)
      yield* n1.reconfigure(configuration("n1", "n2"))
      yield* n2.reconfigure(configuration("n2"))
      yield* n1.send("n2", heartbeat(1))
      Expect.equal("the round of the received message", roundOf(yield* Queue.take(events2)), 1)
      yield* n2.send("n1", heartbeat(2))
      Expect.equal("the round of the received message", roundOf(yield* Queue.take(events1)), 2)
    }
  ),
  claim(
    "a server that waits to be added receives messages from the leader that adds it, and its answers arrive",
    function*(create) {
      const { configuration, events1, events2, n1, n2 } = yield* startPair(yield* create)
      yield* n2.reconfigure(Configuration.unknown)
      yield* n1.reconfigure(configuration("n1", "n2"))
      yield* n1.send("n2", heartbeat(1))
      Expect.equal("the round of the received message", roundOf(yield* Queue.take(events2)), 1)
      yield* n2.send("n1", heartbeat(2))
      Expect.equal("the round of the received message", roundOf(yield* Queue.take(events1)), 2)
      yield* n2.reconfigure(configuration("n1", "n2"))
      yield* n2.send("n1", heartbeat(3))
      Expect.equal("the round of the received message", roundOf(yield* Queue.take(events1)), 3)
    }
  ),
  claim("a removed server still receives the news of its removal, and its answers arrive", function*(create) {
    const { configuration, events1, events2, n1, n2 } = yield* startPair(yield* create)
    for (const transport of [n1, n2]) yield* transport.reconfigure(configuration("n1", "n2"))
    yield* n1.send("n2", heartbeat(1))
    Expect.equal("the round of the received message", roundOf(yield* Queue.take(events2)), 1)
    yield* n1.reconfigure(configuration("n1"))
    yield* n1.send("n2", heartbeat(2))
    Expect.equal("the round of the received message", roundOf(yield* Queue.take(events2)), 2)
    yield* n2.reconfigure(configuration("n1"))
    yield* n2.send("n1", heartbeat(3))
    Expect.equal("the round of the received message", roundOf(yield* Queue.take(events1)), 3)
  })
]

/**
 * Waits until `transport` reports `id` as reached, or as not reached, and returns the state of
 * all members.
 */
const awaitContact = (transport: Transport["Service"], id: NodeId, isReached: boolean) =>
  Effect.yieldNow.pipe(
    Effect.andThen(transport.contacts),
    Effect.repeat({ until: (all) => all.some((one) => one.id === id && (one.problem === undefined) === isReached) })
  )

export const contacts: ReadonlyArray<Claim<Harness>> = [
  claim("contacts tells which members are reached, and why others are not", function*(create) {
    const { configuration, start } = yield* create
    const n1 = yield* start("n1")
    yield* listen(n1)
    const lifeOfN2 = yield* Scope.make()
    const n2 = yield* Scope.provide(start("n2"), lifeOfN2)
    yield* Scope.provide(listen(n2), lifeOfN2)
    yield* n1.reconfigure(configuration("n1", "n2"))
    yield* n2.reconfigure(configuration("n1", "n2"))
    const [reached] = yield* awaitContact(n1, "n2", true)
    Expect.equal("the first contact", reached, {
      ...reached,
      id: "n2",
      problem: undefined,
      reason: undefined,
      ageMs: 0
    })
    yield* Scope.close(lifeOfN2, Exit.void)
    const [gone] = yield* awaitContact(n1, "n2", false)
    Expect.that(typeof gone?.reason === "string", "a contact with a problem must have a reason")
  })
]
