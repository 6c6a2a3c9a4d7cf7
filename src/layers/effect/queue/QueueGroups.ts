/**
 * Turns of the jobs that belong to groups. Only so many jobs of a group have a turn at the same
 * time, so that a group with many jobs leaves room for the others.
 *
 * Only the coordinator gives turns, so it can count those that there are.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import { namesBelow } from "../../coordination/NamesBelow.ts"
import type * as KeyValueClient from "../../kv/Client.ts"
import { coordinatorValue, type QueueKeys, splitKey } from "../../kv/jobs/QueueKeys.ts"
import { decodeTicket } from "../../kv/jobs/QueueRecords.ts"
import { unescape } from "../../kv/Names.ts"
import * as Txn from "../../kv/Txn.ts"
import { waitAgain } from "./QueueClaims.ts"
import type { Worker } from "./QueueLease.ts"
import { count, idleWorkers, run, wake } from "./QueueWakes.ts"

/** The number of turns that one transaction gives. */
const batch = 24

/** The number of groups that are looked after at the same time. */
const concurrency = 16

/** While jobs wait for turns, the coordinator looks for lost ones after so long a silence. */
const lookEvery = "10 seconds"

const groupOf = (prefix: string, key: string): string => unescape(splitKey(prefix, key).part)

/**
 * Gives turns to the next jobs of a group, as far as its limit allows. Returns true if some still
 * wait.
 */
const giveTurns = Effect.fnUntraced(function*(
  store: KeyValueClient.Service,
  keys: QueueKeys,
  worker: Worker,
  group: string
) {
  const [waiting, turns] = [keys.waitingIn(group), keys.turnsOf(group)]
  for (;;) {
    const { results: [next, running, idle], revision } = yield* run(
      store,
      Txn.range({ prefix: waiting }, { limit: batch }),
      count(turns),
      idleWorkers(keys)
    )
    const jobs = next.items.map(({ key, value }) => ({
      key,
      id: splitKey(waiting, key).id,
      ticket: decodeTicket(value)
    }))
    const limit = jobs[0]?.ticket.terms?.group?.limit ?? 1
    const chosen = jobs.slice(0, Math.max(0, limit - running.count))
    if (chosen.length === 0) return jobs.length > 0
    const given = chosen.map(({ id, key, ticket }, i) =>
      Txn.if(Txn.exists(key)).then(
        Txn.delete(key),
        Txn.put(`${turns}${id}`, ""),
        waitAgain(keys, id, ticket, revision, i)
      )
    )
    const isCoordinator = Txn.value(keys.coordinator).is(coordinatorValue(worker.id))
    yield* store.txn(Txn.if(isCoordinator).then(...given, yield* wake(keys, idle, chosen.length)))
    if (chosen.length < batch) return next.more || chosen.length < jobs.length
  }
})

/** Ends the turns of jobs that have ended. Earlier versions end a job without this. */
const endLostTurns = (store: KeyValueClient.Service, keys: QueueKeys) =>
  store.scan({ prefix: keys.turns }, { keysOnly: true }).pipe(
    Stream.map(({ key }) => {
      const { id } = splitKey(keys.turns, key)
      return Txn.if(Txn.exists(keys.job(id)), Txn.isMissing(keys.endOf(id))).then().else(Txn.delete(key))
    }),
    Stream.grouped(batch),
    Stream.runForEach((some) => run(store, ...some))
  )

/** Gives turns to the jobs of all groups, as long as this worker is the coordinator. */
export const keepGroups = Effect.fnUntraced(function*(store: KeyValueClient.Service, keys: QueueKeys, worker: Worker) {
  const changed = new Set<string>()
  const hasChanged = Latch.makeUnsafe()
  const hasStarted = Latch.makeUnsafe()
  const watch = Stream.runForEach(
    store.watchRevisions({ prefix: keys.groups }, { atLeader: true }),
    ({ changes }) =>
      Effect.sync(() => {
        hasStarted.openUnsafe()
        for (const { key, type } of changes) {
          if (type === "put" && key.startsWith(keys.waitingInGroups)) changed.add(groupOf(keys.waitingInGroups, key))
          if (type === "delete" && key.startsWith(keys.turns)) changed.add(groupOf(keys.turns, key))
        }
        if (changed.size > 0) hasChanged.openUnsafe()
      })
  )
  /** The groups that have jobs without a turn. */
  const full = new Set<string>()
  const give = (group: string) =>
    Effect.map(giveTurns(store, keys, worker, group), (isFull) => isFull ? full.add(group) : full.delete(group))
  const turns = Effect.gen(function*() {
    yield* hasStarted.await
    yield* endLostTurns(store, keys)
    yield* Stream.runDrain(Stream.mapEffect(namesBelow(store, keys.waitingInGroups), give, { concurrency }))
    for (;;) {
      const change = Effect.timeoutOption(hasChanged.await, full.size === 0 ? Infinity : lookEvery)
      if (Option.isNone(yield* change)) yield* endLostTurns(store, keys)
      hasChanged.closeUnsafe()
      const groups = [...changed]
      changed.clear()
      yield* Effect.forEach(groups, give, { concurrency, discard: true })
    }
  })
  return yield* Effect.raceFirst(turns, watch)
})
