/**
 * An index of the keys of job queues, which each server builds for itself. It also collects the
 * changes to queues (`News`) for the server's background work. Only the method `find` affects the
 * results of commands.
 */
import { allQueues } from "../ReservedPrefixes.ts"
import type { ByteKey } from "./ChangeLog.ts"

/**
 * The jobs that a command has given to a worker. `room` is the number of further jobs that the
 * worker can take.
 */
interface Served {
  readonly root: string
  readonly worker: string
  readonly jobs: ReadonlyArray<
    { readonly id: string; readonly revision: number; readonly header: Uint8Array; readonly payload: Uint8Array }
  >
  readonly room: number
}

/**
 * The changes to queues since the last call of `takeNews`, which follows each batch of commands.
 */
export interface News {
  readonly served: Array<Served>
  /** The key prefixes (roots) of the queues in which a job may have become available. */
  readonly offering: Set<ByteKey>
  /**
   * The keys whose put or deletion may require the queue's maintenance command (`Keep`) to update
   * other keys.
   */
  readonly changed: Array<ByteKey>
  /** The keys of running jobs that were deleted by something other than their worker's command. */
  readonly lost: Array<ByteKey>
  /**
   * The number of keys below `allSuspects` that were deleted. Such a key marks a running job whose
   * earlier worker crashed (`CrashRules.ts`). While it exists, other jobs may have to wait.
   */
  unmarked: number
}

const noNews = (): News => ({ served: [], offering: new Set(), changed: [], lost: [], unmarked: 0 })

/**
 * Matches the text between the queue's prefix and the job's id, in the key of a waiting, delayed or
 * blocked job.
 */
const placePattern = /(?:waiting|delayed|blocked|groups\/waiting\/[^/]*)\/[^/]*\//y

const workerPattern = new RegExp(
  `^${allQueues}[^/]*/(?:(?:workers|hosts|limits|limited|limit-running|group-limits|group-rates)/|paused$)`
)

/**
 * Returns true for the keys that register the workers of a queue and their limits, and for the key
 * that pauses the queue.
 */
export const isWorkerKey = (key: ByteKey): boolean => workerPattern.test(key)

/**
 * The number of buckets in `#places`. It is fixed, so that the table never blocks the server to
 * grow.
 */
const buckets = 1 << 18

const bucketOf = (text: ByteKey, from: number): number => {
  let hash = 0
  for (let i = from; i < text.length; i++) hash = Math.imul(hash, 31) + text.charCodeAt(i) | 0
  return (hash ^ hash >>> 16) & buckets - 1
}

/**
 * Returns the position at which the job's id begins in the key of a waiting, delayed or blocked
 * job. Returns 0 for any other key.
 */
const idAt = (key: ByteKey, rootLength: number): number => {
  placePattern.lastIndex = rootLength
  return placePattern.test(key) ? placePattern.lastIndex : 0
}

export class JobIndex {
  /** A hash table of the keys of waiting, delayed and blocked jobs, by the hash of the job's id. */
  #places: Array<Array<ByteKey> | undefined> | undefined
  /** The number of job logs in each queue, by the queue's key prefix. */
  readonly #logs = new Map<ByteKey, number>()
  news: News = noNews()
  /** The total size of the keys for which `isWorkerKey` is true, including their values. */
  workerBytes = 0
  /** True while a worker's `Work` command is being applied. */
  isWorking = false

  takeNews(): News {
    const { news } = this
    const { changed, lost, offering, served, unmarked } = news
    if (served.length + offering.size + changed.length + lost.length + unmarked > 0) this.news = noNews()
    return news
  }

  /**
   * Records a change of a key below `allQueues`. `before` and `after` are the key's sizes, where 0
   * means that it doesn't exist.
   */
  note(key: ByteKey, before: number, after: number): void {
    const change = Number(before === 0) - Number(after === 0)
    const at = key.indexOf("/", allQueues.length) + 1
    if (at === 0) return
    if (key.startsWith("logs/", at) || (change === -1 && this.#logs.size > 0)) this.#noteForLogs(key, at, change)
    // Report the change, because other jobs with the same debounce key may be waiting for this one.
    if (key.startsWith("jobs/debounce/", at)) this.news.changed.push(key)
    if (key.startsWith("jobs/", at) || key.startsWith("steps/", at)) return
    if (key.startsWith("running/", at)) {
      if (change === -1 && key.includes("/debounce/", at)) this.news.changed.push(key)
      if (change !== -1 || this.isWorking) return
      this.news.lost.push(key)
      // This job counted toward `totalConcurrency`, so another one may be able to start now.
      return void this.news.offering.add(key.slice(0, at))
    }
    if (isWorkerKey(key)) this.workerBytes += after - before
    if (key.startsWith("limit", at)) this.news.offering.add(key.slice(0, at))
    if (key.startsWith("waiting/", at)) {
      if (change === 1) this.news.offering.add(key.slice(0, at))
    } else if (key.startsWith("paused", at)) this.news.offering.add(key.slice(0, at))
    else this.news.changed.push(key)
    const from = change === 0 ? 0 : idAt(key, at)
    if (from === 0) return
    this.#places ??= Array<undefined>(buckets).fill(undefined)
    const place = bucketOf(key, from)
    const bucket = this.#places[place]
    if (change === 1) this.#places[place] = bucket === undefined ? [key] : bucket.concat(key)
    else this.#places[place] = bucket?.length === 1 ? undefined : bucket?.toSpliced(bucket.indexOf(key), 1)
  }

  /**
   * Counts the job logs of each queue. When a job, or the record of an ended job, is deleted, this
   * adds the key of that job's log to `news.changed`, because the log must be deleted too. Queues
   * without logs skip this.
   */
  #noteForLogs(key: ByteKey, at: number, change: number): void {
    const root = key.slice(0, at)
    const logs = (this.#logs.get(root) ?? 0) + (key.startsWith("logs/", at) ? change : 0)
    if (logs <= 0) return void this.#logs.delete(root)
    this.#logs.set(root, logs)
    // Skip jobs that a worker completes, because the worker's command handles the log itself.
    if ((key.startsWith("jobs/", at) && !this.isWorking) || key.startsWith("ended/", at)) {
      this.news.changed.push(`${root}logs${key.slice(key.indexOf("/", at))}`)
    }
  }

  /**
   * Returns the key of the waiting, delayed or blocked job `id` in the queue with the prefix
   * `root`. If several keys match, returns the first.
   */
  find(root: ByteKey, id: ByteKey): ByteKey | undefined {
    return this.#places?.[bucketOf(id, 0)]?.filter((key) =>
      key.endsWith(id) && key.startsWith(root) && idAt(key, root.length) === key.length - id.length
    ).toSorted()[0]
  }
}
