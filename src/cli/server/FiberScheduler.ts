/**
 * A scheduler for fibers that needs fewer turns (iterations) of Node's event loop. By default, each
 * handoff from one fiber to another waits for the next turn, and each turn costs system calls. This
 * scheduler runs the waiting tasks, then the tasks that those have scheduled, and so on for a few
 * rounds. Only then does it let Node handle timers and connections.
 */
import * as Effect from "effect/Effect"
import * as Scheduler from "effect/Scheduler"

/**
 * The maximum number of rounds of tasks in one turn. A client's write is handed through up to three
 * fibers, and each handoff takes a round.
 */
const roundsMax = 4

/**
 * No new round begins once a turn has lasted this long. Long work yields every few milliseconds so
 * that heartbeats get through. Without this limit, it would resume in each of the four rounds, and
 * delay heartbeats four times as long.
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
  /** The number of tasks at the front of `waiting` that have started in this turn. */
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
      // Remove the finished tasks with a single `splice`. Removing them one by one would move the
      // rest of the array each time, which is slow with 100,000 tasks.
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

/** Runs an effect, and all fibers that it starts, with this scheduler. */
export const inFewTurns = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.suspend(() =>
    Effect.provideService(effect, Scheduler.Scheduler, new Scheduler.MixedScheduler("async", makeSchedule()))
  )
