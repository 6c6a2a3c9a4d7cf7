/**
 * A cluster under TestClock that another one can replace, from a backup or anew, while its clients
 * go on.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import * as Scheduler from "effect/Scheduler"
import * as Connection from "../../src/services/client/Connection.ts"
import * as RaftClient from "../../src/services/RaftClient.ts"
import type { StateMachine } from "../../src/services/StateMachine.ts"
import { ReplaceableServers } from "../simulation/programs/ReplaceableServers.ts"

export const replaceable = Effect.fnUntraced(function*(stateMachine: Layer.Layer<StateMachine>, size = 3) {
  const outside = Effect.runForkWith(yield* Effect.context<never>())
  const after = (delayMs: number, fire: () => void) => {
    const fiber = outside(Effect.andThen(Effect.sleep(delayMs), Effect.sync(fire)))
    return () => fiber.interruptUnsafe()
  }
  const servers = new ReplaceableServers({
    size,
    seed: 1,
    electionTimeoutMs: 150,
    stateMachine,
    clock: yield* Clock.Clock,
    scheduler: yield* Scheduler.Scheduler,
    simulator: { after }
  })
  yield* Effect.addFinalizer(() => servers.stop)
  const client = yield* RaftClient.make(
    { endpoints: servers.ids },
    (id) =>
      Effect.suspend(() =>
        servers.running().includes(id)
          ? Effect.succeed(Connection.ofNode(servers.node(id), () => undefined))
          : Effect.fail(new RaftClient.Unreachable({ reason: "it is down" }))
      )
  )
  return { client, servers }
})
