/**
 * Gives the jobs of groups their *turns*. Only a job with a turn may wait for a worker or run, and
 * a group has at most `groupLimit` turns. With the feature `revocableTurns`, a job that has not
 * begun can lose its turn: to a more urgent job of its group, to an older one that was woken from a
 * wait in a step, or because a lower limit applies now. Without that feature, the key of a turn has
 * an empty value.
 */
import { hasFeature } from "../../../../support/Features.ts"
import { type JobHeader, priorityOf } from "../Job.ts"
import { holdersMax, turnsMax } from "../Limits.ts"
import { placeAfter, type QueueKeys, splitKey, timeIn } from "../QueueKeys.ts"
import { decodeHeader, decodeTurn, encodeTurn } from "../QueueRecords.ts"
import * as GroupRates from "./GroupRateRules.ts"
import type { Keys, Stored } from "./JobMoves.ts"
import { hasCoordinator, type RuleContext } from "./RuleContext.ts"
import { lastPlace } from "./StuckRules.ts"
import { continuesAttempt } from "./WakeRules.ts"

/** A job that has the turn of its group, and waits for a worker. */
export interface Holder {
  readonly id: string
  readonly key: string
  readonly header: JobHeader
  /** The job's place in its group's queue. It returns there if it loses the turn. */
  readonly place: string
}

/** Returns the lowest `groupLimit` among the queue's workers. It overrides the jobs' own limits. */
export const limitOfWorkers = (store: Keys, keys: QueueKeys): number | undefined => {
  const [first] = hasFeature(store, "workerGroupLimits") ? store.first(keys.groupLimits, 1) : []
  return first === undefined || hasCoordinator(store, keys)
    ? undefined
    : Math.max(1, timeIn(keys.groupLimits, first.key))
}

const turnOf = (store: Keys, keys: QueueKeys, group: string, id: string) =>
  decodeTurn(store.get(`${keys.turnsOf(group)}${id}`)?.value)

/**
 * Returns the job's own group limit if its turn was given under a worker's `groupLimit`. Once that
 * worker is gone, the turn must be checked against the job's own limit.
 */
export const limitAfterWorkers = (store: Keys, keys: QueueKeys, id: string, header: JobHeader): number | undefined => {
  const group = hasFeature(store, "workerGroupLimits") ? header.options?.group : undefined
  const isBorrowed = group !== undefined && turnOf(store, keys, group.name, id).isBorrowed
  return isBorrowed && !hasCoordinator(store, keys) ? group.limit : undefined
}

/**
 * Converts a waiting job to a `Holder`. A turn that was given at an earlier feature level has no
 * stored place, so the job counts as the first of its priority.
 */
export const toHolder = (store: Keys, keys: QueueKeys, { key, value }: Stored): Holder => {
  const { id } = splitKey(keys.waiting, key)
  const header = decodeHeader(value)
  const { place } = turnOf(store, keys, header.options?.group?.name ?? "", id)
  return { id, key, header, place: place ?? placeAfter(0, 0, priorityOf(header)) }
}

/**
 * Returns about `count` holders of a group, sorted so that the last in the group's order is first.
 */
const holders = (store: Keys, keys: QueueKeys, group: string, count: number = turnsMax): Array<Holder> => {
  const turns = keys.turnsOf(group)
  const found = new Array<Holder>()
  for (let from = turns, read = 0; read < turnsMax && found.length < count; read += holdersMax) {
    const page = store.first(turns, holdersMax, from)
    for (const { key } of page) {
      const job = store.placeOf(keys, key.slice(turns.length))
      const holder = job?.key.startsWith(keys.waiting) === true ? toHolder(store, keys, job) : undefined
      if (holder?.header.options?.group?.name === group) found.push(holder)
      from = `${key}\0`
    }
    if (page.length < holdersMax) break
  }
  return found.toSorted((a, b) => Number(a.place < b.place) - Number(a.place > b.place))
}

/**
 * Returns true if some waiting job may have a lower priority than `header`. This cheap test saves
 * reading a group's holders when none of them can be overtaken.
 */
const hasLessUrgent = (store: Keys, keys: QueueKeys, header: JobHeader): boolean => {
  const behind = `${placeAfter(0, 0, priorityOf(header)).slice(0, -23)}:`
  return store.first(keys.waiting, 1, `${keys.waiting}${behind}`).length + store.first(keys.suspects, 1).length > 0
}

