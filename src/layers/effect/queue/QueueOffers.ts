/**
 * Adds jobs to queues.
 *
 * The order of jobs needs no shared counter. The place of a job in the queue is the store's
 * revision, which the client has read before. Every earlier job has a lower or equal one.
 */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as KeyValueClient from "../../kv/Client.ts"
import { refuseIf } from "../../kv/client/StoreAccess.ts"
import { byteKey } from "../../kv/client/StoreArguments.ts"
import { placeAfter, type QueueKeys } from "../../kv/jobs/QueueKeys.ts"
import { decodeEnd, encodeDelayed, type Terms, type Ticket } from "../../kv/jobs/QueueRecords.ts"
import * as Txn from "../../kv/Txn.ts"
import type { LeaderClock } from "../LeaderClock.ts"
import { wait } from "./QueueClaims.ts"
import { canBeGiven, chooseReceiver, give } from "./QueueGifts.ts"
import { idleWorkers, mapped, run, wake } from "./QueueWakes.ts"

export type RequestError = KeyValueClient.WriteError | KeyValueClient.RangeError

export interface Offer {
  readonly id: string
  readonly element: unknown
  readonly isCustomId: boolean
  readonly delay?: Duration.Duration | undefined
  readonly deduplicate?: "untilExecuted" | "untilRemoved" | undefined
}

/** A new job as it is stored. */
export interface NewJob {
  readonly id: string
  /** The element as JSON. */
  readonly value: string
  readonly isCustomId: boolean
  readonly delayMs: number | undefined
  /** Orders the jobs of one program. */
  readonly number: number
  readonly terms?: Terms | undefined
}

let latest = 0

/** Returns the number of the next job of this program. */
export const nextNumber = (): number => latest++

/**
 * Returns the problem with the id of a job. A delayed job gets its longest key later, when nobody
 * could be told.
 */
export const idProblem = (keys: QueueKeys, id: string): string | undefined =>
  byteKey(keys.waitingAt(placeAfter(0, 0, 1), id))

const ticketOf = ({ isCustomId, terms, value }: NewJob): Ticket => ({
  attempts: 0,
  elementBytes: value.length,
  isCustomId,
  maxAttempts: 0,
  terms
})

/** Returns the operation that lets a new job wait behind those that were added up to `revision`. */
const queue = Effect.fnUntraced(function*(clock: LeaderClock, keys: QueueKeys, job: NewJob, revision: number) {
  const { delayMs, id, number } = job
  return delayMs === undefined
    ? wait(keys, id, ticketOf(job), revision, number)
    : Txn.put(keys.delayedUntil(yield* clock.after(delayMs), id), encodeDelayed(ticketOf(job), delayMs))
})

/** Returns true if a worker has to be woken for the job. The coordinator looks after the others. */
export const needsWorker = ({ delayMs, terms }: NewJob): boolean => delayMs === undefined && terms?.group === undefined

/** The idle workers and the revision that a new job needs to know. */
export interface Present {
  readonly idle: Txn.Page
  readonly revision: number
}

/** Reads which workers are idle, and the present revision. */
export const look = (client: KeyValueClient.Service, keys: QueueKeys): Effect.Effect<Present, RequestError> =>
  Effect.map(run(client, idleWorkers(keys)), ({ results: [idle], revision }) => ({ idle, revision }))

/** Returns the operation that adds a job if its id is new. Ids that a program makes always are. */
const addIfNew = (
  keys: QueueKeys,
  { id, isCustomId, value }: NewJob,
  ...others: ReadonlyArray<Txn.Operation<unknown>>
) =>
  Txn.if(...(isCustomId ? [Txn.isMissing(keys.job(id)), Txn.isMissing(keys.endOf(id))] : []))
    .then(Txn.put(keys.job(id), value), ...others)

/**
 * Returns the transaction that adds jobs whose ids are new, and wakes workers for them. A single
 * job is given to an idle worker, unless `mayGive` is false: a transaction can give each worker
 * only one job. The result says which of the ids were new.
 */
export const addition = Effect.fnUntraced(function*(
  clock: LeaderClock,
  keys: QueueKeys,
  jobs: ReadonlyArray<NewJob>,
  { idle, revision }: Present,
  mayGive = true
) {
  const woken = jobs.filter(needsWorker).length
  const waking = woken === 0 ? [] : [yield* wake(keys, idle, woken)]
  const [job] = jobs
  const receiver = mayGive && jobs.length === 1 && woken === 1 ? chooseReceiver(idle) : undefined
  if (job !== undefined && receiver !== undefined && canBeGiven(job, receiver)) {
    const { id, number, terms, value } = job
    const gift = { id, ticket: ticketOf(job), place: placeAfter(revision, number, terms?.priority), value }
    const waiting = yield* queue(clock, keys, job, revision)
    const added = addIfNew(keys, job, give(keys, receiver, gift, [waiting, ...waking]))
    return mapped(added, ({ succeeded }): ReadonlyArray<boolean> => [succeeded])
  }
  const added = yield* Effect.forEach(
    jobs,
    (job) => Effect.map(queue(clock, keys, job, revision), (waiting) => addIfNew(keys, job, waiting))
  )
  return mapped(
    Txn.all(Txn.all(...added), ...waking),
    ({ results: [adding] }): ReadonlyArray<boolean> => adding?.results.map(({ succeeded }) => succeeded) ?? []
  )
})

/** Returns a function that adds jobs of Effect's `PersistedQueue`. */
export const make = (client: KeyValueClient.Service, clock: LeaderClock) =>
  Effect.fnUntraced(function*(keys: QueueKeys, { deduplicate, delay, element, id, isCustomId }: Offer) {
    yield* refuseIf(idProblem(keys, id))
    const delayMs = delay === undefined ? undefined : Duration.toMillis(delay)
    const job = { id, value: JSON.stringify(element) ?? "", isCustomId, delayMs, number: nextNumber() }
    const mayReplace = isCustomId && deduplicate === "untilExecuted"
    const endKey = keys.endOf(id)
    for (;;) {
      const { results: [idle, ended], revision } = yield* run(
        client,
        idleWorkers(keys),
        ...(mayReplace ? [Txn.get(endKey)] : [])
      )
      if (ended === undefined) {
        yield* run(client, yield* addition(clock, keys, [job], { idle, revision }))
        return
      }
      const { at, type } = decodeEnd(ended.value)
      const letter = type === "failed" ? [Txn.delete(keys.failedAt(at, id))] : []
      const woken = needsWorker(job) ? [yield* wake(keys, idle)] : []
      const { succeeded } = yield* client.txn(
        Txn.if(Txn.revision(endKey).is(ended.revision)).then(
          Txn.delete(endKey),
          ...letter,
          Txn.put(keys.job(id), job.value),
          yield* queue(clock, keys, job, revision),
          ...woken
        )
      )
      // Otherwise somebody else has removed or replaced the ended job.
      if (succeeded) return
    }
  })
