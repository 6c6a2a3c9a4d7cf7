/**
 * Renews all leases of one client. A single request renews every lease that is due, so that
 * thousands of leases cost the client and the leader little.
 *
 * Each lease has a deadline of its own, until which the client may rely on the lease. The deadline
 * counts from just before the client sent the latest successful renewal.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as Spans from "../../../services/observation/Spans.ts"
import { bootMs } from "../../../services/time/BootClock.ts"
import type * as TestHooks from "../../../services/time/TestHooks.ts"
import type { StoreAccess } from "./StoreAccess.ts"

/** The pause before a renewal is tried again, while no server can confirm it. */
export const retryMs = 100

/**
 * The most pauses of `retryMs` for which a renewal waits, while a new leader takes over or the
 * lease is being ended.
 */
export const retriesMax = 50

/**
 * The longest time between two checks of the clock, so that a client whose machine was suspended
 * soon notices that its leases have expired.
 */
const lookMs = 1000

/** The most leases in one request. The leader renews them within a millisecond or two. */
const leasesMax = 4096

/**
 * A point in time on two clocks, in milliseconds. `bootMs` is monotonic and also counts the time in
 * which the machine was suspended, so it measures the time to live of a lease. `wallMs` is the wall
 * clock.
 */
interface Instant {
  readonly bootMs: number
  readonly wallMs: number
}

export const instant = (clock: Clock.Clock): Instant => ({
  bootMs: bootMs(clock),
  wallMs: clock.currentTimeMillisUnsafe()
})

/**
 * If the wall clock jumps by this many milliseconds against `bootMs`, leases are renewed at once,
 * to learn whether they have ended.
 */
const stepMs = 1000

/** A confirmation by the leader that a lease lasts. */
export interface Renewal {
  /** The time before the request was sent. */
  readonly sentAt: Instant
  readonly ttlMs: number
  /**
   * The most by which the servers expect two clocks to differ in speed. The client shortens the
   * time to live by this percentage.
   */
  readonly driftPercent: number
  /** The leader's wall clock. */
  readonly timeMs: number | undefined
}

/** `Ended`: the cluster ended the lease. `NotRenewed`: no server confirmed the renewal in time. */
export type Loss = "Ended" | "NotRenewed"

/** A lease that is renewed until it is lost or released. */
export class KeptLease {
  readonly id: number
  readonly onLost: (loss: Loss) => void
  latest: Renewal
  /** True while a request that renews the lease is under way. */
  isBeingRenewed = false
  /** True while nobody needs the lease. It is not renewed then, and ends after its time to live. */
  isResting = false
  /** True if the latest attempt to renew the lease has failed with `Unauthorized`. */
  isRefused = false
  readonly #hooks: TestHooks.TestHooks
  /**
   * The value of `TestHooks.suspendedMs` at the latest renewal. Time that a simulation has skipped
   * since then doesn't count toward the lease's age.
   */
  #suspendedMs: number

  constructor(id: number, first: Renewal, onLost: (loss: Loss) => void, hooks: TestHooks.TestHooks) {
    this.id = id
    this.latest = first
    this.onLost = onLost
    this.#hooks = hooks
    this.#suspendedMs = hooks.suspendedMs(id)
  }

  renewed(renewal: Renewal): void {
    this.latest = renewal
    this.isRefused = false
    this.#suspendedMs = this.#hooks.suspendedMs(this.id)
  }

  /** Returns the time since the latest renewal. */
  #ageMs({ bootMs }: Instant): number {
    return bootMs - this.latest.sentAt.bootMs - (this.#hooks.suspendedMs(this.id) - this.#suspendedMs)
  }

  /** Returns the time for which the client can rely on the lease. */
  remainingMs(now: Instant): number {
    const { driftPercent, ttlMs } = this.latest
    return Math.max(0, ttlMs * (1 - driftPercent / 100) - this.#ageMs(now))
  }

  /**
   * Estimates the leader's wall clock, as its time at the latest renewal plus the time since that
   * request was sent. The result is an upper bound.
   */
  leaderTimeMs({ bootMs }: Instant): number | undefined {
    const { sentAt, timeMs } = this.latest
    return timeMs === undefined ? undefined : Math.floor(timeMs + bootMs - sentAt.bootMs)
  }

  /**
   * Returns the time until the next renewal, which is due after a third of the time to live. After
   * a jump of the wall clock, it is due at once. The jump can mean that a virtual machine was
   * paused, which no other clock shows, and only the cluster knows whether the lease has ended.
   */
  dueInMs(now: Instant): number {
    const { bootMs, wallMs } = this.latest.sentAt
    if (Math.abs(now.wallMs - wallMs - (now.bootMs - bootMs)) >= stepMs) return 0
    return this.latest.ttlMs / 3 - this.#ageMs(now)
  }
}

export class LeaseRenewals {
  readonly #store: StoreAccess
  readonly #hooks: TestHooks.TestHooks
  readonly #leases = new Set<KeptLease>()
  /** Opened when the next renewal may be due earlier than before. */
  readonly #changed = Latch.makeUnsafe()
  /** The fiber that renews the leases. It runs while there are any. */
  #loop: Fiber.Fiber<never> | undefined
  /** The clock that `#loop` uses. */
  #clock: Clock.Clock | undefined

  constructor(store: StoreAccess, hooks: TestHooks.TestHooks) {
    this.#store = store
    this.#hooks = hooks
  }