const overtakes = (store: Keys, place: string, header: JobHeader, holder: Holder): boolean =>
  continuesAttempt(store, header) ? place < holder.place : priorityOf(header) > priorityOf(holder.header)

/**
 * Finds the jobs at the head of a group's queue that may take another job's turn, because they have
 * a higher priority, or are older and were woken. Returns each with the holder that loses its turn.
 */
const overtaking = (store: Keys, keys: QueueKeys, group: string): ReadonlyArray<readonly [Stored, Holder]> => {
  const [next] = hasFeature(store, "revocableTurns") ? store.first(keys.waitingIn(group), 1) : []
  const header = next && decodeHeader(next.value)
  if (header === undefined || !(continuesAttempt(store, header) || hasLessUrgent(store, keys, header))) return []
  const last = holders(store, keys, group, holdersMax)
  return store.first(keys.waitingIn(group), last.length).flatMap((job, i) => {
    const holder = last[i]
    const { part: place } = splitKey(keys.waitingIn(group), job.key)
    return holder && overtakes(store, place, decodeHeader(job.value), holder) ? [[job, holder] as const] : []
  })
}

/** Takes a holder's turn away, and puts the job back into its group's queue. */
export const withdraw = (context: RuleContext, { header, id, key, place }: Holder): void => {
  context.take(key)
  context.moves.endTurn(id, header)
  context.moves.wait(id, header, place)
}

/** Takes back the turns that a group has beyond `limit`. Returns true if this job may begin. */
export const keepsTurn = (context: RuleContext, job: Stored, group: string, limit: number): boolean => {
  const { keys, store } = context
  const excess = (): number => store.count(keys.turnsOf(group)) - limit
  if (excess() > 0 && context.budget > 0 && store.get(job.key) !== undefined) {
    const last = holders(store, keys, group)
    const chosen = last.length > 0 ? last : [toHolder(store, keys, job)]
    for (const holder of chosen.slice(0, Math.min(Math.ceil(excess()), context.budget))) withdraw(context, holder)
  }
  return excess() <= 0
}

const giveTurn = (context: RuleContext, group: string, { key, value }: Stored, isBorrowed: boolean): void => {
  const { keys, moves, store } = context
  const { id, part: place } = splitKey(keys.waitingIn(group), key)
  const turn = hasFeature(store, "revocableTurns") ? encodeTurn(place, isBorrowed) : ""
  const header = decodeHeader(value)
  context.take(key, value)
  // Store no turn for a job whose damaged header doesn't name this group, because the job would not
  // free the turn when it ends.
  if (header.options?.group?.name === group) store.put(`${keys.turnsOf(group)}${id}`, turn)
  const isStuckLast = lastPlace(context, header) !== undefined
  if (continuesAttempt(store, header) || isStuckLast) moves.offerAt(id, header, place)
  else moves.offer(id, header)
}

/**
 * Counts the jobs at the head of a group that continue after a wait in a step, up to `max`. The
 * group's rate limit doesn't apply to them.
 */
const countWoken = (store: Keys, waiting: string, max: number): number => {
  const jobs = store.first(waiting, max)
  const other = jobs.findIndex(({ value }) => !continuesAttempt(store, decodeHeader(value)))
  return other === -1 ? jobs.length : other
}

/** Gives out the free turns of the groups that the command has changed. */
export const giveTurns = (context: RuleContext): void => {
  const { keys, moves, store } = context
  if (moves.groups.size === 0 || hasCoordinator(store, keys)) return
  const ofWorkers = limitOfWorkers(store, keys)
  const rate = GroupRates.inForce(store, keys)
  for (const group of moves.groups) {
    const waiting = keys.waitingIn(group)
    const turns = keys.turnsOf(group)
    const [next] = store.first(waiting, 1)
    if (next === undefined) continue
    const header = decodeHeader(next.value)
    const free = (ofWorkers ?? header.options?.group?.limit ?? 1) - store.count(turns)
    const woken = continuesAttempt(store, header) ? countWoken(store, waiting, Math.min(free, context.budget)) : 0
    const count = Math.min(free, woken + Math.max(0, GroupRates.left(store, keys, group, rate)), context.budget)
    for (const job of store.first(waiting, count)) {
      if (context.budget <= 0) return
      giveTurn(context, group, job, ofWorkers !== undefined)
    }
    for (const [job, holder] of overtaking(store, keys, group)) {
      if (context.budget <= 0) return
      withdraw(context, holder)
      giveTurn(context, group, job, ofWorkers !== undefined)
    }
  }
}
