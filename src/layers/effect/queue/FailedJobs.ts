/**
 * Retries or removes many jobs, in batches. One request for each job would take minutes in a
 * queue with 100,000 of them.
 */
import * as Array from "effect/Array"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { namesBelow } from "../../coordination/NamesBelow.ts"
import type * as KeyValueClient from "../../kv/Client.ts"
import { malformed } from "../../kv/client/StoreAccess.ts"
import { allQueues, keysOf, type QueueKeys, splitKey } from "../../kv/jobs/QueueKeys.ts"
import type { LeaderClock } from "../LeaderClock.ts"
import * as States from "./JobStates.ts"
import { run } from "./QueueAccess.ts"

/** The number of jobs that one transaction changes. */
const batch = 18

/** The number of transactions that are sent at the same time. */
const concurrency = 8

export interface Progress {
  /** The number of jobs that were changed. */
  readonly count: number
  /** The revision at which the first call began, for the next one. `undefined` if all are done. */
  readonly upTo: string | undefined
  /** The error that ended this call after it had changed some jobs. */
  readonly problem?: KeyValueClient.WriteError
}

export interface Options {
  /** Default: failed. */
  readonly state?: "failed" | "delayed"
  /** Continues an earlier call. Jobs that have failed since are left out. */
  readonly upTo?: string | undefined
  /** Returns after so many jobs. Default: no limit. */
  readonly limit?: number
}

/** Changes jobs in one transaction, and returns their number. */
const changeSome =
  (store: KeyValueClient.Service, keys: QueueKeys, how: States.Change) => (places: ReadonlyArray<States.Place>) =>
    Effect.map(
      run(store, ...places.map((place) => States.changing(keys, place, how))),
      ({ results }) => results.filter(({ succeeded }) => succeeded).length
    )

const readRevision = (upTo: string | undefined) => {
  if (upTo === undefined) return Effect.succeed(Infinity)
  return /^\d{1,16}$/.test(upTo)
    ? Effect.succeed(Number(upTo))
    : Effect.fail(malformed("upTo must be the field upTo of the previous answer"))
}

/**
 * Changes the failed jobs of a queue, the oldest first. Leaves out jobs that have failed since the
 * first call began. Their revision tells them apart, because a clock that was wrong can have given
 * the others a later time.
 */
export const change = Effect.fnUntraced(function*(
  store: KeyValueClient.Service,
  keys: QueueKeys,
  action: States.Change,
  { limit = Infinity, state = "failed", upTo }: Options = {}
) {
  let begun = yield* readRevision(upTo)
  let count = 0
  for (let position = {}; count < limit;) {
    const found = yield* store.range({ prefix: keys[state] }, { ...position, limit: concurrency * batch })
    begun = Math.min(begun, found.revision)
    const places = found.items.filter(({ revision }) => revision <= begun).map((entry): States.Place => (
      { at: found.revision, state, id: splitKey(keys[state], entry.key).id, entry }
    ))
    const results = yield* Effect.forEach(
      Array.chunksOf(places, batch),
      (some) => Effect.result(changeSome(store, keys, action)(some)),
      { concurrency }
    )
    const [counts, problems] = Array.separate(results)
    count += counts.reduce((sum, one) => sum + one, 0)
    const [problem] = problems
    if (problem !== undefined && count === 0) return yield* problem
    if (problem !== undefined) return { count, upTo: String(begun), problem } as Progress
    const last = found.items.at(-1)
    if (!found.more || last === undefined) return { count, upTo: undefined } as Progress
    position = { after: last.key }
  }
  return { count, upTo: String(begun) } as Progress
})

/** Changes all failed jobs of a queue, and returns their number. */
export const changeAll = (store: KeyValueClient.Service, keys: QueueKeys, action: States.Change) =>
  Effect.flatMap(
    change(store, keys, action),
    ({ count, problem }) => problem === undefined ? Effect.succeed(count) : Effect.fail(problem)
  )

/** Removes old records in all queues, except those that say how long they are kept. */
export const cleanup = Effect.fnUntraced(function*(
  store: KeyValueClient.Service,
  clock: LeaderClock,
  options: { readonly timeToLive: Duration.Duration; readonly failedTimeToLive: Duration.Duration | undefined }
) {
  const nowMs = yield* clock.nowMs
  const remove = (keys: QueueKeys, state: States.JobState, age: Duration.Duration | undefined) =>
    age === undefined ? Effect.void : States.places(store, keys, state).pipe(
      Stream.filter((place) => {
        const { at = 0, ticket } = States.read(keys, place)
        return at <= nowMs - Duration.toMillis(age) && (state === "failed" || ticket?.terms?.keepMs === undefined)
      }),
      Stream.grouped(batch),
      Stream.runForEach(changeSome(store, keys, "remove"))
    )
  yield* Stream.runForEach(
    Stream.map(namesBelow(store, allQueues), keysOf),
    (keys) =>
      Effect.andThen(remove(keys, "completed", options.timeToLive), remove(keys, "failed", options.failedTimeToLive))
  )
})
