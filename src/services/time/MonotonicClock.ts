/** Reads the monotonic clock, which does not jump when somebody sets the time of the machine. */
import type * as Clock from "effect/Clock"

type ReadNanos = (() => bigint) & { readonly inMs?: () => number }

export const monotonicMs = (clock: Clock.Clock): number =>
  (clock.monotonicTimeNanosUnsafe as ReadNanos).inMs?.() ?? Number(clock.monotonicTimeNanosUnsafe()) / 1e6

/**
 * Builds the method `monotonicTimeNanosUnsafe` for a simulated clock. The method's extra property
 * `inMs` lets `monotonicMs` read the time without converting a `bigint`, which is slow.
 */
export const simulatedNanos = (nowMs: () => number): ReadNanos =>
  Object.assign(() => toNanos(nowMs()), { inMs: () => Math.round(nowMs() * 1e6) / 1e6 })

export const toNanos = (ms: number): bigint => BigInt(Math.floor(ms)) * 1_000_000n + BigInt(Math.round(ms % 1 * 1e6))
