/**
 * Decides when simulated time passes for a program under test that uses Titan's promise API instead
 * of Effect. Time passes:
 *
 * - as far as the test advances it;
 * - while the test awaits a call of that API, for up to `patienceMs`;
 * - while requests to the cluster are under way, so that job workers do what is due.
 *
 * In all three cases, `SimulatedTime` holds the clock while the program does real work, such as
 * I/O. A *callback* is a function that the program has passed to Titan, such as a job's handler. An
 * *action* of the program is the start or the end of a callback, or of a wait for a call.
 */
import * as Effect from "effect/Effect"
import { AsyncLocalStorage } from "node:async_hooks"
import { isMainThread } from "node:worker_threads"
import { databaseDefaults } from "../../features/sql/model/Limits.ts"
import * as RealTime from "../../services/time/RealTime.ts"
import { type Claim, claimWhile } from "./real-work/RealOperations.ts"
import { realWaitMsMax, warnOfLongWait } from "./real-work/RealWork.ts"
import { type Pace, patienceMs, type SimulatedTime } from "./SimulatedTime.ts"

/**
 * How long the clock keeps moving after the last request has ended, in milliseconds. This gives the
 * request's consequences time to arrive.
 */
const echoMs = 50

/**
 * Requests move the clock for at most this long after the program's last action, in milliseconds.
 */
const requestsMs = 6000

/**
 * While the program does real work and requests are under way, the clock gets a head start of this
 * many milliseconds. Beyond that, it moves no faster than real time. The head start lets an
 * election finish even if the test gives its job workers only a brief real wait. It must stay below
 * the time after which an idle SQL transaction loses the write lock.
 */
const headStartMs = 500

/**
 * How long the clock waits, in real milliseconds, for a callback that has begun no I/O or real
 * timer, but may be waiting for a worker thread.
 */
const threadMsMax = 200

/**
 * Returns true if the program may have worker threads. Only the main thread can tell, because in
 * another thread the message port belongs to the test runner.
 */
const hasThreads = (): boolean => isMainThread && process.getActiveResourcesInfo().includes("MessagePort")

/**
 * The shortest and the longest step of the clock if the test also uses fake timers, which `tick`
 * advances after each step. Between these limits, a step is a tenth of the time since the program's
 * last action.
 */
const stepMsMin = 10
const stepMsMax = 60_000

/** Matches the `async_hooks` types of Node's own operations, such as I/O and timers. */
const operations = /^(?!PROMISE$)(?:[A-Z\d_]+|Timeout|Immediate)$/

const advice = "Only calls move the clock, each by up to a minute. "
  + "Keep the promise, call titan.clock.advance, and then await the promise. If the test is over, close the cluster."

/** A callback of the program that has not ended. */
interface Callback {
  /** The number of Titan's promises that the callback awaits. */
  waits: number
  /**
   * How many of `waits` are calls of `clock.sleep`. They are counted apart, because a callback may
   * race a sleep against real work, as a time limit. The clock must then still wait for that work.
   */
  sleeps: number
  /** Says whether the callback has begun real input or output since it last awaited Titan. */
  input: "unknown" | "begun" | "none"
  hasWaitedForThread: boolean
  hasDoneRealWork?: true
  hasEnded: boolean
  /** The real time at which the clock began to wait for this callback. */
  sinceMs?: number | undefined
}

const isWorking = ({ input, waits }: Callback): boolean => waits === 0 && input !== "none"

const awaitsNoCall = ({ sleeps, waits }: Callback): boolean => waits === sleeps

/** A call of Titan's API. Simulated time passes while the test awaits it. */
export interface Call {
  readonly patienceMs?: number
  /**
   * The callback that the call is running, such as the work under a lock. While the callback awaits
   * none of Titan's promises, the call doesn't move the clock.
   */
  callback?: Callback | undefined
}

/**
 * Calls `listener` when the promise gets a handler for its value, as with `await`. This also covers
 * promises that are derived from it with `catch`.
 */
