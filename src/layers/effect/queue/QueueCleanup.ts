/**
 * Removes the records of jobs that ended long ago.
 */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { namesBelow } from "../../coordination/NamesBelow.ts"
import type * as KeyValueClient from "../../kv/Client.ts"
import { QueueKeys, splitKey } from "../../kv/jobs/QueueKeys.ts"
import { decodeEnd } from "../../kv/jobs/QueueRecords.ts"
import { prefixOf } from "../../kv/Names.ts"
import * as Txn from "../../kv/Txn.ts"
import type { LeaderClock } from "../LeaderClock.ts"
import { run } from "./QueueWakes.ts"

/** The number of jobs that one transaction removes. */
const batch = 24

/**
 * Removes the reserved ids of jobs that were completed up to this time. Leaves out jobs that say
 * how long their record is kept.
 */
const removeCompleted = (store: KeyValueClient.Service, keys: QueueKeys, untilMs: number) =>
  store.scan({ prefix: keys.ended }).pipe(
    Stream.filter(({ value }) => {
      const { at, kept, type } = decodeEnd(value)
      return type === "completed" && at <= untilMs && kept?.ticket.terms?.keepMs === undefined
    }),
    Stream.grouped(batch),
    Stream.runForEach((ended) =>
      run(store, ...ended.map(({ key, revision }) => Txn.if(Txn.revision(key).is(revision)).then(Txn.delete(key))))
    )
  )

/** Returns the operation that deletes a dead letter, unless it is gone. */
export const removeFailed = (keys: QueueKeys, key: string) => {
  const { id } = splitKey(keys.failed, key)
  return Txn.if(Txn.exists(key)).then(Txn.delete(key), Txn.delete(keys.endOf(id)), Txn.delete(keys.job(id)))
}

const removeAllFailed = (store: KeyValueClient.Service, keys: QueueKeys, untilMs: number) =>
  store.scan({ prefix: keys.failed }, { keysOnly: true }).pipe(
    Stream.takeWhile(({ key }) => Number(splitKey(keys.failed, key).part) <= untilMs),
    Stream.grouped(batch),
    Stream.runForEach((failed) => run(store, ...failed.map(({ key }) => removeFailed(keys, key))))
  )

export const cleanup = Effect.fnUntraced(function*(
  store: KeyValueClient.Service,
  clock: LeaderClock,
  { failedTimeToLive, timeToLive }: {
    readonly timeToLive: Duration.Duration
    readonly failedTimeToLive: Duration.Duration | undefined
  }
) {
  const nowMs = yield* clock.nowMs
  yield* Stream.runForEach(namesBelow(store, prefixOf("queues")), (name) => {
    const keys = new QueueKeys(name)
    const completed = removeCompleted(store, keys, nowMs - Duration.toMillis(timeToLive))
    return failedTimeToLive === undefined
      ? completed
      : Effect.andThen(completed, removeAllFailed(store, keys, nowMs - Duration.toMillis(failedTimeToLive)))
  })
})
