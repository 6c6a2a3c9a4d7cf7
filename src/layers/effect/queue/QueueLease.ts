/**
 * The lease of a process that works on queues. Its id is the name of the worker: when the lease
 * ends, other workers take over the jobs that this name has claimed.
 *
 * Only the cluster can end the lease. A worker that gave it up by its own clock, as the holder of a
 * lock must, would lose all jobs whenever the cluster is down for long. A job that another worker
 * has taken over is protected by the revision of its claim.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import type * as Durations from "../../../services/Durations.ts"
import { monotonicMs } from "../../../services/MonotonicClock.ts"
import * as Pauses from "../../../services/RestartPauses.ts"
import type * as KeyValueClient from "../../kv/Client.ts"

export interface Worker {
  /** The id of the lease. A later lease of the same process has another one. */
  readonly id: string
  readonly ttlMs: number
  /** Returns true if the lease certainly lasts. Otherwise only the cluster knows. */
  readonly isAlive: () => boolean
  /** Completes when the cluster has ended the lease. */
  readonly ended: Effect.Effect<void>
}

export const pauses = Pauses.growing({ firstMs: 100, longestMs: 5000 })

/** The longest time for which a closing layer waits for the end of its lease. */
const endsWithin = "5 seconds"

/** The part of its time for which a lease certainly lasts, even if clocks differ. */
const certainPart = 0.8

/** Renews a lease until the cluster has ended it. */
const renew = (
  { leases }: KeyValueClient.Service,
  { id, ttlMs }: KeyValueClient.LeaseStatus,
  onRenewed: (sentMs: number) => void
): Effect.Effect<void> =>
  Clock.Clock.pipe(
    Effect.flatMap((clock) => {
      const sentMs = monotonicMs(clock)
      return Effect.tap(leases.keepAlive(id), () => Effect.sync(() => onRenewed(sentMs)))
    }),
    Effect.retry({
      while: ({ _tag }) => _tag !== "LeaseNotFound",
      schedule: Schedule.spaced(Math.min(1000, ttlMs / 10))
    }),
    Effect.delay(ttlMs / 3),
    Effect.forever,
    Effect.ignore
  )

/**
 * Returns an effect that waits for the present worker. The first call grants the lease. If it is
 * lost, another one follows.
 */
export const make = Effect.fnUntraced(function*(
  store: KeyValueClient.Service,
  ttl: Durations.Input
): Effect.fn.Return<{ readonly worker: Effect.Effect<Worker> }, never, Scope.Scope> {
  const isNeeded = Latch.makeUnsafe()
  const isGranted = Latch.makeUnsafe()
  let present: Worker | undefined
  const hold = Effect.scoped(Effect.gen(function*() {
    const clock = yield* Clock.Clock
    let renewedMs = monotonicMs(clock)
    const lease = yield* Effect.acquireRelease(
      store.leases.grant({ ttl }),
      ({ id }) => Effect.ignore(Effect.timeoutOption(Effect.interruptible(store.leases.revoke(id)), endsWithin))
    )
    const hasEnded = Latch.makeUnsafe()
    present = {
      id: String(lease.id),
      ttlMs: lease.ttlMs,
      isAlive: () => monotonicMs(clock) < renewedMs + certainPart * lease.ttlMs,
      ended: Effect.asVoid(hasEnded.await)
    }
    isGranted.openUnsafe()
    yield* renew(store, lease, (sentMs) => void (renewedMs = sentMs))
    present = undefined
    isGranted.closeUnsafe()
    hasEnded.openUnsafe()
  }))
  yield* isNeeded.await.pipe(
    Effect.andThen(Effect.forever(hold)),
    Effect.tapError(({ message }) =>
      Effect.logWarning(`A worker of job queues gets no lease, and tries again: ${message}`)
    ),
    Effect.retry(pauses),
    Effect.forkScoped
  )
  const granted: Effect.Effect<Worker> = Effect.suspend(() => {
    isNeeded.openUnsafe()
    return Effect.flatMap(isGranted.await, () => present === undefined ? granted : Effect.succeed(present))
  })
  return { worker: granted }
})