  /**
   * Adds a lease to those that are renewed. If the renewal loop isn't running yet, it starts in the
   * caller's `context`.
   */
  add(lease: KeptLease, context: Context.Context<never>): void {
    this.#leases.add(lease)
    const clock = this.#clock ??= Context.get(context, Clock.Clock)
    this.#hooks.setRenewed(lease.id, clock)
    this.#changed.openUnsafe()
    if (this.#loop !== undefined) return
    const loop = Effect.runForkWith(context)(Spans.detached(Effect.forever(this.#turn(clock))))
    this.#loop = loop
    loop.addObserver(() => {
      // If the loop ends unexpectedly, nothing renews the leases any more, so report all as lost.
      if (this.#loop === loop) { for (const left of this.#leases) this.#lose(left, "NotRenewed") }
    })
  }

  remove(lease: KeptLease): void {
    if (!this.#leases.delete(lease)) return
    this.#hooks.setRenewed(lease.id, undefined)
    if (this.#leases.size > 0) return
    const loop = this.#loop
    this.#loop = this.#clock = undefined
    loop?.interruptUnsafe()
  }

  /** Stops renewing a lease while nobody needs it (`isResting`), or starts renewing it again. */
  setResting(lease: KeptLease, isResting: boolean): void {
    lease.isResting = isResting
    if (this.#leases.has(lease)) this.#hooks.setRenewed(lease.id, isResting ? undefined : this.#clock)
    // Wake the loop, so that it drops its timer once all leases rest. A timer would keep the
    // program from ending.
    this.#changed.openUnsafe()
  }

  #lose(lease: KeptLease, loss: Loss): void {
    this.remove(lease)
    // Make `remainingMs` report no time left, so that no new work relies on the lost lease.
    lease.latest = { ...lease.latest, ttlMs: 0 }
    lease.onLost(loss)
  }

  readonly #turn = Effect.fnUntraced({ self: this }, function*(this: LeaseRenewals, clock: Clock.Clock) {
    this.#changed.closeUnsafe()
    const { due, waitMs } = this.#look(instant(clock))
    for (let i = 0; i < due.length; i += leasesMax) {
      yield* Effect.forkChild(this.#renew(due.slice(i, i + leasesMax), clock))
    }
    const changed = this.#changed.await
    yield* waitMs === Infinity ? changed : Effect.raceFirst(changed, this.#hooks.pause(Math.ceil(waitMs)))
  })

  /** Ends leases that were not renewed in time, and returns those to renew now. */
  #look(now: Instant): { readonly due: ReadonlyArray<KeptLease>; readonly waitMs: number } {
    const soon: Array<KeptLease> = []
    let isDue = false
    let waitMs = Infinity
    for (const lease of this.#leases) {
      if (lease.isResting) continue
      const remainingMs = lease.remainingMs(now)
      if (remainingMs === 0) {
        this.#lose(lease, "NotRenewed")
        continue
      }
      waitMs = Math.min(waitMs, lookMs, remainingMs)
      if (lease.isBeingRenewed) continue
      const dueInMs = lease.dueInMs(now)
      if (dueInMs <= 0) isDue = true
      else waitMs = Math.min(waitMs, dueInMs)
      // Also renew the leases that are due soon. Otherwise their times would drift apart, until
      // each needed a request of its own.
      if (dueInMs <= lease.latest.ttlMs / 6) soon.push(lease)
    }
    return { due: isDue ? soon : [], waitMs }
  }

  /**
   * Renews `leases` with one request. Retries until a leader has answered, or until none of these
   * leases needs the renewal any more.
   */
  readonly #renew = Effect.fnUntraced(
    { self: this },
    function*(this: LeaseRenewals, leases: ReadonlyArray<KeptLease>, clock: Clock.Clock) {
      for (const lease of leases) lease.isBeingRenewed = true
      for (let left = leases; left.length > 0; left = left.filter((lease) => this.#needs(lease))) {
        const sentAt = instant(clock)
        const query = { _tag: "KeepAlive", leases: left.map(({ id }) => id) } as const
        const answered = yield* Effect.exit(this.#store.read(query, ["KeptAlive", "NotLeading"]))
        if (answered._tag === "Success" && answered.value._tag === "KeptAlive") {
          const { driftPercent, leases: renewed, timeMs } = answered.value
          for (const [i, lease] of left.entries()) {
            this.#renewed(lease, { sentAt, ttlMs: renewed[i]?.ttlMs ?? 0, driftPercent, timeMs })
          }
          this.#changed.openUnsafe()
          return
        }
        const isRefused = Option.getOrUndefined(Exit.findErrorOption(answered))?._tag === "Unauthorized"
        for (const lease of left) lease.isRefused = isRefused
        yield* Effect.sleep(retryMs)
      }
    }
  )

  /** Returns whether a renewal that has failed must be tried again. */
  #needs(lease: KeptLease): boolean {
    if (lease.isResting) lease.isBeingRenewed = false
    return lease.isBeingRenewed && this.#leases.has(lease)
  }

  #renewed(lease: KeptLease, renewal: Renewal): void {
    lease.isBeingRenewed = false
    if (!this.#leases.has(lease)) return
    if (renewal.ttlMs === 0) this.#lose(lease, "Ended")
    else lease.renewed(renewal)
  }
}
