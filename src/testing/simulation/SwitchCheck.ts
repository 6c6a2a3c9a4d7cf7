/**
 * Checks the end of a simulated deployment: the cluster must switch to the newest version of the
 * user's state machine. Then sends requests to that version.
 */
import * as Effect from "effect/Effect"
import type { Draws } from "../Draws.ts"
import { Violation } from "../rules/Violation.ts"
import { properties } from "../versions/VersionRules.ts"
import { askNode } from "./Clients.ts"
import { becomeWhole, patienceMs, type Running } from "./LivenessCheck.ts"

/**
 * The number of extra requests after the switch to the new version. Faults may delay the switch
 * until the run's clients have stopped, and the new version would then go untested.
 */
const requests = 60

/**
 * Extra time for the switch. Before it switches, a leader tries converting the state to the new
 * version. If a fault interrupts that trial, the leader waits before it tries again.
 */
const trialMsMax = 10_000

export const check = Effect.fnUntraced(function*(running: Running, draws: Draws) {
  const { cluster, plan, session, simulator } = running
  let untilMs: number | undefined
  for (;;) {
    const { leader } = yield* becomeWhole(running)
    const versions = cluster.machine(leader.id).nodeHooks?.versions
    if (versions === undefined || versions.running() === versions.newest) break
    untilMs ??= simulator.nowMs + patienceMs(plan) + trialMsMax
    if (simulator.nowMs > untilMs) {
      const trial = yield* versions.tryNext
      const reason = trial._tag === "Failed"
        ? `: ${trial.problem}\nCorrect the conversions that you give to upgrade`
        : ""
      return yield* Effect.fail(new Violation(properties.switches, `version ${versions.running()} still runs${reason}`))
    }
    yield* Effect.sleep(100)
  }
  for (let i = 0; i < requests; i++) {
    const ask = askNode(cluster, yield* cluster.leader, patienceMs(plan))
    yield* session.request({ number: -1, draws, isBurst: false, ask }, draws.happens(0.2))
  }
})
