/**
 * Stores steps, suspends jobs and wakes them, from feature level 4 on. A suspended job is a delayed
 * one that a message or its children can wake early. A woken job's handler runs from the start, and
 * waits again if it has to, so a needless wake does no harm.
 */
import { hasFeature } from "../../../../support/Features.ts"
import { flowKeysOf } from "../FlowRecords.ts"
import type { JobHeader, StoredOptions } from "../Job.ts"
import type { Action, BulkResult, NewStep, Outcome } from "../JobCommands.ts"
import { jobsMax, newerWorkerMs, stepKeysMax } from "../Limits.ts"
import { fits, type QueueKeys, readsHistories } from "../QueueKeys.ts"
import { decodeHeader } from "../QueueRecords.ts"
import { encodeStep, type Kind, overrun, stepKey, unreadKey } from "../StepRecords.ts"
import type { Keys, Moves, Stored } from "./JobMoves.ts"
import * as Logs from "./LogRules.ts"
import type { RuleContext } from "./RuleContext.ts"
import { originalPlace, wokenPlace } from "./WakeRules.ts"

/** Stores a step. Returns false if the job has it already, or if the worker has lost the job. */
export const add = (store: Keys, keys: QueueKeys, { id, name, revision, value, worker }: NewStep): boolean => {
  const job = store.get(keys.job(id))
  const key = keys.stepsOf(id) + name
  if (job === undefined || store.get(keys.runningAt(worker, id))?.createRevision !== revision) return false
  if ((store.get(key)?.revision ?? 0) > job.createRevision) return false
  Logs.begin(store, keys, id)
  store.put(key, value)
  return true
}

export const suspend = (
  store: Keys,
  keys: QueueKeys,
  moves: Moves,
  id: string,
  header: JobHeader,
  { dueMs, isForChildren }: Extract<Outcome, { readonly _tag: "Suspended" }>
): void => {
  // If a message or result came while the job ran, the worker may have missed it, so the job runs
  // again at once.
  const unread = store.get(unreadKey(keys, id))
  if (unread !== undefined) store.delete(unread.key)
  if (unread !== undefined && !hasFeature(store, "wokenKeepsPlace")) return moves.offer(id, header)
  const suspended = isForChildren ? "for children" : "in a step"
  const waiting: JobHeader = { ...header, options: { ...header.options, suspended } }
  if (unread !== undefined) return moves.offerAt(id, waiting, originalPlace(store, keys, id, header))
  moves.delay(id, waiting, dueMs, dueMs)
  if (!isForChildren) return
  // Rewrite the key of a failed child, if there is one. Programs that wait for the job's result
  // watch these keys, and so learn that the child now holds the job up.
  for (const { key, value } of store.first(flowKeysOf({ queue: keys.name, id }).failed, 1)) store.put(key, value)
  store.follow?.(id)
}

/**
 * Returns the header for a job that begins to run. It clears `suspended`, and notes in `hasWaited`
 * that the job has come back from a wait.
 */
export const resumed = (store: Keys, header: JobHeader): JobHeader => {
  if (!hasFeature(store, "steps") || header.options?.suspended === undefined) return header
  const options = { ...header.options, suspended: undefined }
  return { ...header, options: hasFeature(store, "histories") ? { ...options, hasWaited: true } : options }
}

/**
 * The path prefixes of records that older workers misread, because they know only format 1
 * (`StepRecords.ts`). Such a worker would run a failed step again, or treat a repeated name of a
 * sleep or wait as a mistake.
 */
const newerPaths: ReadonlyArray<string> = ["failed/", "attempt/", "+sleep/", "+wait/", "ended/"]

const isNewer = (worker: string): boolean => worker.endsWith(readsHistories)

const wouldMisread = (store: Keys, keys: QueueKeys, worker: string, id: string): boolean => {
  if (isNewer(worker) || !hasFeature(store, "histories") || store.get(keys.log(id)) === undefined) return false
  const since = store.get(keys.job(id))?.createRevision ?? Infinity
  return newerPaths.some((path) => store.first(keys.stepsOf(id) + path, 1).some(({ revision }) => revision > since))
}

/** Delays a waiting job, and returns true, if this worker would misread its history. */
export const leaveToNewer = (
  { keys, moves, store, timeMs }: RuleContext,
  worker: string,
  { header, id, stored }: { readonly header: JobHeader; readonly id: string; readonly stored: Stored }
): boolean => {
  if (!wouldMisread(store, keys, worker, id)) return false
  // The job's key may be gone: while checking an earlier job, this command can have moved this one
  // back into its group's queue.
  if (store.get(stored.key) === undefined) return true
  store.delete(stored.key)
  const reason = "a worker of an earlier version can't read the history of this job; start a worker of this version"
  const hasNewer = store.first(keys.workers, jobsMax).some(({ key }) => isNewer(key))
  const delayMs = hasNewer ? newerWorkerMs.present : newerWorkerMs.absent
  moves.delay(id, header, timeMs + delayMs, delayMs, reason)
  return true
}

/**
 * Returns a job's key below `delayed` if the job is suspended. With `only`, it must be suspended
 * for that reason.
 */
export const suspendedPlace = (
  store: Keys,
  keys: QueueKeys,
  id: string,
  only?: StoredOptions["suspended"]
): Stored | undefined => {
  const place = hasFeature(store, "steps") ? store.placeOf(keys, id) : undefined
  const reason = place?.key.startsWith(keys.delayed) === true ? decodeHeader(place.value).options?.suspended : undefined
  return reason !== undefined && reason === (only ?? reason) ? place : undefined
}

/**
 * Puts a suspended job back into the queue. If the job is running, this writes its `unread` key
 * instead, so that it runs again at once when it next tries to wait.
 */
export const wake = (store: Keys, keys: QueueKeys, moves: Moves, id: string): void => {
  const suspended = suspendedPlace(store, keys, id)
  if (suspended !== undefined) {
    store.delete(suspended.key)
    const header = decodeHeader(suspended.value)
    moves.wait(id, header, wokenPlace(store, keys, id, header))
  } else if (store.placeOf(keys, id) === undefined) store.put(unreadKey(keys, id), "")
}

/**
 * Stores a message at feature level 4, which keeps only the first message of each name, unless a
 * worker's schema has refused that message. In the result, `last` is set if the job exists, and
 * `count` is 1 if the message is new.
 */
export const send = (
  store: Keys,
  keys: QueueKeys,
  moves: Moves,
  { id, message, name }: Extract<Action, { readonly _tag: "Send" }>,
  timeMs: number
): BulkResult => {
  const job = store.get(keys.job(id))
  const key = stepKey(keys, id, "message", name)
  if (job === undefined) return store.get(keys.endOf(id)) ? { count: 0, last: id } : { count: 0 }
  const has = (kind: Kind): boolean => (store.get(stepKey(keys, id, kind, name))?.revision ?? 0) > job.createRevision
  // Replace a refused message only while the job doesn't run, because the worker that runs it may
  // be about to accept that message.
  const isRefused = has("refused") && !has("end") && (store.placeOf(keys, id) ?? store.get(keys.endOf(id)))
  if (isRefused) store.delete(stepKey(keys, id, "refused", name))
  else if (has("message") && name !== overrun) return { count: 0, last: id }
  if (!fits(key)) throw new Error("the id of the job and the name of the message must fit into a key")
  if (store.count(keys.stepsOf(id)) >= stepKeysMax) throw new Error("the job has too many steps and messages")
  Logs.begin(store, keys, id)
  store.put(key, encodeStep(timeMs, message))
  wake(store, keys, moves, id)
  return { count: 1, last: id }
}
