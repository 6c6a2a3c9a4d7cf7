/**
 * Reads queues, scheduled jobs and locks from the key-value store, for their metrics. Each read is
 * small, so that heartbeats and clients' requests can run in between. Counting the keys of a range
 * is cheap too, because the store doesn't visit them.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { type Contender, rankContenders, toContender } from "../../features/coordination/Contender.ts"
import { namesBelow } from "../../features/coordination/NameListing.ts"
import { isHolder } from "../../features/coordination/SemaphoreKeys.ts"
import * as CronHistory from "../../features/cron/CronHistory.ts"
import * as CronRecords from "../../features/cron/CronRecords.ts"
import { Occurrences } from "../../features/cron/CronSchedule.ts"
import * as JobQueue from "../../features/queue/JobQueue.ts"
import { keysOf, type QueueKeys, splitKey } from "../../features/queue/model/QueueKeys.ts"
import { KeyValueClient, type RangeError, type Service } from "../../layers/kv/KeyValueClient.ts"
import { prefixOf, unescape } from "../../layers/kv/ReservedPrefixes.ts"
import * as CardinalityLimit from "./CardinalityLimit.ts"
import type { CronField, LockField, QueueField, Row, Workload } from "./Workload.ts"

/** Returns how long ago a revision was written, in milliseconds. */
export type AgeOf = (revision: number) => number

/**
 * The waiting jobs of one priority or one group form a line. To find the oldest waiting job, the
 * first job of at most this many lines is read.
 */
const linesMax = 16

/**
 * Returns the lowest revision among the first jobs of the lines below `prefix`. `endOf` takes a
 * job's key without the prefix, and returns a key that sorts after all jobs of its line.
 */
const oldestFirst = Effect.fnUntraced(function*(store: Service, prefix: string, endOf: (rest: string) => string) {
  let oldest = Infinity
  let after = prefix
  for (let line = 0; line <= linesMax; line++) {
    // After `linesMax` lines, skip to the last job under the prefix. That is in the line with the
    // lowest priority, whose jobs wait longest.
    const selection = line < linesMax ? { after } : { descending: true }
    const { items: [first] } = yield* store.range({ prefix }, { ...selection, limit: 1, keysOnly: true })
    if (first === undefined) break
    oldest = Math.min(oldest, first.createRevision)
    after = prefix + endOf(first.key.slice(prefix.length))
  }
  return oldest
})

/**
 * Returns how long the earliest delayed job has been due. Below feature level 3, only a worker
 * changes a due job from delayed to waiting, so without workers the job stays delayed.
 */
const overdueMs = Effect.fnUntraced(function*(store: Service, { delayed }: QueueKeys) {
  const { items: [first] } = yield* store.range({ prefix: delayed }, { limit: 1, keysOnly: true })
  return first === undefined ? 0 : (yield* Clock.currentTimeMillis) - Number(splitKey(delayed, first.key).part) || 0
})

const behindPart = (rest: string): string => `${rest.split("/")[0]}0`

const behindPriority = (rest: string): string => {
  const [, suspect = "", rank = ""] = /^(!?)([+~]\d{4}-?)?/.exec(rest) ?? []
  return `${suspect}${rank}:`
}

const readQueue = Effect.fnUntraced(function*(store: Service, name: string, ageOf: AgeOf) {
  const { isPaused, stuck = 0, ...counts } = yield* (yield* JobQueue.make({ name })).counts
  const keys = keysOf(name)
  const revision = counts.waiting === 0 ? Infinity : Math.min(
    yield* oldestFirst(store, keys.waiting, behindPriority),
    yield* oldestFirst(store, keys.waitingInGroups, behindPart)
  )
  // If the queue has no workers, the jobs that are still stored as running belong to dead workers,
  // and stay in that state until a new worker starts. Include them in the age of the oldest waiting
  // job.
  const isAbandoned = counts.workers === 0 && counts.waiting > 0
  const abandoned = isAbandoned ? yield* oldestFirst(store, keys.running, behindPart) : Infinity
  const oldestMs = Math.max(
    ageOf(Math.min(revision, abandoned)),
    counts.delayed === 0 ? 0 : yield* overdueMs(store, keys)
  )
  const values = { ...counts, stuck, paused: Number(isPaused), oldestMs }
  return { labels: { name }, values } satisfies Row<QueueField>
})

/**
 * Returns the time of a scheduled job's earliest run that is due and not yet done. `due` is the
 * time of the latest such run.
 */
const dueSince = Effect.fnUntraced(function*(store: Service, name: string, due: Date) {
  const { items: [entry] } = yield* store.range({ key: CronRecords.jobKey(name) })
  const job = entry === undefined ? undefined : CronRecords.job.decode(entry)
  return job === undefined ? due.getTime() : Math.min(due.getTime(), new Occurrences(job).after(job.doneUntil))
})

const readCron = Effect.fnUntraced(function*(store: Service, name: string) {
  const job = yield* CronHistory.status(store, name)
  if (job === undefined) return undefined
  const { due, isPaused, last, programs } = job
  const runs = last === undefined ? [] : last.status === "finished" ? [last] : yield* CronHistory.runs(store, name)
  const success = runs.find(({ status }) => status === "finished")
  const since = success === undefined ? runs : runs.slice(0, runs.indexOf(success))
  const nowMs = yield* Clock.currentTimeMillis
  const values: Row<CronField>["values"] = {
    failed: since.filter(({ status }) => status !== "running").length,
    overdueMs: due === undefined || isPaused ? 0 : Math.max(0, nowMs - (yield* dueSince(store, name, due))),
    runningMs: last?.status === "running" ? Math.max(0, nowMs - last.startedAt.getTime()) : 0,
    paused: Number(isPaused),
    ...(success?.endedAt === undefined ? {} : { succeededAtMs: success.endedAt.getTime() }),
    ...(programs === undefined ? {} : { programs: programs.length })
  }
  return { labels: { name }, values }
})

