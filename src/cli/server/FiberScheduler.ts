/**
 * Runs a server with fewer turns of Node's event loop. By default, each handoff from one fiber to
 * another waits for the next turn, and each turn costs system calls. Here, a task can run in the
 * same turn as the task that has scheduled it, a few times in a row. Then timers and connections
 * follow.
 */
import * as Effect from "effect/Effect"
import * as Scheduler from "effect/Scheduler"

/** The most rounds of tasks in one turn. A command passes through up to three fibers. */
const roundsMax = 4

/**
 * After this time, in milliseconds, no new tasks run in the same turn. Otherwise long work, which
 * gives way to heartbeats every few milliseconds, would delay them four times as long.
 */
const turnMsMax = 2

interface Task {
  run: (() => void) | undefined
}

/**
 * Returns a function that runs a task soon, as `setImmediate` does, and returns another function
 * that cancels the task.
 */
export const makeSchedule = (nowMs = () => performance.now()): (run: () => void) => () => void => {
  const waiting: Array<Task> = []
  /** The number of tasks at the front that have begun. */
  let begun = 0
  let isScheduled = false
  const runAll = (): void => {
    try {
      const endMs = nowMs() + turnMsMax
      for (let round = 0; round < roundsMax && begun < waiting.length; round++) {
        if (round > 0 && nowMs() >= endMs) break
        for (const end = waiting.length; begun < end;) waiting[begun++]?.run?.()
      }
    } finally {
      // Removes them together. With 100,000 tasks, each single removal would move all others.
      waiting.splice(0, begun)
      begun = 0
      isScheduled = waiting.length > 0
      if (isScheduled) setImmediate(runAll)
    }
  }
  return (run) => {
    const task: Task = { run }
    waiting.push(task)
    if (!isScheduled) setImmediate(runAll)
    isScheduled = true
    return () => void (task.run = undefined)
  }
}

/** Runs an effect, and all fibers that it starts, in this way. */
export const inFewTurns = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.suspend(() =>
    Effect.provideService(effect, Scheduler.Scheduler, new Scheduler.MixedScheduler("async", makeSchedule()))
  )