const onAwaited = <A>(promise: Promise<A>, listener: () => void): Promise<A> => {
  const then: Promise<A>["then"] = (onValue, onError) => {
    const next: Promise<never> = Reflect.apply(Promise.prototype.then, promise, [onValue, onError])
    if (typeof onValue !== "function") return onAwaited(next, listener)
    listener()
    return next
  }
  // Hide the constructor. `await` bypasses the `then` method of a promise whose constructor is
  // `Promise`, and `listener` would then never be called.
  return Object.defineProperties(promise, { constructor: { value: undefined }, then: { value: then } })
}

export class ProgramTime implements Pace {
  /**
   * A defect with the first error that `tick` has thrown. `tick` is the test's function that
   * advances its fake timers, and it throws if a fake timer's callback throws.
   */
  tickFailure: Effect.Effect<never> | undefined
  readonly #time: SimulatedTime
  readonly #tick: ((ms: number) => void) | undefined
  readonly #inside = new AsyncLocalStorage<Callback>()
  readonly #callbacks = new Set<Callback>()
  /** The calls that the test awaits, each with the time up to which it may move the clock. */
  readonly #awaited = new Map<Call, number>()
  /**
   * The open SQL transactions from `database.begin` that hold the write lock, each with the time at
   * which it may lose the lock for being idle.
   */
  readonly #turns = new Map<object, number>()
  readonly #sleeps = new Set<{ readonly endMs: number }>()
  #requests = 0
  #requestedAtMs = 0
  #actedAtMs = 0
  #tickedMs: number
  /** Functions that describe the pending waits, for the warning about a test that hangs. */
  readonly #named = new Set<() => string>()

  constructor(time: SimulatedTime, tick: ((ms: number) => void) | undefined) {
    this.#time = time
    this.#tick = tick
    this.#tickedMs = time.clock.currentTimeMillisUnsafe()
  }

  close(): void {
    this.#callbacks.clear()
    this.#inside.disable()
  }

  onBegun(type: string): void {
    const callback = type === "PROMISE" ? undefined : this.#inside.getStore()
    if (callback === undefined || !operations.test(type)) return
    callback.input = "begun"
    callback.hasDoneRealWork = true
  }

