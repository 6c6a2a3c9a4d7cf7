/** The requests that a run makes while there are no faults: before them, and after the recovery. */
import * as Effect from "effect/Effect"
import type { Draws } from "../Draws.ts"
import type { Violation } from "../rules/Violation.ts"
import * as Clients from "./Clients.ts"
import { becomeWhole, mustAnswer, patienceMs, type Running } from "./LivenessCheck.ts"

/** Makes the requests with which the workload prepares its state. */
export function* setUp(running: Running, draws: Draws): Effect.fn.Return<void, Violation> {
  const { setup = [] } = running.session
  if (setup.length === 0) return
  yield* becomeWhole(running)
  for (const step of setup) yield* mustAnswer(running, draws, false, step)
}

/** Commands that are sent together share their messages and flushes, which makes them cheap. */
const togetherMax = 20

/** The number of the first of these clients, which is above those of the run's other clients. */
const firstClient = 1_000_000

/**
 * Sends the leader as many commands as the plan wants beyond the `answered` ones. A short run may
 * have a leader for only moments while its faults last, and would hardly test the user's handlers.
 */
export function* sendMore(running: Running, draws: Draws, answered: number): Effect.fn.Return<void> {
  const { cluster, plan, session } = running
  const { commands = 0, waitingRequestsMax } = plan
  const together = Math.min(togetherMax, waitingRequestsMax)
  for (let sent = answered; sent < commands; sent += together) {
    const ask = Clients.askNode(cluster, yield* cluster.leader, patienceMs(plan))
    const requests = Array.from(
      { length: Math.min(together, commands - sent) },
      (_, i) => session.request({ number: firstClient + i, draws, isBurst: true, ask }, false)
    )
    yield* Effect.all(requests, { concurrency: "unbounded", discard: true })
  }
}
