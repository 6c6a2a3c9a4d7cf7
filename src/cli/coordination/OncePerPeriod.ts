/**
 * `titan lock --once-per`: runs a command once in each period of time, although cron starts it on
 * several machines. The lock alone is not enough: a short command may have ended on one machine
 * before another one starts it.
 *
 * A "call" is one start of `titan lock`. Runs are compared by the times of their calls, because a
 * command may wait long for the lock. All times are those of the Raft leader's clock, so that the
 * machines' clocks need not agree.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { type Held, whileHeld } from "../../features/coordination/HeldLock.ts"
import * as Lock from "../../features/coordination/Lock.ts"
import type { RequestError } from "../../features/coordination/RequestError.ts"
import { enter } from "../../features/coordination/SharedLeases.ts"
import { Patience } from "../../features/coordination/WaitLimit.ts"
import { KeyValueClient, type RevisionMismatch, type Value } from "../../layers/kv/KeyValueClient.ts"
import { prefixOf } from "../../layers/kv/ReservedPrefixes.ts"
import { isPassing, pauses, untilAnswered } from "../../services/retries/Retry.ts"
import { duration } from "../../services/text/Wording.ts"
import { bootMs } from "../../services/time/BootClock.ts"
import { CommandFailed, failed } from "../ExitCodes.ts"
import * as StandardError from "../text/StandardError.ts"
import * as SignalRelay from "./child/SignalRelay.ts"

/** The moment at which this program was started, and the length of the period. */
export interface Call {
  readonly periodMs: number
  /** The time by the leader's clock. */
  readonly atMs: number
  /** The time by which the clock of this machine is ahead of the leader's. */
  readonly aheadMs: number
}

/**
 * Returns the time by the leader's clock at which this program was started, which was `sinceMs`
 * ago. The leader's time comes from a lease, whose renewals report it. That costs no extra request,
 * because `enter` shares one lease among users of the same `ttlMs`, and so returns the lock's
 * lease.
 */
const recordCall = Effect.fnUntraced(function*(ttlMs: number, periodMs: number, sinceMs: number) {
  const shared = yield* Effect.acquireRelease(enter(yield* KeyValueClient, ttlMs), ({ leave }) => leave)
  const leaderMs = yield* (yield* shared.granted).leaderTimeMs
  return { periodMs, atMs: leaderMs - sinceMs, aheadMs: (yield* Clock.currentTimeMillis) - leaderMs }
}, Effect.scoped)

/**
 * Formats the value that is stored after a run: the time of the call, divided by the period. The
 * value always has a decimal point. That tells it apart from a record of version 0.1.0, which
 * stores and compares only the whole number of periods since 1970.
 */
export const formatRecord = ({ atMs, periodMs }: Call): string => (atMs / periodMs).toFixed(12)

/**
 * Returns true if the recorded run makes this call a repetition, because the two were called less
 * than half a period apart. A record without a decimal point comes from version 0.1.0, and must
 * equal the call's number of whole periods since 1970.
 */
export const isSamePeriod = (record: string, { atMs, periodMs }: Call): boolean => {
  const ran = Number(record)
  const called = atMs / periodMs
  return record.includes(".") ? Math.abs(called - ran) < 0.5 : ran === Math.floor(called)
}

const runKey = ({ name }: Held): string => prefixOf("runs", name)

const canPass = (error: RequestError | RevisionMismatch): boolean => isPassing(error) || error._tag === "DiskFull"

/**
 * Writes a record that the command has ended. Without it, the next machine would run the command
 * again. If no server answers or the store is full, this function therefore keeps the lock and
 * retries, until a signal asks this program to stop.
 *
 * If the lock is lost meanwhile, the record is still written, unless a later run has written its
 * own.
 */
const record = Effect.fnUntraced(function*(held: Held, call: Call, found: Option.Option<Value>) {
  const store = yield* KeyValueClient
  const key = runKey(held)
  const value = formatRecord(call)
  const ifRevision = Option.match(found, { onNone: () => 0, onSome: ({ revision }) => revision })
  const patience = new Patience(held.name, Infinity, yield* Clock.Clock)
  yield* held.store.put(key, value).pipe(
    Effect.catchTag("LockLost", () => store.put(key, value, { ifRevision })),
    Effect.tapError((error) => canPass(error) ? patience.warn(error) : Effect.void),
    Effect.retry({ while: (error) => canPass(error) && !SignalRelay.isStopAsked(), schedule: pauses }),
    Effect.catchTag("RevisionMismatch", () => Effect.void),
    Effect.catch(({ message }) => warnOfRepetition(message)),
    Effect.onInterrupt(() => warnOfRepetition("this program was stopped before a server answered"))
  )
})

const warnOfRepetition = (reason: string): Effect.Effect<void> =>
  StandardError.warn(
    `the command has ended, but that could not be recorded, so the next call runs it again: ${reason}`
  )

/**
 * The error for a machine whose cron may mean another period than the leader's clock shows. Nobody
 * can tell which of the clocks is right, so running the command could repeat it.
 */
const wrongClock = (aheadMs: number): CommandFailed =>
  new CommandFailed({
    exitCode: failed,
    message: `the command was not run, because the clock of this machine is ${duration(Math.abs(aheadMs))} ${
      aheadMs > 0 ? "ahead of" : "behind"
    } the clock of the cluster's leader, so --once-per can't tell whether it is due; set both clocks, for example by NTP`
  })

/**
 * Runs `work` and records that it has ended. If a command that was called in the same period has
 * already ended under this lock, it skips `work` and returns the exit code 0. If a machine dies
 * before its command has ended, there is no record, so the next machine runs the command again.
 *
 * Losing the lock interrupts `work`. Once `work` has ended, the record is written even without the
 * lock.
 */
export const runIn = <E, R>(held: Held, call: Call, work: Effect.Effect<number, E, R>) =>
  Effect.gen(function*() {
    const { aheadMs, periodMs } = call
    if (Math.abs(aheadMs) >= periodMs / 2) return yield* wrongClock(aheadMs)
    const found = yield* whileHeld(held, untilAnswered(held.store.get(runKey(held))))
    if (Option.isSome(found) && isSamePeriod(new TextDecoder().decode(found.value.value), call)) return 0
    const exitCode = yield* whileHeld(held, work)
    yield* record(held, call, found)
    return exitCode
  })

/**
 * Returns a function that runs a command under a lock once in each period. Call `oncePer` when the
 * program begins, because the time of that call decides which period a run belongs to.
 */
export const oncePer = (periodMs: number, ttlMs: number) =>
  Effect.clockWith((clock) => {
    const startMs = bootMs(clock)
    return Effect.succeed(
      <E, R>(name: string, work: (held: Held) => Effect.Effect<number, E, R>, options: Lock.Options) =>
        Effect.scoped(Effect.gen(function*() {
          const held = yield* Lock.acquire(name, options)
          const call = yield* whileHeld(held, recordCall(ttlMs, periodMs, bootMs(clock) - startMs))
          return yield* runIn(held, call, work(held))
        }))
    )
  })
