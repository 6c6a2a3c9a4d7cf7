/**
 * The few points at which a simulated cluster takes over from the machine: random numbers, and the
 * routine that goes on while nothing happens. `testing/cluster/IdleTime.ts` skips that routine.
 *
 * The hooks travel with a client, because a test can call it from fibers that have no service of
 * the cluster. A server's state machine finds them in {@link Current}.
 */
import type * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Random from "effect/Random"
import type * as Scope from "effect/Scope"

/** Stops the time of a lease. Returns a function that lets it go on, unless it has ended. */
export type SuspendLease = (lease: number) => (() => void) | undefined

/** A lock, permit, leadership, scheduled run or job, which a program holds with a lease. */
export interface Holding {
  readonly key: string
  readonly name: string
  readonly ttlMs: number
}

export interface Timetable {
  /** Returns the first time of a schedule after `ms`, or `Infinity`. */
  readonly after: (ms: number) => number
}

export interface TestHooks {
  readonly uuid: () => string
  /** Returns a number from 0 to below 1, for pauses and names. */
  readonly random: Effect.Effect<number>
  /** Returns a higher number with each call. */
  readonly serial: () => number
  /** Tells a simulation what the program holds until the scope closes. */
  readonly holding?: (holding: Holding) => Effect.Effect<void, never, Scope.Scope>
  /** Tells a simulation that the program has a scheduled job. */
  readonly scheduled?: (name: string, times: Timetable) => void
  /** Replaces the process id and the name of the machine. */
  readonly host?: { readonly pid: number; readonly name: string }
  /** The time that a request takes while the cluster has a leader, if that is known. */
  readonly roundTripMs?: number
  /**
   * Sleeps between two renewals, or two looks at the clock. While the cluster is idle, the pause
   * goes on for as long as `dueInMs` returns then.
   */
  readonly pause: (ms: number, dueInMs?: () => number) => Effect.Effect<void>
  /** Sleeps between two requests for the same data. Goes on while the cluster is unchanged. */
  readonly pausePolling: (ms: number) => Effect.Effect<void>
  /**
   * Names the clock by which a lease is renewed from now on, or none. Skipped time does not shorten
   * a lease that is renewed by the cluster's clock.
   */
  readonly setRenewed: (lease: number, by: Clock.Clock | undefined) => void
  /** Returns the total of the skipped time that has not shortened a lease. */
  readonly suspendedMs: (lease: number) => number
  /** Offers the leases of a leader, until the returned function is called. */
  readonly leading: (suspend: SuspendLease) => () => void
}

let serial = 0

export const none: TestHooks = {
  uuid: () => crypto.randomUUID(),
  random: Random.next,
  serial: () => serial++,
  pause: (ms) => Effect.sleep(ms),
  pausePolling: (ms) => Effect.sleep(ms),
  setRenewed: constVoid,
  suspendedMs: () => 0,
  leading: () => constVoid
}

export const Current = Context.Reference<TestHooks>("titan/TestHooks", { defaultValue: () => none })

const key = Symbol.for("titan/TestHooks")

/** Returns the hooks of a store, or of another holder. */
export const of = (holder: object): TestHooks => Reflect.get(holder, key) ?? none

/**
 * Returns the hooks of a `RaftClient`. Those that skip time belong to its function `read`: a test
 * that replaces it can fail renewals, and an idle cluster would not notice that.
 */
export const ofClient = (client: { readonly read?: object }): TestHooks =>
  Reflect.get(client.read ?? {}, key) ?? of(client)

/** Gives a holder these hooks, and returns it. */
export const attach = <C extends object>(holder: C, hooks: TestHooks): C =>
  hooks === none ? holder : Object.assign(holder, { [key]: hooks })
