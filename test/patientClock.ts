/**
 * Lets Effect's `TestClock` wait for the fibers that it wakes, however slow the machine is.
 *
 * The original gives up after one real second, and moves on while they still work. On a starved
 * machine, a test would then check a cluster that has not finished. `it.effect` has no option for
 * that limit, whose timer also makes each step of the clock slower.
 */
import * as Effect from "effect/Effect"
import type * as Latch from "effect/Latch"
import * as TestClock from "effect/testing/TestClock"
import { beforeEach } from "vitest"

/** The clock moves on after so many tasks, because a fiber may loop until time passes. */
const tasksMax = 100_000

/** Counts the tasks that a woken fiber has caused. Effect's scheduler changes `pending`. */
class Tracker {
  onIdle: (() => void) | undefined
  #pending = 0
  #ended = 0

  get pending(): number {
    return this.#pending
  }

  set pending(count: number) {
    if (count < this.#pending && ++this.#ended === tasksMax) this.onIdle?.()
    this.#pending = count
  }
}

/** The private methods of the pinned Effect. `patientClock.test.ts` fails if they change. */
interface Internals {
  runTracked(tracker: Tracker, run: () => void): void
  wake(latch: Latch.Latch): Effect.Effect<void>
  originalWake?: Internals["wake"]
}

const prototype: Internals = Object.getPrototypeOf(Effect.runSync(Effect.scoped(TestClock.make())))

// Vitest runs this module again for each file.
const original = prototype.originalWake ??= prototype.wake

function patient(this: Internals, latch: Latch.Latch): Effect.Effect<void> {
  return Effect.callback((resume) => {
    const tracker = new Tracker()
    this.runTracked(tracker, () => latch.openUnsafe())
    if (tracker.pending === 0) resume(Effect.yieldNow)
    else tracker.onIdle = () => resume(Effect.yieldNow)
  })
}

/** These files test how the test kit gets along with the clock that users have. */
const withOriginal = /^(?:examples\/|test\/docs\/|test\/testing\/(?:cluster\/|TestCluster))/

beforeEach(({ task }) => {
  prototype.wake = withOriginal.test(task.fullName) ? original : patient
})
