/** Checks for `TransportContract` that apply if a transport announces feature levels itself. */
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import type { NodeId } from "../../domain/NodeId.ts"
import type { Transport } from "../../services/Transport.ts"
import { type Claim, claim } from "./Check.ts"
import * as Expect from "./Expect.ts"
import { heartbeat } from "./Samples.ts"
import { type Harness, listen, roundOf } from "./TransportCalls.ts"

/** Waits until `transport` reports these feature levels for the other servers. */
const announced = (transport: Transport["Service"], ...levels: ReadonlyArray<readonly [NodeId, number]>) =>
  Effect.yieldNow.pipe(
    Effect.andThen(Effect.sync(() => [...transport.supportedLevels?.() ?? []].toSorted())),
    Effect.repeat({ until: (known) => JSON.stringify(known) === JSON.stringify(levels) })
  )

export const levels: ReadonlyArray<Claim<Harness>> = [
  claim(
    "servers learn each other's feature levels, and a member that supports too little is left out",
    function*(create) {
      const { configuration, start } = yield* create
      const n1 = yield* start("n1")
      if (n1.supportedLevels === undefined) return
      const n2 = yield* start("n2")
      const n3 = yield* start("n3")
      const events = [yield* listen(n1), yield* listen(n2), yield* listen(n3)] as const
      n1.useLevels?.({ supported: 2, inForce: 0 })
      n2.useLevels?.({ supported: 1, inForce: 0 })
      for (const transport of [n1, n2, n3]) yield* transport.reconfigure(configuration("n1", "n2", "n3"))
      yield* announced(n1, ["n2", 1], ["n3", 0])
      yield* announced(n2, ["n1", 2], ["n3", 0])
      n1.useLevels?.({ supported: 2, inForce: 1 })
      yield* Effect.yieldNow.pipe(
        Effect.andThen(n1.contacts),
        Effect.repeat({ until: (all) => all.some(({ id, problem }) => id === "n3" && problem === "Unwanted") })
      )
      yield* n1.send("n3", heartbeat(1))
      yield* n3.send("n1", heartbeat(2))
      yield* n2.send("n1", heartbeat(3))
      const rounds = Effect.map(Queue.take(events[0]), roundOf)
      Expect.equal(
        "the round of the received message",
        yield* Effect.repeat(rounds, { until: (round) => round !== -1 }),
        3
      )
      Expect.that(
        !(yield* Queue.clear(events[2])).map(roundOf).includes(1),
        "a member below the level in force received a message"
      )
    }
  ),
  claim("servers learn each other's named state machines", function*(create) {
    const { configuration, start } = yield* create
    const n1 = yield* start("n1")
    if (n1.supportedMachines === undefined) return
    const n2 = yield* start("n2")
    const n3 = yield* start("n3")
    for (const transport of [n1, n2, n3]) yield* listen(transport)
    n2.useLevels?.({ supported: 2, inForce: 0, machines: { orders: 0, ledger: 3 } })
    for (const transport of [n1, n2, n3]) yield* transport.reconfigure(configuration("n1", "n2", "n3"))
    const known = yield* Effect.yieldNow.pipe(
      Effect.andThen(Effect.sync(() => n1.supportedMachines?.() ?? new Map())),
      Effect.repeat({ until: ({ size }) => size === 2 })
    )
    Expect.equal("supportedMachines of n2 and n3", [known.get("n2"), known.get("n3")], [{ orders: 0, ledger: 3 }, {}])
  })
]
