import * as Effect from "effect/Effect"
import { LinkedSet } from "../../support/LinkedMap.ts"

/**
 * Calls `slice` until it returns false, and lets the process do other work in between. A leader
 * must send heartbeats meanwhile, so a slice should take a few milliseconds at most.
 */
export const inSlices = (slice: () => boolean): Effect.Effect<void> => {
  const next: Effect.Effect<void> = Effect.suspend(() => slice() ? Effect.andThen(Effect.yieldNow, next) : Effect.void)
  return next
}

/** Calls `work` for each number below `count`, and yields after every `perSlice` calls. */
export const eachInSlices = (count: number, perSlice: number, work: (i: number) => void): Effect.Effect<void> =>
  Effect.suspend(() => {
    let i = 0
    return inSlices(() => {
      for (const end = Math.min(count, i + perSlice); i < end; i++) work(i)
      return i < count
    })
  })

/**
 * Returns an effect that lets at most `max` callers go on in one turn of the event loop, in order.
 * Use it before work that thousands of clients can ask for in the same moment.
 */
export const perTurn = (max: number): Effect.Effect<void> => {
  const waiting = new LinkedSet<() => void>()
  let left = max
  let isRunning = false
  /**
   * Lets the next `max` callers go on. Returns false, which ends the loop, if no caller went on in
   * the previous turn.
   */
  const nextTurn = (): boolean => {
    isRunning = left < max
    left = max
    while (left > 0 && waiting.first !== undefined) {
      const go = waiting.first
      waiting.delete(go)
      left--
      go()
    }
    return isRunning
  }
  const run = Effect.andThen(Effect.yieldNow, inSlices(nextTurn))
  const wait = Effect.callback<void>((resume) => {
    const go = (): void => resume(Effect.void)
    waiting.add(go)
    return Effect.sync(() => void waiting.delete(go))
  })
  return Effect.withFiber(({ context }) => {
    if (!isRunning) {
      isRunning = true
      Effect.runForkWith(context)(run)
    }
    if (left === 0) return wait
    left--
    return Effect.void
  })
}
