/**
 * Runs an Effect program on one thread, with a simulated clock. A seed decides the order in which
 * its fibers run.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import * as EffectRandom from "effect/Random"
import * as References from "effect/References"
import * as Scheduler from "effect/Scheduler"
import { randomOf } from "../cluster/SeededHooks.ts"
import { Timers } from "../cluster/Timers.ts"
import { Draws } from "../Draws.ts"

/**
 * The program would wait forever, because nothing can run and no timer is set.
 *
 * `Simulator.run` throws it. `Run.run` reports it as a violation of "Liveness".
 */
export class Deadlock extends Error {
  override readonly name = "Deadlock"
}

/**
 * Fibers keep waking each other, but no time passes.
 *
 * `Simulator.run` throws it after a million tasks and timers in one instant. `Run.run` reports it
 * as a violation of "Liveness".
 */
export class Livelock extends Error {
  override readonly name = "Livelock"
}

/** More tasks and timers than this in one instant count as an endless loop. */
const happeningsOfInstantMax = 1_000_000

/** Options that decide the order of events. */
export interface Options {
  readonly seed: number
  /**
   * The average number of operations after which a running fiber yields to others. With 0, the
   * default, a fiber yields only when it waits or has run for 2048 operations.
   */
  readonly yieldEveryOps?: number
}

/**
 * An Effect `Scheduler` that picks the next fiber at random from those that can run, and a `Clock`
 * that jumps to the next timer when none can run.
 *
 * A simulated program must not use another clock, other randomness, or real I/O. Only then does the
 * same seed give exactly the same run. Another seed gives another interleaving.
 */
export class Simulator implements Scheduler.Scheduler, Scheduler.SchedulerDispatcher {
  readonly executionMode = "async" as const
  /** Milliseconds since the start of the simulation. */
  nowMs = 0
  readonly clock: Clock.Clock
  readonly #draws: Draws
  readonly #yieldEveryOps: number
  readonly #ready: Array<() => void> = []
  readonly #timers = new Timers()
  #opsUntilYield = 0
  #instantMs = 0
  #happened = 0

  constructor(options: Options) {
    this.#draws = new Draws(options.seed)
    this.#yieldEveryOps = options.yieldEveryOps ?? 0
    this.clock = makeClock(this)
  }

  // ---- Scheduler

  shouldYield(fiber: { readonly currentOpCount: number }): boolean {
    if (this.#yieldEveryOps === 0) return fiber.currentOpCount >= 2048
    // Never yield before a fiber's first operation. That operation may be the interruption of a
    // fiber that has not begun, and beginning the fiber would undo the interruption.
    if (fiber.currentOpCount < 2) return false
    if (this.#opsUntilYield-- > 0) return false
    this.#opsUntilYield = this.#draws.below(2 * this.#yieldEveryOps)
    return true
  }

  makeDispatcher(): Scheduler.SchedulerDispatcher {
    return this
  }

  scheduleTask(task: () => void): void {
    this.#ready.push(task)
  }

  flush(): void {
    for (let task = this.#next(); task !== undefined; task = this.#next()) {
      this.#count()
      task()
    }
  }

  /**
   * Counts a task or timer at the current simulated time. Throws `Livelock` if there are too many.
   */
  #count(): void {
    if (this.#instantMs !== this.nowMs) {
      this.#instantMs = this.nowMs
      this.#happened = 0
    }
    if (++this.#happened > happeningsOfInstantMax) {
      throw new Livelock(`at ${this.nowMs} ms fibers and timers trigger each other without end`)
    }
  }

  /** Removes and returns a random one of the tasks that can run. */
  #next(): (() => void) | undefined {
    const count = this.#ready.length
    if (count < 2) return this.#ready.pop()
    const at = this.#draws.below(count)
    const task = this.#ready[at]
    const last = this.#ready.pop()
    if (at < count - 1 && last !== undefined) this.#ready[at] = last
    return task
  }

  // ---- time

  /** Runs `fire` after `delayMs`. Returns a function that cancels it. */
  after(delayMs: number, fire: () => void): () => void {
    return this.#timers.add(this.nowMs + delayMs, fire)
  }

  /**
   * Advances the time to the next timer and fires all timers that are due then. Returns false if
   * there is no timer.
   */
  #advance(): boolean {
    if (this.#timers.firstMs === Infinity) return false
    this.nowMs = this.#timers.firstMs
    while (this.#timers.firstMs <= this.nowMs) {
      this.#count()
      this.#timers.fireFirst()
    }
    return true
  }

  /**
   * Returns the services that a program needs to run in simulated time: the clock, the scheduler
   * and a random generator with the seed. Logging is off.
   */
  services(): Context.Context<never> {
    return Context.make(Clock.Clock, this.clock).pipe(
      Context.add(EffectRandom.Random, randomOf(this.#draws)),
      Context.add(Scheduler.Scheduler, this),
      Context.add(References.MinimumLogLevel, "None")
    )
  }

  /**
   * Runs `program` synchronously to its end. Returns `undefined` if `until` became true before
   * that. Fibers that are left over stop where they are. Throws `Deadlock` and `Livelock`.
   */
  run<A, E>(
    program: Effect.Effect<A, E>,
    options: { readonly until?: () => boolean } = {}
  ): Exit.Exit<A, E> | undefined {
    const fiber = Effect.runForkWith(this.services())(program, { scheduler: this })
    for (;;) {
      this.flush()
      const exit = fiber.pollUnsafe()
      if (exit !== undefined || options.until?.() === true) return exit
      if (!this.#advance()) throw new Deadlock(`at ${this.nowMs} ms nothing can run and nothing is due`)
    }
  }
}

const toNanos = (ms: number): bigint => BigInt(Math.round(ms * 1e6))

const makeClock = (simulator: Simulator): Clock.Clock => {
  const currentTimeMillisUnsafe = () => Math.floor(simulator.nowMs)
  const nanosUnsafe = () => toNanos(simulator.nowMs)
  return {
    currentTimeMillisUnsafe,
    currentTimeMillis: Effect.sync(currentTimeMillisUnsafe),
    currentTimeNanosUnsafe: nanosUnsafe,
    currentTimeNanos: Effect.sync(nanosUnsafe),
    monotonicTimeNanosUnsafe: nanosUnsafe,
    monotonicTimeNanos: Effect.sync(nanosUnsafe),
    sleep: (duration) => {
      const ms = Duration.toMillis(duration)
      if (ms <= 0) return Effect.yieldNow
      if (!Number.isFinite(ms)) return Effect.never
      return Effect.callback<void>((resume) => {
        const wake = () => resume(Effect.void)
        const cancel = simulator.after(ms, () => simulator.scheduleTask(wake))
        return Effect.sync(cancel)
      })
    }
  }
}
