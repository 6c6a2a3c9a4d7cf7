/** Adds debounced jobs, from feature level 4 on. A job's id begins with its debounce key. */
import { hasFeature } from "../../../../support/Features.ts"
import { isAmount, type JobHeader, keepMsOf, priorityOf } from "../Job.ts"
import type { BulkResult, NewJob } from "../JobCommands.ts"
import { debounced, debouncedId, fits, longestKey, type QueueKeys } from "../QueueKeys.ts"
import { decodeHeader, decodeTimed, encodeHeader } from "../QueueRecords.ts"
import * as DebounceOrder from "./DebounceOrder.ts"
import type { Keys, Moves, Stored } from "./JobMoves.ts"
import { continuesAttempt } from "./WakeRules.ts"

/**
 * Returns the key that holds a job's state, if the job has not begun. Checking `attempts` isn't
 * enough, because it is also 0 while the job waits in a step.
 */
const unbegun = (store: Keys, keys: QueueKeys, series: string, id: string): Stored | undefined => {
  const place = store.placeOf(keys, id)
  const isOrdered = hasFeature(store, "debounceOrder")
  const isHeld = isOrdered && place?.key.startsWith(keys.held) === true
  if (place === undefined || (place.key.startsWith(keys.blocked) && !isHeld)) return undefined
  // A newer job with this key has already run, and an operator has retried this older one. The
  // older job will be replaced and not run, so it must not get the new payload.
  if (isOrdered && DebounceOrder.overtakerOf(store, keys, series, id) !== undefined) return undefined
  const header = decodeHeader(place.value)
  const hasBegun = header.attempts !== 0 || continuesAttempt(store, header) || store.count(keys.stepsOf(id)) > 0
  return hasBegun ? undefined : place
}

/**
 * Returns the time beyond which a debounced job can't be postponed. It is the earliest deadline
 * that the `maxDelay` of this call or of an earlier one has set.
 */
const latestMsOf = ({ options }: JobHeader, before: JobHeader | undefined, timeMs: number): number => {
  const earlierMs = before?.options?.latestMs
  const ownMs = isAmount(options?.maxDelayMs) ? timeMs + options.maxDelayMs : Infinity
  return isAmount(earlierMs) ? Math.min(earlierMs, ownMs) : ownMs
}

const isInSameLine = (a: JobHeader, b: JobHeader): boolean =>
  priorityOf(a) === priorityOf(b) && a.options?.group?.name === b.options?.group?.name

/**
 * Adds or replaces a debounced job. `job.id` is the debounce key. In the result, `last` is the
 * job's full id, and `count` is 1 if the job is new.
 */
export const add = (store: Keys, keys: QueueKeys, moves: Moves, job: NewJob, timeMs: number): BulkResult => {
  const { dueMs, element: payload, id: key } = job
  const series = debounced(key)
  const isOrdered = hasFeature(store, "debounceOrder")
  let header = decodeHeader(job.ticket)
  const latest = store.first(keys.job(series), 1)[0]?.key.slice(keys.jobs.length)
  const place = latest === undefined ? undefined : unbegun(store, keys, series, latest)
  const id = (place && latest) ?? debouncedId(key, store.revision)
  if (!fits(longestKey(keys, id))) throw new Error("the id of a job must fit into a key")
  const before = place && decodeHeader(place.value)
  // Don't shorten `keep`, because an earlier caller may be waiting for the result.
  if (before !== undefined && keepMsOf(before) > keepMsOf(header)) {
    header = { ...header, options: { ...header.options, keepMs: keepMsOf(before) } }
  }
  const latestMs = isOrdered ? latestMsOf(header, before, timeMs) : Infinity
  if (latestMs < Infinity) header = { ...header, options: { ...header.options, latestMs } }
  if (place !== undefined && before !== undefined) {
    // A job whose `maxDelay` has passed keeps its place in the queue. Otherwise, a steady stream of
    // calls would keep moving it behind a backlog.
    if (latestMs <= timeMs && isInSameLine(before, header)) {
      store.put(keys.job(id), payload)
      store.put(place.key, encodeHeader(header, decodeTimed(place.value).timeMs))
      return { count: 0, last: id }
    }
    store.delete(place.key)
    moves.endTurn(id, before)
  } else if (isOrdered && latest !== undefined) DebounceOrder.record(store, keys, series)
  store.put(keys.job(id), payload)
  if (dueMs === undefined || latestMs <= timeMs) moves.wait(id, header)
  else if (latestMs < dueMs) store.put(keys.delayedUntil(latestMs, id), encodeHeader(header, latestMs - timeMs))
  else store.put(keys.delayedUntil(dueMs, id), encodeHeader(header, decodeTimed(job.ticket).timeMs))
  return { count: Number(place === undefined), last: id }
}
