/**
 * Estimates the time on the Raft leader's clock. Times that one program writes and another reads
 * use this clock, so that a job is not delayed for an hour because one machine's clock is wrong.
 */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as KeyValueClient from "../../../layers/kv/KeyValueClient.ts"
import { bootMs } from "../../../services/time/BootClock.ts"
import * as TestHooks from "../../../services/time/TestHooks.ts"

/** The milliseconds for which an answer is reused before the leader is asked again. */
const askMs = 10_000

/** A round trip of more milliseconds than this has probably included an election. */
const roundTripMsMax = 100

interface Answer {
  readonly timeMs: number
  /** The time at which the answer arrived, in milliseconds since this machine's boot. */
  readonly atMs: number
  readonly roundTripMs: number
}

export class LeaderClock {
  readonly #store: KeyValueClient.Service
  readonly #clock: Clock.Clock
  #latest: Answer | undefined

  constructor(store: KeyValueClient.Service, clock: Clock.Clock) {
    this.#store = store
    this.#clock = clock
  }

  readonly #askOnce = Effect.suspend(() => {
    const sentMs = bootMs(this.#clock)
    return Effect.map(this.#store.leaderTimeMs, (timeMs) => {
      const atMs = bootMs(this.#clock)
      return this.#latest = { timeMs, atMs, roundTripMs: atMs - sentMs }
    })
  })

  /**
   * Asks the leader for its time, and asks once more if the answer was slow, as during an election.
   * The method `after` adds the measured round trip to every delay, so a slow answer would make all
   * delays too long.
   */
  readonly #ask = Effect.flatMap(this.#askOnce, ({ roundTripMs }) => {
    const usualMs = TestHooks.of(this.#store).roundTripMs ?? roundTripMsMax
    return roundTripMs > usualMs ? this.#askOnce : Effect.void
  })

  /**
   * Asks the leader if the last answer is older than `askMs`. After a second without an answer, the
   * caller goes on with the last one. The request continues until the client's deadline, so that an
   * answer over a slow link serves later callers.
   */
  readonly #refresh = Effect.suspend(() =>
    this.#latest !== undefined && bootMs(this.#clock) - this.#latest.atMs < askMs
      ? Effect.void
      : Effect.flatMap(
        Effect.forkDetach(Effect.ignore(this.#ask), { startImmediately: true }),
        (asking) => Effect.asVoid(Effect.timeoutOption(Effect.interruptible(Fiber.await(asking)), "1 second"))
      )
  )

  /**
   * The milliseconds since this machine's boot, for measuring durations. Setting the clock doesn't
   * affect them.
   */
  get elapsedMs(): number {
    return bootMs(this.#clock)
  }

  #sinceMs({ atMs, timeMs }: Answer): number {
    return Math.floor(timeMs + bootMs(this.#clock) - atMs)
  }

  /**
   * Returns the leader's last reported time plus the time since that answer arrived, so the result
   * is never ahead of the leader's clock. Until the first answer, it uses this machine's clock.
   */
  readonly nowMs: Effect.Effect<number> = Effect.map(
    this.#refresh,
    () => this.#latest === undefined ? this.#clock.currentTimeMillisUnsafe() : this.#sinceMs(this.#latest)
  )

  /**
   * Returns the time on the leader's clock at which `delayMs` from now will certainly have passed.
   * It adds the measured round trip, because `nowMs` can be behind by that much.
   */
  after(delayMs: number): Effect.Effect<number> {
    return Effect.map(this.nowMs, (nowMs) => nowMs + Math.ceil(this.#latest?.roundTripMs ?? 0) + delayMs)
  }
}
