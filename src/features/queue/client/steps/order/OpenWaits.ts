/**
 * Tracks the open waits of a job's handler: for a time, a message or children. Finds the wait that
 * has ended first, even if no worker was running the job at that time.
 */
import * as Effect from "effect/Effect"
import type { StepError, StepJournal } from "../records/StepJournal.ts"

/**
 * When an event happened, by the leader's clock. An event in the store also has a revision, which
 * orders it exactly.
 */
export interface Moment {
  readonly atMs: number
  readonly revision?: number | undefined
}

export interface Wait {
  readonly dueMs: number
  /** True if only the retry or the removal of a failed child can end the wait. */
  isForChildren: boolean
  /** True for the pause between two attempts of a step. */
  readonly isBackoff?: boolean
  /** True if the job stays in its worker for this pause. */
  readonly isInWorker?: boolean
  /**
   * Present if this wait belongs to no call, but wakes the job for the handler's next timer.
   * `"Late"` means that a repeating timer was postponed (see `#pauseMs` in `Timers.ts`).
   */
  readonly timer?: "OnTime" | "Late"
  /** Looks for a message or the end of children, and sets `event`. */
  readonly check?: Effect.Effect<void, StepError>
  event?: Moment | undefined
}

const checksAtOnce = 16

const isBefore = (a: Moment, b: Moment): boolean =>
  a.revision !== undefined && b.revision !== undefined ? a.revision < b.revision : a.atMs < b.atMs

type Waiting<C> = ReadonlyMap<string, { readonly call: C; readonly wait: Wait }>

export class OpenWaits<C> {
  readonly #journal: StepJournal
  readonly #waiting: Waiting<C>
  /**
   * For each wait, the number that `journal.look` returned when the wait was last checked. While
   * `look` returns the same number, no new message has arrived.
   */
  readonly #checked = new WeakMap<Wait, number>()

  constructor(journal: StepJournal, waiting: Waiting<C>) {
    this.#journal = journal
    this.#waiting = waiting
  }

  get all(): ReadonlyArray<Wait> {
    return Array.from(this.#waiting.values(), ({ wait }) => wait)
  }

  /**
   * Returns the call whose wait has ended first, and when. It first asks the journal whether
   * anything has arrived, so that it doesn't have to check each wait for a message every time.
   */
  readonly first = Effect.fnUntraced(function*(this: OpenWaits<C>, nowMs: number) {
    const open = this.all.filter(({ check, event }) => check !== undefined && event === undefined)
    if (open.length > 0) {
      const news = yield* this.#journal.look()
      const stale = open.filter((wait) => wait.isForChildren || this.#checked.get(wait) !== news)
      yield* Effect.forEach(stale, ({ check }) => check ?? Effect.void, { concurrency: checksAtOnce, discard: true })
      for (const wait of stale) this.#checked.set(wait, news)
    }
    let first: (Moment & { readonly call: C }) | undefined
    for (const { call, wait: { dueMs, event } } of this.#waiting.values()) {
      if (event === undefined && dueMs > nowMs) continue
      const ended = event !== undefined && event.atMs <= dueMs ? event : { atMs: dueMs }
      if (first === undefined || isBefore(ended, first)) first = { ...ended, call }
    }
    return first
  })
}
