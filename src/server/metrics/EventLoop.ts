/**
 * Measures the delay of this process's event loop. A blocked loop delays everything that the server
 * does, including heartbeats and answers. Node measures the delay outside of JavaScript, and this
 * module reads it once a second. It logs a loop that was blocked for longer than an election
 * timeout.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { monitorEventLoopDelay } from "node:perf_hooks"
import { untilNextMs } from "../../services/time/Housekeeping.ts"
import { monotonicMs } from "../../services/time/MonotonicClock.ts"

/**
 * The interval of Node's measurements, in milliseconds. A shorter one wakes the process more often,
 * and a longer one understates delays by up to its length. This is a third of the default shortest
 * election timeout.
 */
const resolutionMs = 50
const lookMs = 1000
/**
 * The length of a measurement window. `EventLoop.delay` returns the higher values of the last
 * complete window and the current one.
 */
const windowMs = 30_000
const lineMs = 5000
/**
 * Pauses above this many seconds count as long. A machine that is merely busy causes shorter ones,
 * and servers tolerate those by extending their election timeouts.
 */
const longPauseSeconds = 1

/** Statistics of the event loop's delay, in seconds. */
export interface Delay {
  readonly median: number
  readonly p99: number
  readonly max: number
}

export interface EventLoop {
  readonly delay: () => Delay
  /**
   * Returns how often the loop was blocked for longer than an election timeout, counted at most
   * once a second.
   */
  readonly blocked: () => number
  /** Returns how many of these blocks also lasted longer than a second. */
  readonly longPauses: () => number
}

/**
 * Converts a measurement of Node, in nanoseconds, to a delay. Node measures from one timer to the
 * next, so the interval is subtracted.
 */
const lateSeconds = (nanos: number): number => Math.max(0, nanos / 1e6 - resolutionMs) / 1000

/**
 * Sleeps, and returns by how many seconds the sleep overran. This catches delays that Node's
 * monitor misses in two cases. After a reset, the monitor records nothing until its timer next
 * fires. And right after a long delay, this module may read the monitor before the monitor has
 * recorded that delay.
 */
const sleepLateSeconds = (ms: number): Effect.Effect<number> =>
  Effect.suspend(() => {
    const dueMs = performance.now() + ms
    return Effect.map(Effect.sleep(ms), () => (performance.now() - dueMs) / 1000)
  })

type Monitor = ReturnType<typeof monitorEventLoopDelay>

const summarizeDelays = (monitor: Monitor): Delay =>
  monitor.count === 0 ? { median: 0, p99: 0, max: 0 } : {
    median: lateSeconds(monitor.percentile(50)),
    p99: lateSeconds(monitor.percentile(99)),
    max: lateSeconds(monitor.max)
  }

const worse = (a: Delay, b: Delay): Delay => ({
  median: Math.max(a.median, b.median),
  p99: Math.max(a.p99, b.p99),
  max: Math.max(a.max, b.max)
})

const monitoring = Effect.acquireRelease(
  Effect.sync(() => {
    const monitor = monitorEventLoopDelay({ resolution: resolutionMs })
    monitor.enable()
    return monitor
  }),
  (monitor) => Effect.sync(() => void monitor.disable())
)

export interface Options {
  readonly node: string
  /** The shortest election timeout. */
  readonly electionMs: number
  /**
   * Returns whether this server is the cluster's only member. If so, only pauses above
   * `longPauseSeconds` are logged.
   */
  readonly isAlone?: Effect.Effect<boolean>
}

const warning = ({ electionMs, node }: Options, seconds: number, isAlone: boolean) => {
  const election = isAlone ? "" : `, and a leader may be replaced after ${electionMs} ms`
  const text = `the event loop was blocked for ${seconds.toFixed(1)} s: ` +
    `during that time this server sent, received and answered nothing${election}. ` +
    "Either an operation in this process took that long, such as a state machine's apply or query, " +
    "or the process was paused or got too little CPU time"
  return Effect.annotateLogs(Effect.logWarning(text), { node, seconds })
}

/** Measures for as long as the scope lasts. */
export const make = (options: Options): Effect.Effect<EventLoop, never, Scope.Scope> =>
  Effect.gen(function*() {
    const recent = yield* monitoring
    const window = yield* monitoring
    let blocked = 0
    let longPauses = 0
    let saidMs = -Infinity
    let windowBeganMs = yield* Clock.currentTimeMillis
    let last = summarizeDelays(window)
    /**
     * True if the monitor `recent` has just been reset. A monitor misses delays right after a
     * reset, so the next check covers that time with an extra, short sleep. To make the extra sleep
     * rare, `recent` is reset only after the event loop was blocked.
     */
    let isReset = true
    const clock = yield* Clock.Clock
    const look = Effect.gen(function*() {
      const beginning = isReset ? yield* sleepLateSeconds(2 * resolutionMs) : 0
      const rest = yield* sleepLateSeconds(untilNextMs(lookMs, monotonicMs(clock)))
      const seconds = Math.max(beginning, rest, lateSeconds(recent.max))
      isReset = seconds * 1000 > options.electionMs
      if (isReset) recent.reset()
      const nowMs = yield* Clock.currentTimeMillis
      if (nowMs - windowBeganMs >= windowMs) {
        last = summarizeDelays(window)
        window.reset()
        windowBeganMs = nowMs
      }
      if (!isReset) return
      blocked++
      if (seconds > longPauseSeconds) longPauses++
      if (nowMs - saidMs < lineMs) return
      const isAlone = yield* options.isAlone ?? Effect.succeed(false)
      if (isAlone && seconds <= longPauseSeconds) return
      saidMs = nowMs
      yield* warning(options, seconds, isAlone)
    })
    yield* Effect.forkScoped(Effect.forever(look, { disableYield: true }))
    return { delay: () => worse(last, summarizeDelays(window)), blocked: () => blocked, longPauses: () => longPauses }
  })
