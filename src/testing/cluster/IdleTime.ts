/**
 * Skips the time in which a healthy cluster does nothing but heartbeats and lease renewals.
 *
 * After a quiet moment, the cluster falls asleep, and these things stand still:
 *
 * - the monotonic clocks of the Raft nodes, and so their timers and the messages between them;
 * - the time of leases that a client renews, in the client and in the leader;
 * - the loops that only renew leases or poll (`TestHooks.pause`).
 *
 * Everything else follows the test's clock: wall clocks, the timers of the program under test and
 * of state machines, and leases that nobody renews. So this module needn't predict when the next
 * work is due. Every request and fault wakes the cluster, which goes on from the moment at which it
 * fell asleep.
 *
 * Normally the cluster falls asleep once the followers have heard of the last commit. After its
 * start, and after a disturbance such as a fault or an election, it stays awake for longer, because
 * the nodes react to those events only when their timers fire.
 */
import type * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import { monotonicMs } from "../../services/time/MonotonicClock.ts"
import type { SuspendLease, TestHooks } from "../../services/time/TestHooks.ts"
import { counted } from "./Calls.ts"
import { Timers } from "./Timers.ts"

/**
 * The tolerance for comparing times, in milliseconds. Clocks count whole nanoseconds, so rounding
 * can make a sleep end slightly early.
 */
const roundingMs = 1e-3

/**
 * A polling loop may get a cached answer. This is the maximum age of that answer, in milliseconds.
 */
const answerMsMax = 300

/** The times for which a cluster stays awake, in milliseconds. Skipped time doesn't count. */
export interface QuietTimes {
  /** How long the cluster stays awake after a request. */
  readonly shortMs: number
  /** Replaces `shortMs` while the cluster recovers. */
  readonly longMs: number
  /** How long the cluster counts as recovering after its start or a disturbance. */
  readonly recoveryMs: number
}

export class IdleTime {
  readonly #clock: Clock.Clock
  readonly #awake = Latch.makeUnsafe(true)
  /** The test's time at which the cluster fell asleep. */
  #asleepSinceMs: number | undefined
  /** The total duration of the cluster's past sleeps, not counting the current one. */
  #sleptMs = 0
  #activeAtMs = 0
  #disturbedAtMs = 0
  #recoveryMs = Infinity
  /**
   * The calls of `sleep` and `pause` that are *parked*: their timers fired while the cluster slept,
   * so they still have awake time to wait for. They are ordered by deadline. After a routine wake,
   * each resumes only when its deadline is near, because the cluster usually falls asleep again
   * before then.
   */
  readonly #parked = new Timers()
  #requests = 0
  #clockChanges = 0
  /** The test's time of the latest step that was reported to `onChange`. */
  #changedAtMs = -Infinity
  readonly #leaders = new Set<SuspendLease>()
  readonly #renewed = new Set<number>()
  /**
   * The leases whose expiry is suspended while the cluster sleeps, each with the functions that
   * resume it.
   */
  readonly #suspended = new Map<number, ReadonlyArray<() => void>>()
  /** The total time for which each lease was suspended, not counting the current sleep. */
  readonly #suspendedMs = new Map<number, number>()

  constructor(clock: Clock.Clock) {
    this.#clock = clock
    this.onActivity()
  }

