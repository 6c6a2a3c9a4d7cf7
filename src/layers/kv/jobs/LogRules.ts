/**
 * The logs of jobs. A log has two keys, so that a new line rewrites only a short value. Each value
 * has the revision that created the job, and then a line of JSON for each line of the log. The
 * revision tells the log from that of an earlier job with the same id.
 */
import { Buffer } from "node:buffer"
import type { Action } from "./JobCommands.ts"
import type { Keys } from "./JobMoves.ts"
import type { QueueKeys } from "./QueueKeys.ts"

/** A log keeps its latest lines up to this size. */
export const logBytesMax = 64 << 10

/** More lines move to the key of the older ones. */
const latestBytesMax = 4 << 10

const lineBreak = 10

/** Returns the latest lines that fit into a log. */
export const lastLines = (parts: ReadonlyArray<Uint8Array>): Uint8Array => {
  const all = Buffer.concat(parts)
  if (all.length <= logBytesMax) return all
  return all.subarray(all.indexOf(lineBreak, all.length - logBytesMax - 1) + 1 || all.length)
}

const headOf = (jobRevision: number): Buffer => Buffer.from(`${jobRevision}\n`)

/** Returns the lines in a value, if they belong to the job. A completed job has no revision. */
export const linesIn = (value: Uint8Array | undefined, jobRevision: number | undefined): Uint8Array => {
  if (value === undefined) return new Uint8Array()
  const start = value.indexOf(lineBreak) + 1
  const isOwn = jobRevision === undefined || headOf(jobRevision).equals(value.subarray(0, start))
  return value.subarray(isOwn ? start : value.length)
}

/** Adds lines to a log, while the attempt counts. */
export const append = (store: Keys, keys: QueueKeys, log: Extract<Action, { readonly _tag: "Log" }>): void => {
  const { id, lines, revision, worker } = log
  const job = store.get(keys.job(id))?.createRevision
  if (job === undefined || store.get(keys.runningAt(worker, id))?.createRevision !== revision) return
  sweep(store, keys, id)
  const latest = [linesIn(store.get(keys.log(id))?.value, job), lines]
  const isFull = latest.reduce((sum, part) => sum + part.length, 0) > latestBytesMax
  if (isFull) {
    const older = lastLines([linesIn(store.get(keys.olderLog(id))?.value, job), ...latest])
    store.put(keys.olderLog(id), Buffer.concat([headOf(job), older]))
  }
  store.put(keys.log(id), Buffer.concat([headOf(job), ...isFull ? [] : latest]))
}

/** Deletes a log whose job has gone. With `isEnding`, the job goes in this command. */
export const sweep = (store: Keys, keys: QueueKeys, id: string, isEnding: boolean = false): void => {
  const log = store.get(keys.log(id))
  if (log === undefined) return
  const job = store.get(keys.job(id))
  const isOwn = job === undefined
    ? store.get(keys.endOf(id)) !== undefined
    : Number.parseInt(Buffer.from(log.value.subarray(0, 20)).toString()) === job.createRevision
  if (isOwn && !isEnding) return
  store.delete(log.key)
  store.delete(keys.olderLog(id))
}
