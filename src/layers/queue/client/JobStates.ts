/**
 * Finds jobs and their states, and changes jobs that don't run.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import { encodeKey } from "../../kv/client/KeyRange.ts"
import * as Txn from "../../kv/client/Txn.ts"
import type * as KeyValueClient from "../../kv/KeyValueClient.ts"
import { decodeChild, flowKeysOf } from "../model/FlowRecords.ts"
import type { JobRef } from "../model/JobCommands.ts"
import { fits, idIn, keysOf, type QueueKeys, splitKey } from "../model/QueueKeys.ts"
import {
  decodeEnd,
  decodeFailure,
  decodeOutcome,
  decodeTimed,
  forRetry,
  keepMsOf,
  readDetail,
  textOf,
  type Ticket
} from "../model/QueueRecords.ts"
import type { JobWorker } from "../model/WorkerName.ts"
import { JobFailed, JobNotFound, JobRunning } from "./JobErrors.ts"
import { findKey, operationsOf, readAll, revisionNow } from "./QueueAccess.ts"

/**
 * The states of a job. A delayed job waits for its time, or for its next attempt.
 *
 * @category models
 * @since 0.2.0
 */
export type JobState = "waiting" | "delayed" | "running" | "completed" | "failed"

export const states: ReadonlyArray<JobState> = ["waiting", "delayed", "running", "completed", "failed"]

/**
 * The other jobs of a job's flow.
 *
 * @category models
 * @since 0.2.0
 */
export interface Relatives {
  readonly parent?: { readonly queue: string; readonly id: string }
  /** The children in their order. */
  readonly children?: ReadonlyArray<
    { readonly queue: string; readonly id: string; readonly state: JobState | "removed" }
  >
}

/**
 * A job of a queue.
 *
 * @category models
 * @since 0.2.0
 */
export interface Job<A, B> extends Relatives {
  readonly id: string
  readonly state: JobState
  /** `undefined` if it does not fit the schema of the queue. */
  readonly payload: A | undefined
  /** The number of attempts that have begun. */
  readonly attempts: number
  readonly priority: number
  readonly group: string | undefined
  /** When a delayed job is due, when a running one has begun, or when the job has ended. */
  readonly at: Date | undefined
  /** The program that runs the job, or `undefined` if the job does not run. */
  readonly worker: JobWorker | undefined
  /** The latest progress of the running attempt. */
  readonly progress: unknown
  /**
   * The error of the last attempt, with its stack, of a job that has failed or that waits for its
   * next attempt. For a parent, `get` names the failed job that holds it up.
   */
  readonly error: string | undefined
  /** The result of a completed job. */
  readonly result: B | undefined
}

/** A job as the queue stores it, with its result as JSON. */
export interface StoredJob extends Omit<Job<never, string>, "payload" | keyof Relatives> {
  /** The element as JSON. `undefined` if it is left out, or if the record lacks it. */
  readonly element: string | undefined
  readonly ticket: Ticket | undefined
}

/** A key that says in which state a job is. */
export interface Place {
  /** The revision at which the job had this state. */
  readonly at: number
  readonly state: JobState
  readonly id: string
  readonly entry: KeyValueClient.Entry
}

/**
 * Returns the prefixes of the jobs in a state. The servers take jobs from a dead worker only once
 * there is another one, because the first may return. Until then, they count as waiting.
 */
export const prefixes = (keys: QueueKeys, state: JobState, hasWorkers: boolean): ReadonlyArray<string> => {
  const abandoned = hasWorkers ? [] : [keys.running]
  if (state === "waiting") return [...abandoned, keys.waiting, keys.waitingInGroups, keys.blocked]
  return state === "running" && !hasWorkers ? [] : [keys[state === "completed" ? "ended" : state]]
}

/** Returns true if the queue had a worker at a revision, or has one now. */
export const hasWorkers = (store: KeyValueClient.Service, keys: QueueKeys, at: number = 0) =>
  Effect.map(
    store.range({ prefix: keys.workers }, { countOnly: true, ...(at > 0 && { revision: at }) }),
    ({ count }) => count > 0
  )

/** Returns the prefixes of a state at a revision, or now. */
export const prefixesAt = (store: KeyValueClient.Service, keys: QueueKeys, state: JobState, at: number = 0) =>
  Effect.map(
    state === "waiting" || state === "running" ? hasWorkers(store, keys, at) : Effect.succeed(true),
    (isServed) => prefixes(keys, state, isServed)
  )

/** Returns the jobs of a queue that had this state at a revision. */
export const places = (store: KeyValueClient.Service, keys: QueueKeys, state: JobState, at: number = 0) =>
  Stream.fromIterableEffect(prefixesAt(store, keys, state, at)).pipe(
    Stream.flatMap((prefix) => {
      const entries = store.scan({ prefix }, at === 0 ? {} : { revision: at })
      return Stream.map(entries, (entry): Place => ({ at, state, id: idIn(keys, prefix, entry.key), entry }))
    }),
    Stream.filter(({ entry }) => state !== "completed" || decodeOutcome(entry.value).type === "completed")
  )

