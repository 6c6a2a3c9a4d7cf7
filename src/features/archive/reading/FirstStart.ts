/**
 * Refuses the first start of a restored or recovered server if its archive has a cluster with
 * higher revisions, because fencing tokens would go back. The command that made the server's
 * directory from a file or from another directory didn't know the archive.
 */
import * as Effect from "effect/Effect"
import type { LogIndex } from "../../../domain/Entry.ts"
import { type Recovered, type Storage, StorageError } from "../../../services/Storage.ts"
import type { Archive } from "../Archive.ts"
import { locationOf } from "./RestorePlan.ts"
import * as UsedRevisions from "./UsedRevisions.ts"

/** The longest time for which the archive can delay a start. */
const waitMsMax = 10_000

/**
 * Returns the index after which the cluster begins, or `undefined` if it has begun. The snapshot of
 * a restore has a term of the former cluster, and the first leader appends an entry to it.
 */
const beginningOf = ({ entries, hardState, movesTo, snapshot: { last } }: Recovered): LogIndex | undefined =>
  movesTo ?? (last.index > 0 && entries.length === 0 && last.term < hardState.term ? last.index : undefined)

const check = Effect.fnUntraced(function*(
  archive: Archive["Service"],
  { clusterId, nodeId }: Storage["Service"]["identity"],
  recovered: Recovered
): Effect.fn.Return<void, StorageError> {
  const index = beginningOf(recovered)
  if (index === undefined) return
  const used = yield* Effect.catch(Effect.timeout(UsedRevisions.list(archive), waitMsMax), () =>
    // The outage that made the restore necessary may have hit the archive too.
    Effect.as(
      Effect.logWarning(
        `could not list ${archive.location}, so this server starts without comparing revisions with it`
      ),
      []
    ))
  const above = UsedRevisions.findAbove(used, clusterId, index)
  if (above === undefined) return
  const repeat = recovered.movesTo === undefined
    ? "Restore all servers again into empty directories"
    : "Put the old directory back, and recover it again"
  const message =
    `the new cluster would begin after revision ${index}, but ${
      locationOf(archive.location, above.history)
    } has reached ${above.last}, so fencing tokens would go back. ${repeat}, with --above-revision ${above.last}. ` +
    "If this cluster is only a copy for tests, give it another archive or none"
  return yield* new StorageError({ reason: "Failed", path: nodeId, message })
})

/** Adds the check to `recover`, so that it runs before the server writes an entry. */
export const checking = (storage: Storage["Service"], archive: Archive["Service"]): Storage["Service"] => ({
  ...storage,
  recover: (configuration) =>
    Effect.tap(storage.recover(configuration), (recovered) => check(archive, storage.identity, recovered))
})
