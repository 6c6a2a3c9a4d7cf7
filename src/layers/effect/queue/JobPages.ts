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
import { decodeEnd } from "../../kv/jobs/QueueRecords.ts"
import type * as Txn from "../../kv/Txn.ts"
import * as States from "./JobStates.ts"
import { count, run } from "./QueueWakes.ts"

/** A job in a list. Its payload is left out if it is long. */
export interface ListedJob extends States.StoredJob {
  /** The size of the payload as JSON, or `undefined` if the record does not say it. */
  readonly elementBytes: number | undefined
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

/** Requests that run at the same time. */
const concurrency = 16

interface Places {
  readonly places: ReadonlyArray<States.Place>
  readonly next: string | undefined
}

/** Returns jobs whose keys are in the order of the list. The position is the last key. */
const inOrder = Effect.fnUntraced(function*(
  store: KeyValueClient.Service,
  keys: QueueKeys,
  state: States.JobState,
  { after, limit }: PageOptions
) {
  const all = States.prefixes(keys, state)
  const first = after === undefined ? 0 : all.findIndex((prefix) => after.startsWith(prefix))
  if (first === -1) return yield* noPosition
  const places: Array<States.Place> = []
  for (const [i, prefix] of all.slice(first).entries()) {
    const begin = i === 0 && after !== undefined ? { after } : {}
    const options = { ...begin, limit: limit - places.length, descending: state === "failed" }
    const { items, more, revision } = yield* store.range({ prefix }, options)
    for (const entry of items) {
      places.push({ at: revision, state, id: States.idIn(keys, state, prefix, entry.key), entry })
    }
    const isLast = first + i === all.length - 1
    if (more || (places.length >= limit && !isLast)) return { places, next: places.at(-1)?.entry.key } as Places
  }
  return { places, next: undefined } as Places
})

/** Failed jobs have the same kind of key. At most so many ranges are read to find others. */
const rangesMax = 10

/** The number of keys of one revision that earlier pages have seen. */
interface Position {
  readonly revision: number
  readonly seen: number
}

const readPosition = (after: string): Position | undefined => {
  const [, revision, seen] = /^(\d{1,16})-(\d{1,4})$/.exec(after) ?? []
  return revision === undefined || seen === undefined ? undefined : { revision: Number(revision), seen: Number(seen) }
}

/** So many completed jobs are found among any number of failed ones. */
const fewMax = 1000

/**
 * Returns completed jobs, the latest first. `total` is their number in the queue. The values of
 * their keys begin with `completed`, so they come before those of failed jobs.
 */
const fewCompleted = Effect.fnUntraced(function*(
  store: KeyValueClient.Service,
  keys: QueueKeys,
  total: number,
  { revision: last, seen }: Position,
  limit: number
) {
  if (total === 0) return { places: [], next: undefined } as Places
  const { items, revision } = yield* store.range({ prefix: keys.ended }, {
    sortBy: "value",
    limit: total,
    keysOnly: true
  })
  const latest = items.toSorted((a, b) => b.revision - a.revision)
  const rest = last === 0 ? latest : [
    ...latest.filter((entry) => entry.revision === last).slice(seen),
    ...latest.filter((entry) => entry.revision < last)
  ]
  const shown = rest.slice(0, limit)
  const pages = yield* Effect.forEach(shown, ({ key }) => store.range({ key }, { revision }), { concurrency })
  const places = pages.flatMap((found) => found.items)
    .filter(({ value }) => decodeEnd(value).type === "completed")
    .map((entry): States.Place => ({ at: revision, state: "completed", id: entry.key.slice(keys.ended.length), entry }))
  const end = shown.at(-1)
  if (end === undefined || rest.length <= limit) return { places, next: undefined } as Places
  const atEnd = shown.filter((entry) => entry.revision === end.revision).length
  return { places, next: `${end.revision}-${atEnd + (end.revision === last ? seen : 0)}` } as Places
})

/** Returns completed jobs, the latest first. */
const latestCompleted = Effect.fnUntraced(function*(
  store: KeyValueClient.Service,
  keys: QueueKeys,
  { after, limit }: PageOptions
) {
  let position = after === undefined ? { revision: 0, seen: 0 } : readPosition(after)
  if (position === undefined) return yield* noPosition
  const { results: [ended, failed] } = yield* run(store, count(keys.ended), count(keys.failed))
  const total = Math.max(0, ended.count - failed.count)
  if (total <= fewMax) return yield* fewCompleted(store, keys, total, position, limit)
  const places: Array<States.Place> = []
  for (let ranges = 0; ranges < rangesMax && places.length < limit; ranges++) {
    const { revision, seen }: Position = position
    const page: Txn.Page & { readonly revision: number } = yield* store.range({ prefix: keys.ended }, {
      sortBy: "revision",
      descending: true,
      limit: seen + limit - places.length,
      maxRevision: revision
    })
    for (const entry of page.items.slice(seen)) {
      position = { revision: entry.revision, seen: entry.revision === position.revision ? position.seen + 1 : 1 }
      if (decodeEnd(entry.value).type !== "completed") continue
      places.push({ at: page.revision, state: "completed", id: entry.key.slice(keys.ended.length), entry })
    }
    if (!page.more) return { places, next: undefined } as Places
  }
  return { places, next: `${position.revision}-${position.seen}` } as Places
})

const noPosition: Malformed = malformed("after must be the field next of the previous page")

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
  const { next, places } = state === "completed"
    ? yield* latestCompleted(store, keys, options)
    : yield* inOrder(store, keys, state, options)
  const jobs = yield* Effect.forEach(places, (place) => complete(store, keys, place, options.elementBytesMax), {
    concurrency
  })
  return { jobs: jobs.flat(), next } as Page
})
