/**
 * Cancels a job, from feature level 5 on. Unlike a plain removal, a cancellation sets `isCancelled`
 * in the job's flow record, so that `FlowRules.ts` also removes descendants that are running.
 */
import { isLocal } from "../../../../services/machine/encoding/Reply.ts"
import { encodeMember, flowKeysOf } from "../FlowRecords.ts"
import type { BulkResult, JobPlace, JobRef } from "../JobCommands.ts"
import { idIn, type QueueKeys } from "../QueueKeys.ts"
import { decodeHeader } from "../QueueRecords.ts"
import { FlowRules } from "./FlowRules.ts"
import type { Keys, Moves } from "./JobMoves.ts"

/**
 * Marks a job as cancelled in its flow, if it has children, and returns whether it did. Errors from
 * a damaged flow record are ignored, so that the job can still be cancelled.
 */
const markFlow = (store: Keys, job: JobRef): boolean => {
  try {
    const found = new FlowRules(store, 0).find(job)
    if (found?.state !== "present" || found.member.children === 0) return false
    store.put(flowKeysOf(job).member, encodeMember({ ...found.member, isCancelled: true }))
    return true
  } catch (cause) {
    if (isLocal(cause)) throw cause
    return false
  }
}

/**
 * Cancels a job. In the result, `count` is 0 if the job has changed its state since the client read
 * it. `last` is the job's id if it has children.
 */
export const cancel = (store: Keys, keys: QueueKeys, moves: Moves, { place, revision }: JobPlace): BulkResult => {
  const states = [keys.running, keys.waiting, keys.waitingInGroups, keys.blocked, keys.delayed]
  const state = states.find((prefix) => place.startsWith(prefix))
  const stored = store.get(place)
  if (state === undefined || stored?.createRevision !== revision) return { count: 0 }
  const id = idIn(keys, state, place)
  const hasChildren = markFlow(store, { queue: keys.name, id })
  // Delete the payload before the key of the job's state. In the other order, clients that watch
  // the queue would report the job as completed.
  store.delete(keys.job(id))
  store.delete(place)
  moves.endTurn(id, decodeHeader(stored.value))
  return hasChildren ? { count: 1, last: id } : { count: 1 }
}
