/**
 * The logs of jobs. A log has one key for its latest lines and one for its older lines, so that a
 * new line rewrites only a short value. Each value has a line of JSON for each line of the log. A
 * value that is older than the job belongs to an earlier job with the same id.
 *
 * From feature level 4 on, further keys have the errors of the attempts, and the steps. They are
 * deleted together with the log, so a job with errors or steps has at least an empty log.
 */
import { Buffer } from "node:buffer"
import { hasFeature } from "../../../../support/Features.ts"
import type { Action } from "../JobCommands.ts"
import { errorsBytesMax, latestLogBytesMax, logBytesMax, sweptStepsMax } from "../Limits.ts"
import type { QueueKeys } from "../QueueKeys.ts"
import { encodeErrorLine, type StoredError } from "../QueueRecords.ts"
import type { Keys } from "./JobMoves.ts"

const lineBreak = 10

const none = new Uint8Array()

/** Returns the latest lines that fit into a log. */
export const lastLines = (parts: ReadonlyArray<Uint8Array>, bytesMax: number = logBytesMax): Uint8Array => {
  const all = Buffer.concat(parts)
  if (all.length <= bytesMax) return all
  return all.subarray(all.indexOf(lineBreak, all.length - bytesMax - 1) + 1 || all.length)
}

/** Adds lines to a job's log, if the worker still holds the job from this attempt. */
export const append = (store: Keys, keys: QueueKeys, log: Extract<Action, { readonly _tag: "Log" }>): void => {
  const { id, lines, revision, worker } = log
  if (store.get(keys.runningAt(worker, id))?.createRevision !== revision) return
  sweep(store, keys, id)
  const latest = [store.get(keys.log(id))?.value ?? none, lines]
  const isFull = latest.reduce((sum, part) => sum + part.length, 0) > latestLogBytesMax
  if (isFull) store.put(keys.olderLog(id), lastLines([store.get(keys.olderLog(id))?.value ?? none, ...latest]))
  store.put(keys.log(id), isFull ? none : Buffer.concat(latest))
}

/**
 * Creates an empty log for a job that has none. Call it before storing errors or steps, because
 * `sweep` deletes those only together with a log.
 */
export const begin = (store: Keys, keys: QueueKeys, id: string): void => {
  sweep(store, keys, id)
  if (store.get(keys.log(id)) === undefined) store.put(keys.log(id), none)
}

/** Adds the error of an attempt to those of its job. */
export const appendError = (store: Keys, keys: QueueKeys, id: string, error: StoredError): void => {
  begin(store, keys, id)
  const earlier = store.get(keys.errorsOf(id))?.value ?? none
  store.put(keys.errorsOf(id), lastLines([earlier, encodeErrorLine(error)], errorsBytesMax))
}

/**
 * Deletes a job's log, errors and steps if the job is gone, or if they belong to an earlier job
 * with the same id. `isEnding` means that this command is removing the job, so they are deleted in
 * any case.
 */
export const sweep = (store: Keys, keys: QueueKeys, id: string, isEnding: boolean = false): void => {
  const log = store.get(keys.log(id))
  if (log === undefined) return
  const job = store.get(keys.job(id))
  const isOwn = job === undefined
    ? store.get(keys.endOf(id)) !== undefined
    : log.revision > job.createRevision
  if (isOwn && !isEnding) return
  store.delete(log.key)
  store.delete(keys.olderLog(id))
  if (hasFeature(store, "attemptErrors")) store.delete(keys.errorsOf(id))
  if (hasFeature(store, "stuckJobs")) store.delete(keys.stuck + id)
  if (!hasFeature(store, "steps")) return
  const steps = store.first(keys.stepsOf(id), sweptStepsMax)
  const gone = steps.filter(({ revision }) => isEnding || revision < (job?.createRevision ?? Infinity))
  for (const { key } of gone) store.delete(key)
  // Leave an empty log, so that the leader comes back to delete the remaining steps.
  if (gone.length < steps.length || steps.length === sweptStepsMax) store.put(log.key, none)
}
