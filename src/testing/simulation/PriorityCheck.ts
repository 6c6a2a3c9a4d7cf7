/**
 * Restarts the members with random leader priorities, crashes one, and checks that leadership
 * settles on a voter with the highest priority. The check comes last in a run, so that it doesn't
 * affect the other checks.
 */
import * as Effect from "effect/Effect"
import { members } from "../../domain/Configuration.ts"
import { steadyTimeouts } from "../../services/node/cluster/Priorities.ts"
import { Draws } from "../Draws.ts"
import { Violation } from "../rules/Figure3.ts"
import type { Drill } from "./DrillPlan.ts"
import { becomeWhole, type Running } from "./LivenessCheck.ts"

/** The share of the runs with a failure drill (`FailureDrill.ts`) that have this check too. */
const ratio = 0.5

/**
 * Extra time for the check, because a server pauses between its attempts to hand over leadership.
 * This time covers the pauses of its first three attempts.
 */
const pausesMs = 30_000

export const run = Effect.fnUntraced(function*(running: Running, drill: Drill): Effect.fn.Return<void, Violation> {
  const { cluster, plan, simulator } = running
  const draws = new Draws(drill.seed ^ 0x3c6ef372)
  if (!draws.happens(ratio) || plan.settings.leaderPriority !== undefined) return
  const { leader: { configuration, electionTimeoutMsMax } } = yield* becomeWhole(running)
  const steadyMs = steadyTimeouts * electionTimeoutMsMax
  const priorities = new Map(members(configuration).map((id) => [id, draws.below(4)]))
  for (const [id, leaderPriority] of priorities) {
    yield* Effect.orDie(cluster.restartWith(id, { leaderPriority }))
    yield* becomeWhole(running)
  }
  // Crash a voter before, during or after the first leadership transfer.
  yield* Effect.sleep(steadyMs + draws.below(4 * electionTimeoutMsMax))
  const victim = draws.pick(configuration.voters)
  yield* cluster.crash(victim)
  yield* Effect.sleep(draws.between(1, 4 * electionTimeoutMsMax))
  yield* Effect.orDie(cluster.restart(victim))

  const highest = Math.max(...configuration.voters.map((id) => priorities.get(id) ?? 0))
  const untilMs = simulator.nowMs + priorities.size * 2 * steadyMs + pausesMs
  const broken = (detail: string): Effect.Effect<never, Violation> => {
    const drawn = Array.from(priorities, ([id, priority]) => `${id}=${priority}`).join(" ")
    return Effect.fail(new Violation("leadership comes to rest", `${detail}, with the priorities ${drawn}`))
  }
  let { leader } = yield* becomeWhole(running)
  while (priorities.get(leader.id) !== highest) {
    if (simulator.nowMs > untilMs) return yield* broken(`${leader.id} still leads`)
    yield* Effect.sleep(5 * electionTimeoutMsMax)
    leader = (yield* becomeWhole(running)).leader
  }
  yield* Effect.sleep(1.5 * steadyMs)
  if (running.handedOver.has(leader.term)) return yield* broken(`${leader.id} has handed over again`)
})
