/** Finds, lists and counts jobs, and waits for their results. */
import * as Array from "effect/Array"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { encodeKey } from "../../../../layers/kv/client/KeyRange.ts"
import * as Txn from "../../../../layers/kv/client/Txn.ts"
import type * as KeyValueClient from "../../../../layers/kv/KeyValueClient.ts"
import * as TestHooks from "../../../../services/time/TestHooks.ts"
import type { AttemptError } from "../../model/AttemptErrors.ts"
import { decodeChild, flowKeysOf, rangeIn } from "../../model/FlowRecords.ts"
import { type Job, type JobHeader, type JobState, type Relatives, states } from "../../model/Job.ts"
import type { JobRef, Range } from "../../model/JobCommands.ts"
import { timeMax } from "../../model/Limits.ts"
import { fits, idIn, keysOf, type QueueKeys, splitKey } from "../../model/QueueKeys.ts"
import * as Records from "../../model/QueueRecords.ts"
import { stuckInWords } from "../../model/StuckJobs.ts"
import { attemptError, failedStep, JobFailed, JobNotFound } from "../JobErrors.ts"
import { count, countKey, findKey, readAll, revisionNow, run } from "../QueueClient.ts"
import type { EndAfter, SharedEndWatch } from "./SharedEndWatch.ts"

type Store = KeyValueClient.Service

/** A job as the queue stores it, with its result as JSON. */
export interface StoredJob extends Omit<Job<never, string>, "payload" | "errors" | "steps" | keyof Relatives> {
  /** The payload as JSON. `undefined` if it is left out, or if the record lacks it. */
  readonly payload: string | undefined
  readonly header: JobHeader | undefined
}

/**
 * The position of a job in its queue. `entry` is the key whose prefix shows the job's state, such
 * as waiting or running.
 */
export interface Place {
  /** The revision at which the job had this state. */
  readonly at: number
  readonly state: JobState
  readonly id: string
  readonly entry: KeyValueClient.Entry
}

/**
 * Returns the key prefixes of the jobs in a state. While a queue has no worker, the jobs of a dead
 * worker keep their `running` keys, because that worker may return. They count as waiting.
 */
export const prefixes = (keys: QueueKeys, state: JobState, hasWorkers: boolean): ReadonlyArray<string> => {
  const abandoned = hasWorkers ? [] : [keys.running]
  if (state === "waiting") return [...abandoned, keys.waiting, keys.waitingInGroups, keys.blocked]
  return state === "running" && !hasWorkers ? [] : [keys[state === "completed" ? "ended" : state]]
}

/** Returns true if the queue had a worker at the revision `at`. The default, 0, means now. */
export const hasWorkers = (store: Store, keys: QueueKeys, at: number = 0) =>
  Effect.map(
    store.range({ prefix: keys.workers }, { countOnly: true, ...(at > 0 && { revision: at }) }),
    ({ count }) => count > 0
  )

/** Returns the key prefixes of the jobs in a state, at the revision `at`. 0 means now. */
export const prefixesAt = (store: Store, keys: QueueKeys, state: JobState, at: number = 0) =>
  Effect.map(
    state === "waiting" || state === "running" ? hasWorkers(store, keys, at) : Effect.succeed(true),
    (isServed) => prefixes(keys, state, isServed)
  )

/** Returns the jobs of a queue that had this state at a revision. */
export const places = (store: Store, keys: QueueKeys, state: JobState, at: number = 0) =>
  Stream.fromIterableEffect(prefixesAt(store, keys, state, at)).pipe(
    Stream.flatMap((prefix) => {
      const entries = store.scan({ prefix }, at === 0 ? {} : { revision: at })
      return Stream.map(entries, (entry): Place => ({ at, state, id: idIn(keys, prefix, entry.key), entry }))
    }),
    Stream.filter(({ entry }) => state !== "completed" || Records.decodeOutcome(entry.value).type === "completed")
  )

/**
 * Counts the jobs in each state, at one revision. `waitingIn` lists the key prefixes whose jobs
 * count as waiting.
 */
