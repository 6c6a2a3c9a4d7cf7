/**
 * The clock and the scheduler of `TestCluster.layer`. The clock is a `TestClock` that also moves by
 * itself, when no fiber can run:
 *
 * - while a request to the cluster is pending, as far as the request needs;
 * - otherwise, up to `patienceMs` after one of the test's fibers last ran or a write succeeded.
 *
 * The clock waits for the program's *real work*: I/O and timers outside the simulation (see
 * docs/reference/test-clusters.md). Fibers run in the order in which they became ready, so a run
 * repeats exactly.
 */
import type * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Scheduler from "effect/Scheduler"
import * as Semaphore from "effect/Semaphore"
import type { TestClock } from "effect/testing/TestClock"
import { AsyncLocalStorage } from "node:async_hooks"
import { simulatedNanos, toNanos } from "../../services/time/MonotonicClock.ts"
import * as RealTime from "../../services/time/RealTime.ts"
import { counted } from "./Calls.ts"
import { ownClocks } from "./ManualClock.ts"
import { PromiseWaits } from "./real-work/PromiseWaits.ts"
import type { Claim } from "./real-work/RealOperations.ts"
import { type AnyFiber, RealWork, unseen } from "./real-work/RealWork.ts"
import * as Stalls from "./Stalls.ts"
import { Timers } from "./Timers.ts"

/** How much simulated time may pass by itself while a test waits, in milliseconds. */
export const patienceMs = 60_000

/**
 * After `adjust` has reached its target, it adds up to this many simulated milliseconds, so that
 * the followers can apply what the leader has committed.
 */
const finishMsMax = 20

/**
 * During real work, a pending request lets the clock move at the speed of real time, but only after
 * this many real milliseconds. So short work doesn't change the course of a run.
 */
const stillMs = 250

/**
 * The scheduler yields to Node's event loop after this many real milliseconds, so that a test
 * runner can time out an endless test.
 */
const sliceMs = 100

/**
 * The most steps in one `#turn`. The limit is needed because `sliceMs` is checked only between
 * turns.
 */
const turnStepsMax = 64

const stallWarning = (sleepMs: number | undefined): string =>
  `The test waits for ${
    sleepMs === undefined ? "a job, a lock or another event" : `a sleep of ${Duration.format(Duration.millis(sleepMs))}`
  }, and a minute of simulated time has passed by itself. `
  + "For a longer wait, fork the call, and move the clock with TestClock.adjust."

const longJumpMs = 10 * 365 * 86_400_000

const longJumpWarning = "TestClock.setTime passes every night since the clock's start, with its scheduled jobs. "
  + "To begin at a date, give TestCluster.layer the option startTime."

/**
 * The `SimulatedTime` that waits for the current fiber's real work. Within `withLive` the value is
 * "live", and no clock waits for that work.
 */
export const WatchingClock = Context.Reference<object | "live" | undefined>("titan/testing/WatchingClock", {
  defaultValue: () => undefined
})

const standard = new Scheduler.MixedScheduler()

const resolved = Promise.resolve()

/**
 * The real `process.nextTick`, or a substitute if fake timers have replaced it. A fake can be
 * recognized by its field `clock`.
 */
const nextTick: (run: () => void) => void = "clock" in process.nextTick
  ? (run) => void RealTime.turn().then(run)
  : process.nextTick

/** Replaces the default rules for when the clock moves by itself. `ProgramTime` implements it. */
export interface Pace {
  /** Returns the monotonic time up to which the clock may move now. */
  limitMs(isAdjusting: boolean): number
  /**
   * Returns true if the clock must wait, because a callback of the program is waiting for real
   * work, such as I/O.
   */
  holdsClock(): boolean
  /** Returns how much simulated time may pass once the clock has waited `realMs` for real work. */
  allowedMs(realMs: number): number
  onBegun(type: string): void
  /**
   * Called when a real timer is created. Returns a `Claim`, which says when the clock must wait for
   * that timer, or `undefined` if the program can't be waiting for it.
   */
  claim(): Claim | undefined
  /** Returns whether a sleep of the program ends before this monotonic time. */
  wakesBefore(atMs: number): boolean
  /** Returns whether a callback or a transaction waits for something other than Titan. */
  waitsElsewhere(): boolean
  /**
   * Returns whether a callback that has done real work may be waiting for more, such as the next
   * server-sent event.
   */
  isReading(): boolean
  onMoved(): void
  /**
   * Describes the calls that wait for the clock, for the warning about a test that hangs. Returns
   * `undefined` if there are none.
   */
  explain(): string | undefined
}

