/**
 * Two kinds of load. In a closed loop, each of `inFlight` callers sends its next request after the
 * answer to the last one. An open loop sends a fixed number of requests per second without waiting
 * for answers.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"

/**
 * A histogram of latencies with buckets one percent apart, so that those of several processes can
 * be added up.
 */
export class Latencies {
  readonly #counts = new Map<number, number>()
  #total = 0

  static of(counts: Counts): Latencies {
    const all = new Latencies()
    for (const [bucket, count] of counts) all.#put(bucket, count)
    return all
  }

  add(ms: number): void {
    this.#put(Math.round(100 * Math.log(Math.max(ms, 1e-4))), 1)
  }

  #put(bucket: number, count: number): void {
    this.#counts.set(bucket, (this.#counts.get(bucket) ?? 0) + count)
    this.#total += count
  }

  /** Returns the percentile in milliseconds. */
  percentile(fraction: number): number {
    let left = Math.floor(this.#total * fraction)
    for (const [bucket, count] of this.counts) {
      if (count > left) return Math.exp(bucket / 100)
      left -= count
    }
    return 0
  }

  get counts(): Counts {
    return [...this.#counts].toSorted(([a], [b]) => a - b)
  }

  get percentiles(): Percentiles {
    return { p50Ms: this.percentile(0.5), p99Ms: this.percentile(0.99), p999Ms: this.percentile(0.999) }
  }
}

export type Counts = ReadonlyArray<readonly [bucket: number, count: number]>

export interface Percentiles {
  readonly p50Ms: number
  readonly p99Ms: number
  readonly p999Ms: number
}

export interface Load extends Percentiles {
  readonly inFlight: number
  readonly operations: number
  readonly seconds: number
  readonly perSecond: number
  readonly latencies: Counts
}

/** Returns the time since the machine has started, which is the same for all its processes. */
export const nowMs = (): number => Number(process.hrtime.bigint()) / 1e6

/** Returns the results of `operations` that took `seconds` together. */
export const summary = (inFlight: number, operations: number, seconds: number, latencies: Latencies): Load => ({
  inFlight,
  operations,
  seconds,
  perSecond: operations / seconds,
  ...latencies.percentiles,
  latencies: latencies.counts
})

/**
 * Runs `operation` for `seconds`, or `times` times, with `inFlight` callers. Its arguments are a
 * number that counts up from 0, and the number of the caller. A failure ends the run.
 */
export const closedLoop = <E, R>(options: {
  readonly inFlight: number
  readonly seconds?: number
  readonly times?: number
  readonly operation: (n: number, caller: number) => Effect.Effect<unknown, E, R>
}): Effect.Effect<Load, E, R> =>
  Effect.gen(function*() {
    const latencies = new Latencies()
    const startMs = nowMs()
    const { seconds = Number.POSITIVE_INFINITY, times = Number.POSITIVE_INFINITY } = options
    const endMs = startMs + seconds * 1000
    let n = 0
    let operations = 0
    const call = Effect.fnUntraced(function*(caller: number) {
      while (n < times && nowMs() < endMs) {
        const sentMs = nowMs()
        yield* options.operation(n++, caller)
        operations++
        latencies.add(nowMs() - sentMs)
      }
    })
    yield* Effect.all(Array.from({ length: options.inFlight }, (_, caller) => call(caller)), {
      concurrency: "unbounded",
      discard: true
    })
    return summary(options.inFlight, operations, (nowMs() - startMs) / 1000, latencies)
  })

/**
 * Starts `rate` operations per second for `seconds`, and waits for all of them. Latencies count
 * from the moment when each operation was due, so that they include delays before the start (no
 * coordinated omission). A failure ends the run.
 */
export const openLoop = <E>(options: {
  readonly rate: number
  readonly seconds: number
  readonly operation: (n: number) => Effect.Effect<unknown, E>
}): Effect.Effect<Load, E> =>
  Effect.gen(function*() {
    const latencies = new Latencies()
    const { operation, rate, seconds } = options
    const total = Math.floor(rate * seconds)
    const startMs = nowMs()
    const offer = Effect.fnUntraced(function*(n: number) {
      yield* operation(n)
      latencies.add(nowMs() - (startMs + 1000 * n / rate))
    })
    const offered: Array<Fiber.Fiber<void, E>> = []
    while (offered.length < total) {
      const due = Math.min(total, Math.floor((nowMs() - startMs) * rate / 1000) + 1)
      while (offered.length < due) offered.push(yield* Effect.forkChild(offer(offered.length)))
      yield* Effect.sleep(Math.max(1, Math.ceil(startMs + 1000 * offered.length / rate - nowMs())))
    }
    yield* Fiber.joinAll(offered)
    return summary(0, total, (nowMs() - startMs) / 1000, latencies)
  })
