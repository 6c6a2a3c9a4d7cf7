/**
 * Starts a job anew, from feature level 6 on. The job's key is deleted and created again, so its
 * old steps, messages and idempotency keys count as those of an earlier job. This needs its own
 * command, because a client's transaction can't delete and create a key in one revision.
 */
import { flowKeysOf } from "../FlowRecords.ts"
import { forRetry } from "../Job.ts"
import type { BulkResult, JobPlace } from "../JobCommands.ts"
import { idIn, type QueueKeys } from "../QueueKeys.ts"
import { decodeHeader, decodeIfSound } from "../QueueRecords.ts"
import type { Keys, Moves } from "./JobMoves.ts"
import * as Logs from "./LogRules.ts"

/**
 * Restarts a job. In the result, `count` is 0 if the job has changed its state since the client
 * read it, or if its flow prevents the restart. In the second case, `last` is its id.
 */
export const restart = (store: Keys, keys: QueueKeys, moves: Moves, { place, revision }: JobPlace): BulkResult => {
  const states = [keys.waiting, keys.waitingInGroups, keys.blocked, keys.delayed, keys.failed]
  const state = states.find((prefix) => place.startsWith(prefix))
  const stored = store.get(place)
  if (state === undefined || stored?.createRevision !== revision) return { count: 0 }
  const id = idIn(keys, state, place)
  // Refuse while the job has pending children, which would go on beside those of the new run.
  const hasChildren = store.count(flowKeysOf({ queue: keys.name, id }).pending) > 0
  if (hasChildren || state === keys.blocked) return { count: 0, last: id }
  const header = state === keys.failed ? decodeIfSound("failed", stored.value) : decodeHeader(stored.value)
  const job = store.get(keys.job(id))
  if (header === undefined || job === undefined) throw new Error("the job is damaged; remove it, and add it again")

  // Copy the payload, because deleting its key below may free its bytes.
  const payload = new Uint8Array(job.value)
  for (const key of [job.key, place, keys.endOf(id)]) store.delete(key)
  Logs.sweep(store, keys, id, true)
  moves.endTurn(id, header)

  store.put(job.key, payload)
  const options = header.options && { ...header.options, suspended: undefined, hasWaited: undefined, stuck: undefined }
  moves.wait(id, forRetry({ ...header, attempts: 0, options }))
  return { count: 1 }
}
