/**
 * Decides when simulated time passes for a program without Effect:
 *
 * - as far as the test advances it;
 * - while the test awaits a call, for up to `patienceMs`;
 * - while requests are under way, so that workers do what is due.
 *
 * The first two wait for callbacks of the program that do real input or output.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { AsyncLocalStorage, createHook } from "node:async_hooks"
import { clearTimeout, setTimeout } from "node:timers"
import { type Pace, patienceMs, realWaitMsMax, realWaitWarning, type SimulatedTime } from "./SimulatedTime.ts"

/** The time after a request in which its consequences arrive, in milliseconds. */
const echoMs = 50

/** The time after the program's last action for which requests move the clock, in milliseconds. */
const requestsMs = 6000

/** The real wait for a callback that has begun no operation, but may have used an open socket. */
const socketMsMax = 200

/** Fake timers move by a tenth of the time since the program's last action, within these limits. */
const stepMsMin = 10
const stepMsMax = 60_000

/** The names that `async_hooks` has for Node's operations. */
const operations = /^(?!PROMISE$)(?:[A-Z\d_]+|Timeout|Immediate)$/

const warning = "A call of Titan has waited for a minute of simulated time. "
  + "For a longer wait, keep its promise, call advance, and then await the promise."

/** A callback of the program that has not ended. */
interface Callback {
  /** The number of Titan's promises that it awaits. */
  waits: number
  /** The sign of real input or output since its last wait. */
  input: "unknown" | "begun" | "none"
  hasWaitedForSocket: boolean
}

const isWorking = ({ input, waits }: Callback): boolean => waits === 0 && input !== "none"

/** A call that can let time pass. */
export interface Call {
  readonly patienceMs?: number
  /** The work under its lock. While that awaits nothing of Titan, the call needs no time. */
  callback?: Callback | undefined
}

/** Tells when a promise gets its first handler for a value, also through `catch`. */
const onAwaited = <A>(promise: Promise<A>, listener: () => void): Promise<A> => {
  const then: Promise<A>["then"] = (onValue, onError) => {
    const next: Promise<never> = Reflect.apply(Promise.prototype.then, promise, [onValue, onError])
    if (typeof onValue !== "function") return onAwaited(next, listener)
    listener()
    return next
  }
  // `await` calls `then` only if the constructor is not `Promise`.
  return Object.defineProperties(promise, { constructor: { value: undefined }, then: { value: then } })
}

