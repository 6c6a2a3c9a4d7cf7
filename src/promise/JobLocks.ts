/**
 * Tells whether a part of a job's work holds a lock. A step never returns once its job has left the
 * worker, so the work around it would keep its locks for ever. Steps refuse to begin there.
 */
import { AsyncLocalStorage } from "node:async_hooks"

/** The work of a job, of one of its steps, or of one of its locks. */
interface Part {
  /** The signal of the job's run. A library can call one job's code in the context of another. */
  readonly run: AbortSignal
  locks: number
}

const current = new AsyncLocalStorage<Part>()

/** Runs the work of a job or of a step, which holds no lock yet. */
export const unlocked = <A>(run: AbortSignal, work: () => A): A => current.run({ run, locks: 0 }, work)

export const isLocked = (run: AbortSignal): boolean => {
  const part = current.getStore()
  return part?.run === run && part.locks > 0
}

/** Returns a function that counts a lock for the caller's part, until a promise has settled. */
export const counter = (): <A>(hold: () => Promise<A> | A) => Promise<A> => {
  const part = current.getStore() ?? { locks: 0 }
  return async (hold) => {
    part.locks++
    try {
      return await hold()
    } finally {
      part.locks--
    }
  }
}

/** Runs the work of a lock as a part of its own, because steps beside it are safe. */
export const holding = <A>(work: () => Promise<A> | A): Promise<A> | A => {
  const outer = current.getStore()
  return outer === undefined ? work() : unlocked(outer.run, () => counter()(work))
}
