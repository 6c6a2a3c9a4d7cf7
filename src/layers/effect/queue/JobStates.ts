/**
 * Finds jobs and their states, and changes jobs that don't run.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import type * as KeyValueClient from "../../kv/Client.ts"
import { type QueueKeys, splitKey } from "../../kv/jobs/QueueKeys.ts"
import {
  decodeEnd,
  decodeFailure,
  decodeOutcome,
  decodeTimed,
  keepMsOf,
  readDetail,
  type Ticket
} from "../../kv/jobs/QueueRecords.ts"
import * as Txn from "../../kv/Txn.ts"
import { JobNotFound, JobRunning } from "./JobErrors.ts"
import { findJob, operationsOf, run } from "./QueueAccess.ts"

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
  /** When a delayed job is due, when a running one has begun, or when the job has ended. */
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
export const places = (store: KeyValueClient.Service, keys: QueueKeys, state: JobState, at: number = 0) =>
  Stream.fromIterable(prefixes(keys, state)).pipe(
    Stream.flatMap((prefix) =>
      Stream.map(store.scan({ prefix }, at === 0 ? {} : { revision: at }), (entry): Place => ({
        at,
        state,
        id: idIn(keys, state, prefix, entry.key),
        entry
      }))
    ),
    Stream.filter(({ entry }) => state !== "completed" || decodeOutcome(entry.value).type === "completed")
  )

/** The details of a job that its key contains. */
export interface Found {
  readonly ticket: Ticket | undefined
  readonly element?: string | undefined
  readonly at?: number | undefined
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
  const { ticket, timeMs } = decodeTimed(value)
  if (state === "running") return { ticket, at: timeMs || undefined, progress: readDetail(value) }
  if (state === "waiting") return { ticket }
  return { ticket, at: Number(splitKey(keys.delayed, key).part), error: readDetail(value) as string | undefined }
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
  Stream.unwrap(Effect.map(store.range({ key: keys.paused }), ({ revision }) =>
    Stream.fromIterable(chosen).pipe(
      Stream.flatMap((state) => places(store, keys, state, revision)),
      Stream.mapEffect((place) => complete(store, keys, place), { concurrency: 16 }),
      Stream.flatMap((jobs) => Stream.fromIterable<StoredJob>(jobs))
    )))

/**
 * Finds the key that says in which state a job is. Servers of earlier versions can't, so the client
 * reads the keys of the queue then, at one revision.
 */
const find = Effect.fnUntraced(function*(store: KeyValueClient.Service, keys: QueueKeys, id: string) {
  const found = yield* findJob(store, keys, id)
  const state = states.find((one) => prefixes(keys, one).some((prefix) => found?.entry.key.startsWith(prefix)))
  if (found !== undefined && state !== undefined) return { ...found, state, id }
  const { results: [job, ended], revision: at } = yield* run(
    store,
    Txn.range({ key: keys.job(id) }, { countOnly: true }),
    Txn.get(keys.endOf(id))
  )
  if (ended !== undefined) {
    const end = decodeOutcome(ended.value)
    if (end.type === "completed") return { at, state: "completed", id, entry: ended } as Place
    const { items: [failed] } = yield* store.range({ key: keys.failedAt(end.at, id) }, { revision: at })
    if (failed !== undefined) return { at, state: "failed", id, entry: failed } as Place
  }
  if (job.count === 0) return undefined
  const all = Stream.flatMap(Stream.make("running", "delayed", "waiting"), (one) => places(store, keys, one, at))
  return Option.getOrUndefined(yield* Stream.runHead(Stream.filter(all, (place) => place.id === id)))
})

export const get = Effect.fnUntraced(function*(store: KeyValueClient.Service, keys: QueueKeys, id: string) {
  const place = yield* find(store, keys, id)
  if (place === undefined) return Option.none<StoredJob>()
  const [job] = yield* complete(store, keys, place)
  return Option.fromUndefinedOr<StoredJob | undefined>(job)
})

export type Change = "retry" | "remove"

/**
 * Returns the transaction that removes a job which does not run, or lets it run again: from its
 * first attempt if it has ended, and now if it is delayed. It fails if the job has changed since.
 */
export const changing = (keys: QueueKeys, place: Place, change: Change) => {
  const { at, entry: { key, revision }, id, state } = place
  const { at: endedAt = 0, element, ticket } = read(keys, place)
  const moved = ticket === undefined ? [] : operationsOf(keys, at, (moves) => {
    if (change === "remove") return moves.endTurn(id, ticket)
    const terms = ticket.terms && { ...ticket.terms, declines: undefined }
    moves.wait(id, { ...ticket, attempts: state === "delayed" ? ticket.attempts : 0, terms })
  })
  const others = [
    state === "failed" && Txn.delete(keys.endOf(id)),
    state === "completed" && ticket !== undefined && Txn.delete(keys.expiringAt(endedAt + keepMsOf(ticket), id)),
    change === "remove" ? Txn.delete(keys.job(id)) : element !== undefined && Txn.put(keys.job(id), element)
  ]
  return Txn.if(Txn.revision(key).is(revision)).then(
    Txn.delete(key),
    ...others.filter((one) => one !== false),
    ...moved
  )
}

/** Changes a job that does not run. With `only`, a job in another state counts as missing. */
export const change = Effect.fnUntraced(function*(
  store: KeyValueClient.Service,
  keys: QueueKeys,
  id: string,
  how: Change,
  only?: JobState
) {
  const job = { queue: keys.name, id }
  for (;;) {
    const place = yield* find(store, keys, id)
    if (place === undefined || place.state !== (only ?? place.state)) return yield* new JobNotFound(job)
    if (place.state === "running") return yield* new JobRunning(job)
    if (how === "retry" && place.state === "waiting") return
    if (how === "retry" && read(keys, place).ticket === undefined) return yield* new JobNotFound(job)
    if ((yield* store.txn(changing(keys, place, how))).succeeded) return
  }
})
