/**
 * Limits how long a program that shuts down waits for its last requests, such as the release of a
 * lock.
 *
 * Finalizers run one after the other. If the cluster is unreachable, their timeouts would add up
 * until a service manager kills the program. So the waits of one client that time out one right
 * after the other share one time limit. Such a series of waits is called a *row*.
 */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { monotonicMs } from "../../../services/time/MonotonicClock.ts"

/**
 * The time that all waits in a row share, unless a wait has a longer `limitMs`. This is long enough
 * for the cluster to elect a leader.
 */
const totalMs = 2000

/**
 * The longest duration of a row. Late waits in a row are so short that they expire even if the
 * cluster is back, so without this limit the row would never end.
 */
const rowMsMax = 8000

/** If a wait begins within this time after the previous one timed out, both are in one row. */
const gapMs = 100

/** The shortest time that a wait gets, so that its request is at least sent. */
const shortestMs = 10

/**
 * Identifies a client by its `lease` function, because a wrapper around the client is another
 * object but has the same function.
 */
export interface Client {
  readonly lease: object
}

const rows = new WeakMap<object, { readonly beganMs: number; readonly expiredMs: number }>()

interface Deadline {
  readonly duration: number
  /** Call this when the wait expires, so that the next wait can continue the row. */
  readonly orElse: () => Effect.Effect<void>
}

/** Returns the deadline of a wait that begins now. */
export const deadlineOf = ({ lease: client }: Client, limitMs: number, clock: Clock.Clock): Deadline => {
  const nowMs = monotonicMs(clock)
  const row = rows.get(client)
  const isInRow = row !== undefined && nowMs - row.expiredMs <= gapMs && nowMs - row.beganMs < rowMsMax
  const beganMs = isInRow ? row.beganMs : nowMs
  return {
    duration: Math.min(limitMs, Math.max(shortestMs, beganMs + Math.max(totalMs, limitMs) - nowMs)),
    orElse: () => Effect.sync(() => void rows.set(client, { beganMs, expiredMs: monotonicMs(clock) }))
  }
}

/** Runs `wait`, and interrupts it after `limitMs`, or earlier if other waits have just expired. */
export const briefly = <E, R>(
  client: Client,
  wait: Effect.Effect<unknown, E, R>,
  limitMs: number = totalMs
): Effect.Effect<void, E, R> =>
  Effect.clockWith((clock) => Effect.timeoutOrElse(Effect.asVoid(wait), deadlineOf(client, limitMs, clock)))
