/**
 * Reads the jobs of a queue page by page, for lists that people look at. A page costs the same in a
 * queue of any length, except for completed jobs, whose keys have no order in time.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { Malformed } from "../../../services/StateMachine.ts"
import type * as KeyValueClient from "../../kv/Client.ts"
import { malformed } from "../../kv/client/StoreAccess.ts"
import { type QueueKeys, splitKey } from "../../kv/jobs/QueueKeys.ts"
import { decodeEnd, type Terms } from "../../kv/jobs/QueueRecords.ts"
import * as States from "./JobStates.ts"

/** A job in a list. Its payload is left out if it is long. */
export interface ListedJob extends States.StoredJob {
  /** The size of the payload as JSON, or `undefined` if the record does not say it. */
  readonly elementBytes: number | undefined
  readonly terms: Terms | undefined
  /** The number of attempts after which the job fails, or `undefined` if the worker decides. */
  readonly maxAttempts: number | undefined
  /** The worker that runs the job, by its label or its id. */
  readonly worker: string | undefined
  /** True if the worker has lost its lease, so that another one gets the job. */
  readonly isWorkerLost: boolean
}

export interface Page {
  readonly jobs: ReadonlyArray<ListedJob>
  /** The position of the next page, or `undefined` at the end. */
  readonly next: string | undefined
}

export interface PageOptions {
  /** The `next` of the previous page. */
  readonly after?: string | undefined
  readonly limit: number
  /** Longer payloads are left out. */
  readonly elementBytesMax: number
}

type Store = KeyValueClient.Service

const noPosition: Malformed = malformed("after must be the field next of the previous page")

/** Returns at least `limit` jobs after a key, if there are so many, in the order of their keys. */
const inOrder = Effect.fnUntraced(function*(
  store: Store,
  keys: QueueKeys,
  state: States.JobState,
  after: string | undefined,
  limit: number
) {
  const all = States.prefixes(keys, state)
  const first = after === undefined ? 0 : all.findIndex((prefix) => after.startsWith(prefix))
  if (first === -1) return yield* noPosition
  const places: Array<States.Place> = []
  for (const prefix of all.slice(first)) {
    for (let more = true, last = after?.startsWith(prefix) ? after : undefined; more && places.length < limit;) {
      // One revision, because a job that gets the turn of its group moves to the other prefix.
      const revision = places[0]?.at
      const options = {
        limit,
        descending: state === "failed",
        ...(last && { after: last }),
        ...(revision && { revision })
      }
      const found = yield* store.range({ prefix }, options)
      const at = revision ?? found.revision
      for (const entry of found.items) {
        places.push({ at, state, id: States.idIn(keys, state, prefix, entry.key), entry })
      }
      more = found.more
      last = found.items.at(-1)?.key
    }
  }
  return places
})

/** Does the same for completed jobs, the latest first. Their position is `REVISION/ID`. */
const latestCompleted = Effect.fnUntraced(
  function*(store: Store, keys: QueueKeys, after: string | undefined, limit: number) {
    const [, digits, afterId] = /^(\d{1,15})\/(.+)$/s.exec(after ?? "") ?? []
    if (after !== undefined && digits === undefined) return yield* noPosition
    const places: Array<States.Place> = []
    // With `id`, a range has the rest of its revision. Failed jobs have the same kind of key,
    // so the ranges grow with the number of those.
    for (let [maxRevision, id, skipped] = [Number(digits ?? 0), afterId, 0]; places.length < limit;) {
      const { items, more, revision: at } = yield* store.range({ prefix: keys.ended }, {
        ...(id === undefined
          ? { sortBy: "revision", descending: true }
          : { minRevision: maxRevision, after: keys.endOf(id) }),
        maxRevision,
        limit: limit - places.length + 3 * skipped
      })
      for (const entry of items) {
        if (decodeEnd(entry.value).type === "failed") skipped++
        else places.push({ at, state: "completed", id: entry.key.slice(keys.ended.length), entry })
      }
      const last = more ? items.at(-1) : undefined
      if (last === undefined && id === undefined) break
      maxRevision = last?.revision ?? maxRevision - 1
      id = last?.key.slice(keys.ended.length)
    }
    return places
  }
)

/** Adds the payload, unless it is long. Returns nothing if the job has changed its state. */
const complete = Effect.fnUntraced(function*(
  store: KeyValueClient.Service,
  keys: QueueKeys,
  place: States.Place,
  elementBytesMax: number
) {
  const found = States.read(keys, place)
  const elementBytes = found.ticket?.elementBytes
  const isShort = (elementBytes ?? 0) <= elementBytesMax
  const isKept = place.state === "completed"
  const element = !isShort
    ? undefined
    : isKept
    ? found.element
    : yield* States.readElement(store, keys.job(place.id), place.at)
  if (element === undefined && isShort && !isKept) return []
  const id = place.state === "running" ? splitKey(keys.running, place.entry.key).part : undefined
  const worker = id === undefined ? undefined : yield* store.get(keys.worker(id))
  const label = worker === undefined || Option.isNone(worker) ? "" : new TextDecoder().decode(worker.value.value)
  const listed: ListedJob = {
    ...States.toJob(place, found, element),
    elementBytes,
    terms: found.ticket?.terms,
    maxAttempts: found.ticket?.terms?.attempts ?? (found.ticket?.maxAttempts || undefined),
    worker: label || id,
    isWorkerLost: worker !== undefined && Option.isNone(worker)
  }
  return [listed]
})

/**
 * Returns a page of jobs in one state: those that run next come first, and of those that have
 * ended, the latest.
 */
export const page = Effect.fnUntraced(function*(
  store: KeyValueClient.Service,
  keys: QueueKeys,
  state: States.JobState,
  options: PageOptions
) {
  const { after, elementBytesMax, limit } = options
  const places = state === "completed"
    ? yield* latestCompleted(store, keys, after, limit + 1)
    : yield* inOrder(store, keys, state, after, limit + 1)
  const jobs = yield* Effect.forEach(places.slice(0, limit), (place) => complete(store, keys, place, elementBytesMax), {
    concurrency: 16
  })
  const last = places.length > limit ? places[limit - 1] : undefined
  const next = last?.state === "completed" ? `${last.entry.revision}/${last.id}` : last?.entry.key
  return { jobs: jobs.flat(), next } as Page
})
