/**
 * Lets a handler of `queue.work` go on when its calls (steps, sleeps and waits) don't match the
 * job's history, as after a deployment. The replay waits a while for the missing call, and then
 * *jumps*: it leaves the recorded order, and finds the stored outcomes by name.
 *
 * Only stored jobs need this: those whose steps began in `queue.work` (`ReleasedRules.ts`).
 */
import * as Effect from "effect/Effect"
import { parsePath } from "../../../model/StepRecords.ts"
import type { CallScope, RunOfScopes } from "../calls/CallScope.ts"
import type { Course } from "../order/Course.ts"
import type { Blocked, Next, Replay } from "../order/Replay.ts"
import type { Entry } from "../records/History.ts"
import type { StepError } from "../records/StepJournal.ts"
import { Patience } from "./Patience.ts"

export class GuessedCourse implements Course {
  readonly recordsAll = false
  readonly #patience: Patience
  readonly #run: RunOfScopes
  readonly #scope: CallScope
  #hasJumped = false
  /**
   * The steps that a new version of the handler makes, and that the history lacks. All other calls
   * wait until these have ended. Otherwise another branch of the handler could overtake the branch
   * with the new steps, and win a race that it lost in an earlier run.
   */
  #added: ReadonlyArray<string> = []

  constructor(run: RunOfScopes, scope: CallScope) {
    this.#patience = new Patience(run.limitAtMs)
    this.#run = run
    this.#scope = scope
  }

  next(replay: Replay): Next {
    this.#added = this.#added.filter((id) => !replay.isGone(id))
    if (this.#added.length === 0) return replay.next()
    replay.jumpToNew()
    return { _tag: "Live", only: this.#added }
  }

  patienceMs({ asking, timeline }: Replay, blocked: Blocked, sinceMs: number): number {
    return this.#patience.ms(timeline, blocked, asking.map(({ id }) => id), sinceMs)
  }

  giveUp(replay: Replay, { gate }: Blocked): Effect.Effect<Entry | undefined, StepError> {
    const missing = gate.isGuessed === true ? undefined : replay.missingAt(gate)
    const check = replay.firstNew === undefined ? Effect.void : this.#run.stopIfMisread(this.#scope.failures)
    return Effect.map(Effect.flatMap(check, () => this.#warn(missing)), () => {
      this.#patience.jump()
      const { asking, timeline } = replay
      const hasRival = missing !== undefined && asking.some(({ id }) => timeline.noted.has(id))
      this.#added = hasRival ? asking.flatMap(({ id, isWait }) => isWait || timeline.knows(id) ? [] : id) : []
      return this.#added.length > 0 ? undefined : this.#jump(replay)
    })
  }

  #warn(missing: string | undefined): Effect.Effect<void> {
    const { journal, title } = this.#run
    if (this.#hasJumped || missing === undefined) return Effect.void
    this.#hasJumped = true
    // Don't warn if a failed step was allowed to run again. Its new outcome may rightly lead the
    // handler into another branch.
    if ([...journal.records.keys()].some((path) => path.startsWith("retried/"))) return Effect.void
    const name = JSON.stringify(parsePath(missing).name)
    return Effect.logWarning(
      `${title} goes on without step ${name}, which an earlier run had begun at this point; that is normal after a deployment, and otherwise put slow or random code into steps`
    )
  }

  /**
   * Skips ahead to the earliest stored outcome for which a call is waiting, and returns it. If
   * there is none, skips to the end of the history.
   */
  #jump(replay: Replay): Entry | undefined {
    const entry = replay.firstAsked()
    replay.jumpTo(entry)
    return entry
  }
}
