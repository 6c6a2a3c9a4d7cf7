/** Retries or removes jobs that don't run: one, or many in batches of transactions. */
import * as Array from "effect/Array"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import { malformed } from "../../../../layers/kv/client/StoreAccess.ts"
import * as Txn from "../../../../layers/kv/client/Txn.ts"
import type * as KeyValueClient from "../../../../layers/kv/KeyValueClient.ts"
import { allQueues, prefixOf } from "../../../../layers/kv/ReservedPrefixes.ts"
import { namesBelow } from "../../../coordination/NameListing.ts"
import { decodeMember, flowKeysOf } from "../../model/FlowRecords.ts"
import { forRetry, type JobState, keepMsOf } from "../../model/Job.ts"
import { fits, keysOf, type QueueKeys, splitKey } from "../../model/QueueKeys.ts"
import { followed } from "../adding/Flows.ts"
import { JobNotFound, JobRunning } from "../JobErrors.ts"
import type { LeaderClock } from "../LeaderClock.ts"
import * as Lookup from "../lookup/JobLookup.ts"
import { operationsOf, type QueueClient, type RequestError, run } from "../QueueClient.ts"

export type Change = "retry" | "remove"

/**
 * Returns the transaction that removes a job or retries it. A job that has ended starts again from
 * its first attempt, and a delayed one runs now. The transaction fails if the job has changed since
 * `place` was read.
 */
export const changing = (store: KeyValueClient.Service, keys: QueueKeys, place: Lookup.Place, change: Change) => {
  const { at, entry: { createRevision, key, revision }, id, state } = place
  const { at: endedAt = 0, payload, header } = Lookup.read(keys, place)
  const moved = header === undefined ? [] : operationsOf({ keys, store }, at, (moves) => {
    if (change === "remove" || state === "waiting") moves.endTurn(id, header)
    if (change === "remove") return
    moves.wait(id, { ...forRetry(header), attempts: state === "delayed" ? header.attempts : 0 })
  })
  const others = [
    state === "failed" && Txn.delete(keys.endOf(id)),
    state === "completed" && header !== undefined && Txn.delete(keys.expiringAt(endedAt + keepMsOf(header), id)),
    change === "remove" ? Txn.delete(keys.job(id)) : payload !== undefined && Txn.put(keys.job(id), payload)
  ]
  const changes = [Txn.delete(key), ...others.filter((one) => one !== false)]
  // Delete the `running` key last. If it went first, `JobEvents.ts` would take the removal for a
  // completion.
  const ordered = key.startsWith(keys.running) ? changes.toReversed() : changes
  const isAbandoned = state === "waiting" && key.startsWith(keys.running)
  const stillAbandoned = isAbandoned ? [Txn.createRevision({ prefix: keys.workers }).is(0)] : []
  // For a running job, check only that its key still exists with the same `createRevision`. Each
  // progress report changes the key's value, so frequent reports would otherwise prevent the
  // removal.
  const isSame = state === "running" ? Txn.createRevision(key).is(createRevision) : Txn.revision(key).is(revision)
  return Txn.if(isSame, ...stillAbandoned).then(...ordered, ...moved)
}

interface Conditions {
  /** If set, a job in any other state counts as missing. */
  readonly only?: JobState
  /** Runs before the change, and again if the job has moved meanwhile. */
  readonly before?: (place: Lookup.Place) => Effect.Effect<void, RequestError>
}

/** Retries or removes a job. Fails with `JobRunning` if the job is running. */
export const changeOne = Effect.fnUntraced(function*(
  store: KeyValueClient.Service,
  keys: QueueKeys,
  id: string,
  how: Change,
  { before, only }: Conditions = {}
) {
  const job = { queue: keys.name, id }
  for (;;) {
    const place = yield* Lookup.find(store, keys, id)
    if (place === undefined || place.state !== (only ?? place.state)) return yield* new JobNotFound(job)
    if (place.state === "running") return yield* new JobRunning(job)
    if (how === "retry" && place.state === "waiting" && !place.entry.key.startsWith(keys.running)) return
    if (how === "retry" && Lookup.read(keys, place).header === undefined) return yield* new JobNotFound(job)
    if (before !== undefined) yield* before(place)
    if ((yield* store.txn(changing(store, keys, place, how))).succeeded) return Lookup.read(keys, place).header
  }
})

/**
 * Removes a job, even a running one, whose worker learns of that at once. Returns false if the job
 * has already ended.
 */
export const cancel = Effect.fnUntraced(function*(queue: QueueClient, id: string) {
  const { keys, store } = queue
  for (;;) {
    const place = yield* Lookup.find(store, keys, id)
    if (place === undefined) return yield* new JobNotFound({ queue: keys.name, id })
    if (place.state === "completed" || place.state === "failed") return false
    const result = yield* queue.sendCancel({ place: place.entry.key, revision: place.entry.createRevision })
    if (result.last !== undefined) yield* followed(store, { queue: keys.name, id })
    if (result.count === 1) return true
  }
})

/** The number of jobs that one transaction changes, and the number of transactions under way. */
const pace = { batch: 18, concurrency: 8 }

export interface Progress {
  /** The number of jobs that were changed. */
  readonly count: number
  /**
   * A large change can take several calls. This is the revision at which the first call began; pass
   * it as the option `upTo` to continue. `undefined` if all jobs are done.
   */
  readonly upTo: string | undefined
  /** The error that ended this call after it had changed some jobs. */
  readonly problem?: RequestError
}

