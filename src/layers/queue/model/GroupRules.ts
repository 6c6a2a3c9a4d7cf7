/**
 * Takes back the turns of jobs that have not begun, from feature level 4 on: for a more urgent job
 * of their group, or because a lower limit applies now.
 * Turns of earlier levels are empty.
 */
import { type JobHeader, priorityOf } from "./Job.ts"
import type { Keys, Moves, Stored } from "./JobMoves.ts"
import { holdersMax, turnsMax } from "./Limits.ts"
import { placeAfter, type QueueKeys, splitKey, timeIn } from "./QueueKeys.ts"
import { decodeHeader, decodeTurn, givesTurns } from "./QueueRecords.ts"

/** A job that has the turn of its group, and waits for a worker. */
export interface Holder {
  readonly id: string
  readonly key: string
  readonly header: JobHeader
  /** Its place in the group. */
  readonly place: string
}

/** Returns true if a worker of an earlier version gives the turns. It relies on being alone. */
export const hasCoordinator = (store: Keys, keys: QueueKeys): boolean => givesTurns(store.get(keys.coordinator)?.value)

/** Returns the lowest limit for groups that a worker has. It replaces those of the jobs. */
export const limitOfWorkers = (store: Keys, keys: QueueKeys): number | undefined => {
  const [first] = store.level < 4 ? [] : store.first(keys.groupLimits, 1)
  return first === undefined || hasCoordinator(store, keys)
    ? undefined
    : Math.max(1, timeIn(keys.groupLimits, first.key))
}

const turnOf = (store: Keys, keys: QueueKeys, group: string, id: string) =>
  decodeTurn(store.get(`${keys.turnsOf(group)}${id}`)?.value)

/** Returns the job's own limit if the limit of a worker has given it its turn. */
export const limitAfterWorkers = (store: Keys, keys: QueueKeys, id: string, header: JobHeader): number | undefined => {
  const group = store.level < 4 ? undefined : header.options?.group
  const isBorrowed = group !== undefined && turnOf(store, keys, group.name, id).isBorrowed
  return isBorrowed && !hasCoordinator(store, keys) ? group.limit : undefined
}

/** Returns a waiting job as a holder. A turn of an earlier level comes before all others. */
export const toHolder = (store: Keys, keys: QueueKeys, { key, value }: Stored): Holder => {
  const { id } = splitKey(keys.waiting, key)
  const header = decodeHeader(value)
  const { place } = turnOf(store, keys, header.options?.group?.name ?? "", id)
  return { id, key, header, place: place ?? placeAfter(0, 0, priorityOf(header)) }
}

/** Returns about `count` holders of a group, the one that would begin last first. */
export const holders = (store: Keys, keys: QueueKeys, group: string, count: number = turnsMax): Array<Holder> => {
  const turns = keys.turnsOf(group)
  const found = new Array<Holder>()
  for (let from = turns, read = 0; read < turnsMax && found.length < count; read += holdersMax) {
    const page = store.first(turns, holdersMax, from)
    for (const { key } of page) {
      const job = store.placeOf?.(keys, key.slice(turns.length))
      const holder = job?.key.startsWith(keys.waiting) === true ? toHolder(store, keys, job) : undefined
      if (holder?.header.options?.group?.name === group) found.push(holder)
      from = `${key}\0`
    }
    if (page.length < holdersMax) break
  }
  return found.toSorted((a, b) => Number(a.place < b.place) - Number(a.place > b.place))
}

/** Returns false if no job that waits for a worker can have a lower priority than this one. */
const hasLessUrgent = (store: Keys, keys: QueueKeys, { value }: Stored): boolean => {
  const behind = `${placeAfter(0, 0, priorityOf(decodeHeader(value))).slice(0, -23)}:`
  return store.first(keys.waiting, 1, `${keys.waiting}${behind}`).length + store.first(keys.suspects, 1).length > 0
}

/** Pairs the most urgent jobs that wait for a turn with the holders that have a lower priority. */
export const overtaking = (store: Keys, keys: QueueKeys, group: string): ReadonlyArray<readonly [Stored, Holder]> => {
  const [next] = store.level < 4 ? [] : store.first(keys.waitingIn(group), 1)
  if (next === undefined || !hasLessUrgent(store, keys, next)) return []
  const last = holders(store, keys, group, holdersMax)
  return store.first(keys.waitingIn(group), last.length).flatMap((job, i) => {
    const holder = last[i]
    return holder && priorityOf(decodeHeader(job.value)) > priorityOf(holder.header) ? [[job, holder] as const] : []
  })
}

/** Lets a holder wait for its turn again. */
export const withdraw = (moves: Moves, { id, place, header }: Holder): void => {
  moves.endTurn(id, header)
  moves.wait(id, header, place)
}
