/**
 * Finds jobs and their states, and changes jobs that don't run.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import type * as KeyValueClient from "../../kv/Client.ts"
import { placeAfter, type QueueKeys, splitKey } from "../../kv/jobs/QueueKeys.ts"
import {
  decodeEnd,
  decodeFailure,
  decodeTicket,
  readDelayedError,
  readProgress,
  type Ticket
} from "../../kv/jobs/QueueRecords.ts"
import * as Txn from "../../kv/Txn.ts"
import { JobNotFound, JobRunning } from "./JobErrors.ts"
import { endTurn, wait } from "./QueueClaims.ts"
import { count, idleWorkers, run, wake } from "./QueueWakes.ts"

/**
 * The states of a job. A delayed job waits for its time, or for its next attempt.
 *
 * @category models
 * @since 0.2.0
 */
export type JobState = "waiting" | "delayed" | "running" | "completed" | "failed"

export const states: ReadonlyArray<JobState> = ["waiting", "delayed", "running", "completed", "failed"]

/** A job as the queue stores it. */
export interface StoredJob {
  readonly id: string
  readonly state: JobState
  /** The element as JSON. `undefined` if the job was completed by an earlier version. */
  readonly element: string | undefined
  readonly attempts: number
  readonly priority: number
  readonly group: string | undefined
  /** When a delayed job is due, or when the job has ended. */
  readonly at: Date | undefined
  readonly progress: unknown
  /** The error of the last attempt of a failed job, or of one that waits for its next attempt. */
  readonly error: string | undefined
  /** The result of a completed job as JSON. */
  readonly result: string | undefined
}

/** A key that says in which state a job is. */
export interface Place {
  /** The revision at which the job had this state. */
  readonly at: number
  readonly state: JobState
  readonly id: string
  readonly entry: KeyValueClient.Entry
}

export const prefixes = (keys: QueueKeys, state: JobState): ReadonlyArray<string> => {
  switch (state) {
    case "waiting":
      return [keys.waiting, keys.waitingInGroups]
    case "delayed":
      return [keys.delayed]
    case "running":
      return [keys.running]
    case "failed":
      return [keys.failed]
    case "completed":
      return [keys.ended]
  }
}

export const idIn = (keys: QueueKeys, state: JobState, prefix: string, key: string): string => {
  if (state === "completed") return key.slice(prefix.length)
  const { id, part } = splitKey(prefix, key)
  return prefix === keys.waitingInGroups ? splitKey(`${prefix}${part}/`, key).id : id
}

/** Returns the jobs of a queue that had this state at a revision. */
const places = (store: KeyValueClient.Service, keys: QueueKeys, state: JobState, at: number) =>
  Stream.fromIterable(prefixes(keys, state)).pipe(
    Stream.flatMap((prefix) =>
      Stream.map(store.scan({ prefix }, { revision: at }), (entry): Place => ({
        at,
        state,
        id: idIn(keys, state, prefix, entry.key),
        entry
      }))
    ),
    Stream.filter(({ entry }) => state !== "completed" || decodeEnd(entry.value).type === "completed")
  )

/** The details of a job that its key contains. */
export interface Found {
  readonly ticket: Ticket | undefined
  readonly element?: string | undefined
  readonly at?: number
  readonly progress?: unknown
  readonly error?: string | undefined
  readonly result?: string | undefined
}

export const read = (keys: QueueKeys, { entry: { key, value }, state }: Place): Found => {
  if (state === "completed") {
    const { at, kept } = decodeEnd(value)
    return { ticket: kept?.ticket, element: kept?.element, at, result: kept?.result }
  }
  if (state === "failed") {
    const { error, ...ticket } = decodeFailure(value)
    return { ticket, error, at: Number(splitKey(keys.failed, key).part) }
  }
  const ticket = decodeTicket(value)
  if (state === "running") return { ticket, progress: readProgress(value) }
  if (state === "waiting") return { ticket }
  return { ticket, at: Number(splitKey(keys.delayed, key).part), error: readDelayedError(value) }
}

/**
 * Reads the element of a job, which has its own key. If the job has ended since the revision, the
 * element is only in the history, which may be compacted.
 */
export const readElement = Effect.fnUntraced(function*(store: KeyValueClient.Service, key: string, revision: number) {
  const now = yield* store.get(key)
  const found = Option.isSome(now)
    ? now
    : yield* Effect.catchTag(store.get(key, { revision }), "Compacted", () => Effect.succeedNone)
  return Option.getOrUndefined(Option.map(found, ({ value }) => new TextDecoder().decode(value)))
})

/** Adds the element. Returns nothing if the job is gone by now, and the history, too. */
const complete = Effect.fnUntraced(function*(store: KeyValueClient.Service, keys: QueueKeys, place: Place) {
  const found = read(keys, place)
  const isKept = found.element !== undefined || place.state === "completed"
  const element = isKept ? found.element : yield* readElement(store, keys.job(place.id), place.at)
  return element === undefined && !isKept ? [] : [toJob(place, found, element)]
})

export const toJob = (place: Place, found: Found, element: string | undefined): StoredJob => ({
  id: place.id,
  state: place.state,
  element,
  attempts: found.ticket?.attempts ?? 0,
  priority: found.ticket?.terms?.priority ?? 0,
  group: found.ticket?.terms?.group?.name,
  at: found.at === undefined ? undefined : new Date(found.at),
  progress: found.progress,
  error: found.error,
  result: found.result
})