/** The details of a job that its key contains. */
type Found = Partial<Pick<StoredJob, "ticket" | "element" | "progress" | "error" | "result">> & {
  readonly at?: number | undefined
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
const readElement = Effect.fnUntraced(function*(store: KeyValueClient.Service, key: string, revision: number) {
  const { items: [now] } = yield* store.range({ key })
  // A later job can have the same id.
  if (now !== undefined && now.createRevision <= revision) return textOf(now.value)
  const past = yield* Effect.catchTag(store.get(key, { revision }), "Compacted", () => Effect.succeedNone)
  return Option.getOrUndefined(Option.map(past, ({ value }) => textOf(value)))
})

const readWorker = Effect.fnUntraced(function*(store: KeyValueClient.Service, keys: QueueKeys, { entry }: Place) {
  const id = splitKey(keys.running, entry.key).part
  const { results: [worker, process] } = yield* readAll(store, Txn.get(keys.worker(id)), Txn.get(keys.hostOf(id)))
  const [, pid, host] = /^(\d+) (.*)$/s.exec(textOf(process?.value)) ?? []
  return worker && { label: textOf(worker.value), host, pid: pid === undefined ? pid : Number(pid) }
})

/**
 * Adds the worker, and the element unless it is longer than `bytesMax`. Returns nothing if the job
 * is gone by now, and the history, too.
 */
export const complete = Effect.fnUntraced(function*(
  store: KeyValueClient.Service,
  keys: QueueKeys,
  place: Place,
  bytesMax: number = Infinity
): Effect.fn.Return<StoredJob | undefined, KeyValueClient.RangeError> {
  const { id, state } = place
  const { at, element: kept, error, progress, result, ticket } = read(keys, place)
  const isNeeded = state !== "completed" && (ticket?.elementBytes ?? 0) <= bytesMax
  const element = isNeeded ? yield* readElement(store, keys.job(id), place.at) : kept
  if (isNeeded && element === undefined) return undefined
  return {
    id,
    state,
    element,
    ticket,
    attempts: ticket?.attempts ?? 0,
    priority: ticket?.terms?.priority ?? 0,
    group: ticket?.terms?.group?.name,
    at: at === undefined ? undefined : new Date(at),
    worker: state === "running" ? yield* readWorker(store, keys, place) : undefined,
    progress,
    error,
    result
  }
})

/**
 * Returns the jobs of a queue in these states, one state after the other, and each in the order in
 * which they run or have ended. Reads all of them at one revision, because a job that changes its
 * state meanwhile would appear twice, or not at all. If that revision is compacted before the end,
 * reads the jobs that are left at once, as they are then.
 */
export const list = (store: KeyValueClient.Service, keys: QueueKeys, chosen: ReadonlyArray<JobState>) =>
  Stream.suspend(() => {
    const seen = new Set<string>()
    const placesAt = (at: number) =>
      Stream.flatMap(Stream.fromIterable(new Set(chosen)), (state) => places(store, keys, state, at))
    const unseen = Stream.filter(
      Stream.unwrap(Effect.map(revisionNow(store, keys), placesAt)),
      ({ id }) => !seen.has(id)
    )
    const rest = Effect.retry(Stream.runCollect(unseen), { times: 5, while: ({ _tag }) => _tag === "Compacted" })
    const jobAt = Effect.fnUntraced(function*(place: Place) {
      return (yield* complete(store, keys, place)) ?? (yield* get(store, keys, place.id))
    })
    return Stream.tap(unseen, ({ id }) => Effect.succeed(seen.add(id))).pipe(
      Stream.catchTag("Compacted", () => Stream.fromIterableEffect(rest)),
      Stream.mapEffect(jobAt, { concurrency: 16 }),
      Stream.filter((job): job is StoredJob => job !== undefined && chosen.includes(job.state))
    )
  })

/**
 * Finds the key that says in which state a job is. Servers of earlier versions can't, so the client
 * reads the keys of the queue then, at one revision.
 */
export const find = Effect.fnUntraced(function*(store: KeyValueClient.Service, keys: QueueKeys, id: string) {
  const found = yield* findKey(store, { _tag: "FindJob", queue: keys.name, id })
  const isServed = found?.entry.key.startsWith(keys.running) !== true || (yield* hasWorkers(store, keys))
  const state = states.find((one) =>
    prefixes(keys, one, isServed).some((prefix) => found?.entry.key.startsWith(prefix))
  )
  if (found !== undefined && state !== undefined) return { ...found, state, id }
  const { results: [job, ended], revision: at } = yield* readAll(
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

export const get = (store: KeyValueClient.Service, keys: QueueKeys, id: string, bytesMax?: number) =>
  Effect.flatMap(find(store, keys, id), (place) => place ? complete(store, keys, place, bytesMax) : Effect.undefined)

const failureOf = (queue: string, { attempts, error = "", id }: StoredJob) =>
  new JobFailed({ queue, id, attempts, error })

/** Returns true if the token lacks a right. A flow can have jobs in the queues of other teams. */
export const isHidden = (error: KeyValueClient.RangeError): boolean =>
  error._tag === "Unauthorized" && error.part !== undefined

/** Returns the failure of a job that holds up a parent, from any level below it. */
export const failureBelow = Effect.fnUntraced(function*(store: KeyValueClient.Service, parent: JobRef) {
  const { items: [first] } = yield* store.range({ prefix: flowKeysOf(parent).failed }, { limit: 1 })
  if (first === undefined) return undefined
  const { id, queue } = decodeChild(first.value)
  // The leader follows a retry a moment later.
  const job = yield* Effect.catchIf(
    get(store, keysOf(queue), id, -1),
    isHidden,
    () => Effect.succeed("hidden" as const)
  )
  if (job === "hidden") {
    return new JobFailed({ queue, id, attempts: 0, error: "this token may not read its attempts or its error" })
  }
  return job?.state === "failed" ? failureOf(queue, job) : undefined
})

/** A job can be removed without a trace, so a waiting program also looks for it now and then. */
const lookEvery = "10 seconds"

/** Waits for the end of a job, and returns its result as JSON. The element stays on the servers. */
export const result = Effect.fnUntraced(function*(store: KeyValueClient.Service, keys: QueueKeys, id: string) {
  const [queue, key, flow] = [keys.name, keys.endOf(id), flowKeysOf({ queue: keys.name, id })]
  for (;;) {
    const counts = [keys.job(id), key, fits(flow.member) ? flow.member : key].map((one) =>
      Txn.range({ key: one }, { countOnly: true })
    )
    const { results: [present, ended, member], revision } = yield* readAll(store, ...counts)
    if (ended?.count === 0) {
      if (present?.count === 0) return yield* new JobNotFound({ queue, id })
      const failure = member?.count === 1 ? yield* failureBelow(store, { queue, id }) : undefined
      if (failure !== undefined) return yield* failure
      const options = { from: revision + 1, valuesOf: [], atLeader: true }
      const own = store.watch({ key }, { ...options, only: "put" })
      const ends = member?.count === 1 ? Stream.merge(own, store.watch({ prefix: flow.failed }, options)) : own
      const end = Effect.catch(Stream.runHead(ends), () => Effect.as(Effect.sleep("1 second"), Option.none()))
      if (Option.isNone(Option.flatten(yield* Effect.timeoutOption(end, lookEvery)))) continue
    }
    const found = yield* findKey(store, { _tag: "JobEnd", key: encodeKey(key) })
    const { kept, type } = found === undefined ? {} : decodeEnd(found.entry.value)
    if (type === "completed") return kept?.result ?? ""
    const job = yield* get(store, keys, id, -1)
    if (job === undefined) return yield* new JobNotFound({ queue, id })
    if (job.state === "completed") return job.result ?? ""
    if (job.state === "failed") return yield* failureOf(queue, job)
  }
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
    if (change === "remove" || state === "waiting") moves.endTurn(id, ticket)
    if (change === "remove") return
    moves.wait(id, { ...forRetry(ticket), attempts: state === "delayed" ? ticket.attempts : 0 })
  })
  const others = [
    state === "failed" && Txn.delete(keys.endOf(id)),
    state === "completed" && ticket !== undefined && Txn.delete(keys.expiringAt(endedAt + keepMsOf(ticket), id)),
    change === "remove" ? Txn.delete(keys.job(id)) : element !== undefined && Txn.put(keys.job(id), element)
  ]
  const changes = [Txn.delete(key), ...others.filter((one) => one !== false)]
  // Listeners take a job for completed if its running key goes first.
  const ordered = key.startsWith(keys.running) ? changes.toReversed() : changes
  const isAbandoned = state === "waiting" && key.startsWith(keys.running)
  const stillAbandoned = isAbandoned ? [Txn.createRevision({ prefix: keys.workers }).is(0)] : []
  return Txn.if(Txn.revision(key).is(revision), ...stillAbandoned).then(...ordered, ...moved)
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
    if (how === "retry" && place.state === "waiting" && !place.entry.key.startsWith(keys.running)) return
    if (how === "retry" && read(keys, place).ticket === undefined) return yield* new JobNotFound(job)
    if ((yield* store.txn(changing(keys, place, how))).succeeded) return read(keys, place).ticket
  }
})
