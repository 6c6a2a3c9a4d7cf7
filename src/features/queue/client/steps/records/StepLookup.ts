/** Reads the records of a job's steps: all of them, or only those that are new. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Txn from "../../../../../layers/kv/client/Txn.ts"
import type { Entry } from "../../../../../layers/kv/KeyValueClient.ts"
import { listLimitMax } from "../../../../../layers/kv/model/Limits.ts"
import { decodeStep, unread, unreadKey } from "../../../model/StepRecords.ts"
import { count, type QueueClient } from "../../QueueClient.ts"
import { inOrder, type Records, type StoredRecord } from "./History.ts"

export interface EndedChildren {
  readonly revision?: number | undefined
  /** The results of the children, as JSON. */
  readonly results?: string
}

export interface StoredSteps {
  /** The revision at which the job was added. Older steps belong to an earlier job with its id. */
  readonly since: number
  /** A number that changes when a message arrives, or children end, while the job is running. */
  readonly news: number
  readonly records: Records
  /** A cache for the `waitForChildren` calls whose children have ended, by the call's name. */
  readonly children: Map<string, EndedChildren>
}

export const revisionOf = (key: string) => Txn.range({ key }, { keysOnly: true })

const merge = (known: Records, prefix: string, since: number, entries: ReadonlyArray<Entry>): Records => {
  const fresh = entries.filter(({ revision }) => revision > since).map(({ key, revision, value }) => {
    const { atMs, isOrdered, text } = decodeStep(value)
    return [key.slice(prefix.length), { atMs, text, isOrdered, revision } satisfies StoredRecord] as const
  })
  const records = new Map(known)
  for (const [path, record] of inOrder(fresh)) {
    records.delete(path)
    if (path !== unread) records.set(path, record)
  }
  return records
}

const newestOf = (records: Records | undefined): readonly [path: string, revision: number] => {
  let newest = ""
  for (const path of records?.keys() ?? []) newest = path
  return [newest, records?.get(newest)?.revision ?? 0]
}

/**
 * Reads a job's steps. The condition `isHeld` says that the calling worker still holds the job. If
 * it fails, this returns `undefined`, because the steps may then be gone, or belong to another job.
 */
export const read = Effect.fnUntraced(
  function*(queue: QueueClient, id: string, isHeld?: Txn.Condition, cached?: StoredSteps) {
    const { keys, store } = queue
    const prefix = keys.stepsOf(id)
    const [newest, after] = newestOf(cached?.records)
    const ifHeld = isHeld === undefined ? Txn.if() : Txn.if(isHeld)
    const ofCache = cached === undefined ? [] : [revisionOf(prefix + newest)]
    const first = yield* store.txn(
      ifHeld.then(revisionOf(keys.job(id)), count(prefix), revisionOf(unreadKey(keys, id)), ...ofCache)
    )
    if (!first.succeeded) return undefined
    const [{ items: [job] }, steps, { items: [marker] }, newestNow] = first.results
    const since = job?.createRevision ?? 0
    const empty: StoredSteps = { since, news: marker?.revision ?? 0, records: new Map(), children: new Map() }
    if (steps.count === 0) return empty
    // Use the cache only if its newest record is unchanged. A restore can lose records, and another
    // worker can have deleted the records of failures to let their steps run again.
    const known = cached?.since === since && newestNow?.items[0]?.revision === after ? cached : undefined
    const fresh = known && (yield* store.range({ prefix }, { minRevision: after + 1, limit: listLimitMax }))
    const merged = known && fresh && merge(known.records, prefix, since, fresh.items)
    const markers = Number(marker !== undefined || fresh?.items.some(({ key }) => key === prefix + unread))
    const isComplete = merged !== undefined && fresh?.more === false && merged.size + markers === fresh.count
    const stored: StoredSteps = known !== undefined && isComplete
      ? { ...empty, records: merged, children: known.children }
      : { ...empty, records: merge(empty.records, prefix, since, yield* Stream.runCollect(store.scan({ prefix }))) }
    return isHeld === undefined || (yield* store.txn(ifHeld.then(count(prefix)))).succeeded ? stored : undefined
  }
)
