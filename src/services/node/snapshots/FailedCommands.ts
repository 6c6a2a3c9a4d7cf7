/**
 * Makes sure that a snapshot covers every command that failed in the state machine. Otherwise a
 * server could restart with a version of the program in which the command succeeds, and apply it
 * from its log although the other servers haven't.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type { LogIndex } from "../../../domain/Entry.ts"
import type { Compactor } from "./Compactor.ts"

/** The minimum time between two of these snapshots, in milliseconds. */
const pauseMsMin = 60_000

/**
 * The pause is at least this many times the duration of the snapshot, because snapshots of a large
 * state take long.
 */
const pausePerSnapshot = 10

/**
 * The maximum pause, in milliseconds. Without it, a snapshot that was slow only because of a
 * stalled state machine, or a suspended process, would cause a very long pause.
 */
const pauseMsMax = 3_600_000

export interface FailedCommands {
  /**
   * Records that a command failed at entry `index` or before it. All entries up to `index` have
   * been applied.
   */
  readonly failed: (index: LogIndex) => void
  readonly run: Effect.Effect<never>
}

/**
 * Builds the loop that takes these snapshots. `covered` returns the last index of the latest
 * snapshot.
 */
export const make = ({ take }: Pick<Compactor, "take">, covered: () => LogIndex): FailedCommands => {
  let lastFailed: LogIndex = 0
  const uncovered = Latch.makeUnsafe()

  const cover = Effect.gen(function*() {
    yield* uncovered.await
    if (covered() >= lastFailed) return void uncovered.closeUnsafe()
    const beganNanos = yield* Clock.monotonicTimeNanos
    // The compactor reports and counts a failed snapshot. This loop tries again after the pause.
    yield* Effect.ignore(take)
    const tookMs = Number((yield* Clock.monotonicTimeNanos) - beganNanos) / 1e6
    yield* Effect.sleep(Math.min(Math.max(pauseMsMin, pausePerSnapshot * tookMs), pauseMsMax))
  })

  return {
    failed: (index) => {
      lastFailed = Math.max(lastFailed, index)
      uncovered.openUnsafe()
    },
    run: Effect.forever(cover)
  }
}
