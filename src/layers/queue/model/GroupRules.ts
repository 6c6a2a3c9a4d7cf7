/**
 * Takes back the turns of jobs that have not begun, from feature level 4 on: for a more urgent job
 * of their group, or because a lower limit applies now.
 *
 * The value of a turn is the place that its job has had in the group, and `borrowed` if the limit
 * of a worker has allowed it. Turns of earlier levels are empty.
 */
import type { Keys, Moves, Stored } from "./JobMoves.ts"
import { placeAfter, type QueueKeys, splitKey, timeIn } from "./QueueKeys.ts"
import { decodeTicket, priorityOf, textOf, type Ticket } from "./QueueRecords.ts"

/** A job that has the turn of its group, and waits for a worker. */
export interface Holder {
  readonly id: string
  readonly key: string
  readonly ticket: Ticket
  /** Its place in the group. */
  readonly place: string
}

/** The holders with which an urgent job is compared, and the turns that the rules look at. */
const sampleMax = 16
const turnsMax = 1024

const borrowed = " borrowed"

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

export const encodeTurn = (store: Keys, place: string, isBorrowed: boolean): string =>
  store.level < 4 ? "" : `${place}${isBorrowed ? borrowed : ""}`

const turnOf = (store: Keys, keys: QueueKeys, group: string, id: string): string =>
  textOf(store.get(`${keys.turnsOf(group)}${id}`)?.value.subarray(0, 64))

/** Returns the job's own limit if the limit of a worker has given it its turn. */
export const limitAfterWorkers = (store: Keys, keys: QueueKeys, id: string, { terms }: Ticket): number | undefined =>
  store.level >= 4 && terms?.group !== undefined && turnOf(store, keys, terms.group.name, id).endsWith(borrowed)
    && !hasCoordinator(store, keys)
    ? terms.group.limit
    : undefined

/** Returns a waiting job as a holder. A turn of an earlier level comes before all others. */
export const toHolder = (store: Keys, keys: QueueKeys, { key, value }: Stored): Holder => {
  const [{ id }, ticket] = [splitKey(keys.waiting, key), decodeTicket(value)]
  const stored = /^[+~]?[\d-]{23,28}(?= |$)/.exec(turnOf(store, keys, ticket.terms?.group?.name ?? "", id))?.[0]
  return { id, key, ticket, place: stored ?? placeAfter(0, 0, priorityOf(ticket)) }
}

/** Returns about `count` holders of a group, the one that would begin last first. */
export const holders = (store: Keys, keys: QueueKeys, group: string, count: number = turnsMax): Array<Holder> => {
  const [turns, found] = [keys.turnsOf(group), new Array<Holder>()]
  for (let [from, read] = [turns, 0]; read < turnsMax && found.length < count; read += sampleMax) {
    const page = store.first(turns, sampleMax, from)
    for (const { key } of page) {
      const job = store.placeOf?.(keys, key.slice(turns.length))
      const holder = job?.key.startsWith(keys.waiting) === true ? toHolder(store, keys, job) : undefined
      if (holder?.ticket.terms?.group?.name === group) found.push(holder)
      from = `${key}\0`
    }
    if (page.length < sampleMax) break
  }
  return found.toSorted((a, b) => Number(a.place < b.place) - Number(a.place > b.place))
}

/** Returns false if no job that waits for a worker can have a lower priority than this one. */
const hasLessUrgent = (store: Keys, keys: QueueKeys, { value }: Stored): boolean => {
  const behind = `${placeAfter(0, 0, priorityOf(decodeTicket(value))).slice(0, -23)}:`
  return store.first(keys.waiting, 1, `${keys.waiting}${behind}`).length + store.first(keys.suspects, 1).length > 0
}

/** Pairs the most urgent jobs that wait for a turn with the holders that have a lower priority. */
export const overtaking = (store: Keys, keys: QueueKeys, group: string): ReadonlyArray<readonly [Stored, Holder]> => {
  const [next] = store.level < 4 ? [] : store.first(keys.waitingIn(group), 1)
  if (next === undefined || !hasLessUrgent(store, keys, next)) return []
  const last = holders(store, keys, group, sampleMax)
  return store.first(keys.waitingIn(group), last.length).flatMap((job, i) => {
    const holder = last[i]
    return holder && priorityOf(decodeTicket(job.value)) > priorityOf(holder.ticket) ? [[job, holder] as const] : []
  })
}

/** Lets a holder wait for its turn again. */
export const withdraw = (moves: Moves, { id, place, ticket }: Holder): void => {
  moves.endTurn(id, ticket)
  moves.wait(id, ticket, place)
}
