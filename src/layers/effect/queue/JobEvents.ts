/**
 * Events of a queue, read from the changes of its keys.
 */
import * as Stream from "effect/Stream"
import type * as KeyValueClient from "../../kv/Client.ts"
import { type QueueKeys, splitKey } from "../../kv/jobs/QueueKeys.ts"
import { decodeFailure, readProgress } from "../../kv/jobs/QueueRecords.ts"

/**
 * Something that has happened to a job. `retrying` says that an attempt has failed and another one
 * will follow, and `removed` that somebody has removed the job.
 *
 * @category models
 * @since 0.2.0
 */
export type JobEvent =
  | { readonly type: "added" | "started" | "completed" | "removed"; readonly id: string }
  | { readonly type: "progress"; readonly id: string; readonly progress: unknown }
  | { readonly type: "retrying"; readonly id: string; readonly at: Date }
  | { readonly type: "failed"; readonly id: string; readonly error: string }

type Put = Extract<KeyValueClient.Change, { readonly type: "put" }>

const eventOfPut = (keys: QueueKeys, { createRevision, key, revision, value }: Put, stopped: ReadonlySet<string>) => {
  const isNew = createRevision === revision
  if (key.startsWith(keys.jobs)) return { type: "added", id: key.slice(keys.jobs.length) } as const
  if (key.startsWith(keys.running)) {
    const { id } = splitKey(keys.running, key)
    return isNew ? { type: "started", id } as const : { type: "progress", id, progress: readProgress(value) } as const
  }
  if (key.startsWith(keys.failed)) {
    return { type: "failed", id: splitKey(keys.failed, key).id, error: decodeFailure(value).error } as const
  }
  if (!key.startsWith(keys.delayed)) return undefined
  const { id, part } = splitKey(keys.delayed, key)
  return stopped.has(id) ? { type: "retrying", id, at: new Date(Number(part)) } as const : undefined
}

/** Returns the events of one revision. */
const eventsOf = (keys: QueueKeys, { changes }: KeyValueClient.Changes): ReadonlyArray<JobEvent> => {
  const deleted = changes.filter(({ type }) => type === "delete").map(({ key }) => key)
  const stopped = new Set(
    deleted.filter((key) => key.startsWith(keys.running)).map((key) => splitKey(keys.running, key).id)
  )
  const ends = deleted.filter((key) => key.startsWith(keys.jobs)).map((key): JobEvent => {
    const id = key.slice(keys.jobs.length)
    return { type: stopped.has(id) ? "completed" : "removed", id }
  })
  const others = changes.flatMap((change): ReadonlyArray<JobEvent> => {
    const event = change.type === "put" ? eventOfPut(keys, change, stopped) : undefined
    return event === undefined ? [] : [event]
  })
  return [...ends, ...others]
}

/** Returns all events from now on, or from the revision `from` on. */
export const events = (store: KeyValueClient.Service, keys: QueueKeys, from?: number) =>
  Stream.flatMap(
    store.watchRevisions({ prefix: keys.root }, from === undefined ? {} : { from }),
    (changes) => Stream.fromIterable(eventsOf(keys, changes))
  )