/**
 * Returns the jobs of a queue in these states, one state after the other, and each in the order in
 * which they run or have ended. Reads all of them at one revision, because a job that changes its
 * state meanwhile would appear twice, or not at all.
 */
export const list = (store: KeyValueClient.Service, keys: QueueKeys, chosen: ReadonlyArray<JobState>) =>
  Stream.unwrap(Effect.map(run(store, count(keys.running)), ({ revision }) =>
    Stream.fromIterable(chosen).pipe(
      Stream.flatMap((state) => places(store, keys, state, revision)),
      Stream.mapEffect((place) => complete(store, keys, place), { concurrency: 16 }),
      Stream.flatMap((jobs) => Stream.fromIterable<StoredJob>(jobs))
    )))

/** The number of jobs around its first place among which a waiting job is looked for first. */
const nearby = 100

/** Looks where a job waits that has waited since it was added. */
const findNearby = Effect.fnUntraced(function*(
  store: KeyValueClient.Service,
  keys: QueueKeys,
  id: string,
  addedAt: number,
  revision: number
) {
  const to = `${keys.waiting}${placeAfter(addedAt, 0)}`
  const { items } = yield* store.range({ from: keys.waiting, to }, { limit: nearby, descending: true, revision })
  const entry = items.find(({ key }) => splitKey(keys.waiting, key).id === id)
  return entry === undefined ? undefined : { at: revision, state: "waiting", id, entry } as const
})

const findAmong = (
  store: KeyValueClient.Service,
  keys: QueueKeys,
  id: string,
  revision: number,
  [state, ...others]: ReadonlyArray<JobState>
): Effect.Effect<Place | undefined, KeyValueClient.RangeError> =>
  state === undefined
    ? Effect.undefined
    : Effect.flatMap(
      Stream.runHead(Stream.filter(places(store, keys, state, revision), (place) => place.id === id)),
      Option.match({ onNone: () => findAmong(store, keys, id, revision, others), onSome: Effect.succeed })
    )

/**
 * Finds the key that says in which state a job is. The id alone does not say where a job waits, so
 * this may read all keys of a long queue. It reads them at one revision, because the job can have
 * another state by the next one.
 */
const find = Effect.fnUntraced(function*(store: KeyValueClient.Service, keys: QueueKeys, id: string) {
  const { results: [job, ended], revision } = yield* run(store, Txn.get(keys.job(id)), Txn.get(keys.endOf(id)))
  if (ended !== undefined) {
    const { at, type } = decodeEnd(ended.value)
    if (type === "completed") return { at: revision, state: "completed", id, entry: ended } as const
    const { items: [failed] } = yield* store.range({ key: keys.failedAt(at, id) }, { revision })
    if (failed !== undefined) return { at: revision, state: "failed", id, entry: failed } as const
  }
  if (job === undefined) return undefined
  return (yield* findNearby(store, keys, id, job.createRevision, revision))
    ?? (yield* findAmong(store, keys, id, revision, ["running", "delayed", "waiting"]))
})

export const get = Effect.fnUntraced(function*(store: KeyValueClient.Service, keys: QueueKeys, id: string) {
  const place = yield* find(store, keys, id)
  if (place === undefined) return Option.none<StoredJob>()
  const [job] = yield* complete(store, keys, place)
  return Option.fromUndefinedOr<StoredJob | undefined>(job)
})

/** Changes a job that does not run, unless it has another state by then. */
const change = Effect.fnUntraced(function*<E>(
  store: KeyValueClient.Service,
  keys: QueueKeys,
  queue: string,
  id: string,
  operationsFor: (place: Place) => Effect.Effect<ReadonlyArray<Txn.Operation<unknown>> | undefined, E>
) {
  for (;;) {
    const place = yield* find(store, keys, id)
    if (place === undefined) return yield* new JobNotFound({ queue, id })
    if (place.state === "running") return yield* new JobRunning({ queue, id })
    const { key, revision } = place.entry
    const operations = yield* operationsFor(place)
    if (operations === undefined) return
    const { succeeded } = yield* store.txn(
      Txn.if(Txn.revision(key).is(revision)).then(Txn.delete(key), ...operations)
    )
    if (succeeded) return
  }
})

/** Removes a job that does not run, or its record. */
export const remove = (store: KeyValueClient.Service, keys: QueueKeys, queue: string, id: string) =>
  change(store, keys, queue, id, (place) => {
    const { ticket } = read(keys, place)
    if (place.state === "completed" || ticket === undefined) return Effect.succeed([])
    const others = place.state === "failed" ? [Txn.delete(keys.endOf(id))] : endTurn(keys, id, ticket)
    return Effect.succeed([Txn.delete(keys.job(id)), ...others])
  })

/** Lets a job run again that has ended, and a delayed one now. */
export const retry = (store: KeyValueClient.Service, keys: QueueKeys, queue: string, id: string) =>
  change(
    store,
    keys,
    queue,
    id,
    Effect.fnUntraced(function*(place) {
      if (place.state === "waiting") return undefined
      const { element, ticket } = read(keys, place)
      if (ticket === undefined) return yield* new JobNotFound({ queue, id })
      const { results: [idle], revision } = yield* run(store, idleWorkers(keys))
      const hasEnded = place.state !== "delayed"
      return [
        wait(keys, id, hasEnded ? { ...ticket, attempts: 0 } : ticket, revision, 0),
        yield* wake(keys, idle),
        ...(element === undefined ? [] : [Txn.put(keys.job(id), element)]),
        ...(place.state === "failed" ? [Txn.delete(keys.endOf(id))] : [])
      ]
    })
  )
