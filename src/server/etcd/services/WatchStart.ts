/**
 * Finds the first events of a watch that begins at the revision of the latest compaction. The store
 * has no changes of that revision any more. But etcd still delivers them, and its clients rely on
 * this when they connect again.
 */
import * as Effect from "effect/Effect"
import * as StoreAccess from "../../../layers/kv/client/StoreAccess.ts"
import type { WatchRequest } from "../../../layers/kv/full-path/Messages.ts"
import type { Call } from "../Call.ts"
import * as Errors from "../Errors.ts"
import { type EtcdEvent, toEvent } from "./WatchUpdates.ts"

/**
 * Returns the events of the compacted revision, for a watch that begins there. Returns `undefined`
 * if the watch begins at another revision, or if this server can't reconstruct all those events. In
 * the second case, the store ends the watch as compacted.
 */
export const keptEvents = (
  node: Call["node"],
  { from: revision, keys, only }: WatchRequest
): Effect.Effect<ReadonlyArray<EtcdEvent> | undefined, Errors.EtcdError> =>
  Effect.gen(function*() {
    if (revision === undefined) return undefined
    const store = StoreAccess.direct(node)
    const { answer: { compactedRevision } } = yield* store.readStale({ _tag: "Describe" }, ["Description"])
    if (compactedRevision !== revision) return undefined
    const deleted = only === "put"
      ? []
      : (yield* store.readStale({ _tag: "CompactedDeletions", keys, revision }, ["CompactedDeletions"])).answer.keys
    if (deleted === undefined) return undefined
    // List the deletions before the puts. If the revision has both deleted and put a key, and the
    // key still exists, then the put came last.
    const deletions = deleted.map((key) => toEvent({ _tag: "Delete", key }, revision))
    if (only === "delete") return deletions
    const operation = { _tag: "Get", keys, revision, minRevision: revision, maxRevision: revision } as const
    const { answer: { result } } = yield* store.readStale({ _tag: "Run", operation }, ["Done"])
    if (result._tag !== "Got" || result.more) return undefined
    return [...deletions, ...result.items.map((item) => toEvent({ _tag: "Put", item }, revision))]
  }).pipe(
    // The history was compacted again in the meantime, so the events can't be determined.
    Effect.catchTag("Compacted", () => Effect.undefined),
    Effect.mapError(Errors.from)
  )
