/**
 * The parts of a *run*, one execution of a job's handler, that `Sequencer.ts` needs to order the
 * handler's steps and waits.
 */
import type * as Effect from "effect/Effect"
import type { LeaderClock } from "../../LeaderClock.ts"
import type { StepError, StepJournal } from "../records/StepJournal.ts"
import type { Wait } from "./OpenWaits.ts"

export interface Run {
  readonly journal: StepJournal
  readonly clock: LeaderClock
  /** The time, by this machine's clock, at which the run reaches its time limit. */
  readonly limitAtMs: number
  /** Yields, so that the handler can run until it next awaits something. */
  readonly settle: Effect.Effect<void>
  /** Waits for pending log lines and progress reports. `undefined` if there are none. */
  readonly reports: Effect.Effect<void> | undefined
  /**
   * Suspends the job until one of `waits` ends. Returns only if the job stays in its worker after
   * all: true if the caller should check the waits again at once, and false if it should pause
   * first.
   */
  readonly leave: (waits: ReadonlyArray<Wait>) => Effect.Effect<boolean, StepError>
  /** Ends this run, and lets the next one begin at once. */
  readonly runAgain: () => Effect.Effect<never>
}

/** The behavior that differs between a handler with promises and one with Effect. */
export interface Host {
  /**
   * The abort signal, present only for a handler with promises. Such a handler runs no `finally`
   * blocks when its job leaves the worker.
   */
  readonly signal?: AbortSignal
  readonly settle: Effect.Effect<void>
  /** Called when the job would leave to wait. Returns true if it must stay in its worker. */
  readonly mustStay: () => boolean
  /** Asks the running steps of a failed attempt to stop. */
  readonly abort: () => void
  /** Returns the errors of failed steps whose promises the handler has never awaited. */
  readonly ignored: () => ReadonlySet<unknown>
}
