/**
 * The rounds of a benchmark, as its processes see them. A process reads one round as JSON from each
 * input line. It answers each with one IPC message: a `Load`, or the problem that prevented it. It
 * keeps running between rounds, so that later rounds do not measure a process start.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { createInterface } from "node:readline"
import { closedLoop, type Load, openLoop } from "./load.ts"

/** The part of a round that every load has. */
export interface Timing {
  readonly inFlight: number
  /**
   * The start of the measurement in milliseconds since 1970, equal for all processes. The load
   * warms up until then.
   */
  readonly measureAtMs: number
  readonly seconds: number
  /**
   * Operations per second in an open loop, which does not wait for answers; latencies count from
   * each operation's due time. Without a rate, the loop is closed.
   */
  readonly rate?: number
}

export type Outcome = Load & { readonly cpuMs: number } | { readonly problem: string }

const nowSeconds = (): number => Date.now() / 1000

/** Repeats `operation` until `measureAtMs`, and then measures it. */
export const measure = Effect.fnUntraced(function*<E>(
  { inFlight, measureAtMs, rate, seconds }: Timing,
  operation: () => Effect.Effect<unknown, E>
) {
  const loop = (seconds: number) =>
    rate === undefined ? closedLoop({ inFlight, seconds, operation }) : openLoop({ rate, seconds, operation })
  yield* loop(Math.max(0, measureAtMs / 1000 - nowSeconds()))
  const before = process.cpuUsage()
  const load = yield* loop(seconds)
  const { system, user } = process.cpuUsage(before)
  return { ...load, cpuMs: (system + user) / 1000 }
})

/** Answers every round of the standard input. */
export const answer = <Round, E, R>(run: (round: Round) => Effect.Effect<Outcome, E, R>) =>
  Stream.runForEach(
    Stream.fromAsyncIterable(createInterface({ input: process.stdin }), (cause) => cause),
    (line) =>
      run(JSON.parse(line)).pipe(
        Effect.catchCause((cause) => Effect.succeed({ problem: String(Cause.squash(cause)) })),
        Effect.map((outcome) => process.send?.(outcome))
      )
  )