export class SimulatedTime implements Scheduler.Scheduler, Scheduler.SchedulerDispatcher {
  readonly executionMode = "async" as const
  readonly clock: TestClock
  /** Returns whether followers still need a moment to apply what the leader has committed. */
  isFinishing: Effect.Effect<boolean> = Effect.succeed(false)
  pace: Pace | undefined
  /** The monotonic time. */
  #nowMs = 0
  #wallAheadMs: number
  readonly #timers = new Timers()
  #tasks: Array<() => void> = []
  /** The target of the `adjust` that is under way, and the function to call on reaching it. */
  #goal: { readonly atMs: number; readonly reached: () => void } | undefined
  readonly #adjusting = Semaphore.makeUnsafe(1)
  #patientUntilMs = patienceMs
  #requests = 0
  /** The number of effects that are running on the real clock, inside `withLive`. */
  #live = 0

  /** Fibers with lower ids were created before this clock. */
  readonly #firstId: number
  #latest: AnyFiber | undefined
  /**
   * For each fiber that has run, true if it belongs to the test and not to the cluster. A fiber
   * belongs to the test if it is older than this clock, or first ran outside of a `#turn`.
   */
  readonly #isOfTest = new WeakMap<AnyFiber, boolean>()
  readonly #promised = new PromiseWaits((fiber) => fiber.getRef(WatchingClock) === this)
  readonly work: RealWork = new RealWork({
    onBegun: (type) => this.#onBegun(type),
    claim: () => this.pace?.claim(),
    inOrder: (claim) => {
      const beganMs = this.#nowMs
      return (ms, isInterval) => claim(ms, isInterval) && this.pace?.wakesBefore(beganMs + ms) !== true
    },
    isAwaited: () => this.pace?.waitsElsewhere() === true,
    isReading: () => this.pace?.isReading() === true,
    isAdjusting: () => this.isAdjusting,
    onResolved: () => {
      this.#seesPromises = true
      this.#hasMicrotasks = true
    }
  })
  /** The real and the simulated time at which the clock began to wait for real work. */
  #held: { readonly realMs: number; readonly nowMs: number } | undefined
  #isPolling = false
  /** The test's latest sleep that is longer than `patienceMs`, and so needs `adjust` to end. */
  #longSleep: { readonly ms: number; readonly endMs: number } | undefined
  #turns = 0
  readonly #endWatch: () => void

  /** Runs `#turn` outside the `AsyncLocalStorage` context of the code that scheduled it. */
  readonly #outside = AsyncLocalStorage.snapshot()
  #isScheduled = false
  #isInTurn = false
  #sliceEndMs = 0
  /**
   * True if `async_hooks` reports resolved promises, so that `#hasMicrotasks` can be trusted. It is
   * false before the first report, after `close`, and in runtimes without such hooks.
   */
  #seesPromises = false
  #hasMicrotasks = false
  #hasTicks = false

  constructor(startMs: number, live: TestClock["withLive"]) {
    this.#wallAheadMs = startMs
    this.#firstId = Effect.runFork(Effect.void).id
    this.work.enable()
    this.clock = this.#makeClock(live)
    ownClocks.add(this.clock)
    this.#endWatch = Stalls.watch({ work: this.work, progress: () => this.#turns, explain: () => this.#explain() })
  }

