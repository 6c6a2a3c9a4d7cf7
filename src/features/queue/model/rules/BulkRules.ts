/**
 * Removes or retries jobs in bulk, from feature level 4 on. Running jobs are left alone. One
 * command handles a batch that takes a few milliseconds, and returns the key after which the next
 * command continues.
 */
import { Buffer } from "node:buffer"
import { forRetry, keepMsOf } from "../Job.ts"
import { type Bulk, type BulkResult, weightOf } from "../JobCommands.ts"
import { bulkJobsMax, sweptStepsMax } from "../Limits.ts"
import { idIn, type QueueKeys } from "../QueueKeys.ts"
import { decodeHeader, decodeIfSound, decodeOutcome, encodeHeader } from "../QueueRecords.ts"
import type { Keys, Moves, Stored } from "./JobMoves.ts"
import * as Logs from "./LogRules.ts"

/** A large record counts as several jobs towards `bulkJobsMax`: one more per this many bytes. */
const jobBytes = 4096

const retry = (store: Keys, keys: QueueKeys, moves: Moves, id: string, { key, value }: Stored): boolean => {
  const failure = decodeIfSound("failed", value)
  if (failure === undefined) return false
  store.delete(key)
  store.delete(keys.endOf(id))
  moves.wait(id, decodeHeader(Buffer.from(encodeHeader({ ...forRetry(failure), attempts: 0 }))))
  return true
}

const removeExpiry = (store: Keys, keys: QueueKeys, id: string, { value }: Stored): void => {
  const header = decodeIfSound("completed", value)
  if (header !== undefined) store.delete(keys.expiringAt(decodeOutcome(value).at + keepMsOf(header), id))
}

/** A command, and flags about its queue that let it skip needless work for each job. */
interface Changing extends Bulk {
  readonly hasLogs: boolean
  readonly hasTurns: boolean
}

/** Removes or retries one job. Returns false if the command leaves this job alone. */
const change = (store: Keys, keys: QueueKeys, moves: Moves, bulk: Changing, place: Stored): boolean => {
  const { addedUpTo, isRetry, placedUpTo, state } = bulk
  const id = idIn(keys, keys[state], place.key)
  const job = keys.job(id)
  if (place.createRevision > placedUpTo || (store.get(job)?.createRevision ?? 0) > addedUpTo) return false
  if (state === "ended" && decodeOutcome(place.value).type !== "completed") return false
  if (state === "failed" && isRetry) return retry(store, keys, moves, id, place)
  store.delete(job)
  store.delete(place.key)
  if (state === "failed") store.delete(keys.endOf(id))
  if (state === "ended") removeExpiry(store, keys, id, place)
  if (state === "waiting" && bulk.hasTurns) moves.endTurn(id, decodeHeader(place.value))
  if (bulk.hasLogs) Logs.sweep(store, keys, id, true)
  return true
}

export const execute = (store: Keys, keys: QueueKeys, moves: Moves, bulk: Bulk): BulkResult => {
  const prefix = keys[bulk.state]
  const from = bulk.after === undefined ? undefined : `${bulk.after}\0`
  const changing = { ...bulk, hasLogs: store.count(keys.logs) > 0, hasTurns: store.count(keys.turns) > 0 }
  let count = 0
  let weight = 0
  for (const place of store.first(prefix, bulkJobsMax, from)) {
    if (changing.hasLogs) {
      weight += Math.min(sweptStepsMax, store.count(keys.stepsOf(idIn(keys, prefix, place.key)))) / 2
    }
    count += Number(change(store, keys, moves, changing, place))
    weight += weightOf(place.key, place.value) + place.value.length / jobBytes
    if (weight >= bulkJobsMax) return { count, last: place.key }
  }
  return { count }
}
