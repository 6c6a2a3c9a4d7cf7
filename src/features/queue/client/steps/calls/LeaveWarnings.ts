/**
 * Warns when a workflow leaves its worker to wait, although its code outside of steps is still at
 * work. The job can't stay for every such effect, because one that never ends would block the
 * worker.
 */
import * as Effect from "effect/Effect"
import * as TestHooks from "../../../../../services/time/TestHooks.ts"
import type { Wait } from "../order/OpenWaits.ts"
import type { Requests } from "../order/Requests.ts"
import type { StepWorker } from "../records/WorkerSteps.ts"

const lateTimers =
  "has a timer that fires again and again beside a wait, and now fires less often; put it into a step, or use job.sleep"

const timesOut =
  "leaves to wait, and interrupts a slow effect outside of steps, which may then time out; put that effect into a step"

const losesRace =
  "leaves to wait, and interrupts a slow effect outside of steps; if that is a request, it loses any race, so put it into a step"

/** `timer` is present if the handler has a pending timer. */
export const warnOnLeaving = (
  { title, worker }: { readonly title: string; readonly worker: StepWorker },
  requests: Requests,
  timer: Wait["timer"]
): Effect.Effect<void> => {
  const { keys, store } = worker.queue
  // An interrupted request can change the job's path without any error, so a test must see it too.
  const warnTest = (problem: string): void =>
    TestHooks.of(store).warn?.(`a job of queue ${JSON.stringify(keys.name)} ${problem}`)
  if (timer !== undefined && requests.untilMs > -Infinity) {
    warnTest(timesOut)
    return Effect.logWarning(`${title} ${timesOut}`)
  }
  if (requests.hasForkedRequest) {
    warnTest(losesRace)
    return worker.steps.warnOnce(losesRace)
  }
  return timer === "Late" ? worker.steps.warnOnce(lateTimers) : Effect.void
}
