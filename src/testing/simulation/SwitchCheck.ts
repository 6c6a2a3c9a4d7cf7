/** Checks the end of a deployment: the new version comes into force, and gets requests. */
import * as Effect from "effect/Effect"
import type { Draws } from "../Draws.ts"
import { Violation } from "../rules/Violation.ts"
import { properties } from "../versions/VersionRules.ts"
import { askNode } from "./Clients.ts"
import { becomeWhole, patienceMs, type Running } from "./LivenessCheck.ts"

/**
 * The number of extra requests after the switch to the new version. Faults may delay the switch
 * until the clients have ended, and the new version would then go untested.
 */
const requests = 60

/**
 * Extra time for the switch, because a leader waits before it repeats a trial conversion that a
 * fault has interrupted.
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
