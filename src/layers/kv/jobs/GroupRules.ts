/**
 * Takes back the turns of jobs that have not begun, from feature level 4 on: for a more urgent job
 * of their group, or because the workers have a lower limit for groups.
 */
import { jobsMax } from "../v2/JobCommands.ts"
import type { Keys, Moves, Stored } from "./JobMoves.ts"
import { placeAfter, type QueueKeys, timeIn } from "./QueueKeys.ts"
import { decodeTicket, textOf, type Ticket } from "./QueueRecords.ts"
import { rankOf } from "./SuspectRules.ts"

/** A job that has the turn of its group, and waits for a worker. */
export interface Holder {
  readonly id: string
  readonly key: string
  readonly ticket: Ticket
}

/** Returns true if a worker of an earlier version gives the turns. It relies on being alone. */
export const hasCoordinator = (store: Keys, keys: QueueKeys): boolean =>
  textOf(store.get(keys.coordinator)?.value).endsWith(" groups")

/** Returns the lowest limit for groups that a worker has. It replaces those of the jobs. */
export const limitOfWorkers = (store: Keys, keys: QueueKeys): number | undefined => {
  const [first] = store.level < 4 ? [] : store.first(keys.groupLimits, 1)
  return first === undefined || hasCoordinator(store, keys)
    ? undefined
    : Math.max(1, timeIn(keys.groupLimits, first.key))
}

/** Returns the holders of a group, the one that would begin last first. */
export const holders = (store: Keys, keys: QueueKeys, group: string): ReadonlyArray<Holder> => {
  const turns = keys.turnsOf(group)
  return store.first(turns, jobsMax).flatMap(({ key }) => {
    const id = key.slice(turns.length)
    const place = store.placeOf?.(keys, id)
    if (place?.key.startsWith(keys.waiting) !== true) return []
    const ticket = decodeTicket(place.value)
    return ticket.terms?.group?.name === group ? [{ id, key: place.key, ticket, rank: rankOf(keys, place.key) }] : []
  }).toSorted((a, b) => Number(a.rank < b.rank) - Number(a.rank > b.rank))
}

const priorityOf = ({ terms }: Ticket): number => terms?.priority ?? 0

/** Pairs the most urgent jobs that wait for a turn with the holders that have a lower priority. */
export const overtaking = (store: Keys, keys: QueueKeys, group: string): ReadonlyArray<readonly [Stored, Holder]> => {
  const [next] = store.level < 4 ? [] : store.first(keys.waitingIn(group), 1)
  if (next === undefined) return []
  // Queues without priorities need no look at the holders.
  if (priorityOf(decodeTicket(next.value)) <= 0 && store.count(keys.waitingBelowZero) === 0) return []
  const last = holders(store, keys, group)
  return store.first(keys.waitingIn(group), last.length).flatMap((job, i) => {
    const holder = last[i]
    return holder && priorityOf(decodeTicket(job.value)) > priorityOf(holder.ticket) ? [[job, holder] as const] : []
  })
}

/** Lets a holder wait for its turn again, before the jobs that were added with it or later. */
export const withdraw = (store: Keys, keys: QueueKeys, moves: Moves, { id, key, ticket }: Holder): void => {
  const added = store.get(keys.job(id))?.createRevision ?? 0
  const next = Number(rankOf(keys, key).slice(-6)) || 0
  moves.endTurn(id, ticket)
  moves.wait(id, ticket, placeAfter(Math.max(0, added - 2), next, ticket.terms?.priority))
}