  /**
   * Stops watching for real work and stalls. The clock keeps moving, because the test's own scope
   * may close later, and its finalizers may need time to pass.
   */
  close(): void {
    this.#seesPromises = false
    this.work.disable()
    this.#endWatch()
  }

  #explain(): string | undefined {
    if (this.pace !== undefined) return this.pace.explain()
    const sleep = this.#longSleep
    return this.#live > 0 ? undefined : stallWarning(sleep && sleep.endMs > this.#nowMs ? sleep.ms : undefined)
  }

  #onBegun(type: string): boolean {
    this.#hasMicrotasks = true
    if (type === "TickObject") this.#hasTicks = true
    const fiber = Fiber.getCurrent()
    if (fiber === undefined) {
      this.pace?.onBegun(type)
      return true
    }
    // Track a wait only if the fiber runs inside `TestCluster.layer`. Other fibers don't use this
    // scheduler, so it would not see their waits end.
    const watching = fiber.getRef(WatchingClock)
    // A `nextTick` is not a wait: a Node stream schedules one even if no data ever arrives.
    if (watching === this && this.#isOfTest.has(fiber) && type !== "TickObject") this.#promised.begin(fiber)
    return watching !== "live"
  }

  // ---- Scheduler

  /** Effect calls this before every operation, so the clock learns here which fiber is running. */
  shouldYield(fiber: AnyFiber): boolean {
    this.#promised.end(fiber)
    if (fiber !== this.#latest || !this.#isInTurn) this.#onRunning(fiber)
    return standard.shouldYield(fiber)
  }

  #onRunning(fiber: AnyFiber): void {
    this.#latest = fiber
    let isOfTest = this.#isOfTest.get(fiber)
    if (isOfTest === undefined) {
      isOfTest = !this.#isInTurn || fiber.id < this.#firstId
      this.#isOfTest.set(fiber, isOfTest)
      if (isOfTest) this.#promised.onStarted(fiber)
    } else if (!this.#isInTurn) this.#promised.onContinued()
    if (isOfTest) this.renewPatience()
    if (fiber.id < this.#firstId && this.#goal === undefined) this.work.renew()
    this.#schedule()
  }

  makeDispatcher(): Scheduler.SchedulerDispatcher {
    return this
  }

  scheduleTask(task: () => void): void {
    this.#tasks.push(task)
    this.#schedule()
  }

  flush(): void {
    while (this.#tasks.length > 0) this.#runTasks()
  }

  #runTasks(): void {
    const tasks = this.#tasks
    this.#tasks = []
    for (const task of tasks) task()
  }

  /** Schedules `#turn` to run after all pending promise callbacks. */
  #schedule(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    if (this.pace === undefined) unseen(this.#requestTurn)
    else this.#outside(unseen, this.#requestTurn)
  }

  readonly #requestTurn = (): void => {
    if (RealTime.nowMs() < this.#sliceEndMs) return void resolved.then(this.#afterMicrotasks)
    void RealTime.turn().then(() => {
      this.#sliceEndMs = RealTime.nowMs() + sliceMs
      return this.#afterMicrotasks()
    })
  }

  readonly #afterMicrotasks = (): void => unseen(() => nextTick(this.#turn))

  /**
   * Runs one turn of the scheduler: a series of steps, each of which runs the ready tasks or moves
   * the clock. The turn ends early if a step may have queued promise callbacks, so that Node runs
   * those before the next step.
   */
  readonly #turn = (): void => {
    // If `process.nextTick` callbacks are pending, take no step in this turn, so that they run
    // first. Node would otherwise run them when the scheduler next yields to the event loop
    // (`sliceMs`), which depends on real time. The order of steps would then not be deterministic.
    const stepsMax = this.#hasTicks ? 0 : turnStepsMax
    let hasMore = true
    this.#turns++
    this.#hasMicrotasks = false
    this.#hasTicks = false
    this.#isInTurn = true
    try {
      for (let steps = 0; hasMore && steps < stepsMax; steps++) {
        this.#latest = undefined
        if (this.#tasks.length > 0) this.#runTasks()
        else hasMore = this.#advance()
        if (this.#hasMicrotasks || !this.#seesPromises) break
      }
    } finally {
      this.#isInTurn = false
      this.#isScheduled = false
      if (hasMore) this.#schedule()
    }
  }

  // ---- time

  get nowMs(): number {
    return this.#nowMs
  }

  get isAdjusting(): boolean {
    return this.#goal !== undefined
  }

  /** Schedules a turn, which asks `pace` again whether the clock may move. */
  wake(): void {
    this.#schedule()
  }

  renewPatience(): void {
    this.#patientUntilMs = this.#nowMs + patienceMs
  }

  /** Lets time pass for as long as `request` runs. */
  during<A, E>(request: Effect.Effect<A, E>): Effect.Effect<A, E> {
    return counted(request, (more) => {
      this.#requests += more
      this.#schedule()
    })
  }

  /**
   * Returns true if any of three detectors finds real work: a promise that a fiber awaits, a
   * callback of the program, or an operation of Node. Each detector gives up two seconds after it
   * first reports work. All three are asked every time, so that their time limits overlap instead
   * of adding up.
   */
  #detectsWork(): boolean {
    const isPromised = this.#promised.holdsClock()
    const isCalledBack = this.pace?.holdsClock() === true
    return this.work.holdsClock() || isPromised || isCalledBack
  }

  /**
   * Returns true if real work keeps the clock from moving to `toMs`. In that case, schedules a
   * retry.
   */
  #isHeld(toMs: number): boolean {
    if (!this.work.hasNamed && !this.#detectsWork()) {
      this.#held = undefined
      return false
    }
    const held = this.#held ??= { realMs: RealTime.nowMs(), nowMs: this.#nowMs }
    const realMs = RealTime.nowMs() - held.realMs
    const allowedMs = this.pace?.allowedMs(realMs) ?? (this.#requests > 0 ? realMs - stillMs : 0)
    if (toMs < held.nowMs + allowedMs) return false
    // While no simulated time may pass, restart the measurement of real time. Otherwise the clock
    // would later jump ahead by all the real time that it has waited.
    if (allowedMs === 0) this.#held = undefined
    if (!this.#isPolling) void unseen(() => RealTime.sleep(1).then(this.#poll))
    this.#isPolling = true
    return true
  }

  readonly #poll = (): void => {
    this.#isPolling = false
    this.#schedule()
  }

  /**
   * Stops measuring the wait for real work, because nothing needs the clock to move. Always returns
   * false, which `#advance` passes on to say that the clock hasn't moved.
   */
  #rest(): false {
    this.#held = undefined
    this.work.renew()
    return false
  }

  /** Moves to the next timer, or to the end of an `adjust`. Returns false if time must not pass. */
  #advance(): boolean {
    if (this.#live > 0 && this.#requests === 0 && this.#goal === undefined) return this.#rest()
    const { firstMs } = this.#timers
    const goal = this.#goal
    const nextMs = Math.min(firstMs, goal?.atMs ?? Infinity)
    if (this.pace !== undefined && nextMs > this.#nowMs) return this.#follow(this.pace, nextMs)
    if (this.pace !== undefined) this.renewPatience()
    else if (this.#isHeld(nextMs)) return false
    // End the `adjust` only if no timer is left in the wall-clock millisecond of its target. A job
    // that is due in that millisecond may have a timer slightly after the target.
    if (goal !== undefined && this.#wallMsAt(goal.atMs) < this.#wallMsAt(firstMs)) {
      this.#nowMs = Math.max(this.#nowMs, goal.atMs)
      goal.reached()
      return true
    }
    if (firstMs === Infinity || (goal === undefined && this.#requests === 0 && firstMs > this.#patientUntilMs)) {
      return false
    }
    this.#nowMs = firstMs
    this.#timers.fireFirst()
    return true
  }

  #wallMsAt(monotonicMs: number): number {
    return Math.floor(monotonicMs + this.#wallAheadMs)
  }

  #follow(pace: Pace, nextMs: number): boolean {
    const toMs = Math.min(nextMs, pace.limitMs(this.#goal !== undefined))
    if (toMs <= this.#nowMs || toMs === Infinity) return this.#rest()
    if (this.#isHeld(toMs)) return false
    this.#nowMs = toMs
    pace.onMoved()
    return true
  }

  #pass(lengthMs: () => number): Effect.Effect<void> {
    return Effect.callback<void>((resume) => {
      const ms = lengthMs()
      if (!Number.isFinite(ms)) return resume(Effect.die(new Error(`the clock of a cluster can't move by ${ms} ms`)))
      // A negative `ms` sets only the wall clock back, because monotonic time never decreases.
      this.#wallAheadMs += Math.min(0, ms)
      const end = () => void (this.#goal = undefined)
      const reached = (): void => {
        end()
        resume(Effect.void)
      }
      this.#goal = { atMs: this.#nowMs + Math.max(0, ms), reached }
      this.#schedule()
      return Effect.sync(end)
    })
  }

  /**
   * Advances the clock, and then lets the cluster finish the work that became due at the very end.
   */
  #adjust(lengthMs: () => number): Effect.Effect<void> {
    return this.#adjusting.withPermits(1)(Effect.gen({ self: this }, function*() {
      this.#promised.onAdjust(Fiber.getCurrent())
      yield* this.#pass(lengthMs)
      for (let ms = 0; ms < finishMsMax && (yield* this.isFinishing); ms++) yield* this.#pass(() => 1)
    }))
  }

  #sleep(ms: number): Effect.Effect<void> {
    if (ms <= 0) return Effect.void
    if (ms === Infinity) return Effect.never
    return Effect.callback((resume) => {
      this.#promised.onSleep(this.#latest)
      const isLong = ms > patienceMs && this.#latest !== undefined && this.#latest.id < this.#firstId
      if (isLong) this.#longSleep = { ms, endMs: this.#nowMs + ms }
      this.#schedule()
      return Effect.sync(this.#timers.add(this.#nowMs + ms, () => resume(Effect.void)))
    })
  }

  #makeClock(live: TestClock["withLive"]): TestClock {
    const millis = (): number => this.#wallMsAt(this.#nowMs)
    const nanos = (): bigint => toNanos(this.#nowMs + this.#wallAheadMs)
    const monotonic = simulatedNanos(() => this.#nowMs)
    const countLive = (more: number) => Effect.sync(() => void (this.#live += more))
    return {
      currentTimeMillisUnsafe: millis,
      currentTimeMillis: Effect.sync(millis),
      currentTimeNanosUnsafe: nanos,
      currentTimeNanos: Effect.sync(nanos),
      monotonicTimeNanosUnsafe: monotonic,
      monotonicTimeNanos: Effect.sync(monotonic),
      sleep: (duration) => this.#sleep(Duration.toMillis(duration)),
      adjust: (duration) => this.#adjust(() => Duration.toMillis(Duration.fromInputUnsafe(duration))),
      setTime: (timestamp) =>
        this.#adjust(() => {
          const ms = timestamp - this.#nowMs - this.#wallAheadMs
          if (ms > longJumpMs) process.emitWarning(longJumpWarning)
          return ms
        }),
      withLive: (effect) =>
        Effect.acquireUseRelease(
          countLive(1),
          () => live(Effect.provideService(effect, WatchingClock, "live")),
          () => countLive(-1)
        ),
      stateUnsafe: () => ({
        timestamp: millis(),
        sleeps: this.#timers.allMs.map((atMs) => [atMs + this.#wallAheadMs, Latch.makeUnsafe()])
      })
    }
  }
}

/** Returns the clock if it is a `TestClock`. */
export const asTestClock = (clock: Clock.Clock): TestClock | undefined =>
  "withLive" in clock ? clock as TestClock : undefined
