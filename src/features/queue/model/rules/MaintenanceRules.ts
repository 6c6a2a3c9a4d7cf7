/**
 * Executes `Keep`, the leader's maintenance command: moves due jobs into the queue, deletes expired
 * records, and recovers the jobs of dead workers.
 */
import { unescape } from "../../../../layers/kv/ReservedPrefixes.ts"
import { clockStepMs } from "../Limits.ts"
import { splitKey, timeIn } from "../QueueKeys.ts"
import * as Records from "../QueueRecords.ts"
import * as Attempts from "./AttemptRules.ts"
import * as Suspects from "./CrashRules.ts"
import * as DebounceOrder from "./DebounceOrder.ts"
import * as GroupRates from "./GroupRateRules.ts"
import type { Stored } from "./JobMoves.ts"
import * as Logs from "./LogRules.ts"
import * as RateLimits from "./RateLimitRules.ts"
import type { RuleContext } from "./RuleContext.ts"
import * as Stuck from "./StuckRules.ts"
import { wokenPlace } from "./WakeRules.ts"

export const maintain = (context: RuleContext, toCheck: ReadonlyArray<string>, seen: number | undefined): void => {
  const { keys, moves, store, timeMs } = context
  RateLimits.maintain(store, keys, timeMs, seen)
  for (const { key, value } of takeDue(context, keys.delayed)) {
    const { id } = splitKey(keys.delayed, key)
    const header = Records.decodeHeader(value)
    moves.wait(id, header, wokenPlace(store, keys, id, header) ?? Stuck.lastPlace(context, header))
  }
  for (const due of takeDue(context, keys.expiring)) expire(context, due)
  for (const key of toCheck) if (context.budget > 0) correct(context, key)
}

/**
 * Deletes the keys below `prefix` whose time has come, and returns them. It uses at most about half
 * of the work that the command has left (`context.budget`).
 */
const takeDue = (context: RuleContext, prefix: string): ReadonlyArray<Stored> => {
  const { store, timeMs } = context
  const rest = Math.ceil(context.budget / 2)
  const isDue = ({ key }: Stored): boolean => timeIn(prefix, key) <= timeMs
  const due = store.first(prefix, 1).some(isDue) ? store.first(prefix, rest).filter(isDue) : []
  return due.filter(({ key, value }) => {
    if (context.budget <= rest) return false
    context.take(key, value)
    return true
  })
}

const expire = ({ keys, moves, store }: RuleContext, due: Stored): void => {
  const { id } = splitKey(keys.expiring, due.key)
  Suspects.expire(store, keys, due)
  GroupRates.expire(store, keys, moves, due)
  // Update the job's flow before its record is deleted. If a worker of an earlier version has
  // completed the job, its parent may still lack the result.
  store.follow?.(id)
  const ended = store.get(keys.endOf(id))
  // A record with another revision belongs to a later job with this id.
  if (ended?.createRevision === due.createRevision) store.delete(ended.key)
}

/**
 * Checks a key that the leader has listed in `Keep`, and repairs it if that is still needed. The
 * kind of repair depends on the key's prefix.
 */
const correct = (context: RuleContext, key: string): void => {
  const { keys, store, timeMs } = context
  const found = store.get(key)
  if (key.startsWith(keys.groups)) return correctGroup(context, key, found)
  if (key.startsWith(keys.orders)) return DebounceOrder.settle(context, key)
  if (found === undefined) return
  if (key === keys.receiver) context.take(key)
  else if (key.startsWith(keys.starts)) GroupRates.stamp(store, keys, found, timeMs)
  else if (key.startsWith(keys.logs)) Logs.sweep(store, keys, key.slice(keys.logs.length))
  else if (key.startsWith(keys.running)) recover(context, found)
  else if (key.startsWith(keys.delayed)) correctDelay(context, found)
}

/**
 * Marks the key's group, so that the command checks which of its jobs may run next. A job needs a
 * *turn* to run (`GroupRules.ts`). If the key is the turn of a job that has ended, this frees it.
 */
const correctGroup = (context: RuleContext, key: string, found: Stored | undefined): void => {
  const { keys, moves, store } = context
  const isTurn = key.startsWith(keys.turns)
  const { id, part: group } = splitKey(isTurn ? keys.turns : keys.waitingInGroups, key)
  moves.groups.add(unescape(group))
  if (found === undefined || !isTurn) return
  // Free the turn of a job that has ended, because workers of version 0.1.0 leave it behind.
  if (store.get(keys.job(id)) === undefined || store.get(keys.endOf(id)) !== undefined) context.take(key)
}

/** Restarts a delay after the clock was set back. */
const correctDelay = (context: RuleContext, { key, value }: Stored): void => {
  const { keys, store, timeMs } = context
  const delayMs = Records.decodeTimed(value).timeMs ?? Infinity
  const beganMs = timeIn(keys.delayed, key) - Math.max(0, delayMs)
  if (beganMs > timeMs + clockStepMs) {
    context.take(key)
    store.put(keys.delayedUntil(timeMs + delayMs, splitKey(keys.delayed, key).id), value)
  }
}

/**
 * Takes a job from a worker whose lease has ended, but only once the queue has another worker.
 * Until then, the first worker may come back and continue the job.
 */
const recover = (context: RuleContext, running: Stored): void => {
  const { keys, store } = context
  const { id, part: worker } = splitKey(keys.running, running.key)
  if (store.get(keys.worker(worker)) !== undefined || store.count(keys.hosts) === 0) return
  Attempts.endAfterCrash(context, id, running)
}