export class ProgramTime implements Pace {
  /** Has the first error of `tick`, which a timer's function may throw. */
  tickFailure: Effect.Effect<never> | undefined
  readonly #time: SimulatedTime
  readonly #tick: ((ms: number) => void) | undefined
  readonly #inside = new AsyncLocalStorage<Callback>()
  readonly #callbacks = new Set<Callback>()
  /** The calls that the test awaits, with the time until which each lets time pass. */
  readonly #awaited = new Map<Call, number>()
  #requests = 0
  #requestedAtMs = 0
  #actedAtMs = 0
  #tickedMs: number
  #realTimer: NodeJS.Timeout | undefined
  readonly #hook = createHook({
    init: (_, type) => {
      const callback = type === "PROMISE" || Fiber.getCurrent() !== undefined ? undefined : this.#inside.getStore()
      if (callback !== undefined && operations.test(type)) callback.input = "begun"
    }
  })

  constructor(time: SimulatedTime, tick: ((ms: number) => void) | undefined) {
    this.#time = time
    this.#tick = tick
    this.#tickedMs = time.clock.currentTimeMillisUnsafe()
  }

  close(): void {
    this.#callbacks.clear()
    this.#hook.disable()
    this.#inside.disable()
    clearTimeout(this.#realTimer)
  }

  #onAction(): void {
    this.#actedAtMs = this.#requestedAtMs = this.#time.nowMs
    this.#time.wake()
  }

  /** Lets time pass for a request to the cluster. */
  during<A, E>(request: Effect.Effect<A, E>): Effect.Effect<A, E> {
    const count = (more: number) =>
      Effect.sync(() => {
        this.#requests += more
        this.#requestedAtMs = this.#time.nowMs
        this.#time.wake()
      })
    return Effect.acquireUseRelease(count(1), () => request, () => count(-1))
  }

  /** Follows a promise of Titan. With `call`, time passes while the test awaits it. */
  follow<A>(promise: Promise<A>, call?: Call): Promise<A> {
    let isAwaited = false
    return onAwaited(promise, () => {
      if (isAwaited) return
      isAwaited = true
      const inside = this.#inside.getStore()
      const callback = inside !== undefined && this.#callbacks.has(inside) ? inside : undefined
      if (callback !== undefined) callback.waits++
      else if (call !== undefined) this.#awaited.set(call, this.#time.nowMs + (call.patienceMs ?? patienceMs))
      const end = (): void => {
        if (callback !== undefined) Object.assign(callback, { waits: callback.waits - 1, input: "unknown" })
        if (call !== undefined && this.#awaited.delete(call)) this.#actedAtMs = this.#time.nowMs
        this.#time.wake()
      }
      void Reflect.apply(Promise.prototype.then, promise, [end, end])
      if (call === undefined) this.#time.wake()
      else this.#onAction()
    })
  }

  /** Runs a callback of the program, which may be the work of `call`. */
  async run<A>(work: () => Promise<A> | A, call: Call = {}): Promise<A> {
    const callback: Callback = call.callback = { waits: 0, input: "unknown", hasWaitedForSocket: false }
    this.#callbacks.add(callback)
    this.#hook.enable()
    this.#onAction()
    try {
      return await this.#inside.run(callback, work)
    } finally {
      call.callback = undefined
      this.#callbacks.delete(callback)
      if (this.#callbacks.size === 0) this.#hook.disable()
      this.#onAction()
    }
  }

  /** Returns whether a callback waits for the world, and sets a real timer that ends the wait. */
  #waitsForWorld(): boolean {
    const waiting = [...this.#callbacks].filter((callback) => {
      if (callback.waits > 0) return false
      const mayUseSocket = (): boolean =>
        !callback.hasWaitedForSocket && process.getActiveResourcesInfo().includes("TCPSocketWrap")
      if (callback.input === "unknown" && !mayUseSocket()) callback.input = "none"
      return callback.input !== "none"
    })
    if (waiting.length === 0) return false
    const hasBegun = waiting.some(({ input }) => input === "begun")
    const giveUp = (): void => {
      if (hasBegun) process.emitWarning(realWaitWarning)
      for (const callback of waiting) Object.assign(callback, { input: "none", hasWaitedForSocket: true })
      this.#time.wake()
    }
    this.#realTimer = setTimeout(giveUp, hasBegun ? realWaitMsMax : socketMsMax)
    return true
  }

  /** Returns whether work is under way that has become due. */
  get isBusy(): boolean {
    return this.#requestsEndMs > this.#time.nowMs || [...this.#callbacks].some(isWorking)
  }

  get #requestsEndMs(): number {
    return Math.min(this.#actedAtMs + requestsMs, this.#requests > 0 ? Infinity : this.#requestedAtMs + echoMs)
  }

  limitMs(isAdjusting: boolean): number {
    clearTimeout(this.#realTimer)
    const { nowMs } = this.#time
    const stepMs = Math.min(Math.max((nowMs - this.#actedAtMs) / 10, stepMsMin), stepMsMax)
    const stepEndMs = this.#tick === undefined ? Infinity : nowMs + stepMs
    if (this.#requestsEndMs > nowMs) return Math.min(this.#requestsEndMs, stepEndMs)
    if (this.#waitsForWorld()) return nowMs
    if (isAdjusting) return stepEndMs
    const ends = [...this.#awaited].filter(([{ callback }]) => callback?.waits !== 0).map(([, endMs]) => endMs)
    const endMs = Math.max(nowMs, ...ends)
    if (ends.length > 0 && endMs === nowMs) {
      this.#realTimer = setTimeout(() => process.emitWarning(warning), realWaitMsMax)
    }
    return Math.min(endMs, stepEndMs)
  }

  onMoved(): void {
    const ms = this.#time.clock.currentTimeMillisUnsafe() - this.#tickedMs
    this.#tickedMs += ms
    try {
      const ticked: unknown = ms > 0 ? this.#tick?.(ms) : undefined
      if (!(ticked instanceof Promise)) return
      ticked.catch(() => {})
      throw new TypeError("tick must not be asynchronous; use vi.advanceTimersByTime")
    } catch (error) {
      // Tests may restore the real timers before they close the cluster.
      this.tickFailure ??= Effect.die(error)
    }
  }
}
