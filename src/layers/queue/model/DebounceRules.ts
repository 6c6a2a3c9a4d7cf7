/** Adds debounced jobs, from feature level 4 on. Their ids begin with their key. */
import { keepMsOf } from "./Job.ts"
import type { BulkResult, NewJob } from "./JobCommands.ts"
import type { Keys, Moves, Stored } from "./JobMoves.ts"
import { debounced, debouncedId, fits, longestKey, type QueueKeys } from "./QueueKeys.ts"
import { decodeHeader, decodeTimed, encodeHeader } from "./QueueRecords.ts"

/** Returns the place of a job that has not begun. A suspended one has used no attempt either. */
const unbegun = (store: Keys, keys: QueueKeys, id: string): Stored | undefined => {
  const place = store.placeOf?.(keys, id)
  if (place === undefined || place.key.startsWith(keys.blocked)) return undefined
  return decodeHeader(place.value).attempts === 0 && store.count(keys.stepsOf(id)) === 0 ? place : undefined
}

/** The id of `job` is its key. The result has the real id, and counts the job if it is new. */
export const add = (store: Keys, keys: QueueKeys, moves: Moves, job: NewJob): BulkResult => {
  const { dueMs, element: payload, id: key } = job
  let header = decodeHeader(job.ticket)
  const latest = store.first(keys.job(debounced(key)), 1)[0]?.key.slice(keys.jobs.length)
  const place = latest === undefined ? undefined : unbegun(store, keys, latest)
  const id = (place && latest) ?? debouncedId(key, store.revision)
  if (!fits(longestKey(keys, id))) throw new Error("the id of a job must fit into a key")
  if (place !== undefined) {
    store.delete(place.key)
    const before = decodeHeader(place.value)
    moves.endTurn(id, before)
    // An earlier caller may be waiting for the result.
    if (keepMsOf(before) > keepMsOf(header)) {
      header = { ...header, options: { ...header.options, keepMs: keepMsOf(before) } }
    }
  }
  store.put(keys.job(id), payload)
  if (dueMs === undefined) moves.wait(id, header)
  else store.put(keys.delayedUntil(dueMs, id), encodeHeader(header, decodeTimed(job.ticket).timeMs))
  return { count: Number(place === undefined), last: id }
}
