/**
 * Counts the locks that one run of a job holds. A step never returns once its run has ended, so the
 * work around it would keep its locks for ever. Such a step throws instead while a lock is held.
 */
import { AsyncLocalStorage } from "node:async_hooks"

export class JobLocks {
  #held = 0
  readonly #waiting: Array<() => void> = []
  readonly #wentOn: () => void

  /** `wentOn` is called if the run takes a lock after it has ended. */
  constructor(wentOn: () => void) {
    this.#wentOn = wentOn
  }

  /** Calls `callback` as soon as the run holds a lock. */
  whenHeld(callback: () => void): void {
    if (this.#held > 0) callback()
    else this.#waiting.push(callback)
  }

  async holding<A>(work: () => Promise<A> | A): Promise<A> {
    if (this.#waiting.length > 0) this.#wentOn()
    this.#held++
    for (const callback of this.#waiting.splice(0)) callback()
    try {
      return await work()
    } finally {
      this.#held--
    }
  }
}

/** The locks of the job in whose work this code runs. */
export const locksOfJob = new AsyncLocalStorage<JobLocks>()
