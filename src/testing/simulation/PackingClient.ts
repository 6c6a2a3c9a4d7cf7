/**
 * A client that makes simultaneous calls through one `RaftClient`, which sends them as packs
 * (`Packs.ts`), as in production. Each call has its own patience, so that a retried pack may lack
 * some of its parts.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { definitionsOf } from "../../services/machine/typed/Definition.ts"
import { accessTo } from "../../services/machine/typed/TypedAccess.ts"
import * as RaftClient from "../../services/RaftClient.ts"
import type * as StateMachine from "../../services/StateMachine.ts"
import { connect } from "../cluster/Connection.ts"
import type { Draws } from "../Draws.ts"
import type { Outcome } from "../history/Outcome.ts"
import type { TestCluster } from "../TestCluster.ts"
import { awaitOutcome, type Client, drawPatience, type Options } from "./Clients.ts"

type Machine<S, C, R, Q, A> = StateMachine.Machine<S, C, R, Q, A>

/** Returns the machine's `on`, whose commands may travel in packs like those of a `Machine`. */
export const allowingPacks = <S, C, R, Q, A>(machine: Machine<S, C, R, Q, A>): Machine<S, C, R, Q, A>["on"] => {
  const chain = definitionsOf(machine)
  return chain === undefined ? machine.on : accessTo(chain, { allowsPacks: true })
}

/** The numbers of these calls begin above those of all other clients. */
const firstNumber = 1_000_000

/** The number of bursts after which a client with other settings takes over. */
const burstsMax = 8

/** Makes bursts of writes until `untilMs`. */
export const run = Effect.fnUntraced(function*(
  cluster: TestCluster,
  options: Options,
  draws: Draws,
  request: (client: Client) => Effect.Effect<Outcome<unknown>>
): Effect.fn.Return<void> {
  const { nowMs, patienceMs, pauseMsMax, untilMs } = options
  const { figure3 } = cluster
  let number = firstNumber
  const live = Effect.gen(function*() {
    const deadlineMs = draws.pick([patienceMs, patienceMs, 150])
    const given = { endpoints: draws.shuffled(cluster.ids), deadlineMs, attemptMs: draws.pick([20, 100]) }
    const asked = yield* RaftClient.make(given, connect(cluster))
    const ask: Client["ask"] = (send) => awaitOutcome(send(asked), drawPatience(draws, 2 * patienceMs))
    const call = Effect.suspend(() => request({ number: ++number, draws, isBurst: true, ask }))
    // A client asks for the feature level after its first answer, and then rarely again.
    const hasPacks = figure3.levels.hasPacks(figure3.committed.length)
    yield* call
    if (!hasPacks) return
    const bursts: Array<Fiber.Fiber<void>> = []
    while (bursts.length < burstsMax && nowMs() < untilMs) {
      yield* Effect.sleep(draws.between(1, 250))
      const burst = Effect.replicateEffect(call, draws.between(3, 10), { concurrency: "unbounded", discard: true })
      bursts.push(yield* Effect.forkChild(burst))
      if (draws.happens(0.7)) yield* Fiber.joinAll(bursts)
    }
    yield* Fiber.joinAll(bursts)
  })
  while (nowMs() < untilMs) yield* Effect.andThen(Effect.sleep(draws.between(1, pauseMsMax)), Effect.scoped(live))
})