  get #presentSleepMs(): number {
    return this.#asleepSinceMs === undefined ? 0 : monotonicMs(this.#clock) - this.#asleepSinceMs
  }

  get isAwake(): boolean {
    return this.#asleepSinceMs === undefined
  }

  get #isRecovering(): boolean {
    return this.#activeAtMs - this.#disturbedAtMs < this.#recoveryMs
  }

  skippedMs(): number {
    return this.#sleptMs + this.#presentSleepMs
  }

  /** The test's monotonic time, minus all the time in which the cluster has slept. */
  get #nowMs(): number {
    return (this.#asleepSinceMs ?? monotonicMs(this.#clock)) - this.#sleptMs
  }

  /** Reports a disturbance: a fault, an election, or anything else that is not routine. */
  onActivity(): void {
    this.#disturbedAtMs = this.#nowMs
    this.onRoutine()
    this.#unpark(Infinity)
  }

  /**
   * Reports routine work, such as a request. Wakes the cluster, and restarts the time for which it
   * must be quiet before it sleeps again (`QuietTimes`).
   */
  onRoutine(): void {
    this.#activeAtMs = this.#nowMs
    if (this.#asleepSinceMs === undefined) return
    const ms = this.#presentSleepMs
    this.#sleptMs += ms
    this.#asleepSinceMs = undefined
    for (const [lease, resumes] of this.#suspended) {
      this.#suspendedMs.set(lease, (this.#suspendedMs.get(lease) ?? 0) + ms)
      for (const resume of resumes) resume()
    }
    this.#suspended.clear()
    this.#awake.openUnsafe()
  }

  /**
   * Reports that a node's log, commit index, term or role has changed. Wakes the cluster like
   * `onRoutine`, and makes every polling loop poll once more, so that the loop sees the change.
   */
  onChange(): void {
    this.onRoutine()
    this.#changedAtMs = monotonicMs(this.#clock)
  }

  /**
   * Reports that the test has changed a node's clock, which counts as a disturbance. A loop that is
   * in `pause` continues when its delay ends, even if the cluster sleeps by then, so that the loop
   * sees the new time.
   */
  onClockSet(): void {
    this.onActivity()
    this.#clockChanges++
  }

  /** Keeps the cluster awake while `request` runs. */
  during<A, E>(request: Effect.Effect<A, E>): Effect.Effect<A, E> {
    return counted(request, (more) => {
      this.#requests += more
      this.onRoutine()
    })
  }

  /**
   * Waits until the cluster wakes, then yields so that the caller of `onRoutine` finishes first.
   */
  readonly #woken = Effect.andThen(this.#awake.await, Effect.yieldNow)

  /** Sleeps for `duration`, counting only the time in which the cluster is awake. */
  sleep(duration: Duration.Duration): Effect.Effect<void> {
    return Effect.suspend(() => {
      const endMs = this.#nowMs + Duration.toMillis(duration)
      const rest: Effect.Effect<void> = Effect.suspend(() => {
        if (this.#asleepSinceMs !== undefined) return Effect.andThen(this.#park(endMs), rest)
        const leftMs = endMs - this.#nowMs
        return leftMs < roundingMs ? Effect.void : Effect.andThen(this.#clock.sleep(Duration.millis(leftMs)), rest)
      })
      return Effect.andThen(this.#clock.sleep(duration), rest)
    })
  }

  #park(endMs: number): Effect.Effect<void> {
    return Effect.callback((resume) => Effect.sync(this.#parked.add(endMs, () => resume(Effect.yieldNow))))
  }

  /** Resumes the parked sleeps that end within `ms`. */
  #unpark(ms: number): void {
    while (this.#parked.firstMs < this.#nowMs + ms + roundingMs) this.#parked.fireFirst()
  }

  readonly pause: TestHooks["pause"] = (ms, dueInMs) =>
    Effect.suspend(() => {
      const clockChanges = this.#clockChanges
      const endMs = this.#nowMs + ms
      return Effect.flatMap(Effect.sleep(ms), () => {
        if (this.#asleepSinceMs === undefined || this.#clockChanges > clockChanges) return Effect.void
        // A loop without `dueInMs` renews a lease. That lease ages only while the cluster is awake,
        // so wait until `ms` of awake time have passed, instead of renewing at every wake.
        if (dueInMs === undefined && !this.#isRecovering) return this.#park(endMs)
        const restMs = dueInMs?.() ?? Infinity
        if (restMs <= 0) return Effect.void
        return restMs === Infinity ? this.#woken : Effect.raceFirst(this.#woken, Effect.sleep(restMs))
      })
    })

  /**
   * Pauses a polling loop for `ms`, and then for as long as the cluster sleeps. If the cluster
   * changed during the pause and fell asleep again, the loop polls once more so that it sees the
   * change.
   */
  #pausePolling(ms: number): Effect.Effect<void> {
    // The last poll may have reused an earlier answer, so it may have missed a change that happened
    // up to `answerMsMax` before this pause.
    const seenMs = monotonicMs(this.#clock) - ms - answerMsMax
    return this.pause(ms, () => this.#changedAtMs >= seenMs ? 0 : Infinity)
  }

  /**
   * Runs `pause`, which can skip idle time, only if the fiber uses the test's clock. A fiber with
   * another clock simply sleeps for `ms`. It may belong to a simulated program that the test
   * freezes, and a sleeping cluster would not notice that the program has stopped renewing its
   * leases.
   */
  #onOwnClock(ms: number, pause: () => Effect.Effect<void>): Effect.Effect<void> {
    return Effect.clockWith((clock) => clock === this.#clock ? pause() : Effect.sleep(ms))
  }

  readonly hooks: Pick<TestHooks, "leading" | "pausePolling" | "pause" | "setRenewed" | "suspendedMs"> = {
    pause: (ms, dueInMs) => this.#onOwnClock(ms, () => this.pause(ms, dueInMs)),
    pausePolling: (ms) => this.#onOwnClock(ms, () => this.#pausePolling(ms)),
    setRenewed: (lease, by) => {
      this.onRoutine()
      if (by === this.#clock) this.#renewed.add(lease)
      else this.#renewed.delete(lease)
    },
    suspendedMs: (lease) =>
      (this.#suspendedMs.get(lease) ?? 0) + (this.#suspended.has(lease) ? this.#presentSleepMs : 0),
    leading: (suspend) => {
      this.onActivity()
      this.#leaders.add(suspend)
      return () => {
        this.onActivity()
        this.#leaders.delete(suspend)
      }
    }
  }

  #fallAsleep(): void {
    let hasEnded = false
    for (const lease of this.#renewed) {
      const resumes = Array.from(this.#leaders, (suspend) => suspend(lease))
      hasEnded ||= resumes.includes(undefined)
      this.#suspended.set(lease, resumes.filter((resume) => resume !== undefined))
    }
    this.#asleepSinceMs = monotonicMs(this.#clock)
    this.#awake.closeUnsafe()
    // A lease has ended, and its client learns that only from its next renewal. Wake the cluster
    // again, so that this renewal happens.
    if (hasEnded) this.onActivity()
  }

  /** Puts the cluster to sleep whenever it is healthy, and has been quiet for long enough. */
  run({ longMs, recoveryMs, shortMs }: QuietTimes, isHealthy: Effect.Effect<boolean>): Effect.Effect<never> {
    this.#recoveryMs = recoveryMs
    const leftMs = (): number => this.#activeAtMs + (this.#isRecovering ? longMs : shortMs) - this.#nowMs
    const wallAheadMs = (): number => this.#clock.currentTimeMillisUnsafe() - monotonicMs(this.#clock)
    const isQuiet = (): boolean => this.#requests === 0 && leftMs() < roundingMs
    const watching = Effect.gen({ self: this }, function*() {
      for (let aheadMs = wallAheadMs();;) {
        // If the test has set its wall clock back, count that as a disturbance. Allow 1 ms for
        // rounding, because the wall clock counts whole milliseconds.
        if (wallAheadMs() < aheadMs - 1) {
          aheadMs = wallAheadMs()
          this.onActivity()
        }
        // Choose the time until the next check. Normally that is the rest of the quiet time. If
        // that time has passed, but a request or a fault keeps the cluster awake, the interval
        // doubles up to `longMs`.
        const ms = leftMs() < roundingMs ? Math.min(longMs, this.#nowMs - this.#activeAtMs) : leftMs()
        this.#unpark(ms)
        yield* this.#clock.sleep(Duration.millis(ms))
        // Check `isQuiet` again after the health check, because a request can begin during it.
        if (!isQuiet() || !(yield* isHealthy) || !isQuiet()) continue
        if (this.#asleepSinceMs === undefined) this.#fallAsleep()
        yield* this.#woken
      }
    })
    const stop = Effect.sync(() => {
      this.onRoutine()
      this.#unpark(Infinity)
    })
    return Effect.ensuring(watching, stop)
  }
}
