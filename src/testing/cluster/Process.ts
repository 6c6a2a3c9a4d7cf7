/** A simulated operating-system process, which a test can pause, and which has its own clocks. */
import type * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Scheduler from "effect/Scheduler"
import { monotonicMs, simulatedNanos } from "../../services/time/MonotonicClock.ts"
import type { IdleTime } from "./IdleTime.ts"

/** The scheduler and the clock of the test. */
type Outer = {
  readonly scheduler: Scheduler.Scheduler
  readonly clock: Clock.Clock
  /** Stops the monotonic clock of the process while its cluster is idle. */
  readonly idle?: Pick<IdleTime, "onActivity" | "onClockSet" | "skippedMs" | "sleep"> | undefined
}

/**
 * A `Scheduler` and a `Clock` for the fibers of one node, on top of those of the test.
 *
 * A process can be paused, as by SIGSTOP: time goes on, but its timers and incoming messages wait
 * until it resumes. Its clocks can jump, and can run at another rate than the test's. `TestCluster`
 * has one process for each node, in `processes`.
 */
export class Process implements Scheduler.Scheduler, Scheduler.SchedulerDispatcher {
  readonly executionMode = "async" as const
  readonly clock: Clock.Clock
  /**
   * Like `clock`, but its time and its sleeps go on while an idle cluster skips time
   * (`IdleTime.ts`). The monotonic time of `clock` stands still then.
   */
  readonly unskippedClock: Clock.Clock
  readonly #outer: Outer
  readonly #dispatcher: Scheduler.SchedulerDispatcher
  /**
   * The time that the node's state machine takes for each batch of commands, in milliseconds of the
   * test's clock.
   */
  applyMs = 0
  #isPaused = false
  readonly #onPause: ((isPaused: boolean) => void) | undefined
  #held: Array<() => void> = []
  /**
   * A reference point: the process's monotonic clock read `#localMs` when the test's clock read
   * `#outerMs`. From that point on, the process's clock runs `#rate` times as fast as the test's.
   */
  #localMs: number
  #outerMs: number
  #rate = 1
  /** The difference between the wall clock and the monotonic clock. */
  #wallAheadMs: number

  /** `onPause` is called when a pause begins and when it ends. */
  constructor(outer: Outer, onPause?: (isPaused: boolean) => void) {
    this.#outer = outer
    this.#onPause = onPause
    this.#dispatcher = outer.scheduler.makeDispatcher()
    this.#outerMs = this.#nowOutsideMs()
    this.#localMs = this.#outerMs
    this.#wallAheadMs = outer.clock.currentTimeMillisUnsafe() - this.#outerMs - this.#skippedMs
    this.clock = makeClock(this, () => this.nowMs, (ms) => this.sleep(ms))
    this.unskippedClock = makeClock(this, () => this.nowMs + this.#skippedMs, (ms) => this.#sleepOn(outer.clock, ms))
  }

  // ---- Scheduler

  shouldYield(fiber: Parameters<Scheduler.Scheduler["shouldYield"]>[0]): boolean {
    return this.#outer.scheduler.shouldYield(fiber)
  }

  makeDispatcher(): Scheduler.SchedulerDispatcher {
    return this
  }

  scheduleTask(task: () => void, priority = 0): void {
    // Check for a pause when the task's turn comes, because the process may have been paused since.
    this.#dispatcher.scheduleTask(() => this.#isPaused ? void this.#held.push(task) : task(), priority)
  }

  flush(): void {
    this.#dispatcher.flush()
  }

  get isPaused(): boolean {
    return this.#isPaused
  }

  /** True if the process is not paused, and its clocks run at the same rate as the test's. */
  get isSteady(): boolean {
    return !this.#isPaused && this.#rate === 1
  }

  pause(): void {
    this.#outer.idle?.onActivity()
    if (!this.#isPaused) this.#onPause?.(true)
    this.#isPaused = true
  }

  resume(): void {
    this.#outer.idle?.onActivity()
    if (this.#isPaused) this.#onPause?.(false)
    this.#isPaused = false
    const held = this.#held
    this.#held = []
    for (const task of held) this.scheduleTask(task)
  }

  // ---- time

  get #skippedMs(): number {
    return this.#outer.idle?.skippedMs() ?? 0
  }

  #nowOutsideMs(): number {
    return monotonicMs(this.#outer.clock) - this.#skippedMs
  }

  /** The monotonic time of this process, in milliseconds. */
  get nowMs(): number {
    return this.#localMs + (this.#nowOutsideMs() - this.#outerMs) * this.#rate
  }

  get wallMs(): number {
    return this.nowMs + this.#skippedMs + this.#wallAheadMs
  }

  #rebase(): void {
    this.#outer.idle?.onClockSet()
    const nowMs = this.nowMs
    this.#outerMs = this.#nowOutsideMs()
    this.#localMs = nowMs
  }

  /**
   * Makes the clocks run `rate` times as fast as the test's from now on. Sleeps that have already
   * begun are not affected.
   */
  setClockRate(rate: number): void {
    this.#rebase()
    this.#rate = rate
  }

  /**
   * Makes the monotonic clock and the wall clock jump ahead by `ms`, which must not be negative.
   */
  jump(ms: number): void {
    this.#rebase()
    this.#localMs += ms
  }

  /** Moves the wall clock by `byMs`, which may be negative. */
  setWallClock(byMs: number): void {
    this.#outer.idle?.onClockSet()
    this.#wallAheadMs += byMs
  }

  sleep(ms: number): Effect.Effect<void> {
    return this.#sleepOn(this.#outer.idle ?? this.#outer.clock, ms)
  }

  #sleepOn(clock: Pick<Clock.Clock, "sleep">, ms: number): Effect.Effect<void> {
    return Effect.flatMap(clock.sleep(Duration.millis(ms / this.#rate)), () => this.#admitted)
  }

  /** Waits until the process is not paused. A sleep that ends during a pause waits here. */
  readonly #admitted = Effect.suspend(() =>
    this.#isPaused
      ? Effect.callback<void>((resume) => this.scheduleTask(() => resume(Effect.void)))
      : Effect.void
  )
}

const makeClock = (process: Process, nowMs: () => number, sleep: Process["sleep"]): Clock.Clock => {
  const millis = () => Math.floor(process.wallMs)
  const wall = () => BigInt(Math.round(process.wallMs * 1e6))
  const monotonic = simulatedNanos(nowMs)
  return {
    currentTimeMillisUnsafe: millis,
    currentTimeMillis: Effect.sync(millis),
    currentTimeNanosUnsafe: wall,
    currentTimeNanos: Effect.sync(wall),
    monotonicTimeNanosUnsafe: monotonic,
    monotonicTimeNanos: Effect.sync(monotonic),
    sleep: (duration) => sleep(Duration.toMillis(duration))
  }
}
