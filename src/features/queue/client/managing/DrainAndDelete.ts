/**
 * Empties and deletes queues. The work is split into short commands, so that the servers stay
 * responsive. Each command removes whole jobs, so a call that ends early leaves a working queue.
 */
import * as Effect from "effect/Effect"
import * as Arguments from "../../../../layers/kv/Arguments.ts"
import { refuseIf } from "../../../../layers/kv/client/StoreAccess.ts"
import { flags } from "../../../../layers/kv/client/StoreArguments.ts"
import * as Txn from "../../../../layers/kv/client/Txn.ts"
import type * as KeyValueClient from "../../../../layers/kv/KeyValueClient.ts"
import * as KnownOptions from "../../../../services/options/KnownOptions.ts"
import type { JobState } from "../../model/Job.ts"
import { type Bulk, bulkStates } from "../../model/JobCommands.ts"
import { idIn } from "../../model/QueueKeys.ts"
import { QueueBusy } from "../JobErrors.ts"
import * as Lookup from "../lookup/JobLookup.ts"
import { count, isRefused, type QueueClient, type RequestError, revisionNow, run } from "../QueueClient.ts"
import { type Change, changeEach, type Changing, changing, total } from "./RetryAndRemove.ts"

/**
 * Options for deleting a queue.
 *
 * @category options
 * @since 0.2.0
 */
export interface DeleteOptions {
  /** Also removes running jobs, and aborts their work. Default: false. */
  readonly force?: boolean | undefined
}

type Queue = Pick<QueueClient, "keys" | "store" | "sendBulk">

/** The number of removals in one transaction, and the number of transactions under way. */
const pace = { batch: 10, concurrency: 32 }

const when = (condition: Txn.Condition, then: Txn.Txn<unknown, unknown>): Changing => {
  const { operation, resultOf } = Txn.if(condition).then(then)
  return { operation, resultOf: (result) => resultOf(result).results[0] ?? { succeeded: false } }
}

/** Runs a removal for each key that a prefix has now, and counts those that succeed. */
const removeEach = (
  store: KeyValueClient.Service,
  prefix: string,
  removal: (entry: KeyValueClient.Entry, at: number) => ReadonlyArray<Changing>
) =>
  Effect.flatMap(
    changeEach(
      store,
      prefix,
      pace,
      (entry, at, begun) => Effect.succeed(entry.createRevision > begun ? [] : removal(entry, at))
    ),
    total
  )

/**
 * The number of bulk commands in flight. With two, the servers apply one while the next is on its
 * way. More would delay other writes.
 */
const bulksUnderWay = 2

/**
 * Lets the servers retry or remove the chosen jobs with bulk commands, and returns the number of
 * jobs.
 */
const inBulk = Effect.fnUntraced(function*(
  queue: Queue,
  chosen: Pick<Bulk, "state" | "isRetry" | "addedUpTo">
): Effect.fn.Return<number, RequestError> {
  const placedUpTo = yield* revisionNow(queue.store, queue.keys)
  const first = yield* queue.sendBulk({ ...chosen, placedUpTo })
  let changed = first.count
  // Several loops run at once. Each command takes the next jobs that no other one has taken.
  const series = Effect.gen(function*() {
    for (let after = first.last; after !== undefined;) {
      const done = yield* queue.sendBulk({ ...chosen, placedUpTo, after })
      changed += done.count
      after = done.last
    }
  })
  yield* Effect.replicateEffect(series, bulksUnderWay, { concurrency: "unbounded", discard: true })
  return changed
})

/** Retries or removes the jobs that have failed by now, and returns their number. */
export const changeFailed = (queue: Queue, how: Change): Effect.Effect<number, RequestError> =>
  inBulk(queue, { state: "failed", isRetry: how === "retry", addedUpTo: Number.MAX_SAFE_INTEGER })