export const counts = Effect.fnUntraced(function*(store: Store, keys: QueueKeys, waitingIn: ReadonlyArray<string>) {
  const { results: [paused, running, delayed, failed, ended, workers, stuck, ...waiting] } = yield* run(
    store,
    Txn.get(keys.paused),
    count(keys.running),
    count(keys.delayed),
    count(keys.failed),
    count(keys.ended),
    count(keys.workers),
    count(keys.stuck),
    ...waitingIn.map(count)
  )
  const abandoned = workers.count === 0 ? running.count : 0
  return {
    waiting: waiting.reduce((sum, { count }) => sum + count, abandoned),
    running: running.count - abandoned,
    delayed: delayed.count,
    failed: failed.count,
    // A failed job has a key below both `failed` and `ended`.
    completed: Math.max(0, ended.count - failed.count),
    workers: workers.count,
    isPaused: paused !== undefined,
    ...stuck.count > 0 && { stuck: stuck.count }
  }
})

/** The details of a job that can be decoded from the entry of its `Place`. */
type Found = Partial<Pick<StoredJob, "header" | "payload" | "progress" | "error" | "result">> & {
  readonly at?: number | undefined
}

export const read = (keys: QueueKeys, { entry: { key, value }, state }: Place): Found => {
  if (state === "completed") {
    const { at, kept } = Records.decodeEnd(value)
    return { header: kept?.header, payload: kept?.payload, at, result: kept?.result }
  }
  if (state === "failed") return { ...Records.decodeFailure(value), at: Number(splitKey(keys.failed, key).part) }
  const { header, timeMs } = Records.decodeTimed(value)
  if (state === "running") return { header, at: timeMs || undefined, progress: Records.readDetail(value) }
  if (state === "waiting") return { header }
  const error = Records.readDetail(value) as string | undefined
  const dueMs = Number(splitKey(keys.delayed, key).part)
  return { header, at: header.options?.suspended !== undefined && dueMs === timeMax ? undefined : dueMs, error }
}

/**
 * Reads the payload of a job, which has its own key. If the job has ended since the revision, the
 * payload exists only in past revisions of the store, which may be compacted.
 */
const readPayload = Effect.fnUntraced(function*(store: Store, key: string, revision: number) {
  const { items: [now] } = yield* store.range({ key })
  // Use the current key only if it existed at `revision`, because a later job can reuse the id.
  if (now !== undefined && now.createRevision <= revision) return Records.textOf(now.value)
  const past = yield* Effect.catchTag(store.get(key, { revision }), "Compacted", () => Effect.succeedNone)
  return Option.getOrUndefined(Option.map(past, ({ value }) => Records.textOf(value)))
})

const readWorker = Effect.fnUntraced(function*(store: Store, keys: QueueKeys, { entry }: Place) {
  const id = splitKey(keys.running, entry.key).part
  const { results: [worker, process] } = yield* readAll(store, Txn.get(keys.worker(id)), Txn.get(keys.hostOf(id)))
  return worker && { label: Records.textOf(worker.value), ...Records.decodeHost(process?.value) }
})

/**
 * Returns the whole job for a `Place`, including its worker and its payload. A payload longer than
 * `bytesMax` is not fetched. Returns `undefined` if the job is gone by now, and the revision that
 * had its payload is compacted.
 */
export const complete = Effect.fnUntraced(function*(
  store: Store,
  keys: QueueKeys,
  place: Place,
  bytesMax: number = Infinity
): Effect.fn.Return<StoredJob | undefined, KeyValueClient.RangeError> {
  const { id, state } = place
  const { at, payload: kept, error, progress, result, header } = read(keys, place)
  const isNeeded = state !== "completed" && (header?.payloadBytes ?? 0) <= bytesMax
  const payload = isNeeded ? yield* readPayload(store, keys.job(id), place.at) : kept
  if (isNeeded && payload === undefined) return undefined
  const below = isHeldByChild(place, header)
    ? yield* failureBelow(store, { queue: keys.name, id }, "latest")
    : undefined
  const stuck = state === "delayed" || state === "waiting" ? header?.options?.stuck : undefined
  return {
    id,
    state,
    payload,
    header,
    attempts: header?.attempts ?? 0,
    priority: header?.options?.priority ?? 0,
    group: header?.options?.group?.name,
    at: at === undefined ? undefined : new Date(at),
    worker: state === "running" ? yield* readWorker(store, keys, place) : undefined,
    progress,
    error: below?.message ?? error,
    result,
    ...stuck && { stuck: { expected: stuck.expected, actual: stuck.actual }, error: stuckInWords(stuck) }
  }
})

/**
 * Returns the jobs of a queue in these states, one state after the other, and each in the order in
 * which they run or have ended. Reads all of them at one revision, because a job that changes its
 * state meanwhile would appear twice, or not at all. If that revision is compacted before the end,
 * it collects all remaining jobs in one go at a newer revision.
 */
