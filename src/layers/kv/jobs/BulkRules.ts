/**
 * Removes or retries many jobs that don't run, from feature level 4 on. One command takes a few
 * milliseconds, and returns the key behind which the next one continues.
 */
import { type Bulk, type BulkResult, weightOf } from "../v2/JobCommands.ts"
import type { Keys, Moves, Stored } from "./JobMoves.ts"
import * as Logs from "./LogRules.ts"
import { idIn, type QueueKeys } from "./QueueKeys.ts"
import { decodeEnd, decodeFailure, decodeOutcome, decodeTicket, forRetry, keepMsOf } from "./QueueRecords.ts"

/** The number of plain jobs in one command. */
const weightMax = 256

/** Reading so many bytes of a record counts as one more job. */
const jobBytes = 4096

const removeRecord = (store: Keys, keys: QueueKeys, id: string, { value }: Stored): void => {
  const { at, kept } = decodeEnd(value)
  if (kept !== undefined) store.delete(keys.expiringAt(at + keepMsOf(kept.ticket), id))
}

/** Returns false if the command leaves this job alone. */
const change = (store: Keys, keys: QueueKeys, moves: Moves, bulk: Bulk, place: Stored): boolean => {
  const { addedUpTo, isRetry, placedUpTo, state } = bulk
  const id = idIn(keys, keys[state], place.key)
  if (place.createRevision > placedUpTo || (store.get(keys.job(id))?.createRevision ?? 0) > addedUpTo) return false
  if (state === "ended" && decodeOutcome(place.value).type !== "completed") return false
  store.delete(place.key)
  if (state === "failed") store.delete(keys.endOf(id))
  if (state === "failed" && isRetry) {
    moves.wait(id, { ...forRetry(decodeFailure(place.value)), attempts: 0 })
    return true
  }
  if (state === "ended") removeRecord(store, keys, id, place)
  if (state === "waiting") moves.endTurn(id, decodeTicket(place.value))
  store.delete(keys.job(id))
  Logs.sweep(store, keys, id, true)
  return true
}

export const execute = (store: Keys, keys: QueueKeys, moves: Moves, bulk: Bulk): BulkResult => {
  const [prefix, from] = [keys[bulk.state], bulk.after === undefined ? undefined : `${bulk.after}\0`]
  let [count, weight] = [0, 0]
  for (const place of store.first(prefix, weightMax, from)) {
    count += Number(change(store, keys, moves, bulk, place))
    weight += weightOf(place.key, place.value) + place.value.length / jobBytes
    if (weight >= weightMax) return { count, last: place.key }
  }
  return { count }
}
