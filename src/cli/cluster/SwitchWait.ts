/** `titan status --wait-for-switch`: waits until every state machine runs its newest version. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { answeredStatus, type ClusterAnswers, currentStatuses } from "../../server/health/ClusterHealth.ts"
import { describeSwitch, findSwitches } from "../../server/health/PendingSwitches.ts"
import { listed } from "../../services/text/Wording.ts"
import { CommandFailed, failed, notMet, unavailable } from "../ExitCodes.ts"

const pauseMs = 250

/** Returns the error with which the wait would end now, or `undefined` if no switch is pending. */
const obstacleIn = (answers: ClusterAnswers): CommandFailed | undefined => {
  const switches = findSwitches(currentStatuses(answers), answers.leader?.id)
  const first = switches.find(({ failure }) => failure !== undefined) ?? switches[0]
  if (first !== undefined) {
    const message = `${first.machine ?? "the state machine"} runs version ${first.running}; ${describeSwitch(first)}`
    return first.failure === undefined
      ? new CommandFailed({ exitCode: failed, message, tag: "SwitchPending" })
      : new CommandFailed({ exitCode: notMet, message: `${message} (${first.failure})`, tag: "SwitchCalledOff" })
  }
  // A member that doesn't answer may be the only one with the next version.
  const silent = answers.servers.flatMap((one) => one.member && !answeredStatus(one) ? one.id ?? [] : [])
  if (answers.leader !== undefined && silent.length === 0) return undefined
  const message = `no answer from ${silent.length > 0 ? listed(silent) : "a leader"}, so a switch may still be pending`
  return new CommandFailed({ exitCode: unavailable, message, tag: "Unavailable" })
}

/**
 * Repeats `ask` until no switch is pending, one is called off, or `waitMs` have passed. Returns the
 * last answers, and the error with which the command must end.
 */
export const wait = <A extends ClusterAnswers, E>(
  ask: Effect.Effect<A, E>,
  waitMs: number
): Effect.Effect<{ readonly answers: A; readonly error: CommandFailed | undefined }, E> =>
  Effect.gen(function*() {
    const untilMs = (yield* Clock.currentTimeMillis) + waitMs
    for (;;) {
      const answers = yield* ask
      const error = obstacleIn(answers)
      const hasEnded = error === undefined || error.exitCode === notMet
      if (hasEnded || (yield* Clock.currentTimeMillis) >= untilMs) return { answers, error }
      yield* Effect.sleep(pauseMs)
    }
  })