export const list = (store: Store, keys: QueueKeys, chosen: ReadonlyArray<JobState>) =>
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
 * Finds the key that shows a job's state. The servers' search can miss it, as in a queue with very
 * many workers. The client then scans the keys of the queue itself, at one revision.
 */
export const find = Effect.fnUntraced(function*(store: Store, keys: QueueKeys, id: string) {
  const found = yield* findKey(store, { _tag: "FindJob", queue: keys.name, id })
  const isServed = found?.entry.key.startsWith(keys.running) !== true || (yield* hasWorkers(store, keys))
  const state = states.find((one) =>
    prefixes(keys, one, isServed).some((prefix) => found?.entry.key.startsWith(prefix))
  )
  if (found !== undefined && state !== undefined) return { ...found, state, id }
  const { results: [job, ended], revision: at } = yield* readAll(store, countKey(keys.job(id)), Txn.get(keys.endOf(id)))
  if (ended !== undefined) {
    const end = Records.decodeOutcome(ended.value)
    if (end.type === "completed") return { at, state: "completed", id, entry: ended } as Place
    const { items: [failed] } = yield* store.range({ key: keys.failedAt(end.at, id) }, { revision: at })
    if (failed !== undefined) return { at, state: "failed", id, entry: failed } as Place
  }
  if (job.count === 0) return undefined
  const all = Stream.flatMap(Stream.make("running", "delayed", "waiting"), (one) => places(store, keys, one, at))
  return Option.getOrUndefined(yield* Stream.runHead(Stream.filter(all, (place) => place.id === id)))
})

export const get = (store: Store, keys: QueueKeys, id: string, bytesMax?: number) =>
  Effect.flatMap(find(store, keys, id), (place) => place ? complete(store, keys, place, bytesMax) : Effect.undefined)

/**
 * Decodes one stored error. Any client of the store can change the stored errors, so a line may be
 * damaged. Decoding then fails, and the caller skips the line.
 */
const decodeError = (line: string): Result.Result<AttemptError, unknown> =>
  Result.try(() => {
    const [attempt, atMs, details] = JSON.parse(line)
    return Schema.decodeUnknownSync(attemptError)({ ...details, attempt, at: new Date(atMs) })
  })

/**
 * Returns the errors of a job's attempts. It ignores errors that were stored before the job was
 * created, because they belong to an earlier job with the same id.
 */
export const errorsOf = Effect.fnUntraced(function*(store: Store, keys: QueueKeys, id: string) {
  const { results: [stored, { items: [job] }] } = yield* readAll(
    store,
    Txn.get(keys.errorsOf(id)),
    Txn.range({ key: keys.job(id) }, { keysOnly: true })
  )
  const isOwn = stored !== undefined && stored.revision > (job?.createRevision ?? 0)
  const errors = isOwn ? Array.filterMap(Records.textOf(stored.value).split("\n").slice(0, -1), decodeError) : []
  return errors.length === 0 ? {} : { errors }
})

/** Returns the error of a failed job. If a child has caused it, the child's error is added. */
const failureOf = Effect.fnUntraced(
  function*(store: Store, keys: QueueKeys, place: Place): Effect.fn.Return<JobFailed, KeyValueClient.RangeError> {
    const { entry, id } = place
    const { error: own = "", header: { attempts = 0 }, reason } = Records.decodeFailure(entry.value)
    const queue = keys.name
    const below = reason === "ChildFailed" ? yield* failureBelow(store, { queue, id }) : undefined
    const error = below === undefined ? own : `${own}: ${below.error}`
    const stored = yield* errorsOf(store, keys, id)
    const step = failedStep(attempts, stored.errors)
    return new JobFailed({ queue, id, attempts, error, ...stored, ...step !== undefined && { step } })
  }
)

/**
 * Returns true if the client's token may not read the keys. That can be normal, because a flow can
 * have jobs in the queues of other teams.
 */
export const isHidden = (error: KeyValueClient.RangeError): boolean =>
  error._tag === "Unauthorized" && error.part !== undefined

/**
 * Returns the failure of a descendant of `parent`, at any depth. It looks at the first child that
 * has failed or has a failed descendant. If `among` is a range, only the children in that range
 * count. If it is "latest", the last such child is used instead of the first.
 */