/** Removes the jobs in a state that were added up to a revision. */
const removeState = Effect.fnUntraced(function*(queue: Queue, state: JobState, upTo: number) {
  const { keys, store } = queue
  let removed = 0
  // Go through the prefixes backwards, so that jobs which wait behind others of their group are
  // removed first. Otherwise, removing a group's first job would move the next job of that group to
  // a prefix that was already cleared.
  for (const prefix of (yield* Lookup.prefixesAt(store, keys, state)).toReversed()) {
    const { items } = yield* store.range({ prefix }, { limit: 1, keysOnly: true })
    if (items.length === 0) continue
    const inTransactions = removeEach(store, prefix, (entry, at) => {
      const id = idIn(keys, prefix, entry.key)
      const removing = changing(store, keys, { at, state, id, entry }, "remove")
      return [when(Txn.createRevision(keys.job(id)).isBelow(upTo + 1), removing)]
    })
    const name = bulkStates.find((one) => keys[one] === prefix)
    removed += yield* name === undefined
      ? inTransactions
      : inBulk(queue, { state: name, isRetry: false, addedUpTo: upTo })
  }
  return removed
})

/**
 * Removes the jobs in these states. Jobs can change state meanwhile, so it repeats until a pass
 * finds none.
 */
const removeJobs = Effect.fnUntraced(function*(queue: Queue, states: ReadonlyArray<JobState>, upTo: number) {
  // Remove the waiting jobs first, which include parents. If a parent's last child were removed
  // first, the parent would start to run.
  for (let removed = yield* removeState(queue, "waiting", upTo);;) {
    const before = removed
    for (const state of states) removed += yield* removeState(queue, state, upTo)
    if (removed === before) return removed
  }
})

/** Removes the jobs that wait or are delayed, and returns their number. */
export const drain = (queue: Queue) =>
  Effect.flatMap(revisionNow(queue.store, queue.keys), (upTo) => removeJobs(queue, ["delayed", "waiting"], upTo))

/**
 * Pauses the queue, and returns the revision. Without `force`, it fails if jobs are running. If a
 * full store refuses the pause, it goes on without one.
 */
const stop = Effect.fnUntraced(function*({ keys, store }: Queue, force: boolean) {
  const needsNone = (yield* Lookup.hasWorkers(store, keys)) ? keys.running : keys.workers
  const ifIdle = (...operations: ReadonlyArray<Txn.Operation<unknown>>) => {
    const conditions = force ? [] : [Txn.createRevision({ prefix: needsNone }).is(0)]
    return store.txn(Txn.if(...conditions).then(...operations).else(count(keys.running)))
  }
  const stopped = yield* Effect.catchIf(ifIdle(Txn.put(keys.paused, "")), isRefused, () => ifIdle(count(keys.paused)))
  if (!stopped.succeeded) return yield* new QueueBusy({ queue: keys.name, running: stopped.results[0].count })
  return stopped.revision
})

/**
 * Removes all of a queue's keys except those of its workers. Returns the number of removed jobs,
 * including the records of completed jobs.
 */
export const deleteQueue = Effect.fnUntraced(function*(queue: Queue, options: DeleteOptions = {}) {
  const { keys, store } = queue
  yield* refuseIf(
    Arguments.options(options) ?? KnownOptions.problem(options, { force: true }, "delete") ?? flags(options, ["force"])
  )
  const stoppedAt = yield* stop(queue, options.force === true)
  // Remove the schedules first, because they add jobs even to a paused queue.
  const schedules = yield* removeEach(store, keys.schedules, ({ key }) => [Txn.all(Txn.delete(key))])
  const upTo = schedules === 0 ? stoppedAt : yield* revisionNow(store, keys)
  const removed = yield* removeJobs(queue, ["running", "delayed", "waiting", "failed"], upTo)
  const records = yield* removeState(queue, "completed", upTo)
  // Delete the remaining keys, except those of workers: keys with a lease, and rate limits that a
  // worker still uses.
  yield* removeEach(store, keys.root, ({ createRevision, key, lease, revision }) => {
    if (lease !== 0 || createRevision > upTo || key === keys.paused) return []
    const isUnused = key.startsWith(keys.limits)
      ? Txn.createRevision({ prefix: keys.limitedBy(key) }).is(0)
      : Txn.revision(key).is(revision)
    return [when(isUnused, Txn.all(Txn.delete(key)))]
  })
  yield* run(store, Txn.delete(keys.paused))
  return removed + records
})
