/** The fibers of a worker. Each fiber runs jobs one at a time, in a loop. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as FiberSet from "effect/FiberSet"
import type * as Scope from "effect/Scope"
import type { QueueWorker } from "./QueueWorker.ts"

/**
 * Runs a loop of jobs in a fiber. If the worker loses the current job, the fiber is interrupted,
 * and the loop goes on in a new one. A fiber for each job would slow down quick jobs.
 */
const untilStopped = Effect.fnUntraced(function*<R>(loop: (onLost: () => void) => Effect.Effect<never, never, R>) {
  for (let isLost = true; isLost;) {
    isLost = false
    const fiber: Fiber.Fiber<never> = yield* Effect.forkChild(loop(() => {
      isLost = true
      fiber.interruptUnsafe()
    }))
    const exit = yield* Effect.onInterrupt(Fiber.await(fiber), () => Fiber.interrupt(fiber))
    // If a function in the job's handler returns something that is no effect, Effect ends the fiber
    // with a defect, and runs none of its error handlers. Pass that defect on.
    if (Exit.hasDies(exit)) return yield* exit
  }
})

/** Repeats `next` in as many loops as the worker has capacity, until the worker stops. */
export const runLoops = Effect.fnUntraced(function*<R>(
  { jobs, slots }: QueueWorker,
  next: (onLost: () => void) => Effect.Effect<void, never, R>
): Effect.fn.Return<void, never, R | Scope.Scope> {
  const fibers = yield* FiberSet.make<void, never>()
  const fork = yield* FiberSet.runtime(fibers)<R>()
  let count = 0
  const loop = untilStopped((onLost) => {
    const one = next(onLost)
    const unlessSpare = Effect.suspend(() => {
      if (count <= slots.capacity) return one
      count--
      return Effect.interrupt
    })
    // Don't yield between jobs, so that one command reports a job's end and asks for the next.
    return Effect.forever(unlessSpare, { disableYield: true })
  })
  slots.onChange = () => {
    while (count > slots.capacity && jobs.dismissOne()) count--
    while (count < slots.capacity) {
      count++
      fork(loop)
    }
  }
  slots.onChange()
  yield* Effect.raceFirst(FiberSet.join(fibers), FiberSet.awaitEmpty(fibers))
})
