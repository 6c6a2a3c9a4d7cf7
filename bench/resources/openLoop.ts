/**
 * An open loop: it starts a fixed number of operations per second, without waiting for answers,
 * from a timer of one millisecond. The delay of that timer shows how long the event loop was
 * blocked.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { PerformanceObserver } from "node:perf_hooks"

export interface Reading {
  readonly seconds: number
  readonly donePerSecond: number
  readonly failed: number
  /** The longest turn of the event loop. */
  readonly stallMs: number
  /**
   * The most processor time that this thread used in one turn. It is less than `stallMs` if other
   * processes took the processor.
   */
  readonly busyMs: number
  /** Number of turns that took longer than 10 ms. */
  readonly stallsOver10Ms: number
  readonly longestGcMs: number
}

export interface OpenLoop {
  /** Returns the results since the last call or the start. */
  readonly read: () => Reading
}

const threadCpuMs = (): number => {
  const { system, user } = process.threadCpuUsage()
  return (system + user) / 1000
}

const max = (values: ReadonlyArray<number>) => values.reduce((most, value) => Math.max(most, value), 0)

class Meter {
  done = 0
  failed = 0
  #sinceMs = performance.now()
  #lastMs = performance.now()
  #lastCpuMs = threadCpuMs()
  #gaps: Array<number> = []
  #busy: Array<number> = []
  #gcs: Array<number> = []

  tick(): number {
    const nowMs = performance.now()
    const cpuMs = threadCpuMs()
    this.#gaps.push(nowMs - this.#lastMs)
    this.#busy.push(Math.min(cpuMs - this.#lastCpuMs, nowMs - this.#lastMs))
    this.#lastMs = nowMs
    this.#lastCpuMs = cpuMs
    return nowMs
  }

  collected(durationMs: number): void {
    this.#gcs.push(durationMs)
  }

  read(): Reading {
    const seconds = (performance.now() - this.#sinceMs) / 1000
    const reading = {
      seconds,
      donePerSecond: this.done / seconds,
      failed: this.failed,
      // The timer's own interval of 1 ms is not a stall.
      stallMs: Math.max(0, max(this.#gaps) - 1),
      busyMs: max(this.#busy),
      stallsOver10Ms: this.#gaps.filter((gap) => gap > 11).length,
      longestGcMs: max(this.#gcs)
    }
    this.#sinceMs = performance.now()
    this.done = 0
    this.failed = 0
    this.#gaps = []
    this.#busy = []
    this.#gcs = []
    return reading
  }
}

/**
 * Starts `perSecond` operations per second until the scope closes. The argument of `operation`
 * counts up from 0.
 */
export const make = (options: {
  readonly perSecond: number
  readonly operation: (n: number) => Effect.Effect<unknown, unknown>
}): Effect.Effect<OpenLoop, never, Scope.Scope> =>
  Effect.gen(function*() {
    const meter = new Meter()
    const observer = new PerformanceObserver((list) => {
      for (const { duration } of list.getEntries()) meter.collected(duration)
    })
    observer.observe({ entryTypes: ["gc"] })
    const startMs = performance.now()
    let offered = 0
    const run = Effect.runForkWith(yield* Effect.context<never>())
    const operate = (n: number) =>
      Effect.match(options.operation(n), { onFailure: () => meter.failed++, onSuccess: () => meter.done++ })
    const timer = setInterval(() => {
      const due = Math.floor((meter.tick() - startMs) / 1000 * options.perSecond)
      while (offered < due) run(operate(offered++))
    }, 1)
    yield* Effect.addFinalizer(() =>
      Effect.sync(() => {
        clearInterval(timer)
        observer.disconnect()
      })
    )
    return { read: () => meter.read() }
  })
