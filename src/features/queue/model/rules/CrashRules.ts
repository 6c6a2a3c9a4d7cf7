/**
 * Isolates a job that crashes its process, so that the other jobs of that process don't use up
 * their attempts. This applies from feature level 4 on. Every job of a dead worker becomes a
 * *suspect*. Most crashes are not caused by a job, so at first the suspects may run together again.
 * After a second crash, and for its last attempt, a suspect runs *apart*: meanwhile, its process
 * runs no other suspect of any queue.
 *
 * Suspects wait below their own prefix, so that other jobs can pass them. Each running suspect has
 * a *mark*: the key `_titan/suspects/PROCESS/REVISION/ID`, on its worker's lease. A key below
 * `expiring` deletes the mark after five minutes.
 */
import { keyBytesMax } from "../../../../layers/kv/model/Limits.ts"
import { allSuspects, prefixOf } from "../../../../layers/kv/ReservedPrefixes.ts"
import { hasFeature } from "../../../../support/Features.ts"
import type { JobHeader } from "../Job.ts"
import { markMs, marksMax } from "../Limits.ts"
import { type QueueKeys, rankOf, splitKey } from "../QueueKeys.ts"
import { decodeHeader, decodeMark, decodeTimed, encodeMark, textOf } from "../QueueRecords.ts"
import type { Keys, Stored } from "./JobMoves.ts"

type Company = "apart" | "together"

const crashesOf = ({ options }: Pick<JobHeader, "options">): number =>
  typeof options?.crashes === "number" ? options.crashes : 0

const withCrashes = (header: JobHeader, crashes: number | undefined): JobHeader => (
  { ...header, options: { ...header.options, crashes } }
)

export const afterCrash = (header: JobHeader): JobHeader => withCrashes(header, crashesOf(header) + 1)

/** Returns the header without its count of crashes, so that the job is no longer a suspect. */
export const cleared = (header: JobHeader): JobHeader => withCrashes(header, undefined)

const companyOf = ({ attempts, maxAttempts, options }: JobHeader): Company =>
  crashesOf({ options }) > 1 || attempts + 1 >= maxAttempts ? "apart" : "together"

const marksOf = (store: Keys, keys: QueueKeys, worker: string): string =>
  prefixOf("suspects", textOf(store.get(keys.hostOf(worker))?.value.subarray(0, 300)) || worker)

const markOf = (store: Keys, keys: QueueKeys, worker: string, revision: number, id: string): string =>
  `${marksOf(store, keys, worker)}${revision}/${id.slice(-200).toWellFormed()}`

/**
 * Reads a mark. The mark counts (`isLive`) only while the key of its running attempt exists. That
 * key is gone if the job was removed, for example.
 */
const readMark = (store: Keys, { createRevision, key, value }: Stored) => {
  const { company, running } = decodeMark(value)
  return { key, company, running, isLive: store.get(running)?.createRevision === createRevision }
}

const marksAt = (store: Keys, keys: QueueKeys, worker: string) =>
  store.first(marksOf(store, keys, worker), marksMax).map((mark) => readMark(store, mark))

/** One attempt of a suspect. */
interface Attempt {
  readonly worker: string
  readonly id: string
  readonly beganMs: number
}

/**
 * Writes the mark of a suspect that this command starts. `header` is its header before the start.
 */
export const mark = (store: Keys, keys: QueueKeys, { beganMs, id, worker }: Attempt, header: JobHeader): void => {
  for (const { isLive, key } of marksAt(store, keys, worker)) if (!isLive) store.delete(key)
  const key = markOf(store, keys, worker, store.revision, id)
  store.put(key, encodeMark(companyOf(header), keys.runningAt(worker, id)), store.get(keys.worker(worker))?.lease)
  store.put(keys.expiringAt(beganMs + markMs, id), key)
}

/** Deletes the mark of an attempt that has ended. `running` is the job's entry below `running`. */
export const unmark = (store: Keys, keys: QueueKeys, running: Stored): void => {
  const { id, part: worker } = splitKey(keys.running, running.key)
  store.delete(markOf(store, keys, worker, running.createRevision, id))
  store.delete(keys.expiringAt((decodeTimed(running.value).timeMs ?? 0) + markMs, id))
}

/**
 * Takes a due entry below `expiring`. If its value is the key of a mark of this queue, deletes that
 * mark.
 */
export const expire = (store: Keys, keys: QueueKeys, { value }: Stored): void => {
  const key = !hasFeature(store, "suspects") || value.length > keyBytesMax ? "" : textOf(value)
  const mark = key.startsWith(allSuspects) ? store.get(key) : undefined
  if (mark !== undefined && readMark(store, mark).running.startsWith(keys.root)) store.delete(key)
}

/**
 * Returns up to `count` suspects that a worker may begin now. No suspect overtakes an earlier one
 * that has to wait.
 */
export const allowed = (store: Keys, keys: QueueKeys, worker: string, count: number): ReadonlyArray<Stored> => {
  const company = marksAt(store, keys, worker).find(({ isLive }) => isLive)?.company
  if (company === "apart") return []
  const suspects = store.first(keys.suspects, count)
  const apart = suspects.findIndex(({ value }) => companyOf(decodeHeader(value)) === "apart")
  if (apart === -1) return suspects
  return suspects.slice(0, apart === 0 && company === undefined ? 1 : apart)
}

/** Returns the next waiting jobs for a worker, without the suspects that it may not begin now. */
export const nextJobs = (store: Keys, keys: QueueKeys, worker: string, count: number): ReadonlyArray<Stored> => {
  const first = store.first(keys.waiting, count)
  if (!hasFeature(store, "suspects") || first[0]?.key.startsWith(keys.suspects) !== true) return first
  return [...allowed(store, keys, worker, count), ...store.first(keys.waiting, count, keys.behindSuspects)]
    .map((job) => ({ job, rank: rankOf(keys, job.key) }))
    .toSorted((a, b) => Number(a.rank > b.rank) - Number(a.rank < b.rank))
    .slice(0, count).map(({ job }) => job)
}