export const failureBelow = Effect.fnUntraced(function*(store: Store, parent: JobRef, among?: Range | "latest") {
  const prefix = flowKeysOf(parent).failed
  const keys = typeof among === "object" ? rangeIn(prefix, among) : { prefix }
  const { items: [first] } = yield* store.range(keys, { limit: 1, descending: among === "latest" })
  if (first === undefined) return undefined
  const { id, queue } = decodeChild(first.value)
  // Check the job itself, because the flow's keys lag a moment behind a retry.
  const found = find(store, keysOf(queue), id)
  const job = yield* Effect.catchIf(found, isHidden, () => Effect.succeed("hidden" as const))
  if (job === "hidden") {
    return new JobFailed({ queue, id, attempts: 0, error: "this token may not read its attempts or its error" })
  }
  return job?.state === "failed" ? yield* failureOf(store, keysOf(queue), job) : undefined
})

const isHeldByChild = ({ state }: Place, header: JobHeader | undefined): boolean =>
  state === "delayed" && header?.options?.suspended === "for children"

/**
 * Returns the failure of a descendant if that failure blocks this job, or has made it fail.
 *
 * Not every failed child blocks the job: an earlier `waitForChildren` may have lost a race, so its
 * children no longer matter. Those children come first in the job's list. So if the job is
 * suspended in a `waitForChildren`, this uses the last failed child.
 */
export const failureHolding = Effect.fnUntraced(function*(store: Store, keys: QueueKeys, id: string) {
  const failure = yield* failureBelow(store, { queue: keys.name, id })
  const place = failure && (yield* find(store, keys, id))
  if (place === undefined) return undefined
  const { header } = read(keys, place)
  if (isHeldByChild(place, header)) return yield* failureBelow(store, { queue: keys.name, id }, "latest")
  const hasFailedWithChild = place.state === "failed" &&
    Records.decodeFailure(place.entry.value).reason === "ChildFailed"
  return place.entry.key.startsWith(keys.blocked) || hasFailedWithChild ? failure : undefined
})

/**
 * A caller that waits for a job's result also watches for failed children. If the job has no
 * children yet, that watch starts only after this delay. The job may still add children while it
 * runs, but a quick job should not cost an extra watch.
 */
const childrenMs = 500

/**
 * A program that waits for a job's result also reads the job again at this interval. A removed job
 * may leave no record of its end, so the watch for that record would never fire.
 */
const lookMs = 10_000

/** Waits for a job's end. Returns true if it has ended, and false if the caller must recheck. */
const awaitEnd = Effect.fnUntraced(function*(store: Store, keys: QueueKeys, id: string, endAfter: EndAfter) {
  const queue = keys.name
  const key = keys.endOf(id)
  const flow = flowKeysOf({ queue: keys.name, id })
  const reads = [keys.job(id), key, fits(flow.member) ? flow.member : key].map(countKey)
  const { results: [present, ended, member], revision } = yield* readAll(store, ...reads)
  if (ended?.count !== 0) return true
  if (present?.count === 0) return yield* new JobNotFound({ queue, id })
  const failure = member?.count === 1 ? yield* failureHolding(store, keys, id) : undefined
  if (failure !== undefined) return yield* failure
  const options = { from: revision + 1, valuesOf: [], atLeader: true }
  const failures = Effect.suspend(() => Stream.runHead(store.watch({ prefix: flow.failed }, options)))
  const below = fits(flow.member) ? Effect.delay(failures, member?.count === 1 ? 0 : childrenMs) : Effect.never
  const others = Effect.as(Effect.raceFirst(below, TestHooks.of(store).pausePolling(lookMs)), false)
  return yield* Effect.catch(
    Effect.raceFirst(endAfter(revision), others),
    () => Effect.as(Effect.sleep("1 second"), false)
  )
})

/** Waits for the end of a job, and returns its result as JSON. The payload stays on the servers. */
export const result = Effect.fnUntraced(function*(store: Store, keys: QueueKeys, id: string, ends: SharedEndWatch) {
  const queue = keys.name
  const key = keys.endOf(id)
  for (;;) {
    if (!(yield* ends.around(id, (endAfter) => awaitEnd(store, keys, id, endAfter)))) continue
    const found = yield* findKey(store, { _tag: "JobEnd", key: encodeKey(key) })
    const { kept, type } = found === undefined ? {} : Records.decodeEnd(found.entry.value)
    if (type === "completed") return kept?.result ?? ""
    const job = yield* find(store, keys, id)
    if (job === undefined) return yield* new JobNotFound({ queue, id })
    if (job.state === "completed") return read(keys, job).result ?? ""
    if (job.state === "failed") return yield* Effect.flatMap(failureOf(store, keys, job), Effect.fail)
  }
})
