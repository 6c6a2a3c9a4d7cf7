/** Lets a run of `work` go on after it has left its history, by finding its steps by name. */
import * as Effect from "effect/Effect"
import type { Course } from "../order/Course.ts"
import type { Blocked, Next, Replay } from "../order/Replay.ts"
import type { Entry } from "../records/History.ts"
import type { StepError } from "../records/StepJournal.ts"
import { Patience } from "./Patience.ts"

/** The work has left the stored order. With `hasNewCall`, it makes a call that no run has made. */
type OnJump = (missing: string | undefined, hasNewCall: boolean) => Effect.Effect<void, StepError>

export class GuessedCourse implements Course {
  readonly recordsAll = false
  readonly #patience: Patience
  readonly #onJump: OnJump
  /** The added steps for which all other calls wait, so that a race keeps its winner. */
  #added: ReadonlyArray<string> = []

  constructor(limitAtMs: number, onJump: OnJump) {
    this.#patience = new Patience(limitAtMs)
    this.#onJump = onJump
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
    return Effect.map(this.#onJump(missing, replay.firstNew !== undefined), () => {
      this.#patience.jump()
      const { asking, timeline } = replay
      const hasRival = missing !== undefined && asking.some(({ id }) => timeline.noted.has(id))
      this.#added = hasRival ? asking.flatMap(({ id, isWait }) => isWait || timeline.knows(id) ? [] : id) : []
      return this.#added.length > 0 ? undefined : this.#jump(replay)
    })
  }

  /** Goes on with the first entry that a call asks for, or else behind the last one. */
  #jump(replay: Replay): Entry | undefined {
    const entry = replay.firstAsked()
    replay.jumpTo(entry)
    return entry
  }
}
