/**
 * The coordinator of a queue: one of its workers, which moves delayed jobs to the waiting ones in
 * time, and returns the jobs of workers whose lease has ended. The others watch its key, and one of
 * them takes over when the key disappears.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import type * as KeyValueClient from "../../kv/Client.ts"
import { coordinatorValue, type QueueKeys, splitKey } from "../../kv/jobs/QueueKeys.ts"
import { decodeTicket, readDelay } from "../../kv/jobs/QueueRecords.ts"
import * as Txn from "../../kv/Txn.ts"
import { type LeaderClock, stepMs } from "../LeaderClock.ts"
import { bury, type Claim, wait, waitAgain } from "./QueueClaims.ts"
import { keepGroups } from "./QueueGroups.ts"
import type { Worker } from "./QueueLease.ts"
import { idleWorkers, isAlive, run, wake, wakeIfNeeded } from "./QueueWakes.ts"

/** The number of jobs that one transaction moves. */
const batch = 24

/** Moves jobs whose delay has passed. Returns the time at which the next one is due. */
const moveDue = Effect.fnUntraced(function*(store: KeyValueClient.Service, keys: QueueKeys, clock: LeaderClock) {
  for (;;) {
    const { results: [delayed, idle], revision } = yield* run(
      store,
      Txn.range({ prefix: keys.delayed }, { limit: batch }),
      idleWorkers(keys)
    )
    const nowMs = yield* clock.nowMs
    const entries = delayed.items.map((entry) => ({ ...entry, ...splitKey(keys.delayed, entry.key) }))
    const due = entries.filter(({ part }) => Number(part) <= nowMs)
    if (due.length > 0) {
      const moves = due.map(({ id, key, value }, i) =>
        Txn.if(Txn.exists(key)).then(Txn.delete(key), wait(keys, id, decodeTicket(value), revision, i))
      )
      yield* run(store, ...moves, yield* wake(keys, idle, due.length))
    }
    const next = entries[due.length]
    if (next !== undefined) return Number(next.part)
    if (!delayed.more) return Infinity
  }
})

/**
 * Begins delays anew that seem to have begun in the future. The clock was set back since, and the
 * jobs would wait for its old time.
 */
const repairDelays = Effect.fnUntraced(function*(
  store: KeyValueClient.Service,
  keys: QueueKeys,
  clock: LeaderClock
) {
  const nowMs = yield* clock.nowMs
  const moves = store.scan({ prefix: keys.delayed }).pipe(
    Stream.flatMap(({ key, value }) => {
      const { id, part } = splitKey(keys.delayed, key)
      const delayMs = readDelay(value)
      if (delayMs === undefined || Number(part) - delayMs <= nowMs + stepMs) return Stream.empty
      const again = Txn.put(keys.delayedUntil(nowMs + delayMs, id), value)
      return Stream.succeed(Txn.if(Txn.exists(key)).then(Txn.delete(key), again))
    }),
    Stream.grouped(batch)
  )
  yield* Stream.runForEach(moves, (some) => run(store, ...some))
})

const keepTime = (store: KeyValueClient.Service, keys: QueueKeys, clock: LeaderClock) =>
  Effect.gen(function*() {
    const isEarlier = Latch.makeUnsafe()
    let nextMs = 0
    const watch = Stream.runForEach(store.watchRevisions({ prefix: keys.delayed }, { only: "put" }), ({ changes }) =>
      Effect.sync(() => {
        if (
          changes.length === 0 || changes.some(({ key }) =>
            Number(splitKey(keys.delayed, key).part) < nextMs
          )
        ) {
          isEarlier.openUnsafe()
        }
      }))
    const timer = Effect.gen(function*() {
      yield* isEarlier.await
      // By its own clock, the worker could release all jobs too early.
      yield* clock.known
      let setBacks: number | undefined
      for (;;) {
        if (setBacks !== clock.setBacks) {
          setBacks = clock.setBacks
          yield* repairDelays(store, keys, clock)
        }
        isEarlier.closeUnsafe()
        nextMs = Infinity
        nextMs = yield* moveDue(store, keys, clock)
        yield* Effect.raceFirst(isEarlier.await, clock.until(nextMs))
      }
    })
    return yield* Effect.raceFirst(timer, watch)
  })

