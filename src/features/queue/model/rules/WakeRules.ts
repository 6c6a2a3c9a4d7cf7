/**
 * Finds where a job goes in the queue after its wait in a step has ended, from feature level 5 on.
 * A *place* is the part of a waiting job's key that orders the queue. It consists of a priority, a
 * revision and a position within that revision.
 */
import { hasFeature } from "../../../../support/Features.ts"
import { type JobHeader, priorityOf } from "../Job.ts"
import { jobsMax } from "../Limits.ts"
import { placeAfter, type QueueKeys } from "../QueueKeys.ts"
import type { Keys } from "./JobMoves.ts"

/** The highest position that a place can have within a revision. */
const positionMax = 999_999

/** Returns true if the job's next run continues an attempt that has waited in a step. */
export const continuesAttempt = (store: Keys, { options }: JobHeader): boolean =>
  options?.suspended !== undefined && hasFeature(store, "wokenKeepsPlace")

/**
 * Returns roughly the place in the queue that a job had when it was added: just ahead of the jobs
 * that were added with it and have not begun. The exact place isn't stored, because that would make
 * every job larger. Jobs that were added together are instead ordered by when their first step ran,
 * which the revision of their log shows.
 */
export const originalPlace = (store: Keys, keys: QueueKeys, id: string, header: JobHeader): string => {
  const added = store.get(keys.job(id))?.createRevision ?? store.revision
  const begun = Math.max(added, store.get(keys.log(id))?.createRevision ?? store.revision)
  return placeAfter(Math.max(0, added - 2), Math.min(jobsMax + begun - added, positionMax), priorityOf(header))
}

/**
 * Returns the place in the queue for a job whose wait in a step has ended. Returns `undefined` for
 * other jobs, which go to the end of the queue.
 */
export const wokenPlace = (store: Keys, keys: QueueKeys, id: string, header: JobHeader): string | undefined =>
  continuesAttempt(store, header) ? originalPlace(store, keys, id, header) : undefined
