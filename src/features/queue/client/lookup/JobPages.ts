/**
 * Reads the jobs of a queue page by page, for lists that people look at. A page costs the same in a
 * queue of any length, except for completed jobs, whose keys have no order in time.
 */
import * as Effect from "effect/Effect"
import { malformed } from "../../../../layers/kv/client/StoreAccess.ts"
import type * as KeyValueClient from "../../../../layers/kv/KeyValueClient.ts"
import type { Malformed } from "../../../../services/StateMachine.ts"
import type { JobState } from "../../model/Job.ts"
import { idIn, type QueueKeys } from "../../model/QueueKeys.ts"
import { decodeOutcome } from "../../model/QueueRecords.ts"
import * as Lookup from "./JobLookup.ts"

type Store = KeyValueClient.Service

const noPosition: Malformed = malformed("after must be the field next of the previous page")

/**
 * Returns the jobs whose keys follow `after`, in key order: at least `limit`, or all that are left.
 * Failed jobs come in reverse order.
 */
const inOrder = Effect.fnUntraced(function*(
  store: Store,
  keys: QueueKeys,
  state: JobState,
  after: string | undefined,
  limit: number
) {
  const all = yield* Lookup.prefixesAt(store, keys, state)
  const first = after === undefined ? 0 : all.findIndex((prefix) => after.startsWith(prefix))
  // Accept a cursor with the prefix `running` even if `all` lacks that prefix. Such keys count as
  // waiting only while the queue has no worker, and a worker may have joined since the previous
  // page.
  if (first === -1 && after?.startsWith(keys.running) !== true) return yield* noPosition
  const places: Array<Lookup.Place> = []
  for (const prefix of all.slice(Math.max(0, first))) {
    for (let more = true, last = after?.startsWith(prefix) ? after : undefined; more && places.length < limit;) {
      // Read all prefixes at one revision. A job that becomes the next of its group moves to
      // another prefix, so it could otherwise appear twice, or not at all.
      const revision = places[0]?.at
      const position = { ...(last && { after: last }), ...(revision && { revision }) }
      const found = yield* store.range({ prefix }, { ...position, limit, descending: state === "failed" })
      const at = revision ?? found.revision
      for (const entry of found.items) places.push({ at, state, id: idIn(keys, prefix, entry.key), entry })
      more = found.more
      last = found.items.at(-1)?.key
    }
  }
  return places
})

/**
 * Like `inOrder`, for completed jobs, the latest first. The cursor `after` has the form
 * `REVISION/ID`.
 */
const latestCompleted = Effect.fnUntraced(
  function*(store: Store, keys: QueueKeys, after: string | undefined, limit: number) {
    const [, digits, afterId] = /^(\d{1,15})\/(.+)$/s.exec(after ?? "") ?? []
    if (after !== undefined && digits === undefined) return yield* noPosition
    const places: Array<Lookup.Place> = []
    // Several jobs can complete in one revision. If `id` is set, the read continues after that job
    // within `maxRevision`. Failed jobs have keys below `ended` too and are skipped, so the limit
    // grows with the number skipped so far.
    for (let maxRevision = Number(digits ?? 0), id = afterId, skipped = 0; places.length < limit;) {
      const { items, more, revision: at } = yield* store.range(
        { prefix: keys.ended },
        {
          ...(id === undefined
            ? { sortBy: "revision", descending: true }
            : { minRevision: maxRevision, after: keys.endOf(id) }),
          maxRevision,
          limit: limit - places.length + 3 * skipped
        }
      )
      for (const entry of items) {
        if (decodeOutcome(entry.value).type === "failed") skipped++
        else places.push({ at, state: "completed", id: entry.key.slice(keys.ended.length), entry })
      }
      const last = more ? items.at(-1) : undefined
      if (last === undefined && id === undefined) break
      maxRevision = last?.revision ?? maxRevision - 1
      id = last?.key.slice(keys.ended.length)
    }
    return places
  }
)

/**
 * Returns a page of the jobs in one state. Jobs that run next come first, and ended jobs are listed
 * with the latest first. `after` is the `next` of the previous page. Payloads above `bytesMax` are
 * left out.
 */
export const page = Effect.fnUntraced(function*(
  store: Store,
  keys: QueueKeys,
  state: JobState,
  { after, bytesMax, limit }: { readonly after: string | undefined; readonly limit: number; readonly bytesMax: number }
) {
  const places = state === "completed"
    ? yield* latestCompleted(store, keys, after, limit + 1)
    : yield* inOrder(store, keys, state, after, limit + 1)
  const complete = (place: Lookup.Place) => Lookup.complete(store, keys, place, bytesMax)
  const jobs = yield* Effect.forEach(places.slice(0, limit), complete, { concurrency: 16 })
  const last = places.length > limit ? places[limit - 1] : undefined
  const next = last?.state === "completed" ? `${last.entry.revision}/${last.id}` : last?.entry.key
  return { jobs: jobs.filter((job) => job !== undefined), next }
})
