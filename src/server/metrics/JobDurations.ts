/**
 * Measures how long the jobs of queues wait and run. A job has a key below `waiting/` in the store
 * while it waits, and one below `running/` while it runs. This module times the changes of those
 * keys with this server's clock, so it doesn't depend on the workers' versions or clocks.
 */
import { nameIn, prefixOf } from "../../layers/kv/ReservedPrefixes.ts"
import * as ByteKeys from "../../layers/kv/store/ByteKeys.ts"
import type { ChangeLog, KeyChange } from "../../layers/kv/store/ChangeLog.ts"
import * as StoredValue from "../../layers/kv/store/StoredValue.ts"
import * as Histogram from "../../services/observation/Histogram.ts"
import { goneMs, namesMax, shortened } from "./CardinalityLimit.ts"
import type { IndexAges } from "./IndexAges.ts"
import type { Durations } from "./Workload.ts"

const allQueues = prefixOf("queues")

/**
 * The most changes of one revision that are examined. A revision with more has deleted a range of
 * keys, and going through them all would take too long.
 */
const changesMax = 10_000

export class JobDurations {
  readonly #ages: IndexAges
  /**
   * The durations of each queue, by the prefix of its keys. Queues beyond the limit on metric
   * series share the entry "".
   */
  readonly #queues = new Map<string, Durations & { usedMs: number }>()
  /**
   * The latest deletion of a waiting job's key. If the same revision creates a running key, that
   * job has begun.
   */
  #left: KeyChange | undefined

  constructor(ages: IndexAges) {
    this.#ages = ages
  }

  /** Starts measuring the store's changes. Returns a function that stops the measuring. */
  follow(changes: ChangeLog, now: () => number): () => void {
    let position = changes.endPosition
    return changes.onChanged((isRestored) => {
      if (isRestored) position = changes.endPosition
      const nowMs = now()
      this.#ages.mark(changes.revision, nowMs)
      for (let revision = 0, count = 0; position < changes.endPosition; position++) {
        const change = changes.at(position)
        if (change === undefined) break
        count = change.revision === revision ? count + 1 : 0
        revision = change.revision
        if (count > changesMax) position = changes.positionAfter(revision) - 1
        else if (change.key.startsWith(allQueues)) this.#measure(change, nowMs)
      }
      position = changes.endPosition
    })
  }

  #measure(change: KeyChange, nowMs: number): void {
    const { current, key, previous, revision } = change
    const at = key.indexOf("/", allQueues.length) + 1
    if (current === undefined && key.startsWith("waiting/", at)) this.#left = change
    if (!key.startsWith("running/", at) || (current !== undefined && previous !== undefined)) return
    const since = previous ?? (this.#left?.revision === revision ? this.#left.previous : undefined)
    const ms = since === undefined ? 0 : this.#ages.ageMs(StoredValue.createRevision(since), nowMs)
    Histogram.add(this.#queueOf(key.slice(0, at), nowMs)[previous === undefined ? "waited" : "ran"], ms / 1000)
    if (previous === undefined) this.#left = undefined
  }

  #queueOf(root: string, nowMs: number): Durations {
    let queue = this.#queues.get(root)
    if (queue === undefined) {
      const name = nameIn(allQueues, ByteKeys.toText(root) ?? "")
      const isListed = this.#queues.size < namesMax && root === ByteKeys.ofText(prefixOf("queues", name)) && name !== ""
      if (root !== "" && !isListed) return this.#queueOf("", nowMs)
      const waited = Histogram.make(Histogram.longSecondsBounds)
      const ran = Histogram.make(Histogram.longSecondsBounds)
      this.#queues.set(root, queue = { name: shortened(name), waited, ran, usedMs: nowMs })
    }
    queue.usedMs = nowMs
    return queue
  }

  /** Returns the queues in which a job has begun or ended recently, and forgets the others. */
  read(nowMs: number): ReadonlyArray<Durations> {
    for (const [root, { usedMs }] of this.#queues) if (nowMs - usedMs > goneMs) this.#queues.delete(root)
    return [...this.#queues.values()]
  }
}
