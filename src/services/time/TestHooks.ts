/**
 * Hooks through which a simulated cluster replaces the real environment. They supply random
 * numbers, and control the routine work of an idle cluster, such as renewals and polls.
 * `testing/cluster/IdleTime.ts` skips that routine work.
 *
 * A client's hooks are stored on the client object, because a test can call the client from fibers
 * whose context lacks the cluster's services. A server's state machine finds its hooks in
 * {@link Current}.
 */
import type * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Random from "effect/Random"
import type * as Scope from "effect/Scope"

/**
 * Stops the countdown of a lease, so that a simulation can skip time without renewing it. Returns a
 * function that resumes it, or `undefined` if the lease has ended.
 */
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
  /** Returns a random number in [0, 1), for the lengths of pauses and for generated names. */
  readonly random: Effect.Effect<number>
  /** Returns a higher number with each call. */
  readonly serial: () => number
  /** Tells a simulation what the program holds until the scope closes. */
  readonly holding?: (holding: Holding) => Effect.Effect<void, never, Scope.Scope>
  /** Tells a simulation that the program has a scheduled job. */
  readonly scheduled?: (name: string, times: Timetable) => void
  /** Shows a test a mistake of its program that production only logs, because tests hide logs. */
  readonly warn?: (text: string) => void
  /** Replaces the process id and the name of the machine. */
  readonly host?: { readonly pid: number; readonly name: string }
  /**
   * The usual duration of a request while the cluster has a leader, if a simulation knows it. A
   * slower request is assumed to have waited for an election.
   */
  readonly roundTripMs?: number
  /**
   * Sleeps between two renewals of a lease, or between two checks of the clock. If a simulated
   * cluster is skipping idle time after `ms`, the sleep goes on until the cluster is active again,
   * but for at most `dueInMs()` longer. `dueInMs` returns the time until the caller has work to do.
   */
  readonly pause: (ms: number, dueInMs?: () => number) => Effect.Effect<void>
  /**
   * Sleeps between two requests for the same data. In a simulation, the sleep is extended for as
   * long as the cluster is unchanged, because the next request would get the same answer.
   */
  readonly pausePolling: (ms: number) => Effect.Effect<void>
  /**
   * Tells a simulation that a client renews `lease` from now on, and sleeps on the clock `by`
   * between renewals. Pass `undefined` when the renewals stop. If `by` is the cluster's clock,
   * skipped time doesn't count against the lease.
   */
  readonly setRenewed: (lease: number, by: Clock.Clock | undefined) => void
  /**
   * Returns the total time that a simulation has skipped without counting it against this lease.
   */
  readonly suspendedMs: (lease: number) => number
  /**
   * Registers a leader's function that suspends leases, which a simulation calls before it skips
   * time. Returns a function that unregisters it.
   */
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

/** Returns the hooks that `attach` has given to an object, such as a store, or the defaults. */
export const of = (holder: object): TestHooks => Reflect.get(holder, key) ?? none

/**
 * Returns the hooks of a `RaftClient`. The hooks that skip idle time are deliberately attached to
 * the client's `read` function, so that a test that replaces `read` loses them. Such a test may
 * want lease renewals to fail, and a renewal that is skipped can't fail.
 */
export const ofClient = (client: { readonly read?: object }): TestHooks =>
  Reflect.get(client.read ?? {}, key) ?? of(client)

/** Stores the hooks on an object, where `of` finds them, and returns that object. */
export const attach = <C extends object>(holder: C, hooks: TestHooks): C =>
  hooks === none ? holder : Object.assign(holder, { [key]: hooks })