/**
 * Makes the jobs of dead workers available again, or dead letters after their last attempt. Leaves
 * out `own` jobs: this process still works on them, or stores their end, although the lease under
 * which it has claimed them has ended.
 */
const recover = Effect.fnUntraced(function*(
  store: KeyValueClient.Service,
  keys: QueueKeys,
  clock: LeaderClock,
  own: ReadonlySet<Claim>
) {
  // Reads the claims first: a worker that has claimed a job by then is known, unless it is dead.
  const running = yield* Stream.runCollect(store.scan({ prefix: keys.running }))
  const workers = yield* Stream.runCollect(store.scan({ prefix: keys.workers }, { keysOnly: true }))
  const alive = new Set(workers.map(({ key }) => key))
  const revisions = new Map([...own].map(({ id, revision, worker }) => [keys.runningAt(worker, id), revision]))
  for (const { createRevision, key, value } of running) {
    const { id, part } = splitKey(keys.running, key)
    if (alive.has(keys.worker(part)) || revisions.get(key) === createRevision) continue
    const ticket = decodeTicket(value)
    const next = ticket.attempts < ticket.maxAttempts
      ? [waitAgain(keys, id, ticket, createRevision, 0)]
      : bury(keys, id, ticket, "the worker stopped during the last attempt", yield* clock.nowMs)
    yield* store.txn(Txn.if(Txn.createRevision(key).is(createRevision)).then(Txn.delete(key), ...next))
  }
  // The dead worker may have been woken for a job that it did not claim.
  yield* wakeIfNeeded(store, keys, { all: true })
})

const replaceDead = (
  store: KeyValueClient.Service,
  keys: QueueKeys,
  clock: LeaderClock,
  own: ReadonlySet<Claim>
) =>
  Stream.runForEach(
    store.watchRevisions({ prefix: keys.workers }, { only: "delete" }).pipe(
      Stream.buffer({ capacity: 1, strategy: "sliding" })
    ),
    () => recover(store, keys, clock, own)
  )

/**
 * Becomes the coordinator as soon as there is no other one, and then does its work. Ends if the
 * worker no longer belongs to the queue.
 *
 * Replaces a coordinator of an earlier version at once, because that one gives no turns to groups.
 * It does not notice, but both can do the same work without harm.
 */
export const coordinate = Effect.fnUntraced(function*(
  store: KeyValueClient.Service,
  keys: QueueKeys,
  worker: Worker,
  clock: LeaderClock,
  own: ReadonlySet<Claim>
) {
  const mine = coordinatorValue(worker.id)
  const become = Txn.put(keys.coordinator, mine, { lease: Number(worker.id) })
  for (;;) {
    const { results: [found], revision } = yield* run(store, Txn.get(keys.coordinator))
    const value = found === undefined ? "" : new TextDecoder().decode(found.value)
    const present = value.includes(" ") ? found : undefined
    const isSame = Txn.revision(keys.coordinator).is(found?.revision ?? 0)
    const isMine = present === undefined
      ? (yield* store.txn(Txn.if(isAlive(keys, worker.id), isSame).then(become))).succeeded
      : value === mine
    if (isMine) {
      yield* Effect.raceAllFirst([
        keepTime(store, keys, clock),
        keepGroups(store, keys, worker),
        replaceDead(store, keys, clock, own)
      ])
    } else if (present !== undefined) {
      const ends = store.watch({ key: keys.coordinator }, { from: revision + 1, only: "delete" })
      yield* Stream.runDrain(Stream.take(ends, 1))
    } // Somebody has deleted the worker's key. The worker has to register again.
    else if (Option.isNone(yield* store.get(keys.worker(worker.id)))) return
  }
})
