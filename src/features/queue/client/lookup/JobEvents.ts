/** Events of a queue, read from the changes of its keys. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as WatchStart from "../../../../layers/kv/client/WatchStart.ts"
import type * as KeyValueClient from "../../../../layers/kv/KeyValueClient.ts"
import { type QueueKeys, seriesOf, splitKey } from "../../model/QueueKeys.ts"
import { decodeFailure, decodeHeader, readDetail } from "../../model/QueueRecords.ts"

/**
 * Something that has happened to a job. `retrying` means that an attempt has failed or, with
 * `isSuspended`, that the job waits in a step. `removed` means that somebody has removed the job.
 *
 * @category models
 * @since 0.2.0
 */
export type JobEvent =
  | { readonly type: "added" | "started" | "completed" | "removed"; readonly id: string }
  | { readonly type: "progress"; readonly id: string; readonly progress: unknown }
  | { readonly type: "retrying"; readonly id: string; readonly at: Date; readonly isSuspended?: true }
  | { readonly type: "failed"; readonly id: string; readonly error: string }

/**
 * Returns the job event that a change of a key stands for, if any. Within a revision, every writer
 * first deletes a job's `running` key, and then writes the job's next state. `stopped` collects the
 * jobs whose `running` key was deleted, so that the later change can be interpreted.
 */
const eventOf = (keys: QueueKeys, change: KeyValueClient.Change, stopped: Set<string>): JobEvent | undefined => {
  const { key } = change
  if (key.startsWith(keys.jobs)) {
    const id = key.slice(keys.jobs.length)
    return { type: change.type === "put" ? "added" : stopped.delete(id) ? "completed" : "removed", id }
  }
  if (change.type === "put" && key.startsWith(keys.ended)) {
    // A debounced job that was replaced completes without ever running. Add it to `stopped`, so
    // that its event is `completed` and not `removed`.
    const id = key.slice(keys.ended.length)
    return void (seriesOf(id) !== undefined && stopped.add(id))
  }
  const prefix = [keys.running, keys.failed, keys.delayed].find((one) => key.startsWith(one))
  if (prefix === undefined) return undefined
  const { id, part } = splitKey(prefix, key)
  if (change.type === "delete") return void (prefix === keys.running && stopped.add(id))
  const hasStopped = stopped.delete(id)
  if (prefix === keys.failed) return { type: "failed", id, error: decodeFailure(change.value).error }
  if (prefix === keys.delayed) {
    const suspension = decodeHeader(change.value).options?.suspended && { isSuspended: true as const }
    return hasStopped ? { type: "retrying", id, at: new Date(Number(part)), ...suspension } : undefined
  }
  return change.version === 1 ? { type: "started", id } : { type: "progress", id, progress: readDetail(change.value) }
}

/** Returns all events from the revision `from` on. Payloads and results stay on the servers. */
const eventsFrom = (store: KeyValueClient.Service, keys: QueueKeys, from: number | undefined) =>
  Stream.mapAccum(
    store.watch(
      { prefix: keys.root },
      { ...WatchStart.from(from, {}), valuesOf: [keys.running, keys.failed, keys.delayed] }
    ),
    () => ({ revision: 0, stopped: new Set<string>() }),
    (before, change) => {
      const { revision } = change
      const state = revision === before.revision ? before : { revision, stopped: new Set<string>() }
      const event = eventOf(keys, change, state.stopped)
      return [state, event === undefined ? [] : [event]]
    }
  )

/**
 * Returns all events from the revision `from` on. Without `from`, the stream includes the events of
 * every write that this client begins after the stream has started, even if the watch has not
 * reached a server by then.
 */
export const events = (
  store: KeyValueClient.Service,
  keys: QueueKeys,
  from?: number
): Stream.Stream<JobEvent, KeyValueClient.WatchError> =>
  from === undefined
    ? WatchStart.openAt(Effect.flatten(WatchStart.begin(store)), (first) => eventsFrom(store, keys, first))
    : eventsFrom(store, keys, from)