export interface Options {
  /** The state of the jobs to change. Default: failed. */
  readonly state?: "failed" | "delayed"
  /** Continues an earlier call. Jobs that have failed since are left out. */
  readonly upTo?: string | undefined
  /** The call returns once it has changed at least this many jobs. Default: no limit. */
  readonly limit?: number
  /** Prepares a job for its change. Returns false to leave it out. */
  readonly admit?: (place: Lookup.Place) => Effect.Effect<boolean, RequestError>
}

/** An operation that changes one job, unless the job has changed since it was read. */
export type Changing = Txn.Operation<{ readonly succeeded: boolean }>

/** Runs changes in one transaction, and counts those that succeed. */
const changeSome = (store: KeyValueClient.Service, changes: ReadonlyArray<Changing>) =>
  Effect.map(run(store, ...changes), ({ results }) => results.filter(({ succeeded }) => succeeded).length)

/**
 * Runs the operations that `changesOf` returns for each key of a prefix. Each page of keys is read
 * at the latest revision (`at`), because the changes add revisions, so a fixed revision could be
 * compacted before the last page. `begun` is `upTo`, or else the revision of the first page.
 */
export const changeEach = Effect.fnUntraced(function*(
  store: KeyValueClient.Service,
  prefix: string,
  { batch, concurrency, limit = Infinity, upTo }: typeof pace & Pick<Options, "limit" | "upTo">,
  changesOf: (
    entry: KeyValueClient.Entry,
    at: number,
    begun: number
  ) => Effect.Effect<ReadonlyArray<Changing>, RequestError>
): Effect.fn.Return<Progress, RequestError> {
  let count = 0
  let begun = Number(upTo ?? Infinity)
  for (let position = {}; count < limit;) {
    const { items, more, revision } = yield* store.range({ prefix }, { ...position, limit: concurrency * batch })
    begun = Math.min(begun, revision)
    const changes = yield* Effect.forEach(items, (entry) => changesOf(entry, revision, begun), { concurrency })
    const batches = Array.chunksOf(changes.flat(), batch)
    const results = yield* Effect.forEach(batches, (some) => Effect.result(changeSome(store, some)), { concurrency })
    const [counts, [problem]] = Array.separate(results)
    count += counts.reduce((sum, one) => sum + one, 0)
    if (problem !== undefined) return count === 0 ? yield* problem : { count, upTo: String(begun), problem }
    const last = items.at(-1)
    if (!more || last === undefined) return { count, upTo: undefined }
    position = { after: last.key }
  }
  return { count, upTo: String(begun) }
})

/** Returns the number of changed jobs, or fails if an error has left some unchanged. */
export const total = ({ count, problem }: Progress) =>
  problem === undefined ? Effect.succeed(count) : Effect.fail(problem)

/**
 * Retries or removes the failed jobs of a queue, the oldest first, or its delayed jobs if
 * `options.state` says so. Skips jobs that reached that state after this call began, or after the
 * revision `options.upTo`. It compares revisions and not times, because a wrong clock may have
 * given older failures a later time.
 */
export const changeMany = Effect.fnUntraced(
  function*(store: KeyValueClient.Service, keys: QueueKeys, how: Change, options: Options = {}) {
    const { admit = () => Effect.succeed(true), state = "failed", upTo = "0" } = options
    if (!/^\d{1,16}$/.test(upTo)) return yield* malformed("upTo must be the field upTo of the previous answer")
    return yield* changeEach(store, keys[state], { ...pace, ...options }, (entry, at, begun) => {
      if (entry.revision > begun) return Effect.succeed([])
      const place: Lookup.Place = { at, state, id: splitKey(keys[state], entry.key).id, entry }
      return Effect.map(admit(place), (isAdmitted) => isAdmitted ? [changing(store, keys, place, how)] : [])
    })
  }
)

/** Returns true if a parent may still wait for this job. */
const isChild = (store: KeyValueClient.Service, { name }: QueueKeys, { id }: Lookup.Place) => {
  const key = flowKeysOf({ queue: name, id }).member
  return fits(key)
    ? Effect.map(store.get(key), Option.exists(({ value }) => decodeMember(value).parent !== undefined))
    : Effect.succeed(false)
}

/**
 * Removes old completed and failed jobs in all queues. Keeps the children of flows, and completed
 * jobs that have their own `keep`.
 */
export const cleanup = Effect.fnUntraced(function*(
  store: KeyValueClient.Service,
  clock: LeaderClock,
  options: { readonly timeToLive: Duration.Duration; readonly failedTimeToLive: Duration.Duration | undefined }
) {
  const nowMs = yield* clock.nowMs
  const remove = (keys: QueueKeys, hasFlows: boolean, state: JobState, age: Duration.Duration | undefined) =>
    age === undefined ? Effect.void : Lookup.places(store, keys, state).pipe(
      Stream.filter((place) => {
        const { at = 0, header } = Lookup.read(keys, place)
        return at <= nowMs - Duration.toMillis(age) && (state === "failed" || header?.options?.keepMs === undefined)
      }),
      Stream.filterEffect((place) =>
        hasFlows ? Effect.map(isChild(store, keys, place), (is) => !is) : Effect.succeed(true)
      ),
      Stream.map((place) => changing(store, keys, place, "remove")),
      Stream.grouped(pace.batch),
      Stream.runForEach((some) => changeSome(store, some))
    )
  yield* Stream.runForEach(
    Stream.map(namesBelow(store, allQueues), keysOf),
    Effect.fnUntraced(function*(keys) {
      const hasFlows = (yield* store.range({ prefix: prefixOf("flows", keys.name) }, { countOnly: true })).count > 0
      yield* remove(keys, hasFlows, "completed", options.timeToLive)
      yield* remove(keys, hasFlows, "failed", options.failedTimeToLive)
    })
  )
})
