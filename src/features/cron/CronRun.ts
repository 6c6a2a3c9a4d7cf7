/** Runs a job. `CronJob.run` and the promise API share this code. */
import type * as Cron from "effect/Cron"
import * as Data from "effect/Data"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type { KeyValueClient } from "../../layers/kv/KeyValueClient.ts"
import * as RepeatedCallback from "../../services/machine/requests/RepeatedCallback.ts"
import * as Spans from "../../services/observation/Spans.ts"
import * as Durations from "../../services/options/Durations.ts"
import type { Malformed } from "../../services/StateMachine.ts"
import { finishWithin } from "../coordination/GracefulStop.ts"
import type { Held } from "../coordination/HeldLock.ts"
import { complete, type Options } from "./CronOptions.ts"
import * as Worker from "./CronWorker.ts"

/**
 * A run of a job, as its work sees it. A run is held like a lock. Use `token`, `isHeld` or `store`
 * to keep out the writes of an earlier run that the cluster considers dead but that is still going.
 *
 * @category models
 * @since 0.2.0
 */
export interface Run extends Held {
  /** The time for which the run is scheduled. It may start a little later. */
  readonly at: Date
  /**
   * How often this run has been started, including this time. It exceeds 1 only after a restart.
   */
  readonly starts: number
}

class TimeLimitExceeded extends Data.TaggedError("TimeLimitExceeded")<{ readonly message: string }> {}

const limited = <A, E, R>(limit: Durations.Input | undefined, work: Effect.Effect<A, E, R>) =>
  limit === undefined ? work : Effect.timeoutOrElse(work, {
    duration: Durations.toMs(limit),
    orElse: () => {
      const time = Duration.format(Duration.millis(Durations.toMs(limit)))
      return Effect.fail(new TimeLimitExceeded({ message: `interrupted after its time limit of ${time}` }))
    }
  })

const spanOf = ({ at, name, starts, token }: Run) => ({
  name: `run ${name}`,
  attributes: { "titan.name": name, "titan.token": token, "titan.run.at": at.toISOString(), "titan.run.starts": starts }
})

/**
 * Runs a job at each time of its schedule. When the program is asked to stop, no more runs begin,
 * and this effect ends once the runs in progress have ended. The work can call its argument
 * `finish` to have the run recorded as finished even if it was interrupted meanwhile.
 */
export const run = <A, E, R>(
  name: string,
  schedule: string | Cron.Cron,
  work: (run: Run, finish: Worker.Finish) => Effect.Effect<A, E, R>,
  options: Options
): Effect.Effect<void, Malformed, R | KeyValueClient> =>
  Effect.flatMap(
    complete(name, schedule, options),
    (complete) =>
      finishWithin(options.finishWithin, (requested) =>
        Spans.detached(Worker.run(
          complete,
          (held, { at, starts }, finish) => {
            const run: Run = { ...held, at: new Date(at), starts }
            return Spans.within(limited(options.timeLimit, work(run, finish)), () => spanOf(run))
          },
          requested
        )).pipe(RepeatedCallback.outside))
  )
