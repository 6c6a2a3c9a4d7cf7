/**
 * Retries or removes many failed jobs, in batches. One request for each job would take minutes in a
 * queue with 100,000 of them.
 */
import * as Array from "effect/Array"
import * as Effect from "effect/Effect"
import type * as KeyValueClient from "../../kv/Client.ts"
import { malformed } from "../../kv/client/StoreAccess.ts"
import { type QueueKeys, splitKey } from "../../kv/jobs/QueueKeys.ts"
import { decodeFailure } from "../../kv/jobs/QueueRecords.ts"
import * as Txn from "../../kv/Txn.ts"
import { wait } from "./QueueClaims.ts"
import { removeFailed } from "./QueueCleanup.ts"
import { idleWorkers, mapped, run, wake } from "./QueueWakes.ts"

/** The number of jobs that one transaction changes. */
const batch = 24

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
  /** Continues an earlier call. Jobs that have failed since are left out. */
  readonly upTo?: string | undefined
  /** Returns after so many jobs. Default: no limit. */
  readonly limit?: number
}

const retryOne = (keys: QueueKeys, { key, value }: KeyValueClient.Entry, revision: number, next: number) => {
  const { id } = splitKey(keys.failed, key)
  const { error: _, ...ticket } = decodeFailure(value)
  return Txn.if(Txn.exists(key)).then(
    Txn.delete(key),
    Txn.delete(keys.endOf(id)),
    wait(keys, id, { ...ticket, attempts: 0 }, revision, next)
  )
}

const succeeded = (operation: ReturnType<typeof removeFailed> | ReturnType<typeof retryOne>): Txn.Operation<boolean> =>
  mapped<{ readonly succeeded: boolean }, boolean>(operation, (result) => result.succeeded)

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
  action: "retry" | "remove",
  { limit = Infinity, upTo }: Options = {}
) {
  let begun = yield* readRevision(upTo)
  let count = 0
  for (let position = {}; count < limit;) {
    const { results: [failed, idle], revision } = yield* run(
      store,
      Txn.range({ prefix: keys.failed }, { ...position, limit: concurrency * batch, keysOnly: action === "remove" }),
      idleWorkers(keys)
    )
    begun = Math.min(begun, revision)
    const changes = failed.items.filter((entry) => entry.revision <= begun).map((entry, i) =>
      succeeded(action === "remove" ? removeFailed(keys, entry.key) : retryOne(keys, entry, revision, i))
    )
    const changeSome = Effect.fnUntraced(function*(some: typeof changes) {
      // In the same transaction, so that no worker sleeps while jobs wait.
      const woken = action === "remove" ? [] : [yield* wake(keys, idle, some.length)]
      const { results } = yield* run(store, Txn.all(...some), ...woken)
      return results[0].results.filter(Boolean).length
    })
    const results = yield* Effect.forEach(
      Array.chunksOf(changes, batch),
      (some) => Effect.result(changeSome(some)),
      { concurrency }
    )
    const [counts, problems] = Array.separate(results)
    count += counts.reduce((sum, one) => sum + one, 0)
    const [problem] = problems
    if (problem !== undefined && count === 0) return yield* problem
    if (problem !== undefined) return { count, upTo: String(begun), problem } as Progress
    const last = failed.items.at(-1)
    if (!failed.more || last === undefined) return { count, upTo: undefined } as Progress
    position = { after: last.key }
  }
  return { count, upTo: String(begun) } as Progress
})

/** Changes all failed jobs of a queue, and returns their number. */
export const changeAll = (store: KeyValueClient.Service, keys: QueueKeys, action: "retry" | "remove") =>
  Effect.flatMap(
    change(store, keys, action),
    ({ count, problem }) => problem === undefined ? Effect.succeed(count) : Effect.fail(problem)
  )
