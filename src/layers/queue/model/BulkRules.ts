/**
 * Removes or retries many jobs that don't run, from feature level 4 on. One command takes a few
 * milliseconds, and returns the key behind which the next one continues.
 */
import { Buffer } from "node:buffer"
import { isLocal } from "../../../services/machine/Reply.ts"
import { type Bulk, type BulkResult, weightOf } from "./JobCommands.ts"
import type { Keys, Moves, Stored } from "./JobMoves.ts"
import * as Logs from "./LogRules.ts"
import { idIn, type QueueKeys } from "./QueueKeys.ts"
import {
  decodeEnd,
  decodeFailure,
  decodeOutcome,
  decodeTicket,
  encodeTicket,
  forRetry,
  keepMsOf,
  type Ticket
} from "./QueueRecords.ts"

/** The number of plain jobs in one command. */
const weightMax = 256

/** Reading so many bytes of a record counts as one more job. */
const jobBytes = 4096

const isFlat = (value: unknown, levels: number): boolean =>
  typeof value !== "object" || value === null
  || (levels > 0 && !Object.hasOwn(value, "toString") && Object.values(value).every((one) => isFlat(one, levels - 1)))

/** Returns `undefined` for a damaged ticket. A deep one could exhaust the stack of a server. */
const readTicket = (read: () => Ticket | undefined): Ticket | undefined => {
  try {
    const ticket = read()
    return isFlat(ticket, 3) ? ticket ?? undefined : undefined
  } catch (cause) {
    if (isLocal(cause)) throw cause
    return undefined
  }
}

const retry = (store: Keys, keys: QueueKeys, moves: Moves, id: string, { key, value }: Stored): boolean => {
  const failure = readTicket(() => decodeFailure(value))
  if (failure === undefined) return false
  store.delete(key)
  store.delete(keys.endOf(id))
  moves.wait(id, decodeTicket(Buffer.from(encodeTicket({ ...forRetry(failure), attempts: 0 }))))
  return true
}

const removeExpiry = (store: Keys, keys: QueueKeys, id: string, { value }: Stored): void => {
  const ticket = readTicket(() => decodeEnd(value).kept?.ticket)
  if (ticket !== undefined) store.delete(keys.expiringAt(decodeOutcome(value).at + keepMsOf(ticket), id))
}

/** A command, and the facts about its queue that spare each job some work. */
interface Changing extends Bulk {
  readonly hasLogs: boolean
  readonly hasTurns: boolean
}

/** Returns false if the command leaves this job alone. */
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
  if (state === "waiting" && bulk.hasTurns) moves.endTurn(id, decodeTicket(place.value))
  if (bulk.hasLogs) Logs.sweep(store, keys, id, true)
  return true
}

export const execute = (store: Keys, keys: QueueKeys, moves: Moves, bulk: Bulk): BulkResult => {
  const [prefix, from] = [keys[bulk.state], bulk.after === undefined ? undefined : `${bulk.after}\0`]
  const changing = { ...bulk, hasLogs: store.count(keys.logs) > 0, hasTurns: store.count(keys.turns) > 0 }
  let [count, weight] = [0, 0]
  for (const place of store.first(prefix, weightMax, from)) {
    count += Number(change(store, keys, moves, changing, place))
    weight += weightOf(place.key, place.value) + place.value.length / jobBytes
    if (weight >= weightMax) return { count, last: place.key }
  }
  return { count }
}
