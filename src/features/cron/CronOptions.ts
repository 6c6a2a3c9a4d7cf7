/** Checks the arguments of a job before anything is sent to the store. */
import type * as Cron from "effect/Cron"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Arguments from "../../layers/kv/Arguments.ts"
import { malformed, refuseIf } from "../../layers/kv/client/StoreAccess.ts"
import { KeyValueClient } from "../../layers/kv/KeyValueClient.ts"
import type * as Durations from "../../services/options/Durations.ts"
import type { Malformed } from "../../services/StateMachine.ts"
import { finishWithinProblem } from "../coordination/GracefulStop.ts"
import * as Request from "../coordination/LockOptions.ts"
import { processLabel, programLabel } from "../coordination/ProgramLabel.ts"
import * as Schedule from "./CronSchedule.ts"
import type { Options as WorkerOptions } from "./CronWorker.ts"
import { defaults, missedMax } from "./Limits.ts"

/**
 * Options of a job.
 *
 * @category options
 * @since 0.2.0
 */
export interface Options extends Pick<Request.WorkOptions, "ttl" | "grace"> {
  /**
   * The time zone of the schedule, such as `"Europe/Berlin"`. Default: the zone of the `Cron`, or
   * UTC.
   *
   * When the zone's clocks change, as for summer time, a schedule whose hour begins with `*`, or
   * lists all hours, runs whenever the clocks show a matching time. For other schedules, a skipped
   * 2:30 runs at 3:30, and a repeated time runs once.
   */
  readonly timeZone?: string
  /**
   * The most missed runs that are started late. A run is missed if no copy of the program was up at
   * its time, or the previous run took too long. Default: 1, the latest one. With 0, a run starts
   * at most a minute late.
   */
  readonly missed?: number
  /**
   * Controls a run that is due before the previous one has ended. `"wait"` (default) starts it
   * afterwards, `"skip"` leaves it out, and `"parallel"` starts it at once.
   */
  readonly overlap?: "wait" | "skip" | "parallel"
  /**
   * How often another copy of the program may start a run again after the copy that ran it has
   * died, or was cut off for longer than `ttl`. Default: 0, so each run starts at most once. Above
   * 0, even a run that has ended can be repeated, because a copy that is cut off can't record the
   * end.
   */
  readonly restarts?: number
  /**
   * The time for which running work may go on after the fiber of the job was interrupted, so that a
   * program that stops can finish it. Finished work counts as finished, and no other copy repeats
   * it. Default: none.
   */
  readonly finishWithin?: Durations.Input
  /**
   * The longest time for which a run may last. Then its work is interrupted, and the run has
   * failed. Default: no limit.
   *
   * In the promise API, work that ignores its abort `signal` keeps running, and can overlap with
   * the next run.
   */
  readonly timeLimit?: Durations.Input
  /**
   * Names this program in the list of runs. Default: the environment variable `HOSTNAME`, or else
   * the process and its machine.
   */
  readonly label?: string
}

/** Returns whether a value is a whole number from 0 to `max`. */
export const isCount = (value: unknown, max: number): boolean =>
  Number.isSafeInteger(value) && Number(value) >= 0 && Number(value) <= max

const policyProblem = ({ missed = 0, overlap = "wait", restarts = 0, timeLimit }: Options): string | undefined => {
  if (timeLimit !== undefined && !(Arguments.toMs(timeLimit) > 0)) {
    return "timeLimit must be a duration above 0, such as \"10 minutes\""
  }
  if (!isCount(missed, missedMax)) return `missed must be a whole number from 0 to ${missedMax}`
  if (!isCount(restarts, Number.MAX_SAFE_INTEGER)) return "restarts must be a whole number from 0"
  return ["wait", "skip", "parallel"].includes(overlap)
    ? undefined
    : "overlap must be \"wait\", \"skip\" or \"parallel\""
}

const optionNames: ReadonlyArray<string> = [
  "timeZone",
  "missed",
  "overlap",
  "restarts",
  "finishWithin",
  "timeLimit"
] satisfies ReadonlyArray<
  keyof Options
>

/** Validates the options and fills in their defaults. Fails with the first problem. */
export const complete = Effect.fnUntraced(function*(
  name: string,
  schedule: string | Cron.Cron,
  options: Options
): Effect.fn.Return<WorkerOptions, Malformed, KeyValueClient> {
  yield* refuseIf(
    Request.requestProblem("cron", name, options, optionNames) ?? policyProblem(options) ??
      finishWithinProblem(options.finishWithin)
  )
  return {
    name,
    schedule: yield* Effect.fromResult(Result.mapError(Schedule.make(schedule, options.timeZone), malformed)),
    missed: options.missed ?? defaults.missed,
    overlap: options.overlap ?? defaults.overlap,
    restarts: options.restarts ?? defaults.restarts,
    ...Request.parseTimes(options),
    label: options.label ?? ((yield* programLabel) || processLabel(yield* KeyValueClient))
  }
})
