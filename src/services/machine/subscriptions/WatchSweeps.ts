/**
 * Runs the queries of all waiting watches in one loop, a *sweep*. A *watch* is a subscription to a
 * query's answer. Most answers stay the same, and waking a fiber for each would cost more than its
 * query.
 */
import * as Clock from "effect/Clock"
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { memoize } from "effect/Function"
import * as Scheduler from "effect/Scheduler"
import type { LogIndex } from "../../../domain/Entry.ts"
import { areSame } from "../../../support/Bytes.ts"
import { LinkedSet } from "../../../support/LinkedMap.ts"
import { monotonicMs } from "../../time/MonotonicClock.ts"
import { unwatched } from "../../time/WatchedClock.ts"
import type { EventHistory } from "./EventHistory.ts"
import { replyOf } from "./SharedAnswers.ts"

/**
 * A sweep lets other work run when it reaches one of these limits: queries asked, watches woken, or
 * milliseconds spent.
 */
const sliceMax = { asked: 256, woken: 8, ms: 2 } as const

/** The loop doesn't pause after a sweep of at most this many watches. */
const unpacedMax = 16
const pauseMsPerWatch = 0.2
const pausePerWork = 30
const pauseMsMax = 100

/**
 * Returns the pause after a sweep. It is capped by a multiple of the time that the sweep took. On a
 * simulated clock that time is 0, so no test has to advance its clock to get an answer.
 */
const pauseMsAfter = (asked: number, workMs: number): number =>
  Math.floor(Math.min((asked - unpacedMax) * pauseMsPerWatch, pausePerWork * workMs, pauseMsMax))

/** An answer, or the effect that still has to run to get it. See `PromptQuery`. */
type Begun = Effect.Effect<Uint8Array>

export interface Watch {
  /** Returns the answer of a state at the index `least` or later, and moves `position` there. */
  readonly ask: (least: LogIndex) => Begun
  /** The index of the state that has given the last answer. */
  position: LogIndex
  sent: Uint8Array | undefined
}

interface Waiting {
  readonly watch: Watch
  readonly context: Context.Context<never>
  readonly wake: (begun: Begun) => void
}

/** Asks a watch's query again. Returns `undefined` if the answer is the one that was last sent. */
const findChange = (watch: Watch, least: LogIndex): Begun | undefined => {
  try {
    const begun = watch.ask(least)
    const reply = replyOf(begun)
    if (reply === undefined || watch.sent === undefined) return begun
    if (reply !== watch.sent && !areSame(watch.sent, reply)) return begun
    watch.sent = reply
    return undefined
  } catch (defect) {
    return Exit.die(defect)
  }
}

class Sweeps {
  readonly #history: EventHistory
  readonly #waiting = new LinkedSet<Waiting>()
  #isDue = false
  #isRunning = false

  constructor(history: EventHistory) {
    this.#history = history
  }

  changed(watch: Watch): Effect.Effect<Begun> {
    return Effect.withFiber(({ context }) =>
      Effect.callback((resume) => {
        const waiting: Waiting = { watch, context, wake: (begun) => resume(Effect.succeed(begun)) }
        this.#waiting.add(waiting)
        this.#history.onPublish.add(this.#request)
        if (this.#history.index > watch.position) this.#request()
        return Effect.sync(() => void this.#waiting.delete(waiting))
      })
    )
  }

  readonly #request = (): void => {
    this.#isDue = true
    if (this.#isRunning) return
    const { first } = this.#waiting
    if (first === undefined) return void this.#history.onPublish.delete(this.#request)
    this.#isRunning = true
    // The sweep runs in the context of a subscriber. If that subscriber is a workflow, its clock
    // observes every sleep. `unwatched` bypasses that clock, or the workflow would mistake the
    // sweep's pause for one of its own timers.
    Effect.runForkWith(first.context)(unwatched(this.#run))
  }

  readonly #run: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    const clock = yield* Clock.Clock
    while (this.#isDue) {
      // Yield first, because a sweep may be requested within `apply`, and no query may run there.
      yield* Effect.yieldNow
      this.#isDue = false
      // Fix the index for the whole sweep; commands that are applied meanwhile cause another sweep.
      // If each watch demanded the newest state, the watches of a busy machine could share no
      // answers.
      const least = this.#history.index
      const left = [...this.#waiting].filter(({ watch }) => watch.position < least).toReversed()
      const asked = left.length
      let workMs = this.#slice(left, least, clock)
      while (left.length > 0) {
        yield* Effect.yieldNow
        workMs += this.#slice(left, least, clock)
      }
      const pauseMs = pauseMsAfter(asked, workMs)
      if (pauseMs > 0) yield* Effect.sleep(pauseMs)
    }
    this.#isRunning = false
  })

  /**
   * Takes watches from the end of `left` and asks their queries, until a limit of `sliceMax` is
   * reached. Then wakes the watches whose answers have changed. Returns the milliseconds that the
   * queries took.
   */
  #slice(left: Array<Waiting>, least: LogIndex, clock: Clock.Clock): number {
    const startMs = monotonicMs(clock)
    const changes: Array<readonly [Waiting, Begun]> = []
    let workMs = 0
    for (let i = 0; i < sliceMax.asked && changes.length < sliceMax.woken && workMs < sliceMax.ms; i++) {
      const waiting = left.pop()
      if (waiting === undefined) break
      if (!this.#waiting.has(waiting)) continue
      const begun = findChange(waiting.watch, least)
      if (begun !== undefined) changes.push([waiting, begun])
      workMs = monotonicMs(clock) - startMs
    }
    // Wake the subscribers only after measuring, because one of them may advance a simulated clock.
    for (const [waiting, begun] of changes) if (this.#waiting.delete(waiting)) waiting.wake(begun)
    return workMs
  }
}

/** Waits until a watch's query gives a new answer, fails, or must finish in a fiber. */
export type Changed = (watch: Watch) => Effect.Effect<Begun>

/**
 * Returns the function with which watches wait for a change. Each Effect scheduler gets its own
 * sweeps. A test can pause the scheduler of one simulated process, and a shared sweep that runs
 * there would then stop for all subscribers.
 */
export const make = (history: EventHistory): Changed => {
  const sweepsOf = memoize((_scheduler: Scheduler.Scheduler) => new Sweeps(history))
  return (watch) => Effect.flatMap(Scheduler.Scheduler, (scheduler) => sweepsOf(scheduler).changed(watch))
}
