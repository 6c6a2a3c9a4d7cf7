/** Time limits for tests over real sockets that a pause of the process cannot exceed. */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import { monotonicMs } from "../../../src/services/time/MonotonicClock.ts"

const tickMs = 10

/** A pause counts as this many milliseconds at most. */
const pauseMsMax = 40

/**
 * Returns a real clock whose monotonic time and sleeps leave out the pauses of this process. Its
 * time of day and Node's own timers are not affected.
 */
export const pauselessClock = Effect.gen(function*() {
  const real = yield* Clock.Clock
  let seenMs = monotonicMs(real)
  let pausedMs = 0
  const nowMs = (): number => {
    const realMs = monotonicMs(real)
    pausedMs += Math.max(0, realMs - seenMs - pauseMsMax)
    seenMs = realMs
    return realMs - pausedMs
  }
  yield* Effect.acquireRelease(
    Effect.sync(() => setInterval(nowMs, tickMs)),
    (timer) => Effect.sync(() => clearInterval(timer))
  )
  const sleep = (duration: Duration.Duration): Effect.Effect<void> =>
    Effect.suspend(() => {
      const dueMs = nowMs() + Duration.toMillis(duration)
      return Effect.flatMap(real.sleep(duration), () => {
        const leftMs = dueMs - nowMs()
        return leftMs < 1 ? Effect.void : sleep(Duration.millis(leftMs))
      })
    })
  const monotonicTimeNanosUnsafe = () => BigInt(Math.round(nowMs() * 1e6))
  const clock: Clock.Clock = Object.create(real, {
    sleep: { value: sleep },
    monotonicTimeNanosUnsafe: { value: monotonicTimeNanosUnsafe },
    monotonicTimeNanos: { value: Effect.sync(monotonicTimeNanosUnsafe) }
  })
  return clock
})

/** Runs `effect` with `pauselessClock`, in a scope of its own. */
export const withoutPauses = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.scoped(Effect.flatMap(pauselessClock, (clock) => Effect.provideService(effect, Clock.Clock, clock)))

/** Options for a client that must not give up on a server, or ask it twice, because of a pause. */
export const patientAttempts = { attemptMs: 10_000 }