/** Reads a row for each name below `prefix`. Leaves out names that Titan can't have written. */
const readEach = <A, R>(
  store: Service,
  prefix: string,
  read: (name: string) => Effect.Effect<A | undefined, RangeError | { readonly _tag: string }, R>
) =>
  namesBelow(store, prefix).pipe(
    Stream.mapEffect((name) =>
      Effect.catchIf(Effect.andThen(Effect.yieldNow, read(name)), isMalformed, () => Effect.undefined)
    ),
    Stream.filter((row): row is A => row !== undefined),
    Stream.runCollect
  )

const isMalformed = ({ _tag }: { readonly _tag: string }): boolean => _tag === "Malformed"

const areas = { lock: "locks", election: "elections", semaphore: "semaphores" } as const

const pageKeys = 500

/** Reads the holders and waiters of the locks below `prefix`, grouped by the lock's name. */
const readContenders = Effect.fnUntraced(function*(store: Service, prefix: string) {
  const byName = new Map<string, Array<Contender>>()
  for (let after: string | Uint8Array | undefined = prefix; after !== undefined;) {
    const page: Effect.Success<ReturnType<Service["range"]>> = yield* store.range(
      { prefix },
      { after, limit: pageKeys, keysOnly: true }
    )
    for (const entry of page.items) {
      const [part, rest] = entry.key.slice(prefix.length).split("/")
      if (!part || rest === undefined) continue
      const name = unescape(part)
      if (byName.get(name)?.push(toContender(entry)) === undefined) byName.set(name, [toContender(entry)])
    }
    after = page.more ? page.items.at(-1)?.keyBytes : undefined
    yield* Effect.yieldNow
  }
  return byName
})

/**
 * Returns an effect that reads all locks, and how long each has been held. A holder's key shows
 * only when the holder asked for the lock, not when it got the lock. So the effect remembers,
 * between its runs, the last revision at which it saw each key still waiting.
 */
const makeLockReader = (store: Service, ageOf: AgeOf) => {
  let waitedUntil = new Map<string, number>()
  return Effect.gen(function*() {
    const { revision } = yield* store.range(prefixOf("locks"), { countOnly: true })
    const rows = new Array<Row<LockField>>()
    const waited = new Map<string, number>()
    for (const [kind, area] of Object.entries(areas)) {
      for (const [name, found] of yield* readContenders(store, prefixOf(area))) {
        const all = found.toSorted((a, b) => a.token - b.token)
        const { holders, waiters } = kind === "semaphore"
          ? { holders: all.filter(isHolder), waiters: all.filter((one) => !isHolder(one)) }
          : rankContenders(all)
        for (const { key } of waiters) waited.set(key, revision + 1)
        for (const { key, token } of holders) waited.set(key, waitedUntil.get(key) ?? token)
        const heldMs = ageOf(waited.get(holders[0]?.key ?? "") ?? Infinity)
        const waitedMs = ageOf(waiters[0]?.token ?? Infinity)
        const values = { holders: holders.length, waiters: waiters.length, heldMs, waitedMs }
        if (rows.push({ labels: { kind, name }, values }) % pageKeys === 0) yield* Effect.yieldNow
      }
    }
    waitedUntil = waited
    return rows
  })
}

/**
 * A wait of this length, by a queue's oldest job, an overdue scheduled job or a lock's first
 * waiter, is urgent. An urgent name can get its own metric series even if there are too many names
 * (`CardinalityLimit.ts`).
 */
const longMs = 60_000

/**
 * Returns an effect that reads all queues, scheduled jobs and locks. The effect must not run twice
 * at the same time.
 */
export const make = (store: Service, ageOf: AgeOf): Effect.Effect<Workload, { readonly _tag: string }> => {
  const readLocks = makeLockReader(store, ageOf)
  const limitQueues = CardinalityLimit.make<QueueField>(({ failed = 0, oldestMs = 0, paused, stuck = 0 }) =>
    failed + stuck + (paused === 1 ? 0 : Math.floor(oldestMs / longMs))
  )
  const limitCron = CardinalityLimit.make<CronField>(({ failed = 0, overdueMs = 0 }) =>
    failed + Math.floor(overdueMs / longMs)
  )
  const limitLocks = CardinalityLimit.make<LockField>(({ waitedMs = 0 }) => Math.floor(waitedMs / longMs))
  return Effect.gen(function*() {
    const nowMs = Number(yield* Clock.monotonicTimeNanos) / 1e6
    return {
      queues: limitQueues(yield* readEach(store, prefixOf("queues"), (name) => readQueue(store, name, ageOf)), nowMs),
      cron: limitCron(yield* readEach(store, CronRecords.allJobs, (name) => readCron(store, name)), nowMs),
      locks: limitLocks(yield* readLocks, nowMs)
    }
  }).pipe(Effect.provideService(KeyValueClient, store))
}
