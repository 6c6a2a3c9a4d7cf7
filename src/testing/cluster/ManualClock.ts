/**
 * Watches a cluster that runs on Effect's own `TestClock`, which only the test moves. Detects real
 * work (I/O and timers outside the simulation), and stalls, in which the test waits but nothing
 * moves the clock.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import type { RaftClient } from "../../services/RaftClient.ts"
import * as RealTime from "../../services/time/RealTime.ts"
import { baseOf } from "../../services/time/WatchedClock.ts"
import { aroundCalls } from "./Calls.ts"
import { type Claim, claimWhile } from "./real-work/RealOperations.ts"
import { type AnyFiber, manualClocks, RealWork, unseen } from "./real-work/RealWork.ts"
import * as Stalls from "./Stalls.ts"

/**
 * The clocks of `SimulatedTime`, which move by themselves. They detect real work and stalls without
 * this module.
 */
export const ownClocks = new WeakSet<Clock.Clock>()

/** Returns whether only the test moves the clock. */
export const isManual = (clock: Clock.Clock): boolean => "withLive" in clock && !ownClocks.has(baseOf(clock))

/**
 * Detects real work and stalls on one clock. All clusters on that clock share an instance, because
 * each detector slows down every promise and fiber.
 */
class ClockWatch {
  readonly work: RealWork = new RealWork({ onBegun: (type) => this.#onBegun(type), claim: () => this.#claim() })
  /**
   * The id of the fiber that `TestCluster.whileTimePasses` has last passed to `keepPace`. That
   * function advances the clock until the fiber ends. Fibers with lower ids are older and belong to
   * the test, so the clock doesn't wait for their real timers.
   */
  passingId = Infinity
  /**
   * The youngest fiber that has created a promise or a real timer. A timer that is set later,
   * outside of any fiber, is attributed to this fiber.
   */
  #waiter: AnyFiber | undefined
  readonly #clock: Clock.Clock
  #clusters = 0
  #begun = 0
  #ended = 0
  #endWatch: (() => void) | undefined

  constructor(clock: Clock.Clock) {
    this.#clock = clock
  }

  #onBegun(type: string): boolean {
    const fiber = type === "PROMISE" || type === "Timeout" ? Fiber.getCurrent() : undefined
    if (fiber !== undefined && baseOf(fiber.getRef(Clock.Clock)) === this.#clock) {
      const waiter = this.#waiter
      if (waiter === undefined || waiter.id < fiber.id || waiter.pollUnsafe() !== undefined) this.#waiter = fiber
    }
    // Don't count `setImmediate` as real work. `TestClock.adjust` lets immediates run anyway, and
    // pausing for the nodes' own immediates would change the run.
    return type !== "Immediate"
  }

  #claim(): Claim | undefined {
    const fiber = Fiber.getCurrent() ?? this.#waiter
    if (fiber === undefined || baseOf(fiber.getRef(Clock.Clock)) !== this.#clock) return undefined
    return claimWhile(() => fiber.id >= this.passingId && fiber.pollUnsafe() === undefined)
  }

  readonly counted = <A, E>(call: Effect.Effect<A, E>): Effect.Effect<A, E> =>
    Effect.suspend(() => {
      this.#begun++
      return Effect.ensuring(call, Effect.sync(() => this.#ended++))
    })

  readonly #explain = (): string =>
    `${this.#begun > this.#ended ? "A request to the cluster" : "The test"} waits, and nothing moves the TestClock. `
    + "Put the wait into TestCluster.whileTimePasses, fork it and call TestClock.adjust, or use TestCluster.layer."

  readonly join: Effect.Effect<void> = Effect.sync(() => {
    if (++this.#clusters > 1) return
    const progress = (): number => this.#clock.currentTimeMillisUnsafe() + this.#ended
    this.work.enable()
    this.#endWatch = Stalls.watch({ work: this.work, explain: this.#explain, progress })
  })

  readonly leave: Effect.Effect<void> = Effect.sync(() => {
    if (--this.#clusters > 0) return
    this.#endWatch?.()
    this.work.disable()
  })
}

const watches = new WeakMap<Clock.Clock, ClockWatch>()

export const workOf = (clock: Clock.Clock): RealWork | undefined => watches.get(baseOf(clock))?.work

/**
 * Pauses for `ms` of real time if real work is under way, because `fiber` may be waiting for that
 * work, and simulated time would otherwise run ahead of it.
 */
export const keepPace = (ms: number, fiber: AnyFiber): Effect.Effect<void> =>
  Clock.clockWith((clock) => {
    const shared = watches.get(clock)
    if (shared === undefined) return Effect.void
    shared.passingId = fiber.id
    return shared.work.holdsClock() ? Effect.promise(() => unseen(() => RealTime.sleep(ms))) : Effect.void
  })

/**
 * Watches the current clock for real work and stalls until the scope closes. Returns a copy of
 * `client` that counts its calls. A finished call counts as progress, and the warning about a stall
 * says whether a call is pending.
 */
export const watch = <C extends RaftClient["Service"]>(client: C): Effect.Effect<C, never, Scope.Scope> =>
  Clock.clockWith((clock) => {
    const shared = watches.get(clock) ?? new ClockWatch(clock)
    watches.set(clock, shared)
    manualClocks.add(clock)
    return Effect.as(
      Effect.acquireRelease(shared.join, () => shared.leave),
      aroundCalls(client, { effect: shared.counted })
    )
  })
