/**
 * Finds the steps and waits that an async function awaits although the job's handler has returned
 * without it, as after `items.forEach(async (item) => { await job.step(…) })`.
 *
 * To a step, that function looks like the loser of a `Promise.race`, which must not hold its job.
 * Only the order of microtasks tells them apart. `await` and `Promise.race` call the step's `then`
 * in the first microtask after the call. A handler that returns without pausing is seen to end
 * right after that. A handler that awaits a race resumes in the second microtask at the earliest.
 *
 * A function whose first call is a wait is left out. It may be a reminder or a listener that the
 * handler has started before an early return, and would then send the reminder or hold the job.
 */
import type { StepPromise } from "./StepPromise.ts"

export class DetachedCalls {
  /** The promises that were awaited in the present round of microtasks. */
  readonly #recent = new Set<StepPromise<unknown>>()
  /** Each resolves when a detached call has ended, and its function has made its next calls. */
  readonly pending = new Set<Promise<void>>()
  /** The number of detached calls whose functions are reacting to an outcome. */
  #reacting = 0
  readonly #settle: () => Promise<void>
  readonly #onError: (promise: object, error: unknown) => void

  /** `settle` waits until no microtask is left. */
  constructor(settle: () => Promise<void>, onError: (promise: object, error: unknown) => void) {
    this.#settle = settle
    this.#onError = onError
  }

  /** Notes a new call. Returns a listener for `then` on its promise, or on a derived one. */
  begin(kind: "step" | "wait"): (promise: StepPromise<unknown>) => void {
    const awaited: Array<StepPromise<unknown>> = []
    let round = 0
    // Promises count the rounds, because a test's fake timers may replace `queueMicrotask`.
    void Promise.resolve().then(() => round++).then(() => {
      round++
      for (const promise of awaited) this.#recent.delete(promise)
    })
    return (promise) => {
      if (round !== 1) return
      if (this.#reacting > 0) return this.#follow(promise)
      if (kind === "wait") return
      awaited.push(promise)
      this.#recent.add(promise)
    }
  }

  /** Call this in the first reaction to the handler's result. */
  noteReturn(): void {
    for (const promise of this.#recent) this.#follow(promise)
  }

  #follow(promise: StepPromise<unknown>): void {
    const react = async (): Promise<void> => {
      this.#reacting++
      await this.#settle()
      this.#reacting--
      this.pending.delete(ended)
    }
    const fail = (error: unknown): Promise<void> => {
      this.#onError(promise, error)
      return react()
    }
    const ended: Promise<void> = promise.observe(react, fail)
    this.pending.add(ended)
  }
}