  #owner(): Callback | undefined {
    const callback = this.#inside.getStore()
    return callback?.hasEnded === false ? callback : undefined
  }

  /**
   * Records that a statement of a transaction from `begin` was answered, which restarts the
   * transaction's idle time. With `isLast`, the transaction has ended and is forgotten.
   */
  onStatement(transaction: object, isLast: boolean): void {
    if (isLast) this.#turns.delete(transaction)
    else this.#turns.set(transaction, this.#time.nowMs + databaseDefaults.transactionIdleMs)
  }

  /**
   * Returns true if the clock must wait for an open transaction's real work, so that the
   * transaction doesn't lose the write lock for being idle. Returns false during `advance`, where
   * the test may want the transaction to expire.
   */
  readonly #keepsTurn = (): boolean => !this.#time.isAdjusting && this.#turns.size > 0

  claim(): Claim | undefined {
    const callback = this.#owner()
    if (callback !== undefined) return claimWhile(() => !callback.hasEnded && awaitsNoCall(callback))
    return this.#keepsTurn() ? claimWhile(this.#keepsTurn) : undefined
  }

  /** Runs a `clock.sleep` of the program. */
  sleep(ms: number): Effect.Effect<void> {
    return Effect.suspend(() => {
      const sleep = { endMs: this.#time.nowMs + ms }
      this.#sleeps.add(sleep)
      return Effect.ensuring(Effect.sleep(ms), Effect.sync(() => this.#sleeps.delete(sleep)))
    })
  }

  wakesBefore(atMs: number): boolean {
    return [...this.#sleeps].some(({ endMs }) => endMs < atMs)
  }

  waitsElsewhere(): boolean {
    return this.#keepsTurn() || [...this.#callbacks].some(({ waits }) => waits === 0)
  }

  isReading(): boolean {
    return [...this.#callbacks].some((callback) => callback.hasDoneRealWork && awaitsNoCall(callback))
  }

  /**
   * Runs `effect`. If the test hangs meanwhile, the warning lists `name` among the things that
   * wait.
   */
  named<A, E>(effect: Effect.Effect<A, E>, name: () => string): Effect.Effect<A, E> {
    return Effect.suspend(() => {
      this.#named.add(name)
      return Effect.ensuring(effect, Effect.sync(() => this.#named.delete(name)))
    })
  }

  explain(): string | undefined {
    const names = new Set([...this.#named].map((name) => name()))
    if (names.size === 0 && this.#awaited.size === 0) return undefined
    return `Simulated time stands still, and these wait: ${[...names].join("; ") || "a call of Titan"}. ${advice}`
  }

  #onAction(): void {
    this.#actedAtMs = this.#requestedAtMs = this.#time.nowMs
    this.#time.wake()
  }

  /** Runs a request to the cluster, and lets simulated time pass while it is under way. */
  during<A, E>(request: Effect.Effect<A, E>): Effect.Effect<A, E> {
    const count = (more: number) =>
      Effect.sync(() => {
        this.#requests += more
        this.#requestedAtMs = this.#time.nowMs
        this.#time.wake()
      })
    return Effect.acquireUseRelease(count(1), () => request, () => count(-1))
  }

  /**
   * Tracks when the program awaits one of Titan's promises. If `call` is given, simulated time
   * passes while the test awaits the promise.
   */
  follow<A>(promise: Promise<A>, call?: Call, name?: () => string): Promise<A> {
    return this.#follow(promise, call, name, false)
  }

  followSleep(promise: Promise<void>, name: () => string): Promise<void> {
    return this.#follow(promise, undefined, name, true)
  }

  #follow<A>(
    promise: Promise<A>,
    call: Call | undefined,
    name: (() => string) | undefined,
    isSleep: boolean
  ): Promise<A> {
    let isAwaited = false
    return onAwaited(promise, () => {
      if (isAwaited) return
      isAwaited = true
      const handler = isSleep ? undefined : this.#time.work.servers.handler
      if (handler !== undefined) handler.waits++
      const callback = this.#owner()
      if (callback !== undefined && isSleep) callback.sleeps++
      if (callback !== undefined) callback.waits++
      else if (call !== undefined) this.#awaited.set(call, this.#time.nowMs + (call.patienceMs ?? patienceMs))
      if (name !== undefined) this.#named.add(name)
      const end = (): void => {
        if (handler !== undefined) handler.waits--
        if (name !== undefined) this.#named.delete(name)
        if (callback !== undefined) {
          if (isSleep) callback.sleeps--
          Object.assign(callback, { waits: callback.waits - 1, input: "unknown", sinceMs: undefined })
        }
        if (call !== undefined && this.#awaited.delete(call)) {
          this.#actedAtMs = this.#time.nowMs
          if (this.#awaited.size === 0) this.#time.work.renew()
        }
        this.#time.wake()
      }
      void Reflect.apply(Promise.prototype.then, promise, [end, end])
      if (call === undefined) this.#time.wake()
      else this.#onAction()
    })
  }

  /**
   * Runs a callback of the program. `call` is the API call that runs the callback, if there is one,
   * such as a call that runs work under a lock.
   */
  async run<A>(work: () => Promise<A> | A, call: Call = {}): Promise<A> {
    const callback: Callback = call.callback = {
      waits: 0,
      sleeps: 0,
      input: "unknown",
      hasWaitedForThread: false,
      hasEnded: false
    }
    this.#callbacks.add(callback)
    this.#onAction()
    try {
      return await this.#inside.run(callback, work)
    } finally {
      call.callback = undefined
      callback.hasEnded = true
      this.#callbacks.delete(callback)
      // Restart the limit on real waiting, so that many short jobs don't count as one long wait.
      if (callback.hasDoneRealWork) this.#time.work.renew()
      this.#onAction()
    }
  }

  /**
   * Implements `titan.realWork`: runs `work` while the clock waits for it. The clock normally waits
   * at most `realWaitMsMax` for a callback's real work. If a callback calls this method, that limit
   * restarts when `work` ends.
   */
  async realWork<A>(work: () => PromiseLike<A> | A): Promise<A> {
    const callback = this.#owner()
    const end = this.#time.work.beginNamed()
    try {
      return await work()
    } finally {
      end()
      if (callback !== undefined) Object.assign(callback, { input: "unknown", sinceMs: undefined })
    }
  }

  holdsClock(): boolean {
    let isHeld = false
    let isLate = false
    for (const callback of this.#callbacks) {
      if (!isWorking(callback)) continue
      const hasBegun = callback.input === "begun"
      const threadMs = hasBegun || callback.hasWaitedForThread || !hasThreads() ? 0 : threadMsMax
      callback.sinceMs ??= RealTime.nowMs()
      if (RealTime.nowMs() - callback.sinceMs < (hasBegun ? realWaitMsMax : threadMs)) {
        isHeld = true
        continue
      }
      isLate ||= hasBegun
      callback.hasWaitedForThread ||= threadMs > 0
      callback.input = "none"
      callback.sinceMs = undefined
    }
    if (isLate) warnOfLongWait("a callback that has begun real input or output")
    return isHeld
  }

  allowedMs(realMs: number): number {
    const { nowMs } = this.#time
    if (this.#requestsEndMs > nowMs) return Math.max(realMs, headStartMs)
    return this.#callsEndMs > nowMs ? realMs : 0
  }

  /** The time up to which the awaited calls move the clock. */
  get #callsEndMs(): number {
    const ends = [...this.#awaited].filter(([{ callback }]) => callback?.waits !== 0).map(([, endMs]) => endMs)
    return Math.max(this.#time.nowMs, ...ends)
  }

  /** Returns true while requests move the clock, `realWork` runs, or a callback is working. */
  get isBusy(): boolean {
    return this.#requestsEndMs > this.#time.nowMs || this.#time.work.hasNamed || [...this.#callbacks].some(isWorking)
  }

  get #requestsEndMs(): number {
    return Math.min(this.#actedAtMs + requestsMs, this.#requests > 0 ? Infinity : this.#requestedAtMs + echoMs)
  }

  limitMs(isAdjusting: boolean): number {
    const { nowMs } = this.#time
    const stepMs = Math.min(Math.max((nowMs - this.#actedAtMs) / 10, stepMsMin), stepMsMax)
    const stepEndMs = this.#tick === undefined ? Infinity : nowMs + stepMs
    if (this.#requestsEndMs > nowMs) return Math.min(this.#requestsEndMs, stepEndMs)
    return isAdjusting ? stepEndMs : Math.min(this.#callsEndMs, stepEndMs)
  }

  onMoved(): void {
    for (const [transaction, endMs] of this.#turns) {
      if (endMs > this.#time.nowMs) continue
      this.#turns.delete(transaction)
      // This transaction has expired. An awaited call may be waiting for the write lock behind
      // several idle transactions, so restart each call's time limit.
      for (const [call, untilMs] of this.#awaited) this.#awaited.set(call, Math.max(untilMs, endMs + patienceMs))
    }
    const ms = this.#time.clock.currentTimeMillisUnsafe() - this.#tickedMs
    this.#tickedMs += ms
    try {
      const ticked: unknown = ms > 0 ? this.#tick?.(ms) : undefined
      if (!(ticked instanceof Promise)) return
      ticked.catch(() => {})
      throw new TypeError("tick must not be asynchronous; use vi.advanceTimersByTime")
    } catch (error) {
      // Keep the error instead of throwing it. `tick` may also throw because a test has restored
      // the real timers before it closes the cluster, and the clock must still move then.
      this.tickFailure ??= Effect.die(error)
    }
  }
}
