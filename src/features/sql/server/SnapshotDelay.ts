/**
 * Delays a due snapshot during a large transaction, which arrives in several log entries. The
 * snapshot would otherwise have to copy all parts that have arrived so far.
 */
import * as Effect from "effect/Effect"
import type { LogUse } from "../../../services/machine/interface/DiskUse.ts"

/**
 * The phase is `Changing` while the parts of a large transaction arrive. After the commit, it is
 * `Settling` until a checkpoint has moved the pages out of the WAL. A snapshot would delay that
 * checkpoint.
 */
export type Phase = "Changing" | "Settling" | "Idle"

/** A snapshot waits only if the log has at least this size. */
const largeLogBytes = 8 << 20

/**
 * A snapshot is delayed at most until this fraction of the log is full. The leader pauses the
 * transaction at three quarters, and the followers should have begun their snapshots by then.
 */
const deferredShare = 11 / 16

/** The longest wait in the phase `Settling`, which a long read can prolong. */
const settlingMsMax = 3000

const pollMs = 20

const hasRoom = ({ bytes, bytesMax, entries, entriesMax }: LogUse): boolean =>
  bytes < deferredShare * bytesMax && 2 * entries < entriesMax

const untilIdle = Effect.fnUntraced(function*(phase: () => Phase, log: () => LogUse) {
  while (phase() === "Changing" && hasRoom(log())) yield* Effect.sleep(pollMs)
  for (let ms = 0; ms < settlingMsMax && phase() !== "Idle" && hasRoom(log()); ms += pollMs) {
    yield* Effect.sleep(pollMs)
  }
})

/** Returns an effect that waits for a better moment for a snapshot, or `undefined` for no wait. */
export const delaySnapshot = (phase: () => Phase, log: () => LogUse): Effect.Effect<void> | undefined =>
  phase() === "Changing" && log().bytes >= largeLogBytes ? untilIdle(phase, log) : undefined
